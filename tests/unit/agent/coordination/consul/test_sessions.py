"""Tests on a real Consul how sessions are created and renewed, and which orphaned sessions are destroyed."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import astuple, replace

import pytest

from agent.coordination.consul import sessions as consul_session
from agent.coordination.consul.access import Access, ConsulConfig
from agent.coordination.consul.client import ConsulClient
from agent.coordination.consul.coordinator import ConsulCoordinator
from agent.coordination.consul.requests import create_session, session_exists
from agent.coordination.consul.sessions import NAME_PREFIX, Sessions
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.machine import machine_id
from agent.toolkit.processes import ProcessIdentity, current_process
from tests.lab.servers.consul.consul import ConsulCluster, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import eventually_async, holds_async
from tests.unit.agent.coordination.rude_server import HANG, Said, rude

pytestmark = pytest.mark.slow

NAME = "quorate-pg-pg1"
TIMEOUT_S = 5.0
CREATED = Said(body='{"ID": "s1"}')
NONE = Said(body="[]")


@pytest.fixture(scope="module")
def cluster() -> Iterator[ConsulCluster]:
    with loopback_cluster(require_part("Consul"), servers=1) as one:
        yield one


Connect = Callable[..., Awaitable[tuple[ConsulClient, Sessions]]]


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    made: list[tuple[ConsulClient, Sessions]] = []

    async def make(url: str, nonce: str = "n1") -> tuple[ConsulClient, Sessions]:
        client = ConsulClient((url,), Access(ConsulConfig((url,))), SystemClock())
        made.append((client, Sessions(client, nonce)))
        return made[-1]

    yield make
    for client, sessions in made:
        await sessions.close()
        await client.close()


def full_name(name: str = NAME, machine: str | None = None, nonce: str = "n1", life: ProcessIdentity | None = None) -> str:
    return NAME_PREFIX + json.dumps([name, machine_id() if machine is None else machine, nonce, *astuple(life or current_process())])


DEAD = replace(current_process(), started=current_process().started - 1)
"""A process with our PID but another start time."""


async def test_a_session_has_no_lock_delay_and_depends_on_no_check(cluster: ConsulCluster, connect: Connect) -> None:
    _, sessions = await connect(cluster.urls[0])
    session = await sessions.open(NAME, TIMEOUT_S)
    (raw,) = json.loads(cluster.servers[0].ask(f"/v1/session/info/{session}"))
    assert (raw["LockDelay"], raw["NodeChecks"], raw["Behavior"], raw["TTL"]) == (0, [], "release", "10s")
    assert raw["Name"] == full_name()


@pytest.mark.parametrize(
    ("left_behind", "swept"),
    [
        (full_name(), True),  # created by this client, but the response was lost
        (full_name(life=DEAD), True),
        (full_name(life=replace(current_process(), boot="another boot")), True),
        (full_name(nonce="n2"), False),  # belongs to another client in this process
        (full_name(life=replace(current_process(), namespace="another")), False),  # its liveness cannot be determined
        (full_name(machine="another machine", life=DEAD), False),
        (full_name(machine="", life=DEAD), False),
        (full_name("quorate-pg-pg2", life=DEAD), False),
        (full_name(life=DEAD).removeprefix(NAME_PREFIX), False),
        (NAME_PREFIX + "[]", False),
        (NAME_PREFIX + "{", False),
        (NAME_PREFIX + "7", False),
        ("somebody else's", False),
    ],
)
async def test_only_what_nobody_owns_is_swept(cluster: ConsulCluster, connect: Connect, left_behind: str, swept: bool) -> None:
    client, sessions = await connect(cluster.urls[0])
    other = await client.send(create_session(left_behind), TIMEOUT_S)
    session = await sessions.open(NAME, TIMEOUT_S)
    assert await client.send(session_exists(other), TIMEOUT_S) is not swept
    assert await client.send(session_exists(session), TIMEOUT_S)
    await sessions.close_session(other, TIMEOUT_S)


async def test_a_machine_without_a_name_sweeps_nothing(cluster: ConsulCluster, connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(consul_session, "machine_id", lambda: "")
    client, sessions = await connect(cluster.urls[0])
    other = await client.send(create_session(full_name(machine="", life=DEAD)), TIMEOUT_S)
    await sessions.open(NAME, TIMEOUT_S)
    assert await client.send(session_exists(other), TIMEOUT_S)


async def test_sessions_of_another_prefix_are_somebody_elses(cluster: ConsulCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise two installations with the same names, on machines cloned from one image, would keep destroying each other's sessions."""

    def coordinator(prefix: str) -> ConsulCoordinator:
        place = ConsulConfig((cluster.urls[0],), prefix)
        return ConsulCoordinator(place, Access(place), SystemClock())

    with monkeypatch.context() as elsewhere:
        elsewhere.setattr(consul_session, "current_process", lambda: replace(current_process(), boot="another boot"))
        theirs = coordinator("staging")
        before = coordinator("quorate")
    ours = coordinator("quorate")
    session = await theirs.open_session(NAME)
    orphan = await before.open_session(NAME)
    await ours.open_session(NAME)
    assert await theirs.session_is_alive(session)
    assert not await ours.session_is_alive(orphan)
    for each in (theirs, before, ours):
        await each.close()


async def test_a_second_session_of_a_name_leaves_the_first(cluster: ConsulCluster, connect: Connect) -> None:
    client, sessions = await connect(cluster.urls[0])
    both = await asyncio.gather(*(sessions.open(NAME, TIMEOUT_S) for _ in range(2)))
    assert [await client.send(session_exists(each), TIMEOUT_S) for each in both] == [True, True]


@pytest.mark.parametrize("name", ["", "x" * 201])
async def test_a_name_has_bounds(connect: Connect, name: str) -> None:
    _, sessions = await connect("http://127.0.0.1:1")
    with pytest.raises(CoordinationRefused, match="1 to 200 characters"):
        await sessions.open(name, TIMEOUT_S)


async def test_without_consul_there_is_no_session_and_the_next_try_makes_one(connect: Connect) -> None:
    async with rude(Said(500, "No cluster leader"), CREATED, NONE) as server:
        _, sessions = await connect(server.url)
        with pytest.raises(CoordinationError):
            await sessions.open(NAME, TIMEOUT_S)
        assert await sessions.open(NAME, TIMEOUT_S) == "s1"


async def test_a_sweep_that_fails_costs_nothing_but_itself(connect: Connect) -> None:
    async with rude(CREATED, Said(403, "Permission denied")) as server:
        _, sessions = await connect(server.url)
        assert await sessions.open(NAME, TIMEOUT_S) == "s1"


# ---------------------------------------------------------------------------------------------------- renewals


@pytest.fixture
def fast(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(consul_session, "RENEW_INTERVAL_S", 0.05)
    monkeypatch.setattr(consul_session, "RENEW_RETRY_S", 0.02)
    monkeypatch.setattr(consul_session, "RENEW_TIMEOUT_S", 0.2)


def renewals(asked: list[str]) -> int:
    return sum(line.startswith("PUT /v1/session/renew/s1") for line in asked)


@pytest.mark.usefixtures("fast")
async def test_a_session_is_renewed_until_the_client_is_closed(connect: Connect) -> None:
    async with rude(CREATED, NONE, Said(500, "No cluster leader"), HANG, NONE) as server:
        _, sessions = await connect(server.url)
        await sessions.open(NAME, TIMEOUT_S)
        await eventually_async(lambda: renewals(server.asked) > 5, 10)  # despite one failed and one hanging request
        await sessions.close()
        count = renewals(server.asked)
        await holds_async(lambda: renewals(server.asked) == count, 0.3)


@pytest.mark.usefixtures("fast")
async def test_a_session_that_was_closed_or_has_ended_is_renewed_no_more(connect: Connect) -> None:
    async with rude(CREATED, NONE, NONE, Said(404, "not found"), NONE) as server:
        _, sessions = await connect(server.url)
        await sessions.open(NAME, TIMEOUT_S)
        await eventually_async(lambda: renewals(server.asked) == 2, 10)
        await holds_async(lambda: renewals(server.asked) == 2, 0.3)
    async with rude(CREATED, NONE, Said(body="true"), NONE) as server:
        _, sessions = await connect(server.url)
        await sessions.open(NAME, TIMEOUT_S)
        await sessions.close_session("s1", TIMEOUT_S)
        count = renewals(server.asked)
        await holds_async(lambda: renewals(server.asked) == count, 0.3)


async def test_three_renewals_fit_into_a_sessions_time() -> None:
    assert consul_session.RENEW_INTERVAL_S * 3 <= consul_session.SESSION_TTL_S
    assert (
        consul_session.RENEW_INTERVAL_S + 2 * (consul_session.RENEW_RETRY_S + consul_session.RENEW_TIMEOUT_S) < consul_session.SESSION_TTL_S
    )
