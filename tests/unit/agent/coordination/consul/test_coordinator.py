"""Tests the Consul coordinator beyond the contract (tests/contract): identity, unreadable prefixes, blocking queries and description."""

import asyncio
import re
import subprocess
import urllib.request
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from agent.coordination.consul.access import Access, ConsulConfig
from agent.coordination.consul.coordinator import ConsulCoordinator
from agent.coordination.coordinator import Committed
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.security.tls import Tls as ClientTls
from tests.lab.servers.consul.consul import Acl, ConsulCluster, ConsulServer, Tls, free_loopback_addresses, loopback_cluster
from tests.plugins.left_out import require_part
from tests.plugins.steady_clock import LoopClock
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.unit.agent.coordination.scripted_server import HANG, Reply, scripted_server

pytestmark = pytest.mark.slow

TIMEOUT_S = 5.0
POLICY = (Path(__file__).parents[5] / "config" / "consul" / "policy.hcl").read_text()
SET = Operation(Verb.SET, "pg/key", value=b"1")
ONE_KEY = Reply(body='[{"Key": "quorate/pg/key", "Value": "MQ==", "ModifyIndex": 7}]')
NOT_FOUND = Reply(404, "")

Connect = Callable[..., ConsulCoordinator]


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    coordinators: list[ConsulCoordinator] = []

    def make(*urls: str, **options: object) -> ConsulCoordinator:
        config = ConsulConfig(urls, **options)  # type: ignore[arg-type]
        coordinators.append(ConsulCoordinator(config, Access(config), LoopClock()))
        return coordinators[-1]

    yield make
    for coordinator in coordinators:
        await coordinator.close()


@pytest.fixture(scope="module")
def cluster() -> Iterator[ConsulCluster]:
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as started_cluster:
        yield started_cluster


@pytest.fixture
def admin_auth(cluster: ConsulCluster) -> dict[str, str]:
    """Return the options for a token with all permissions."""
    assert cluster.acl is not None
    return {"token": cluster.acl.management_token}


# ---------------------------------------------------------------------------------------------------- identity


async def test_identity_is_stored_under_the_key_prefix(cluster: ConsulCluster, connect: Connect, admin_auth: dict[str, str]) -> None:
    coordinator = connect(*cluster.urls, **admin_auth)
    same_prefix = connect(*cluster.urls, **admin_auth)
    other_prefix = connect(*cluster.urls, prefix="other", **admin_auth)
    first, same = await asyncio.gather(coordinator.identity(), same_prefix.identity())
    assert first == same
    assert first.startswith("consul-")
    assert await other_prefix.identity() != first
    cluster.servers[0].request("/v1/kv/quorate/?recurse", "DELETE")
    assert await coordinator.identity() != first, "deleting all keys creates a new store"


async def test_restored_snapshot_keeps_the_identity_and_reverts_the_data(
    cluster: ConsulCluster, connect: Connect, admin_auth: dict[str, str]
) -> None:
    coordinator = connect(*cluster.urls, prefix="kept", **admin_auth)
    identity = await coordinator.identity()
    await coordinator.transact((SET,), TIMEOUT_S)
    before = await coordinator.read("pg/", TIMEOUT_S)
    snapshot = await asyncio.to_thread(cluster.servers[0].request, "/v1/snapshot", timeout_s=10)
    await coordinator.transact((replace(SET, value=b"2"),), TIMEOUT_S)
    await asyncio.to_thread(_restore, cluster.servers[0], snapshot)
    await asyncio.to_thread(cluster.wait_leader)
    assert await coordinator.identity() == identity
    assert await coordinator.read("pg/", TIMEOUT_S) == before, "the index reverts too, so a later writer can detect the restore"


def _restore(server: ConsulServer, snapshot: bytes) -> None:
    assert server.plan.acl is not None
    headers = {"X-Consul-Token": server.plan.acl.management_token}
    request = urllib.request.Request(f"{server.plan.url}/v1/snapshot", data=snapshot, method="PUT", headers=headers)  # noqa: S310
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=240):
        pass


@pytest.mark.extended
async def test_rebuilt_datacentre_has_a_new_identity(connect: Connect) -> None:
    identities = []
    for _ in range(2):
        with loopback_cluster(require_part("Consul"), servers=1) as rebuilt:
            identities.append(await connect(*rebuilt.urls).identity())
    assert identities[0] != identities[1]


# ---------------------------------------------------------------------------------------------------- permissions


async def test_unreadable_prefix_raises_instead_of_appearing_empty(
    cluster: ConsulCluster, connect: Connect, admin_auth: dict[str, str]
) -> None:
    await connect(*cluster.urls, **admin_auth).transact((SET,), TIMEOUT_S)
    partial_policy = 'key_prefix "quorate/" { policy = "write" } key "quorate/pg/key" { policy = "deny" }'
    for token in (None, cluster.create_token('session_prefix "" { policy = "write" }'), cluster.create_token(partial_policy)):
        coordinator = connect(*cluster.urls, token=token)
        with pytest.raises(CoordinationRefused):
            await coordinator.read("pg/", TIMEOUT_S)
        with pytest.raises(CoordinationRefused):
            await coordinator.wait("pg/", 0, 0.2)
        with pytest.raises(CoordinationRefused):
            await coordinator.transact((SET,), TIMEOUT_S)


async def test_unknown_token_is_refused_by_every_call(cluster: ConsulCluster, connect: Connect) -> None:
    secret = "6e1b4a4e-0000-0000-0000-000000000000"
    coordinator = connect(*cluster.urls, token=secret)
    for call in (
        coordinator.identity,
        lambda: coordinator.open_session("x"),
        lambda: coordinator.session_is_alive("x"),
        lambda: coordinator.read("pg/", TIMEOUT_S),
        lambda: coordinator.transact((SET,), TIMEOUT_S),
    ):
        with pytest.raises(CoordinationRefused, match="ACL not found") as error:
            await call()
        assert secret not in str(error.value)


# ---------------------------------------------------------------------------------------------------- blocking queries


async def test_blocking_query_that_times_out_is_followed_by_a_fresh_read(connect: Connect) -> None:
    """On a timeout Consul returns its state as of the request, which is stale if the server has lost its majority since."""
    async with scripted_server(ONE_KEY) as server:
        assert (await connect(server.url).wait("pg/", 7, 0.2)).index == 7
        assert [("index=7" in line) for line in server.requests] == [True, False]


async def test_wait_that_sees_a_change_needs_no_second_request(connect: Connect) -> None:
    async with scripted_server(ONE_KEY) as server:
        assert (await connect(server.url).wait("pg/", 3, 0.2)).index == 7
        assert len(server.requests) == 1


@pytest.mark.parametrize(("timeout_s", "at_least_s", "deadline_s"), [(0.4, 0.4, 0.6), (1, 1, 1.5), (30, 28, 31), (60, 56, 61)])
async def test_blocking_query_ends_before_its_deadline_although_consul_extends_it(
    connect: Connect, timeout_s: float, at_least_s: float, deadline_s: float
) -> None:
    """A late response would make a healthy server count as unresponsive. A short wait must last until the next renewal."""
    async with scripted_server(ONE_KEY) as server:
        await connect(server.url).wait("pg/", 3, timeout_s)
        wait_s = int(re.search(r"wait=(\d+)ms", server.requests[0])[1]) / 1000
    assert wait_s >= at_least_s
    assert wait_s * 17 / 16 < deadline_s


async def test_wait_at_a_hanging_address_is_served_by_another(connect: Connect) -> None:
    async with scripted_server(HANG) as hung, scripted_server(ONE_KEY) as good:
        coordinator = connect(hung.url, good.url)
        loop = asyncio.get_running_loop()
        started = loop.time()
        assert (await coordinator.wait("pg/", 7, 0.4)).index == 7
        assert loop.time() - started < WAIT_LIMIT_S
        await coordinator.wait("pg/", 7, 0.1)
        assert len(hung.requests) == 1


async def test_empty_listing_is_confirmed_by_a_single_key_read(connect: Connect) -> None:
    async with scripted_server(NOT_FOUND) as server:
        assert (await connect(server.url).read("pg/", TIMEOUT_S)).entries == {}
        assert [line.split("?")[0] for line in server.requests] == ["GET /v1/kv/quorate/pg/"] * 2
    async with scripted_server(NOT_FOUND, Reply(403, "Permission denied")) as server:
        with pytest.raises(CoordinationRefused):
            await connect(server.url).read("pg/", TIMEOUT_S)


# ---------------------------------------------------------------------------------------------------- without Consul, and with TLS


async def test_coordinator_is_created_without_consul_and_every_call_fails_to_connect(connect: Connect) -> None:
    coordinator = connect("http://127.0.0.1:1")
    assert coordinator.description.startswith("Consul at http://127.0.0.1:1, key prefix quorate/ ")
    assert coordinator.description.endswith("a minority of its servers)")
    for call in (coordinator.identity, lambda: coordinator.open_session("x"), lambda: coordinator.wait("pg/", 0, 0.1)):
        with pytest.raises(CoordinationError, match=r"Consul at http://127\.0\.0\.1:1: cannot connect"):
            await call()


async def test_two_of_three_servers_are_enough_whichever_is_contacted(connect: Connect) -> None:
    with loopback_cluster(require_part("Consul")) as three_servers:
        coordinator = connect(*three_servers.urls)
        first = await coordinator.transact((SET,), TIMEOUT_S)
        assert isinstance(first, Committed)
        leader = await asyncio.to_thread(three_servers.wait_leader)
        leader.kill()
        survivors = [server for server in three_servers.servers if server is not leader]
        await asyncio.to_thread(three_servers.wait_leader, 20, survivors)
        assert isinstance(await coordinator.transact((SET,), TIMEOUT_S), Committed)
        survivors[0].freeze()  # now there is no majority, and one server accepts connections but never responds
        for _ in range(2):
            with pytest.raises(CoordinationError):
                await coordinator.transact((SET,), 0.5)
        survivors[0].thaw()
        leader.start()
        await asyncio.to_thread(three_servers.wait_leader)

        async def can_read_newer_index() -> bool:
            """Return whether a read succeeds with a newer index. A server that was just resumed may not know the leader yet."""
            try:
                return (await coordinator.read("pg/", TIMEOUT_S)).index > first.index
            except CoordinationError:
                return False

        await eventually_async(can_read_newer_index)


SLOW_ELECTION_WARNING = "a Consul leader election blocks writes for about 15 s with raft_multiplier 5 (about 3 s with 1)"
CLEANUP_WARNING = (
    "a Consul server that is down for a few seconds loses its vote until it has been back for 10 s (set cleanup_dead_servers to false)"
)


@pytest.mark.parametrize(
    ("election_timeout", "cleanup_dead_servers", "suffix"),
    [
        ("5s", "false", f"servers); {SLOW_ELECTION_WARNING}"),
        ("1s", "true", f"servers); {CLEANUP_WARNING}"),
        ("5s", "true", f"{SLOW_ELECTION_WARNING}; {CLEANUP_WARNING}"),
        ("1s", "false", "its servers)"),
    ],
)
async def test_description_warns_of_consul_settings_that_reduce_availability(
    connect: Connect, election_timeout: str, cleanup_dead_servers: str, suffix: str
) -> None:
    server = Reply(body=f'{{"Config": {{"Server": true}}, "DebugConfig": {{"ConsulRaftElectionTimeout": "{election_timeout}"}}}}')
    autopilot = Reply(body=f'{{"CleanupDeadServers": {cleanup_dead_servers}}}')
    identity = Reply(body='[{"Key": "quorate/_identity", "Value": "MQ==", "ModifyIndex": 1}]')
    async with scripted_server(server, autopilot, identity) as consul:
        coordinator = connect(consul.url)
        await coordinator.identity()
        assert coordinator.description.endswith(suffix)


async def test_token_with_the_shipped_policy_can_read_the_consul_settings(cluster: ConsulCluster, connect: Connect) -> None:
    coordinator = connect(*cluster.urls, token=await asyncio.to_thread(cluster.create_token, POLICY))
    await coordinator.identity()
    assert coordinator.description.endswith(f"servers); {CLEANUP_WARNING}"), "that is Consul's default"


def consul_generated_certificates(binary: Path, directory: Path) -> Tls:
    """Create certificates as Consul's documentation describes."""
    for args in (("ca", "create"), ("cert", "create", "-server", "-dc", "dc1")):
        subprocess.run((binary, "tls", *args), cwd=directory, check=True, capture_output=True, timeout=240)
    return Tls(*(directory / name for name in ("consul-agent-ca.pem", "dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem")))


@pytest.mark.extended
async def test_certificates_generated_by_consul_need_tls_server_name(connect: Connect, tmp_path: Path) -> None:
    binary = require_part("Consul")
    tls = consul_generated_certificates(binary, tmp_path)
    (address,) = free_loopback_addresses(1)
    with loopback_cluster(binary, servers=1, tls=tls, addresses=(address,)):
        url = f"https://{address}:{tls.port}"
        with pytest.raises(CoordinationError, match="set tls_server_name"):
            await connect(url, tls=ClientTls(tls.ca_file)).read("pg/", TIMEOUT_S)
        with_server_name = connect(url, tls=ClientTls(tls.ca_file, server_name="server.dc1.consul"))
        assert isinstance(await with_server_name.transact((SET,), TIMEOUT_S), Committed)


def mutual_tls_certificates(tmp_path: Path, address: str) -> Tls:
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    for name in ("server", "client"):
        certificate = ca.issue_cert(address)
        certificate.cert_chain_pems[0].write_to_path(tmp_path / f"{name}.pem")
        certificate.private_key_pem.write_to_path(tmp_path / f"{name}.key")
    return Tls(tmp_path / "ca.pem", tmp_path / "server.pem", tmp_path / "server.key", requires_client_cert=True)


@pytest.mark.extended
async def test_mutual_tls_needs_both_the_ca_and_a_client_certificate(connect: Connect, tmp_path: Path) -> None:
    (address,) = free_loopback_addresses(1)
    tls = mutual_tls_certificates(tmp_path, address)
    with loopback_cluster(require_part("Consul"), servers=1, tls=tls, addresses=(address,)):
        url = f"https://{address}:{tls.port}"
        client_files = {"cert": tmp_path / "client.pem", "key": tmp_path / "client.key"}
        coordinator = connect(url, tls=ClientTls(tls.ca_file, **client_files))
        assert isinstance(await coordinator.transact((SET,), TIMEOUT_S), Committed)
        with pytest.raises(CoordinationError, match="certificate verify failed"):
            await connect(url, tls=ClientTls(**client_files)).read("pg/", TIMEOUT_S)
        with pytest.raises(CoordinationError):
            await connect(url, tls=ClientTls(tls.ca_file)).read("pg/", TIMEOUT_S)
