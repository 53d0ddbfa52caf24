"""Runs every query of the dashboards in a real Prometheus that scrapes real agents, which watch real servers.

Only the forecast has imported samples as its source, because it needs hours of history.
"""

import asyncio
import math
import os
import re
import ssl
import sys
import time
from collections.abc import AsyncIterator, Collection, Iterable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import trustme
import yaml

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from tests.integration.checks.test_traefik import CertificateIssuer
from tests.integration.failover.test_operator_commands import LONG_LEASE
from tests.integration.jobs.test_drills import is_ready
from tests.integration.monitoring.test_dashboard_panels import DASHBOARDS, QUERIES, ROOT, Query, query_named
from tests.integration.monitoring.test_end_to_end import Endpoint
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async
from tests.servers.backed_up_group import backed_up_group
from tests.servers.docker import DockerServer
from tests.servers.group import ClusterOptions, running_group
from tests.servers.kubernetes import POOL, READER, KubernetesServer
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PASSWORDS, PostgresServer
from tests.servers.prometheus import Prometheus
from tests.servers.redis import RedisServer, replica_of
from tests.servers.systemd import SystemdServer
from tests.servers.traefik import TraefikServer
from tests.servers.traffic import shop_behind
from tests.servers.two_sites import two_sites
from tests.servers.webhook_receiver import receiving

SOURCES = {
    "coordinator outage": r"quorate_(failsafe|coordination|action)_",
    "group": r"quorate_(group|lease|failover|fence|observer|watchdog|replication|replay|sync|backup|drill|job|preconditions)",
    "sites": r"quorate_site_",
    "traffic": r"quorate_traffic_",
    "postgres": r"quorate_postgres_",
    "redis": r"quorate_(redis|headroom)_",
    "web": r"quorate_(http|tls|traefik)_",
    "docker": r"quorate_docker_",
    "systemd": r"quorate_systemd_",
    "kubernetes": r"quorate_(cloudspace|effective)_",
    "agent": r"quorate_(check|gate|notifications|build|config|storage|heartbeat|ping)_|ALERTS",
    "forecast": r"quorate:runs_out",
}
"""Selects the queries that the test of each source must answer."""
ANNOTATIONS = [
    Query(f"quorate/{entry['name']}", {}, entry | {"legendFormat": entry["titleFormat"]})
    for entry in DASHBOARDS["quorate"]["annotations"]["list"]
]
RULES = [rule for group in yaml.safe_load((ROOT / "alerts/quorate.rules.yml").read_text())["groups"] for rule in group["rules"]]


def queries_from(source: str) -> list[Query]:
    return [query for query in QUERIES if re.search(SOURCES[source], query.target["expr"])]


def series_of(prometheus: Prometheus, expression: str) -> list[dict[str, Any]]:
    """Return the series that have had a number in the last ten minutes."""
    now_s = time.time()
    result = prometheus.get("query_range", query=expression, start=now_s - 600, end=now_s, step=1)["result"]
    return [series for series in result if any(math.isfinite(float(value)) for _, value in series["values"])]


async def wait_for_data(prometheus: Prometheus, queries: Collection[Query]) -> None:
    """Wait until each query has returned data, and assert that it has the labels of its legend and follows the dashboard's variables."""
    assert queries
    pending = list(queries)

    def are_answered() -> bool:
        for query in tuple(pending):
            if result := series_of(prometheus, query.expression()):
                legend = set(re.findall(r"\{\{(\w+)\}\}", query.target["legendFormat"]))
                assert all(legend <= series["metric"].keys() for series in result), query.name
                pending.remove(query)
        return not pending

    try:
        await eventually_async(lambda: asyncio.to_thread(are_answered))
    except AssertionError as error:
        raise AssertionError(f"{error}; without data: {[query.name for query in pending]}") from None
    for query in queries:
        for variable in ("instance", "check") if query.name.startswith("quorate-checks/") else ("group",):
            unselected = series_of(prometheus, query.expression(**{variable: "another"}))
            assert [series["metric"] for series in unselected if variable in series["metric"]] == [], query.name


def start_with_rules(prometheus: Prometheus, addresses: Iterable[str], rules: Iterable[dict[str, Any]]) -> None:
    prometheus.start_with_groups(list(addresses), [{"name": "shipped", "rules": list(rules)}], [])
    eventually(lambda: "ready to receive web requests" in prometheus.log_file.read_text(), what="Prometheus is ready")


@contextmanager
def scraping(addresses: Iterable[str], rules: Iterable[dict[str, Any]] = ()) -> Iterator[Prometheus]:
    with Prometheus(require_part("Prometheus")) as prometheus:
        start_with_rules(prometheus, addresses, rules)
        yield prometheus


@dataclass(frozen=True)
class Agent:
    """An agent that only monitors, and the Prometheus that scrapes it."""

    config: Path
    api: str
    prometheus: Prometheus

    async def run(self, *args: str) -> None:
        process = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *args, "-c", self.config, "--node", "one")
        assert await process.wait() == 0


@asynccontextmanager
async def monitoring(directory: Path, rules: Iterable[dict[str, Any]] = (), **sections: object) -> AsyncIterator[Agent]:
    api = f"127.0.0.1:{free_port()}"
    tree = {
        "state_dir": str(directory / "state"),
        "coordination": {"local": {"path": str(directory / "coordination.sqlite")}},
        "nodes": {"one": {"api": api}},
        "defaults": {"every": "1s", "timeout": "20s", "rise": 1, "fall": 1},
    }
    config = directory / "quorate.yaml"
    config.write_text(yaml.safe_dump(tree | sections))
    supervisor = Supervisor()
    supervisor.start(Program("one", [sys.executable, "-m", "agent", "agent", "-c", str(config), "--node", "one"], directory / "log"))
    try:
        with scraping([api], rules) as prometheus:
            await eventually_async(lambda: client.fetch_status(api), what=f"the agent answers; see {directory}/log")
            yield Agent(config, api, prometheus)
    finally:
        await supervisor.close()


def test_every_query_has_exactly_one_source() -> None:
    assert sorted(query.name for source in SOURCES for query in queries_from(source)) == sorted(query.name for query in QUERIES)


@pytest.mark.extended
async def test_agent_with_a_gate_a_silence_an_alert_and_a_failing_channel(tmp_path: Path) -> None:
    checks = {
        "disk": {"type": "storage", "path": str(tmp_path)},
        "host": {"type": "ping", "host": "127.0.0.1", "count": 1},
        "export": {"type": "heartbeat", "period": "1h", "token": "a" * 16},
        "broken": {"type": "exec", "command": ["sh", "-c", "exit 2"]},
    }
    rules = [rule for rule in RULES if rule.get("record") == "quorate:check_severity:info"]
    rules += [rule | {"for": "0s"} for rule in RULES if rule.get("alert") == "QuorateCheckUnhealthy"]
    async with receiving() as receiver:
        receiver.status = 503
        channels = {"ops": {"webhook": {"url": receiver.url}, "after": "300ms"}}
        async with monitoring(tmp_path, rules, checks=checks, gates={"deploy": {"needs": ["broken"]}}, notifications=channels) as agent:
            await agent.run("silence", "disk", "--for", "1h")
            async with aiohttp.request("POST", f"http://{agent.api}/heartbeats/export?token={'a' * 16}") as response:
                assert response.status == 200
            await wait_for_data(agent.prometheus, queries_from("agent"))


@pytest.mark.extended
async def test_postgres_with_a_standby_and_a_slot(tmp_path: Path, postgres: PostgresServer, postgres_bin: Path) -> None:
    dsn = f"host=127.0.0.1 port={postgres.port} user=quorate dbname=postgres"
    check = {"type": "postgres", "level": "deep", "dsn": dsn, "password": PASSWORDS["quorate"], "query": "SELECT 7"}
    with PostgresServer(bin_dir=postgres_bin) as standby:
        standby.base_backup_from(postgres, name="pg2")
        standby.start()
        postgres.psql("SELECT pg_create_physical_replication_slot('kept', true)")
        async with monitoring(tmp_path, checks={"db": check}) as agent:
            await wait_for_data(agent.prometheus, queries_from("postgres"))


@pytest.mark.extended
async def test_redis_with_a_replica_and_a_queue(tmp_path: Path, redis_binary: Path) -> None:
    with (
        RedisServer(redis_binary, settings={"maxmemory": "64mb"}) as redis,
        RedisServer(redis_binary, settings=replica_of(redis)) as replica,
    ):
        redis.start()
        replica.start()
        redis.do("RPUSH", "mail", "first")
        check = {"type": "redis", "level": "deep", "host": "127.0.0.1", "port": redis.port, "queue": "mail"}
        async with monitoring(tmp_path, checks={"cache": check}) as agent:
            await wait_for_data(agent.prometheus, queries_from("redis"))


@pytest.mark.extended
async def test_https_server_and_traefik(tmp_path: Path) -> None:
    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "site-ca.pem")
    certificate = yaml.safe_load(CertificateIssuer(tmp_path).issue("shop.example.test", timedelta(days=90)))
    with ExitStack() as stack:
        site = Endpoint(stack, context).address
        balancer = {"healthCheck": {"path": "/", "interval": "2s"}, "servers": [{"url": f"http://{Endpoint(stack).address}"}]}
        routes = {"routers": {"web": {"rule": "Path(`/`)", "service": "web"}}, "services": {"web": {"loadBalancer": balancer}}}
        dynamic = yaml.safe_dump({"http": routes, "tls": {"certificates": [certificate]}})
        traefik = stack.enter_context(TraefikServer(require_part("Traefik"), dynamic, "--metrics.prometheus=true"))
        traefik.start()
        checks = {
            "site": {"type": "http", "url": f"https://{site}/", "ca": str(tmp_path / "site-ca.pem")},
            "certificate": {"type": "tls", "address": site, "ca": str(tmp_path / "site-ca.pem")},
            "proxy": {"type": "traefik", "level": "deep", "url": traefik.url, "services": ["web"], "metrics_url": f"{traefik.url}/metrics"},
        }
        async with monitoring(tmp_path, checks=checks) as agent:
            await wait_for_data(agent.prometheus, queries_from("web"))


@pytest.mark.extended
async def test_container_and_compose_service(tmp_path: Path, docker: DockerServer) -> None:
    labels = (f"--label=com.docker.compose.{label}" for label in ("project=charted", "service=web", "oneoff=False"))
    docker.create("charted-web-1", "exec sleep 600", *labels)
    checks = {
        "container": {"type": "docker", "host": docker.host, "container": "charted-web-1"},
        "service": {"type": "docker", "host": docker.host, "compose_service": "charted/web"},
    }
    try:
        docker.cli("start", "charted-web-1")
        async with monitoring(tmp_path, checks=checks) as agent:
            await wait_for_data(agent.prometheus, queries_from("docker"))
    finally:
        docker.remove("charted-web-1")


@pytest.mark.extended
async def test_systemd_unit_and_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    require_part("systemd")
    with SystemdServer() as host:
        host.start()
        host.write("job.service", "[Service]\nExecStart=/bin/sleep 600\n")
        host.systemctl("start", "job.service")
        monkeypatch.setenv("PATH", f"{host.folder}:{os.environ['PATH']}")
        async with monitoring(tmp_path, checks={"job": {"type": "systemd", "unit": "job.service"}, "host": {"type": "systemd"}}) as agent:
            await wait_for_data(agent.prometheus, queries_from("systemd"))


@pytest.mark.extended
async def test_pair_of_kubernetes_clusters(tmp_path: Path, kubernetes: KubernetesServer) -> None:
    kubernetes.add_node("node", "runners")
    provider = {"type": "kubernetes", "pool_label": POOL, "pools": {"runners": {"min": 1, "max": 5}}}
    check = {"type": "cloudspace", "level": "readiness", "url": kubernetes.url, "ca": str(kubernetes.ca_file), "token": READER}
    checks = {name: check | {"cloudspace": name, "region": name, "provider": provider} for name in ("east", "west")}
    ha = {"enabled": True, "primary": "east", "secondary": "west", "gate": "ha"}
    async with monitoring(tmp_path, checks=checks, gates={"ha": {"needs": list(checks)}}, ha=ha) as agent:
        await wait_for_data(agent.prometheus, queries_from("kubernetes"))


@pytest.mark.extended
@pytest.mark.timeout(5 * WAIT_LIMIT_S)
async def test_group_with_a_backup_and_its_first_failover_in_a_drill(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as main:
            with scraping(main.group.cluster.api.values()) as prometheus:
                await main.run("backup", "run", "main")
                await eventually_async(lambda: is_ready(main.group))
                await eventually_async(lambda: len(series_of(prometheus, "quorate_build_info")) == len(main.group.cluster.api))
                await main.run("drill", "main", "kill", "--yes")
                await wait_for_data(prometheus, [*queries_from("group"), *ANNOTATIONS])


@pytest.mark.extended
@pytest.mark.timeout(5 * WAIT_LIMIT_S)
async def test_group_in_a_coordinator_outage(postgres_bin: Path) -> None:
    with loopback_cluster(require_part("Consul"), servers=1) as consul:
        options = ClusterOptions(postgres_bin, LONG_LEASE, coordination={"consul": {"url": list(consul.urls)}})
        async with running_group(options) as group:
            with scraping(group.cluster.api.values()) as prometheus:
                await wait_for_data(prometheus, [query_named("quorate/Coordinator requests/A")])
                consul.kill()
                await wait_for_data(prometheus, queries_from("coordinator outage"))


@pytest.mark.extended
@pytest.mark.timeout(5 * WAIT_LIMIT_S)
async def test_group_in_two_sites(postgres_bin: Path) -> None:
    async with two_sites(postgres_bin) as sites:
        with scraping(sites.cluster.api.values()) as prometheus:
            await wait_for_data(prometheus, queries_from("sites"))


@pytest.mark.extended
async def test_traffic_split(tmp_path: Path) -> None:
    async with shop_behind("traefik", tmp_path) as shop:
        with scraping(shop.api.values()) as prometheus:
            await wait_for_data(prometheus, queries_from("traffic"))


@pytest.mark.extended
async def test_forecast_of_the_shipped_rules() -> None:
    now_s = int(time.time())
    series = 'quorate_headroom_ratio{instance="one",check="disk",resource="space"}'
    samples = (f"{series} {0.01 + minutes / 1000} {now_s - 60 * minutes}\n" for minutes in range(150, 0, -1))
    rules = [rule for rule in RULES if rule.get("record", "").startswith("quorate:runs_out")]
    with Prometheus(require_part("Prometheus")) as prometheus:
        prometheus.start_with_samples(require_part("promtool"), samples)
        prometheus.kill()
        prometheus.log_file.unlink()
        start_with_rules(prometheus, [], rules)
        await wait_for_data(prometheus, queries_from("forecast"))
