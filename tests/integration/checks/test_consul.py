"""Tests of the consul check with real servers: a single server, three with failures, ACLs and TLS."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from checks.base import Level, Result, RunLog, Status
from checks.consul import ConsulCheck, ConsulFacts, ConsulOptions
from tests.lab.servers.consul.consul import Acl, ConsulCluster, ConsulServer, ServerPlan, Tls, free_loopback_addresses, loopback_cluster
from tests.polling import eventually, eventually_async
from tests.servers.misbehaving import answering

TIMEOUT_S = 5.0


@pytest.fixture(scope="session")
def consul_binary() -> Path:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    return require_part("Consul")


@pytest.fixture(scope="module")
def single_server(consul_binary: Path) -> Iterator[ConsulCluster]:
    """Provide a single server that is its own leader. Tests must not change it."""
    with loopback_cluster(consul_binary, servers=1) as cluster:
        wait_for_autopilot(cluster.servers[0])
        yield cluster


def wait_for_autopilot(server: ConsulServer) -> None:
    """Wait until autopilot reports all servers as healthy. It checks only every two seconds."""

    def is_healthy() -> bool:
        with suppress(OSError):  # 429 until then
            server.request("/v1/operator/autopilot/health")
            return True
        return False

    eventually(is_healthy, 30.0, what="autopilot reports all servers as healthy")


async def probe(url: str, level: Level = Level.LIVENESS, timeout_s: float = TIMEOUT_S, **options: object) -> Result:
    check = ConsulCheck(level, ConsulOptions.model_validate({"url": url, "slow_after": "60s", **options}))
    result = await check.probe(timeout_s, RunLog())
    await check.close()
    assert str(options.get("token", "hunter2")) not in repr(result)
    return result


@pytest.mark.parametrize("level", list(Level))
async def test_single_leader_is_healthy_at_every_level(single_server: ConsulCluster, level: Level) -> None:
    result = await probe(single_server.urls[0], level, peers=1)
    assert result.status is Status.HEALTHY, result
    assert result.sentence.startswith(f"Consul at {single_server.urls[0]} ")


@pytest.mark.parametrize("key", ["/lead", "a//b", "./a/../b"])
async def test_key_that_consul_would_redirect_is_read(single_server: ConsulCluster, key: str) -> None:
    assert (await probe(single_server.urls[0], Level.DEEP, read_key=key)).status is Status.HEALTHY


async def test_deep_level_collects_all_measurements(single_server: ConsulCluster) -> None:
    facts = (await probe(single_server.urls[0], Level.DEEP)).facts
    assert isinstance(facts, ConsulFacts)
    assert (len(facts.peers), facts.leader) == (1, f"{single_server.servers[0].plan.address}:8300")
    assert facts.autopilot is not None
    assert [server.is_healthy for server in facts.autopilot.servers] == [True]
    assert facts.raft_multiplier == 1
    assert facts.read_latency_s is not None


async def test_unexpected_peer_count_and_slow_read_are_degraded(single_server: ConsulCluster) -> None:
    too_few = await probe(single_server.urls[0], Level.READINESS, peers=3)
    slow = await probe(single_server.urls[0], Level.DEEP, slow_after="0.001ms")
    assert (
        too_few.status,
        too_few.sentence.endswith("and 1 server(s); the number of servers differs from the expected one (peers: 3)"),
    ) == (
        Status.DEGRADED,
        True,
    )
    assert (slow.status, "a consistent read took" in slow.sentence) == (Status.DEGRADED, True)


@pytest.mark.extended
async def test_default_raft_multiplier_is_degraded_unless_allowed(consul_binary: Path, tmp_path: Path) -> None:
    [address] = free_loopback_addresses(1)
    server = ConsulServer(ServerPlan("slow", tmp_path, consul_binary, address, raft_multiplier=5))
    server.start()
    try:
        ConsulCluster([server]).wait_leader(60.0)
        wait_for_autopilot(server)
        by_default = await probe(server.plan.url, Level.DEEP)
        allowed = await probe(server.plan.url, Level.DEEP, slow_raft=True)
    finally:
        server.kill()
    assert (by_default.status, "raft_multiplier is 5" in by_default.sentence) == (Status.DEGRADED, True)
    assert allowed.status is Status.HEALTHY


@pytest.mark.extended
async def test_one_dead_server_is_degraded_and_lost_quorum_is_unhealthy(consul_binary: Path) -> None:
    with loopback_cluster(consul_binary) as cluster:
        leader = cluster.wait_leader()
        first, second = (server for server in cluster.servers if server is not leader)

        async def is_reported(level: Level, status: Status, text: str) -> bool:
            result = await probe(leader.plan.url, level, peers=3)
            return result.status is status and text in result.sentence

        await eventually_async(lambda: is_reported(Level.DEEP, Status.HEALTHY, "and 3 server(s)"), 40.0)
        first.kill()
        await eventually_async(lambda: is_reported(Level.DEEP, Status.DEGRADED, f"server {first.plan.name} is not healthy"), 40.0)
        second.kill()
        await eventually_async(lambda: is_reported(Level.READINESS, Status.UNHEALTHY, "has no leader"), 20.0)
        alive = await probe(leader.plan.url)
    assert (alive.status, alive.sentence.endswith("is responding, but has no leader")) == (Status.HEALTHY, True)


@pytest.mark.extended
async def test_token_without_permission_is_unknown_rather_than_unhealthy(consul_binary: Path, tmp_path: Path) -> None:
    with loopback_cluster(consul_binary, servers=1, acl=Acl()) as cluster:
        [url] = cluster.urls
        wait_for_autopilot(cluster.servers[0])
        full_token = cluster.create_token('operator = "read"\nagent_prefix "" { policy = "read" }\nkey "quorate/check" { policy = "read" }')
        key_only = cluster.create_token('key "quorate/check" { policy = "read" }')
        without_token = await probe(url, Level.READINESS, peers=1)
        healthy = await probe(url, Level.DEEP, token=full_token)
        file = tmp_path / "token"
        file.write_text(f"{full_token}\n")
        by_file = await probe(url, Level.DEEP, token_file=file)
        refused = [await probe(url, Level.DEEP, **options) for options in ({}, {"token": key_only}, {"token": "no-such-token"})]
    assert [result.status for result in (without_token, healthy, by_file)] == [Status.HEALTHY] * 3
    for result in refused:
        assert (result.status, "denied access" in result.sentence) == (Status.UNKNOWN, True), result


@pytest.mark.extended
async def test_tls_requires_a_trusted_ca_and_a_client_certificate(consul_binary: Path, tmp_path: Path) -> None:
    ca = trustme.CA()
    [address] = free_loopback_addresses(1)
    ca.cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    issued = ca.issue_cert(address)
    issued.cert_chain_pems[0].write_to_path(str(tmp_path / "server.pem"))
    issued.private_key_pem.write_to_path(str(tmp_path / "server.key"))
    ca.issue_cert("quorate@example.test").private_key_and_cert_chain_pem.write_to_path(str(tmp_path / "client.pem"))
    tls = Tls(tmp_path / "ca.pem", tmp_path / "server.pem", tmp_path / "server.key", requires_client_cert=True)
    server = ConsulServer(replace(ServerPlan("tls", tmp_path / "consul", consul_binary, address), tls=tls))
    server.start()
    try:
        ConsulCluster([server]).wait_leader()
        url = f"https://{address}:{tls.port}"
        healthy = await probe(url, Level.READINESS, ca=tmp_path / "ca.pem", cert=tmp_path / "client.pem")
        untrusted = await probe(url, cert=tmp_path / "client.pem")
        without_cert = await probe(url, ca=tmp_path / "ca.pem")
    finally:
        server.kill()
    assert healthy.status is Status.HEALTHY, healthy
    assert (untrusted.status, "failed verification" in untrusted.sentence) == (Status.UNHEALTHY, True)
    assert without_cert.status in {Status.UNKNOWN, Status.UNHEALTHY}


@pytest.mark.extended
async def test_frozen_server_is_unhealthy_at_the_deadline(consul_binary: Path) -> None:
    with loopback_cluster(consul_binary, servers=1) as cluster:
        cluster.servers[0].freeze()
        for level in Level:
            result = await probe(cluster.urls[0], level, 0.3)
            assert (result.status, "accepted the connection but did not respond within 0.3 s" in result.sentence) == (
                Status.UNHEALTHY,
                True,
            )


@pytest.mark.parametrize("body", [b"not json", b"{}", b"[1]"])
async def test_invalid_response_is_unhealthy(body: bytes) -> None:
    async with answering(f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body, after_bytes=20) as port:
        result = await probe(f"http://127.0.0.1:{port}")
    assert (result.status, "invalid response" in result.sentence) == (Status.UNHEALTHY, True)
