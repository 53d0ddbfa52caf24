"""Tests that each of ten common failures raises an alert with its cause, changes the web UI's banner and fails `status --check`.

The servers are real. The checks are those that `quorate init` writes, plus minimal Traefik, HTTP and TLS checks. One agent runs them all,
without the failover groups, which would repair the failures. Only the check intervals and the `for` of the shipped rules are shortened.
"""

import json
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg
import pytest
import trustme
import yaml

from agent.cli.main import run
from agent.configuration.member_checks import derived_checks
from agent.configuration.parsing.document import read_document
from agent.demo.throwaway_postgres import free_port
from tests.features import MOUNT_NAMESPACE, require_mount_namespace
from tests.lab.priority import high_cpu_share, set_cpu_share
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.alertmanager import Alertmanager
from tests.servers.browser import Browser
from tests.servers.one_process import OneProcess
from tests.servers.postgres import PASSWORDS, oldest_and_newest
from tests.servers.postgres_member import new_server, standby_of
from tests.servers.prometheus import Prometheus
from tests.servers.redis import RedisServer, replica_of
from tests.servers.traefik import TraefikServer

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(300)]
ALERTS = Path(__file__).parents[3] / "alerts"
TIMEOUT_S = 90.0


class Endpoint(ThreadingHTTPServer):
    """A web server with a status code and a delay that can be changed."""

    code = 200
    delay_s = 0.0

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            threading.Event().wait(self.server.delay_s)
            self.send_response(self.server.code)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    def __init__(self, stack: ExitStack, context: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        if context is not None:
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.address = f"127.0.0.1:{self.server_port}"
        stack.enter_context(self)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        stack.callback(self.shutdown)


class Deployment:
    """The servers and everything that monitors them."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.directory = directory
        self.config = directory / "agent" / "quorate.yaml"
        self.api = f"127.0.0.1:{free_port()}"
        checks = self._start_postgres(stack) | self._start_redis(stack) | self._start_web(stack)
        tree = {
            "state_dir": str(directory / "state"),
            "coordination": {"local": {"path": str(directory / "coordination.sqlite")}},
            "nodes": {"one": {"api": self.api}},
            "checks": {name: check | {"on": ["one"], "every": "2s", "timeout": "1900ms"} for name, check in checks.items()},
        }
        self.config.parent.mkdir()  # away from the token that init wrote
        self.config.write_text(yaml.safe_dump(tree))
        # In the agent's mount namespace, the primary's data directory is a small file system.
        script = 'mount -t tmpfs -o size=4m none "$1" && echo $$ > "$2" && shift 2 && exec "$@"'
        agent = (sys.executable, "-m", "agent", "agent", "--config", self.config)
        stack.enter_context(OneProcess("agent")).run(
            *MOUNT_NAMESPACE, "sh", "-c", script, "sh", self.primary.data_dir, directory / "pid", *agent
        )

        self.alertmanager = stack.enter_context(Alertmanager(require_part("Alertmanager")))
        self.alertmanager.start_with(ALERTS / "alertmanager.yml")
        groups = yaml.safe_load((ALERTS / "quorate.rules.yml").read_text())["groups"]
        for rule in (rule for group in groups for rule in group["rules"]):
            if rule.get("alert") in {"QuorateCheckUnhealthy", "QuorateCheckDegraded", "QuorateCheckUnknown"}:
                rule["for"] = "2s"
        prometheus = stack.enter_context(Prometheus(require_part("Prometheus")))
        prometheus.start_with_groups([self.api], groups, [f"127.0.0.1:{self.alertmanager.port}"])

        self.browser = stack.enter_context(Browser(require_part("Chromium")))
        eventually(lambda: self.status_check().returncode == 0, TIMEOUT_S, "the agent finds everything healthy")
        self.browser.open(f"http://{self.api}/")

    def _init(self, name: str, *args: object, answers: str = "{}") -> dict[str, dict]:
        file = self.directory / f"{name}.yaml"
        (self.directory / "answers.yaml").write_text(answers)
        options = ("--node", "one", "--address", "127.0.0.1", "--output", file, "--answers", self.directory / "answers.yaml")
        assert run(["init", "--yes", *map(str, (*options, *args))]) == 0
        return derived_checks(read_document(file.read_text(), {}).values)

    def _start_postgres(self, stack: ExitStack) -> dict[str, dict]:
        self.primary = stack.enter_context(new_server(oldest_and_newest()[-1]))
        self.primary.start()
        self.primary.psql("DROP OWNED BY quorate; DROP ROLE quorate")
        (self.directory / "replication.password").write_text(PASSWORDS["replicator"])
        (self.directory / "rewind.password").write_text(PASSWORDS["quorate_rewind"])
        self._init("postgres", "--port", self.primary.port, "--apply")
        self.standby = stack.enter_context(standby_of(self.primary, "two"))
        self.primary.wait_streaming()
        member = {"two": {"port": self.standby.port, "data_dir": str(self.standby.data_dir)}}
        return self._init("postgres", "--port", self.primary.port, answers=json.dumps({"groups": {"pg-main": {"members": member}}}))

    def _start_redis(self, stack: ExitStack) -> dict[str, dict]:
        self.redis = stack.enter_context(RedisServer(require_part("Redis")))
        replica = stack.enter_context(RedisServer(require_part("Redis"), settings=replica_of(self.redis)))
        self.redis.start()
        replica.start()
        eventually(lambda: "slave0" in self.redis.do("INFO", "replication"))
        member = {"one-2": {"data_dir": str(replica.directory)}}
        return self._init("redis", "--port", self.redis.port, answers=json.dumps({"groups": {"redis-main": {"members": member}}}))

    def _start_web(self, stack: ExitStack) -> dict[str, dict]:
        self._ca = trustme.CA()
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._ca.cert_pem.write_to_path(self.directory / "ca.pem")
        self.issue_certificate(days=90)
        self.shop = Endpoint(stack)
        self.backend = Endpoint(stack)
        secure = Endpoint(stack, self._context)
        servers = [{"url": f"http://{endpoint.address}"} for endpoint in (self.backend, Endpoint(stack))]
        balancer = {"loadBalancer": {"healthCheck": {"path": "/", "interval": "2s", "timeout": "1s"}, "servers": servers}}
        routes = {"routers": {"web": {"rule": "Path(`/`)", "service": "web", "entryPoints": ["web"]}}, "services": {"web": balancer}}
        traefik = stack.enter_context(TraefikServer(require_part("Traefik"), yaml.safe_dump({"http": routes})))
        traefik.start()
        return {
            "proxy": {"type": "traefik", "url": traefik.url},
            "shop": {"type": "http", "url": f"http://{self.shop.address}/"},
            "certificate": {"type": "tls", "address": secure.address, "ca": str(self.directory / "ca.pem")},
        }

    def issue_certificate(self, days: int) -> None:
        self._ca.issue_cert("127.0.0.1", not_after=datetime.now(UTC) + timedelta(days=days, hours=1)).configure_cert(self._context)

    def status_check(self) -> subprocess.CompletedProcess[str]:
        command = (sys.executable, "-m", "agent", "status", "--check", "--config", self.config)
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        print(result.returncode, result.stdout, result.stderr)  # noqa: T201 - shown if the test fails
        return result

    def alerts(self, check: str) -> list[tuple[str, str]]:
        """Return the severity and summary of each alert for this check that Alertmanager would send."""
        alerts = json.loads(self.alertmanager.request("/api/v2/alerts?inhibited=false"))
        return [(alert["labels"]["severity"], alert["annotations"]["summary"]) for alert in alerts if alert["labels"].get("check") == check]

    def banner_level(self) -> str:
        return self.browser.run("return document.querySelector('#banner')?.dataset.level")


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    require_mount_namespace()
    # All checks must respond within their timeouts at the same time. In pytest's session, the whole deployment would get no more CPU time
    # than any single daemon of the tests that run in parallel.
    with high_cpu_share(), ExitStack() as stack:
        set_cpu_share(reduced=True)
        yield Deployment(stack, tmp_path_factory.mktemp("site"))


def postgres_down(deployment: Deployment) -> Iterator[None]:
    deployment.primary.stop()
    yield
    deployment.primary.start()


def connections_exhausted(deployment: Deployment) -> Iterator[None]:
    password = (deployment.directory / "monitor.password").read_text().strip()
    with ExitStack() as clients:
        with suppress(psycopg.OperationalError):
            for _ in range(200):
                dsn = f"host=127.0.0.1 port={deployment.primary.port} user=quorate dbname=postgres"
                clients.enter_context(psycopg.connect(dsn, password=password))
        yield


def replay_paused(deployment: Deployment) -> Iterator[None]:
    deployment.standby.psql("SELECT pg_wal_replay_pause()")
    yield
    deployment.standby.psql("SELECT pg_wal_replay_resume()")


def standby_lost(deployment: Deployment) -> Iterator[None]:
    deployment.standby.stop()
    yield
    deployment.standby.start()


def disk_full(deployment: Deployment) -> Iterator[None]:
    filler = Path(f"/proc/{(deployment.directory / 'pid').read_text().strip()}/root{deployment.primary.data_dir}/filler")
    with pytest.raises(OSError, match="No space left"):
        filler.write_bytes(bytes(5 << 20))
    yield
    filler.unlink()


def redis_out_of_memory(deployment: Deployment) -> Iterator[None]:
    deployment.redis.do("CONFIG", "SET", "maxmemory", "1")
    yield
    deployment.redis.do("CONFIG", "SET", "maxmemory", "0")


def backend_down(deployment: Deployment) -> Iterator[None]:
    deployment.backend.code = 503
    yield
    deployment.backend.code = 200


def slow_endpoint(deployment: Deployment) -> Iterator[None]:
    deployment.shop.delay_s = 1.3
    yield
    deployment.shop.delay_s = 0.0


def certificate_with_three_days_left(deployment: Deployment) -> Iterator[None]:
    deployment.issue_certificate(days=3)
    yield
    deployment.issue_certificate(days=90)


def wrong_password(deployment: Deployment) -> Iterator[None]:
    password = (deployment.directory / "monitor.password").read_text().strip()
    deployment.primary.psql("ALTER ROLE quorate PASSWORD 'another'")
    yield
    deployment.primary.psql(f"ALTER ROLE quorate PASSWORD '{password}'")


@pytest.mark.parametrize(
    ("fault", "check", "cause", "severity", "level", "exit_code"),
    [
        (postgres_down, "one-pg-main-alive", "connection refused", "warning", "fair", 1),
        (connections_exhausted, "one-pg-main-deep", "connections exhausted", "warning", "fair", 1),
        (replay_paused, "two-pg-main-deep", "replay paused", "warning", "fair", 1),
        (standby_lost, "one-pg-main-deep", "too few standbys", "warning", "fair", 1),
        (disk_full, "one-pg-main-disk", "disk full", "critical", "bad", 2),
        (redis_out_of_memory, "one-redis-main-deep", "out of memory", "warning", "fair", 1),
        (backend_down, "proxy", "backend down", "warning", "fair", 1),
        (slow_endpoint, "shop", "slow response", "warning", "fair", 1),
        (certificate_with_three_days_left, "certificate", "certificate expires soon", "warning", "fair", 1),
        (wrong_password, "one-pg-main-deep", "authentication failed", "warning", "unknown", 3),
    ],
)
def test_failure_is_reported_by_alert_banner_and_status_check(
    deployment: Deployment, fault: Callable[[Deployment], Iterator[None]], check: str, cause: str, severity: str, level: str, exit_code: int
) -> None:
    def is_alerted() -> bool:
        return any(alert_severity == severity and cause in summary for alert_severity, summary in deployment.alerts(check))

    def fails_status_check() -> bool:
        result = deployment.status_check()
        return result.returncode == exit_code and f"{check} is " in result.stdout

    eventually(lambda: deployment.status_check().returncode == 0, TIMEOUT_S, "everything is healthy before the failure")
    eventually(lambda: deployment.banner_level() == "good" and not is_alerted(), TIMEOUT_S, "the banner and Alertmanager agree")
    failing = fault(deployment)
    next(failing)
    try:
        eventually(fails_status_check, TIMEOUT_S, f"status --check exits with {exit_code}")
        eventually(is_alerted, TIMEOUT_S, f"a {severity} alert names the cause")
        eventually(
            lambda: deployment.banner_level() == level and check in deployment.browser.text("#banner"), TIMEOUT_S, f"the banner is {level}"
        )
    finally:
        print(deployment.alerts(check))  # noqa: T201 - shown if the test fails
        next(failing, None)  # repairs the fault
