"""The contract of Postgres actions: they are idempotent, and an interrupted action is completed by running it again.

Every action needs an entry in SCENARIOS, or the suite fails.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from actions import postgres
from actions.postgres import handover
from actions.postgres.action import PostgresAction
from actions.postgres.clone import Clone
from actions.postgres.handover import FetchWal, StopForHandover
from actions.postgres.instance import parse_lsn
from actions.postgres.isolated_start import StartIsolated
from actions.postgres.lifecycle import Fence, Seal, Start, Stop, Unseal
from actions.postgres.member_slots import create_member_slots
from actions.postgres.pgbackrest import Stanza
from actions.postgres.promotion import Promote
from actions.postgres.rejoin import Copy, Rewind
from actions.postgres.replication import Follow, StopReceiving
from actions.postgres.restart_in_place import StartInSameRole
from actions.postgres.sync_names import SetSyncNames
from tests.contract.action_discovery import actions_in
from tests.guards import GUARD
from tests.polling import WAIT_LIMIT_S
from tests.servers.postgres import all_bin_dirs
from tests.servers.postgres_member import Crash, Member, crash_at, member, new_server, standby_of

pytestmark = pytest.mark.slow

VERSION = min(all_bin_dirs(), default="")


@dataclass
class Servers:
    """A writable primary and its streaming standby."""

    primary: Member
    standby: Member


@dataclass(frozen=True)
class Scenario:
    """A scenario that calls for an action: the member it runs on, a factory for the action, and the preparation it needs."""

    member_name: str
    make: Callable[[Servers], PostgresAction[object]]
    prepare: Callable[[Servers], Awaitable[object]] | None = None
    steps: tuple[str, ...] = ()
    """The steps at which the agent may crash. The integration tests of rejoining cover those of a rewind and of a copy."""


async def stop_standby(servers: Servers) -> None:
    servers.standby.server.stop()


async def stop_receiving(servers: Servers) -> None:
    await servers.standby.do(StopReceiving(servers.standby.instance, servers.standby.session))


async def stop_primary(servers: Servers) -> None:
    servers.primary.server.stop()


async def seal_primary(servers: Servers) -> None:
    await servers.primary.do(Seal(servers.primary.instance, servers.primary.session))


async def fall_behind(servers: Servers) -> None:
    await stop_receiving(servers)
    servers.primary.server.psql("CREATE TABLE missed AS SELECT 1")


def end_of_wal(servers: Servers) -> int:
    return parse_lsn(servers.primary.server.psql("SELECT pg_current_wal_flush_lsn()"))


async def diverge(servers: Servers) -> None:
    """Promote the standby, write rows on both servers, and kill the former primary."""
    await stop_receiving(servers)
    await create_member_slots(servers.standby.session, ["primary"])  # as the agent does; Postgres 13 needs that WAL after a rewind
    await servers.standby.do(Promote(servers.standby.instance, servers.standby.session))
    for node in (servers.primary, servers.standby):
        node.server.psql("CREATE TABLE own AS SELECT generate_series(1, 500) AS i")
    servers.primary.server.kill()


def action_factory(
    kind: Callable[..., PostgresAction[object]], member_name: str, *args: object, **kwargs: object
) -> Callable[[Servers], PostgresAction[object]]:
    def make(servers: Servers) -> PostgresAction[object]:
        node: Member = getattr(servers, member_name)
        arguments = [value(servers) if callable(value) else value for value in args]
        return kind(node.instance, node.session, *arguments, **kwargs)

    return make


def upstream_of(member_name: str) -> Callable[[Servers], object]:
    return lambda servers: getattr(servers, member_name).upstream


def clone_without_repository(servers: Servers) -> Clone:
    """Return a Clone action without a usable backup repository, so that it falls back to a base backup."""
    return Clone(Stanza(servers.primary.instance, "main", Path("/nowhere.conf")), servers.primary.session, servers.standby.upstream)


SCENARIOS: Mapping[type[PostgresAction[object]], Scenario] = {
    Start: Scenario("standby", action_factory(Start, "standby"), stop_standby, ("start",)),
    StartIsolated: Scenario("standby", action_factory(StartIsolated, "standby"), None, ("stop", "start")),
    StartInSameRole: Scenario("primary", action_factory(StartInSameRole, "primary"), stop_primary, ("start",)),
    Stop: Scenario("primary", action_factory(Stop, "primary"), None, ("stop",)),
    StopForHandover: Scenario("primary", action_factory(StopForHandover, "primary"), seal_primary, ("stop",)),
    FetchWal: Scenario("standby", action_factory(FetchWal, "standby", upstream_of("primary"), end_of_wal), fall_behind, ("fetch",)),
    Fence: Scenario("primary", action_factory(Fence, "primary", 0.5)),
    Seal: Scenario("primary", action_factory(Seal, "primary"), None, ("seal",)),
    StopReceiving: Scenario("standby", action_factory(StopReceiving, "standby"), None, ("stop_receiving",)),
    Follow: Scenario("standby", action_factory(Follow, "standby", upstream_of("primary")), stop_receiving, ("follow",)),
    Promote: Scenario(
        "standby",
        action_factory(Promote, "standby", sync_names=("x",)),
        stop_receiving,
        ("set_sync_names", "place_history", "promote", "seal"),
    ),
    SetSyncNames: Scenario("primary", action_factory(SetSyncNames, "primary", ("standby",)), None, ("set_sync_names",)),
    Rewind: Scenario("primary", action_factory(Rewind, "primary", upstream_of("standby")), diverge),
    Copy: Scenario("primary", action_factory(Copy, "primary", upstream_of("standby")), diverge),
    Clone: Scenario("primary", clone_without_repository, diverge),
}  # type: ignore[dict-item]
CRASH_POINTS = [pytest.param(kind, step, id=f"{kind.__name__}-{step}") for kind, scenario in SCENARIOS.items() for step in scenario.steps]
ACTION_TYPES = [pytest.param(kind, id=kind.__name__) for kind in SCENARIOS]


@pytest.fixture
async def servers(postgres_bin: object, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Servers]:
    del postgres_bin
    monkeypatch.setattr(handover, "FETCH_TIMEOUT_S", WAIT_LIMIT_S)  # the machine may be busy
    async with AsyncExitStack() as stack:
        server = stack.enter_context(new_server(VERSION))
        server.start()
        standby = stack.enter_context(standby_of(server, "standby"))
        server.wait_streaming(1)
        primary = await stack.enter_async_context(member(server, "primary"))
        yield Servers(primary, await stack.enter_async_context(member(standby, "standby")))


async def prepare_scenario(servers: Servers, kind: type[PostgresAction[object]]) -> Scenario:
    scenario = SCENARIOS[kind]
    if scenario.prepare is not None:
        await scenario.prepare(servers)
    return scenario


def test_every_action_is_in_this_suite() -> None:
    kinds = set(actions_in(postgres)) - {Unseal}  # Unseal is only used when a server leaves quorate, and is tested there
    assert kinds == set(SCENARIOS)


@pytest.mark.parametrize("kind", ACTION_TYPES)
async def test_action_completes_and_is_idempotent(servers: Servers, kind: type[PostgresAction[object]]) -> None:
    """No action except Promote may leave the standby writable."""
    scenario = await prepare_scenario(servers, kind)
    node: Member = getattr(servers, scenario.member_name)
    assert not await node.is_done(scenario.make(servers))
    for _ in range(2):
        await node.do(scenario.make(servers))
    if kind is not Promote and servers.standby.server.pid() is not None and scenario.prepare is not diverge:
        assert servers.standby.server.psql("SELECT pg_is_in_recovery()") == "t"


@pytest.mark.extended
@pytest.mark.parametrize(("kind", "step"), CRASH_POINTS)
async def test_action_completes_when_repeated_after_a_crash_at_any_step(
    servers: Servers, kind: type[PostgresAction[object]], step: str
) -> None:
    scenario = await prepare_scenario(servers, kind)
    guard, recorded_steps = crash_at(step)
    with pytest.raises(Crash):
        await scenario.make(servers).apply(guard)
    assert recorded_steps[-1] == step
    for node in (servers.primary, servers.standby):
        await node.session.disconnect()
    result = await getattr(servers, scenario.member_name).do(scenario.make(servers))
    if kind is Promote:
        assert result.timeline == 2


@pytest.mark.extended
@pytest.mark.parametrize("kind", ACTION_TYPES)
async def test_cancelled_action_ends_promptly_and_completes_when_repeated(servers: Servers, kind: type[PostgresAction[object]]) -> None:
    scenario = await prepare_scenario(servers, kind)
    task = asyncio.ensure_future(scenario.make(servers).apply(GUARD))
    for _ in range(20):
        await asyncio.sleep(0)
    task.cancel()
    done, _ = await asyncio.wait({task}, timeout=240)
    assert done
    if not task.cancelled():
        task.result()
    await getattr(servers, scenario.member_name).do(scenario.make(servers))
