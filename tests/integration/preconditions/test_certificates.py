"""Certificates that are about to expire are named, and renewed ones are loaded, on real servers."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import cast

import pytest
import trustme
import yaml

from agent.configuration.loader import parse
from agent.demo.throwaway_postgres import free_port
from agent.engines.postgres.adapter import postgres_service
from agent.engines.redis.builder import redis_service
from agent.preconditions import testing
from agent.preconditions.definition import Context, Precondition
from agent.preconditions.definitions.certificate_files import certificate_files
from agent.preconditions.definitions.consul import consul_expiry
from agent.preconditions.definitions.postgres_certificate import postgres_certificate
from agent.preconditions.definitions.redis_certificate import redis_certificate
from agent.toolkit import restarting
from tests.lab.servers.consul.consul import Tls, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import PostgresServer, initdb_with_tls
from tests.servers.redis import RedisServer
from tests.unit.agent.node_harness import ShiftedClock

CA = trustme.CA()


def issue(directory: Path, days_left: float, lifetime_days: float = 365, ca: trustme.CA = CA) -> None:
    """Write server.crt, server.key and ca.pem."""
    not_after = datetime.now(UTC) + timedelta(days=days_left)
    issued = ca.issue_cert("127.0.0.1", not_before=not_after - timedelta(days=lifetime_days), not_after=not_after)
    issued.cert_chain_pems[0].write_to_path(str(directory / "server.crt"))
    issued.private_key_pem.write_to_path(str(directory / "server.key"))
    ca.cert_pem.write_to_path(str(directory / "ca.pem"))
    (directory / "server.key").chmod(0o600)


def context_of(group_name: str = "", **sections: object) -> Context:
    tree = {"coordination": {"local": {"path": "/none/store.db"}}, "nodes": {"n1": {"api": "127.0.0.1:8481"}}, **sections}
    return Context(parse(yaml.safe_dump(tree), "quorate.yaml", {}), "n1", ShiftedClock(), group_name)


async def findings(precondition: Precondition, context: Context) -> dict[str, str]:
    """Return the severity of each subject that has failed. All others must have been tested and have passed."""
    tester = testing.Tester(precondition, context)
    await tester.run()
    assert all(result.subject and result.state in ("passed", "failed") for result in tester.results), tester.results
    return {result.subject: result.severity for result in tester.results if result.state == "failed"}


@pytest.mark.parametrize(
    ("days_left", "lifetime_days", "severity"),
    [
        (15, 90, ""),
        (13, 90, "warning"),
        (1, 90, "critical"),
        (-1, 90, "critical"),
        (0.3, 1, ""),
        (0.05, 1, "warning"),
        (0.01, 1, "critical"),
    ],
)
async def test_severity_depends_on_the_time_left_and_the_lifetime(
    tmp_path: Path, days_left: float, lifetime_days: float, severity: str
) -> None:
    file = str(tmp_path / "server.crt")
    context = context_of(api={"tls": {"cert": file, "key": str(tmp_path / "server.key")}})
    issue(tmp_path, days_left, lifetime_days)
    assert await findings(certificate_files, context) == ({file: severity} if severity else {})
    issue(tmp_path, 300)
    assert await findings(certificate_files, context) == {}


async def test_ca_file_of_a_group_is_named_until_a_later_ca_is_added(tmp_path: Path) -> None:
    issue(tmp_path, 5)
    file = tmp_path / "server.crt"
    postgres = {"data_dir": "/srv/main", "socket_dir": "/run/postgresql", "tls": {"ca": str(file)}}
    context = context_of(groups={"main": {"engine": "postgres", "members": {"n1": {}}, "postgres": postgres}})
    assert await findings(certificate_files, context) == {str(file): "warning"}
    file.write_bytes(file.read_bytes() + CA.cert_pem.bytes())
    assert await findings(certificate_files, context) == {}


async def assert_renewal(precondition: Precondition, context: Context, directory: Path, service_of: object) -> None:
    """The server serves a certificate with one day left. Renew it, first without an agent and then with its adapter."""
    assert await findings(precondition, context) == {"served": "critical"}
    issue(directory, 10)
    assert await findings(precondition, context) == {"served": "critical"}
    cast("ShiftedClock", context.clock).shift_s += 600
    assert await findings(precondition, context) == {"served": "critical", str(directory / "server.crt"): "warning"}
    service = service_of(context.configuration, "main", "n1")  # type: ignore[operator]
    service.start_upkeep()

    async def reports(expected: dict[str, str]) -> bool:
        await service.read(WAIT_LIMIT_S)
        return await findings(precondition, context) == expected

    try:
        await eventually_async(lambda: reports({"served": "warning"}), what="a change from before the agent's start is loaded")
        issue(directory, 300)
        await eventually_async(lambda: reports({}), what="a later change is loaded")
    finally:
        await service.close()


@pytest.mark.slow
@pytest.mark.extended
async def test_postgres_loads_a_renewed_certificate(postgres_bin: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restarting, "UPKEEP_INTERVAL_S", 0.5)
    with PostgresServer(bin_dir=postgres_bin) as server:
        initdb_with_tls(server, CA)
        issue(server.data_dir, 1)
        server.start()
        postgres = {
            "data_dir": str(server.data_dir),
            "socket_dir": str(server.socket_dir),
            "port": server.port,
            "bin_dir": str(postgres_bin),
            "tls": {"ca": str(server.data_dir / "ca.pem")},
            **({"os_user": server.os_user} if server.os_user else {}),
        }
        context = context_of("main", groups={"main": {"engine": "postgres", "members": {"n1": {}}, "postgres": postgres}})
        await assert_renewal(postgres_certificate, context, server.data_dir, postgres_service)
        assert "could not" not in server.log_file.read_text()

        service = postgres_service(context.configuration, "main", "n1")
        assert await service.restart_obstacle() == ""
        old_key = (server.data_dir / "server.key").read_bytes()
        issue(server.data_dir, 300)
        (server.data_dir / "server.key").write_bytes(old_key)
        assert "server.crt" in await service.restart_obstacle()
        await service.close()


@pytest.mark.slow
@pytest.mark.extended
async def test_redis_loads_a_renewed_certificate(redis_binary: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restarting, "UPKEEP_INTERVAL_S", 0.5)
    issue(tmp_path, 1)
    files = {"tls-cert-file": "server.crt", "tls-key-file": "server.key", "tls-ca-cert-file": "ca.pem"}
    settings = {"tls-auth-clients": "no", **{name: str(tmp_path / file) for name, file in files.items()}}
    with RedisServer(redis_binary, tls=True, settings=settings) as server:
        server.start()
        redis = {"data_dir": str(server.directory), "config_file": str(server.directory / "redis.conf"), "port": server.port}
        redis |= {"bin_dir": str(redis_binary.parent), "tls": {"ca": str(tmp_path / "ca.pem")}}
        context = context_of("main", groups={"main": {"engine": "redis", "members": {"n1": {}}, "redis": redis}})
        await assert_renewal(redis_certificate, context, tmp_path, redis_service)


@pytest.mark.slow
@pytest.mark.extended
async def test_certificate_of_consul_is_named_until_consul_has_reloaded_a_new_one(tmp_path: Path) -> None:
    issue(tmp_path, 5)
    tls = Tls(tmp_path / "ca.pem", tmp_path / "server.crt", tmp_path / "server.key", free_port())
    with loopback_cluster(require_part("Consul"), servers=1, tls=tls) as cluster:
        server = cluster.servers[0]
        url = f"https://{server.plan.address}:{tls.port}"
        context = context_of(coordination={"consul": {"url": url, "ca": str(tls.ca_file)}})
        assert await findings(consul_expiry, context) == {url: "warning"}
        issue(tmp_path, 300)
        assert await findings(consul_expiry, context) == {url: "warning"}
        server.request("/v1/agent/reload", "PUT")
        assert await findings(consul_expiry, context) == {}
