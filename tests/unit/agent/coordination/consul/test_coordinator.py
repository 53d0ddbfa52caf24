"""Tests the Consul coordinator beyond the contract (tests/contract): identity, unreadable prefixes, blocking queries and description."""

from __future__ import annotations

import asyncio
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
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.tls import Tls as ClientTls
from tests.lab.servers.consul.consul import Acl, ConsulCluster, ConsulServer, Tls, free_loopback_addresses, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import PATIENCE_S, eventually_async
from tests.unit.agent.coordination.rude_server import HANG, Said, rude

pytestmark = pytest.mark.slow

TIMEOUT_S = 5.0
POLICY = (Path(__file__).parents[5] / "config" / "consul" / "policy.hcl").read_text(encoding="utf-8")
SET = Operation(Verb.SET, "pg/key", value=b"1")
FOUND = Said(body='[{"Key": "quorate/pg/key", "Value": "MQ==", "ModifyIndex": 7}]')
NOTHING = Said(404, "")

Connect = Callable[..., ConsulCoordinator]


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    made: list[ConsulCoordinator] = []

    def make(*urls: str, **more: object) -> ConsulCoordinator:
        place = ConsulConfig(urls, **more)  # type: ignore[arg-type]
        made.append(ConsulCoordinator(place, Access(place), SystemClock()))
        return made[-1]

    yield make
    for coordinator in made:
        await coordinator.close()


@pytest.fixture(scope="module")
def cluster() -> Iterator[ConsulCluster]:
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as one:
        yield one


@pytest.fixture
def full(cluster: ConsulCluster) -> dict[str, str]:
    """Return the options for a token with all permissions."""
    assert cluster.acl is not None
    return {"token": cluster.acl.management_token}


# ---------------------------------------------------------------------------------------------------- identity


async def test_the_identity_lies_beside_the_data(cluster: ConsulCluster, connect: Connect, full: dict[str, str]) -> None:
    one = connect(*cluster.urls, **full)
    two = connect(*cluster.urls, **full)
    other = connect(*cluster.urls, prefix="other", **full)
    first, same = await asyncio.gather(one.identity(), two.identity())
    assert first == same
    assert first.startswith("consul-")
    assert await other.identity() != first
    cluster.servers[0].ask("/v1/kv/quorate/?recurse", "DELETE")
    assert await one.identity() != first, "deleting all keys creates a new store"


async def test_a_restored_snapshot_is_the_same_store_gone_back(cluster: ConsulCluster, connect: Connect, full: dict[str, str]) -> None:
    one = connect(*cluster.urls, prefix="kept", **full)
    identity = await one.identity()
    await one.transact((SET,), TIMEOUT_S)
    before = await one.read("pg/", TIMEOUT_S)
    snapshot = await asyncio.to_thread(cluster.servers[0].ask, "/v1/snapshot", timeout_s=10)
    await one.transact((replace(SET, value=b"2"),), TIMEOUT_S)
    await asyncio.to_thread(_restore, cluster.servers[0], snapshot)
    await asyncio.to_thread(cluster.wait_leader)
    assert await one.identity() == identity
    assert await one.read("pg/", TIMEOUT_S) == before, "the index reverts too, so a later writer can detect the restore"


def _restore(server: ConsulServer, snapshot: bytes) -> None:
    assert server.plan.acl is not None
    headers = {"X-Consul-Token": server.plan.acl.management_token}
    request = urllib.request.Request(f"{server.plan.url}/v1/snapshot", data=snapshot, method="PUT", headers=headers)  # noqa: S310
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=240):
        pass


async def test_a_rebuilt_datacentre_is_another_store(connect: Connect) -> None:
    identities = []
    for _ in range(2):
        with loopback_cluster(require_part("Consul"), servers=1) as rebuilt:
            identities.append(await connect(*rebuilt.urls).identity())
    assert identities[0] != identities[1]


# ---------------------------------------------------------------------------------------------------- permissions


async def test_a_folder_that_may_not_be_read_is_never_empty(cluster: ConsulCluster, connect: Connect, full: dict[str, str]) -> None:
    await connect(*cluster.urls, **full).transact((SET,), TIMEOUT_S)
    some = 'key_prefix "quorate/" { policy = "write" } key "quorate/pg/key" { policy = "deny" }'
    for token in (None, cluster.token_for('session_prefix "" { policy = "write" }'), cluster.token_for(some)):
        coordinator = connect(*cluster.urls, token=token)
        with pytest.raises(CoordinationRefused):
            await coordinator.read("pg/", TIMEOUT_S)
        with pytest.raises(CoordinationRefused):
            await coordinator.wait("pg/", 0, 0.2)
        with pytest.raises(CoordinationRefused):
            await coordinator.transact((SET,), TIMEOUT_S)


async def test_an_unknown_token_is_refused_by_everything(cluster: ConsulCluster, connect: Connect) -> None:
    secret = "6e1b4a4e-0000-0000-0000-000000000000"
    coordinator = connect(*cluster.urls, token=secret)
    for question in (
        coordinator.identity,
        lambda: coordinator.open_session("x"),
        lambda: coordinator.session_is_alive("x"),
        lambda: coordinator.read("pg/", TIMEOUT_S),
        lambda: coordinator.transact((SET,), TIMEOUT_S),
    ):
        with pytest.raises(CoordinationRefused, match="ACL not found") as error:
            await question()
        assert secret not in str(error.value)


# ---------------------------------------------------------------------------------------------------- blocking queries


async def test_a_wait_that_ends_by_its_time_reads_anew(connect: Connect) -> None:
    """On a timeout Consul returns its state as of the request, which is stale if the server has lost its majority since."""
    async with rude(FOUND) as server:
        assert (await connect(server.url).wait("pg/", 7, 0.2)).index == 7
        assert [("index=7" in line) for line in server.asked] == [True, False]


async def test_a_wait_that_rings_is_the_answer(connect: Connect) -> None:
    async with rude(FOUND) as server:
        assert (await connect(server.url).wait("pg/", 3, 0.2)).index == 7
        assert len(server.asked) == 1


async def test_a_wait_at_an_address_that_hangs_is_answered_by_another_one(connect: Connect) -> None:
    async with rude(HANG) as hung, rude(FOUND) as good:
        coordinator = connect(hung.url, good.url)
        loop = asyncio.get_running_loop()
        began = loop.time()
        assert (await coordinator.wait("pg/", 7, 0.4)).index == 7
        assert loop.time() - began < PATIENCE_S
        await coordinator.wait("pg/", 7, 0.1)
        assert len(hung.asked) == 1


async def test_an_empty_folder_is_asked_for_one_key_too(connect: Connect) -> None:
    async with rude(NOTHING) as server:
        assert (await connect(server.url).read("pg/", TIMEOUT_S)).entries == {}
        assert [line.split("?")[0] for line in server.asked] == ["GET /v1/kv/quorate/pg/"] * 2
    async with rude(NOTHING, Said(403, "Permission denied")) as server:
        with pytest.raises(CoordinationRefused):
            await connect(server.url).read("pg/", TIMEOUT_S)


# ---------------------------------------------------------------------------------------------------- without Consul, and with TLS


async def test_it_is_made_without_consul_and_every_call_says_that_it_is_away(connect: Connect) -> None:
    coordinator = connect("http://127.0.0.1:1")
    assert coordinator.description.startswith("Consul at http://127.0.0.1:1, key prefix quorate/ ")
    assert coordinator.description.endswith("a minority of its servers)")
    for question in (coordinator.identity, lambda: coordinator.open_session("x"), lambda: coordinator.wait("pg/", 0, 0.1)):
        with pytest.raises(CoordinationError, match=r"Consul at http://127\.0\.0\.1:1: cannot connect"):
            await question()


async def test_of_three_servers_two_are_enough_whichever_is_asked(connect: Connect) -> None:
    with loopback_cluster(require_part("Consul")) as three:
        coordinator = connect(*three.urls)
        first = await coordinator.transact((SET,), TIMEOUT_S)
        assert isinstance(first, Committed)
        leader = await asyncio.to_thread(three.wait_leader)
        leader.kill()
        survivors = [server for server in three.servers if server is not leader]
        await asyncio.to_thread(three.wait_leader, 20, survivors)
        assert isinstance(await coordinator.transact((SET,), TIMEOUT_S), Committed)
        survivors[0].freeze()  # now there is no majority, and one server accepts connections but never responds
        for _ in range(2):
            with pytest.raises(CoordinationError):
                await coordinator.transact((SET,), 0.5)
        survivors[0].thaw()
        leader.start()
        await asyncio.to_thread(three.wait_leader)

        async def reads_on() -> bool:
            """Return whether a read succeeds with a newer index. A server that was just resumed may not know the leader yet."""
            try:
                return (await coordinator.read("pg/", TIMEOUT_S)).index > first.index
            except CoordinationError:
                return False

        await eventually_async(reads_on)


SLOW = "a Consul leader election blocks writes for about 15 s with raft_multiplier 5 (about 3 s with 1)"
CLEANS_UP = (
    "a Consul server that is down for a few seconds loses its vote until it has been back for 10 s (set cleanup_dead_servers to false)"
)


@pytest.mark.parametrize(
    ("election", "removes", "ending"),
    [
        ("5s", "false", f"servers); {SLOW}"),
        ("1s", "true", f"servers); {CLEANS_UP}"),
        ("5s", "true", f"{SLOW}; {CLEANS_UP}"),
        ("1s", "false", "its servers)"),
    ],
)
async def test_what_makes_consul_weaker_than_need_be_is_told(connect: Connect, election: str, removes: str, ending: str) -> None:
    server = Said(body=f'{{"Config": {{"Server": true}}, "DebugConfig": {{"ConsulRaftElectionTimeout": "{election}"}}}}')
    autopilot = Said(body=f'{{"CleanupDeadServers": {removes}}}')
    identity = Said(body='[{"Key": "quorate/_identity", "Value": "MQ==", "ModifyIndex": 1}]')
    async with rude(server, autopilot, identity) as consul:
        coordinator = connect(consul.url)
        await coordinator.identity()
        assert coordinator.description.endswith(ending)


async def test_a_token_with_the_written_policy_learns_of_them_from_consul_itself(cluster: ConsulCluster, connect: Connect) -> None:
    coordinator = connect(*cluster.urls, token=await asyncio.to_thread(cluster.token_for, POLICY))
    await coordinator.identity()
    assert coordinator.description.endswith(f"servers); {CLEANS_UP}"), "that is Consul's default"


def certificates_of_consul(binary: Path, folder: Path) -> Tls:
    """Create certificates as Consul's documentation describes."""
    for words in (("ca", "create"), ("cert", "create", "-server", "-dc", "dc1")):
        subprocess.run((binary, "tls", *words), cwd=folder, check=True, capture_output=True, timeout=240)
    return Tls(*(folder / name for name in ("consul-agent-ca.pem", "dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem")))


async def test_certificates_that_consul_makes_itself_name_no_address(connect: Connect, tmp_path: Path) -> None:
    binary = require_part("Consul")
    tls = certificates_of_consul(binary, tmp_path)
    (address,) = free_loopback_addresses(1)
    with loopback_cluster(binary, servers=1, tls=tls, addresses=(address,)):
        url = f"https://{address}:{tls.port}"
        with pytest.raises(CoordinationError, match="set tls_server_name"):
            await connect(url, tls=ClientTls(tls.ca_file)).read("pg/", TIMEOUT_S)
        named = connect(url, tls=ClientTls(tls.ca_file, server_name="server.dc1.consul"))
        assert isinstance(await named.transact((SET,), TIMEOUT_S), Committed)


def certificates(tmp_path: Path, address: str) -> Tls:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    for name in ("server", "client"):
        shown = authority.issue_cert(address)
        shown.cert_chain_pems[0].write_to_path(tmp_path / f"{name}.pem")
        shown.private_key_pem.write_to_path(tmp_path / f"{name}.key")
    return Tls(tmp_path / "ca.pem", tmp_path / "server.pem", tmp_path / "server.key", ask_for_client_cert=True)


async def test_tls_with_certificates_on_both_sides(connect: Connect, tmp_path: Path) -> None:
    (address,) = free_loopback_addresses(1)
    tls = certificates(tmp_path, address)
    with loopback_cluster(require_part("Consul"), servers=1, tls=tls, addresses=(address,)):
        url = f"https://{address}:{tls.port}"
        shown = {"cert": tmp_path / "client.pem", "key": tmp_path / "client.key"}
        coordinator = connect(url, tls=ClientTls(tls.ca_file, **shown))
        assert isinstance(await coordinator.transact((SET,), TIMEOUT_S), Committed)
        with pytest.raises(CoordinationError, match="certificate verify failed"):
            await connect(url, tls=ClientTls(**shown)).read("pg/", TIMEOUT_S)
        with pytest.raises(CoordinationError):
            await connect(url, tls=ClientTls(tls.ca_file)).read("pg/", TIMEOUT_S)
