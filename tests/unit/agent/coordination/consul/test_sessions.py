"""Tests on a real Consul how sessions are created and renewed, and which orphaned sessions are destroyed."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import astuple, replace

import pytest

from agent.coordination.consul import sessions as consul_session
from agent.coordination.consul.access import Access, ConsulConfig
from agent.coordination.consul.coordinator import ConsulCoordinator
from agent.coordination.consul.requests import create_session, session_exists
from agent.coordination.consul.sessions import NAME_PREFIX, Sessions
from agent.toolkit.clients.consul import ConsulClient
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.system.processes import ProcessIdentity, current_process
from tests.lab.servers.consul.consul import ConsulCluster, loopback_cluster
from tests.plugins.left_out import require_part
from tests.plugins.steady_clock import LoopClock
from tests.polling import eventually_async, holds_async
from tests.unit.agent.coordination.scripted_server import HANG, Reply, scripted_server

pytestmark = pytest.mark.slow

NAME = "quorate-pg-pg1"
MACHINE = "0123456789abcdef0123456789abcdef"
TIMEOUT_S = 5.0
CREATED = Reply(body='{"ID": "s1"}')
EMPTY_LIST = Reply(body="[]")


@pytest.fixture(scope="module")
def cluster() -> Iterator[ConsulCluster]:
    with loopback_cluster(require_part("Consul"), servers=1) as started_cluster:
        yield started_cluster


@pytest.fixture(autouse=True)
def machine_id(monkeypatch: pytest.MonkeyPatch) -> None:
    """Many containers have none."""
    monkeypatch.setattr(consul_session, "machine_id", lambda: MACHINE)


Connect = Callable[..., Awaitable[tuple[ConsulClient, Sessions]]]


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    opened: list[tuple[ConsulClient, Sessions]] = []

    async def make(url: str, nonce: str = "n1") -> tuple[ConsulClient, Sessions]:
        client = ConsulClient((url,), None, lambda: None, LoopClock())
        opened.append((client, Sessions(client, nonce)))
        return opened[-1]

    yield make
    for client, sessions in opened:
        await sessions.close()
        await client.close()


def session_name(name: str = NAME, machine: str = MACHINE, nonce: str = "n1", process: ProcessIdentity | None = None) -> str:
    return NAME_PREFIX + json.dumps([name, machine, nonce, *astuple(process or current_process())])


DEAD_PROCESS = replace(current_process(), started=current_process().started - 1)
"""A process with our PID but another start time."""


async def test_a_session_has_no_lock_delay_and_depends_on_no_check(cluster: ConsulCluster, connect: Connect) -> None:
    _, sessions = await connect(cluster.urls[0])
    session = await sessions.open(NAME, TIMEOUT_S)
    (raw,) = json.loads(cluster.servers[0].request(f"/v1/session/info/{session}"))
    assert (raw["LockDelay"], raw["NodeChecks"], raw["Behavior"], raw["TTL"]) == (0, [], "release", "10s")
    assert raw["Name"] == session_name()


@pytest.mark.parametrize(
    ("existing_name", "is_destroyed"),
    [
        pytest.param(session_name(), True, id="this client's, but the response was lost"),
        pytest.param(session_name(process=DEAD_PROCESS), True, id="a dead process"),
        pytest.param(session_name(process=replace(current_process(), boot="another boot")), True, id="another boot"),
        pytest.param(session_name(nonce="n2"), False, id="another client in this process"),
        pytest.param(session_name(process=replace(current_process(), namespace="another")), False, id="unknown liveness"),
        pytest.param(session_name(machine="another machine", process=DEAD_PROCESS), False, id="another machine"),
        pytest.param(session_name(machine="", process=DEAD_PROCESS), False, id="no machine id"),
        pytest.param(session_name("quorate-pg-pg2", process=DEAD_PROCESS), False, id="another node"),
        pytest.param(session_name(process=DEAD_PROCESS).removeprefix(NAME_PREFIX), False, id="no prefix"),
        (NAME_PREFIX + "[]", False),
        (NAME_PREFIX + "{", False),
        (NAME_PREFIX + "7", False),
        ("somebody else's", False),
    ],
)
async def test_only_orphaned_sessions_are_destroyed(
    cluster: ConsulCluster, connect: Connect, existing_name: str, is_destroyed: bool
) -> None:
    client, sessions = await connect(cluster.urls[0])
    other = await client.send(create_session(existing_name), TIMEOUT_S)
    session = await sessions.open(NAME, TIMEOUT_S)
    assert await client.send(session_exists(other), TIMEOUT_S) is not is_destroyed
    assert await client.send(session_exists(session), TIMEOUT_S)
    await sessions.close_session(other, TIMEOUT_S)


async def test_no_session_is_destroyed_without_a_machine_id(
    cluster: ConsulCluster, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(consul_session, "machine_id", lambda: "")
    client, sessions = await connect(cluster.urls[0])
    other = await client.send(create_session(session_name(machine="", process=DEAD_PROCESS)), TIMEOUT_S)
    await sessions.open(NAME, TIMEOUT_S)
    assert await client.send(session_exists(other), TIMEOUT_S)


async def test_sessions_of_another_prefix_are_not_destroyed(cluster: ConsulCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise two installations with the same names, on machines cloned from one image, would keep destroying each other's sessions."""

    def coordinator(prefix: str) -> ConsulCoordinator:
        config = ConsulConfig((cluster.urls[0],), prefix)
        return ConsulCoordinator(config, Access(config), LoopClock())

    with monkeypatch.context() as patch:
        patch.setattr(consul_session, "current_process", lambda: replace(current_process(), boot="another boot"))
        theirs = coordinator("staging")
        previous_run = coordinator("quorate")
    ours = coordinator("quorate")
    session = await theirs.open_session(NAME)
    orphan = await previous_run.open_session(NAME)
    await ours.open_session(NAME)
    assert await theirs.session_is_alive(session)
    assert not await ours.session_is_alive(orphan)
    for client in (theirs, previous_run, ours):
        await client.close()


async def test_second_session_with_the_same_name_keeps_the_first(cluster: ConsulCluster, connect: Connect) -> None:
    client, sessions = await connect(cluster.urls[0])
    session_ids = await asyncio.gather(*(sessions.open(NAME, TIMEOUT_S) for _ in range(2)))
    assert [await client.send(session_exists(session), TIMEOUT_S) for session in session_ids] == [True, True]


@pytest.mark.parametrize("name", ["", "x" * 201])
async def test_empty_or_overlong_session_name_is_refused(connect: Connect, name: str) -> None:
    _, sessions = await connect("http://127.0.0.1:1")
    with pytest.raises(CoordinationRefused, match="1 to 200 characters"):
        await sessions.open(name, TIMEOUT_S)


async def test_open_fails_without_a_consul_leader_and_succeeds_on_retry(connect: Connect) -> None:
    async with scripted_server(Reply(500, "No cluster leader"), CREATED, EMPTY_LIST) as server:
        _, sessions = await connect(server.url)
        with pytest.raises(CoordinationError):
            await sessions.open(NAME, TIMEOUT_S)
        assert await sessions.open(NAME, TIMEOUT_S) == "s1"


async def test_failed_orphan_cleanup_does_not_prevent_opening_a_session(connect: Connect) -> None:
    async with scripted_server(CREATED, Reply(403, "Permission denied")) as server:
        _, sessions = await connect(server.url)
        assert await sessions.open(NAME, TIMEOUT_S) == "s1"


# ---------------------------------------------------------------------------------------------------- renewals


@pytest.fixture
def fast_renewals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(consul_session, "RENEW_INTERVAL_S", 0.05)
    monkeypatch.setattr(consul_session, "RENEW_RETRY_S", 0.02)
    monkeypatch.setattr(consul_session, "RENEW_TIMEOUT_S", 0.2)


def count_renewals(requests: list[str]) -> int:
    return sum(line.startswith("PUT /v1/session/renew/s1") for line in requests)


@pytest.mark.usefixtures("fast_renewals")
async def test_a_session_is_renewed_until_the_client_is_closed(connect: Connect) -> None:
    async with scripted_server(CREATED, EMPTY_LIST, Reply(500, "No cluster leader"), HANG, EMPTY_LIST) as server:
        _, sessions = await connect(server.url)
        await sessions.open(NAME, TIMEOUT_S)
        await eventually_async(lambda: count_renewals(server.requests) > 5, 10)  # despite one failed and one hanging request
        await sessions.close()
        count = count_renewals(server.requests)
        await holds_async(lambda: count_renewals(server.requests) == count, 0.3)


@pytest.mark.usefixtures("fast_renewals")
async def test_closed_or_expired_session_is_no_longer_renewed(connect: Connect) -> None:
    async with scripted_server(CREATED, EMPTY_LIST, EMPTY_LIST, Reply(404, "not found"), EMPTY_LIST) as server:
        _, sessions = await connect(server.url)
        await sessions.open(NAME, TIMEOUT_S)
        await eventually_async(lambda: count_renewals(server.requests) == 2, 10)
        await holds_async(lambda: count_renewals(server.requests) == 2, 0.3)
    async with scripted_server(CREATED, EMPTY_LIST, Reply(body="true"), EMPTY_LIST) as server:
        _, sessions = await connect(server.url)
        await sessions.open(NAME, TIMEOUT_S)
        await sessions.close_session("s1", TIMEOUT_S)
        count = count_renewals(server.requests)
        await holds_async(lambda: count_renewals(server.requests) == count, 0.3)


@pytest.mark.extended
async def test_three_renewal_attempts_fit_within_the_session_ttl() -> None:
    assert consul_session.RENEW_INTERVAL_S * 3 <= consul_session.SESSION_TTL_S
    assert (
        consul_session.RENEW_INTERVAL_S + 2 * (consul_session.RENEW_RETRY_S + consul_session.RENEW_TIMEOUT_S) < consul_session.SESSION_TTL_S
    )
