"""The contract of Redis actions: they are idempotent, and an interrupted action is completed by running it again.

Every action needs an entry in SCENARIOS, or the suite fails.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from actions import redis
from actions.base import Guard
from actions.redis.action import RedisAction
from actions.redis.lifecycle import Fence, Seal, Start, StartAnew, Stop
from actions.redis.process import processes_of
from actions.redis.replication import Copy, Follow, Promote, StopReceiving
from tests.contract.actions_in import actions_in
from tests.plugins.left_out import require_part
from tests.servers.redis_member import RedisMember

pytestmark = pytest.mark.slow


@dataclass
class World:
    """A master and its replica."""

    leader: RedisMember
    standby: RedisMember


async def stop_standby(world: World) -> None:
    world.standby.kill()


async def let_go(world: World) -> None:
    await world.standby.do(StopReceiving(world.standby.instance))


@dataclass(frozen=True)
class Situation:
    """A scenario that calls for an action: its member, a factory, the steps at which the agent may crash, and the preparation."""

    who: str
    make: Callable[[World], RedisAction[Any]]
    steps: tuple[str, ...] = ()
    before: Callable[[World], Awaitable[object]] | None = None


SITUATIONS: dict[type[RedisAction[Any]], Situation] = {
    Start: Situation("standby", lambda w: Start(w.standby.instance), ("start",), stop_standby),
    StartAnew: Situation("standby", lambda w: StartAnew(w.standby.instance), ("start",), stop_standby),
    Stop: Situation("leader", lambda w: Stop(w.leader.instance, (w.standby.instance.local,)), ("stop",)),
    Fence: Situation("leader", lambda w: Fence(w.leader.instance, 0.5)),
    Seal: Situation("leader", lambda w: Seal(w.leader.instance), ("seal",)),
    StopReceiving: Situation("standby", lambda w: StopReceiving(w.standby.instance), ("stop_receiving",)),
    Follow: Situation("standby", lambda w: Follow(w.standby.instance, w.leader.upstream), ("follow",), let_go),
    Copy: Situation("standby", lambda w: Copy(w.standby.instance, w.leader.upstream), ("follow",), let_go),
    Promote: Situation("standby", lambda w: Promote(w.standby.instance, 2), ("seal", "promote"), let_go),
}
DYING = [pytest.param(kind, step, id=f"{kind.__name__}-{step}") for kind, situation in SITUATIONS.items() for step in situation.steps]


class Crash(BaseException):
    """Simulates a crash of the agent immediately before a step."""


@pytest.fixture
async def world() -> Any:
    binary: Path = require_part("Redis")
    with RedisMember(binary, "leader") as leader, RedisMember(binary, "standby") as standby:
        for each in (leader, standby):
            await each.do(Start(each.instance))
        await leader.do(Promote(leader.instance, 1))
        await standby.do(Copy(standby.instance, leader.upstream))
        yield World(leader, standby)


def test_every_action_is_in_this_suite() -> None:
    assert set(actions_in(redis)) == set(SITUATIONS)


@pytest.mark.parametrize("kind", SITUATIONS, ids=lambda kind: kind.__name__)
async def test_doing_it_twice_is_harmless(world: World, kind: type[RedisAction[Any]]) -> None:
    situation = SITUATIONS[kind]
    if situation.before is not None:
        await situation.before(world)
    member: RedisMember = getattr(world, situation.who)
    for _ in range(2):
        await member.do(situation.make(world))
    if kind is not Promote and processes_of(world.standby.instance.data_dir):
        assert (await world.standby.info())["role"] == "slave"


@pytest.mark.parametrize(("kind", "step"), DYING)
async def test_dying_at_a_step_is_mended_by_doing_it_again(world: World, kind: type[RedisAction[Any]], step: str) -> None:
    situation = SITUATIONS[kind]
    if situation.before is not None:
        await situation.before(world)
    member: RedisMember = getattr(world, situation.who)

    async def die(reached: str) -> None:
        if reached == step:
            raise Crash

    with pytest.raises(Crash):
        await situation.make(world).apply(Guard(lambda: None, die))
    await member.do(situation.make(world))
