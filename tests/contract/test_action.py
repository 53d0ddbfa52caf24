"""The contract of Postgres actions: they are idempotent, and an interrupted action is completed by running it again.

Every action needs an entry in SCENARIOS, or the suite fails.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from actions import postgres
from actions.postgres.action import PostgresAction
from actions.postgres.clone import Clone
from actions.postgres.isolated_start import StartIsolated
from actions.postgres.lifecycle import Fence, Seal, Start, Stop, Unseal
from actions.postgres.pgbackrest import Stanza
from actions.postgres.promotion import Promote, SetSyncNames
from actions.postgres.rejoin import Copy, Rewind
from actions.postgres.replication import Follow, StopReceiving
from tests.contract.actions_in import actions_in
from tests.guards import GUARD
from tests.servers.postgres import all_bin_dirs
from tests.servers.postgres_member import Crash, Member, crash_at, member, new_server, standby_of

pytestmark = pytest.mark.slow

VERSION = min(all_bin_dirs(), default="")


@dataclass
class World:
    """A writable primary and its streaming standby."""

    primary: Member
    standby: Member


@dataclass(frozen=True)
class Situation:
    """A scenario that calls for an action: the member it runs on, a factory for the action, and the preparation it needs."""

    who: str
    make: Callable[[World], PostgresAction[object]]
    before: Callable[[World], Awaitable[object]] | None = None
    steps: tuple[str, ...] = ()
    """The steps at which the agent may crash. The integration tests of rejoining cover those of a rewind and of a copy."""


async def stop_standby(world: World) -> None:
    world.standby.server.stop()


async def let_go(world: World) -> None:
    await world.standby.do(StopReceiving(world.standby.instance, world.standby.session))


async def part_ways(world: World) -> None:
    """Promote the standby, write rows on both servers, and kill the former primary."""
    await let_go(world)
    await world.standby.do(Promote(world.standby.instance, world.standby.session))
    for each in (world.primary, world.standby):
        each.server.psql("CREATE TABLE own AS SELECT generate_series(1, 500) AS i")
    world.primary.server.kill()


def of(kind: Callable[..., PostgresAction[object]], who: str, *rest: object, **more: object) -> Callable[[World], PostgresAction[object]]:
    def make(world: World) -> PostgresAction[object]:
        each: Member = getattr(world, who)
        arguments = [value(world) if callable(value) else value for value in rest]
        return kind(each.instance, each.session, *arguments, **more)

    return make


def the(who: str) -> Callable[[World], object]:
    return lambda world: getattr(world, who).upstream


def clone_without_repository(world: World) -> Clone:
    """Return a clone that falls back to a base backup. The integration tests of restores cover a clone from a repository."""
    return Clone(Stanza(world.primary.instance, "main", Path("/nowhere.conf")), world.primary.session, world.standby.upstream)


SITUATIONS: Mapping[type[PostgresAction[object]], Situation] = {
    Start: Situation("standby", of(Start, "standby"), stop_standby, ("start",)),
    StartIsolated: Situation("standby", of(StartIsolated, "standby"), None, ("stop", "start")),
    Stop: Situation("primary", of(Stop, "primary"), None, ("stop",)),
    Fence: Situation("primary", of(Fence, "primary", 0.5)),
    Seal: Situation("primary", of(Seal, "primary"), None, ("seal",)),
    StopReceiving: Situation("standby", of(StopReceiving, "standby"), None, ("stop_receiving",)),
    Follow: Situation("standby", of(Follow, "standby", the("primary")), let_go, ("follow",)),
    Promote: Situation(
        "standby", of(Promote, "standby", sync_names=("x",)), let_go, ("set_sync_names", "place_history", "promote", "seal")
    ),
    SetSyncNames: Situation("primary", of(SetSyncNames, "primary", ("standby",)), None, ("set_sync_names",)),
    Rewind: Situation("primary", of(Rewind, "primary", the("standby")), part_ways),
    Copy: Situation("primary", of(Copy, "primary", the("standby")), part_ways),
    Clone: Situation("primary", clone_without_repository, part_ways),
}  # type: ignore[dict-item]
DYING = [pytest.param(kind, step, id=f"{kind.__name__}-{step}") for kind, situation in SITUATIONS.items() for step in situation.steps]
KINDS = [pytest.param(kind, id=kind.__name__) for kind in SITUATIONS]


@pytest.fixture
async def world(postgres_bin: object) -> AsyncIterator[World]:
    del postgres_bin
    async with AsyncExitStack() as stack:
        server = stack.enter_context(new_server(VERSION))
        server.start()
        standby = stack.enter_context(standby_of(server, "standby"))
        server.wait_streaming(1)
        first = await stack.enter_async_context(member(server, "primary"))
        yield World(first, await stack.enter_async_context(member(standby, "standby")))


async def prepared(world: World, kind: type[PostgresAction[object]]) -> Situation:
    situation = SITUATIONS[kind]
    if situation.before is not None:
        await situation.before(world)
    return situation


def test_every_action_is_in_this_suite() -> None:
    kinds = set(actions_in(postgres)) - {Unseal}  # Unseal is only used when a server leaves quorate, and is tested there
    assert kinds == set(SITUATIONS)


@pytest.mark.parametrize("kind", KINDS)
async def test_applied_it_is_done_and_twice_is_harmless(world: World, kind: type[PostgresAction[object]]) -> None:
    """No action except Promote may leave the standby writable."""
    situation = await prepared(world, kind)
    who: Member = getattr(world, situation.who)
    assert not await who.has(situation.make(world))
    for _ in range(2):
        await who.do(situation.make(world))
    if kind is not Promote and world.standby.server.pid() is not None and situation.before is not part_ways:
        assert world.standby.server.psql("SELECT pg_is_in_recovery()") == "t"


@pytest.mark.parametrize(("kind", "step"), DYING)
async def test_an_agent_that_dies_after_noting_a_step_is_mended_by_the_next(
    world: World, kind: type[PostgresAction[object]], step: str
) -> None:
    situation = await prepared(world, kind)
    guard, noted = crash_at(step)
    with pytest.raises(Crash):
        await situation.make(world).apply(guard)
    assert noted[-1] == step
    for each in (world.primary, world.standby):
        await each.session.disconnect()
    await getattr(world, situation.who).do(situation.make(world))


@pytest.mark.parametrize("kind", KINDS)
async def test_one_that_is_cancelled_ends_soon_and_is_mended_by_the_next(world: World, kind: type[PostgresAction[object]]) -> None:
    situation = await prepared(world, kind)
    running = asyncio.ensure_future(situation.make(world).apply(GUARD))
    for _ in range(20):
        await asyncio.sleep(0)
    running.cancel()
    done, _ = await asyncio.wait({running}, timeout=240)
    assert done
    if not running.cancelled():
        running.result()
    await getattr(world, situation.who).do(situation.make(world))
