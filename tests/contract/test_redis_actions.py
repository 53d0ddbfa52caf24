"""The contract of Redis actions: they are idempotent, and an interrupted action is completed by running it again.

Every action needs an entry in SCENARIOS, or the suite fails.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from actions import redis
from actions.base import Guard
from actions.redis.action import RedisAction
from actions.redis.demotion import Demote, Successor
from actions.redis.instance import LOOPBACK, Address
from actions.redis.lifecycle import Fence, Seal, Start, StartAnew, Stop
from actions.redis.process import processes_of
from actions.redis.replication import Copy, Follow, Promote, StopReceiving
from actions.redis.session import SpareSession
from tests.contract.action_discovery import actions_in
from tests.plugins.left_out import require_part
from tests.servers.redis_member import RedisMember

pytestmark = pytest.mark.slow


@dataclass
class Servers:
    """A master and its replica."""

    leader: RedisMember
    standby: RedisMember
    spare: SpareSession
    """The leader's connection for a demotion."""


async def stop_standby(servers: Servers) -> None:
    servers.standby.kill()


async def stop_receiving(servers: Servers) -> None:
    await servers.standby.do(StopReceiving(servers.standby.instance))


def demotion(servers: Servers) -> Demote:
    successor = Successor("standby", Address(LOOPBACK, servers.standby.port))
    return Demote(servers.leader.instance, servers.spare, successor, lambda: asyncio.sleep(0))


@dataclass(frozen=True)
class Scenario:
    """A scenario that calls for an action: its member, a factory, the steps at which the agent may crash, and the preparation."""

    member_name: str
    make: Callable[[Servers], RedisAction[Any]]
    steps: tuple[str, ...] = ()
    prepare: Callable[[Servers], Awaitable[object]] | None = None


SCENARIOS: dict[type[RedisAction[Any]], Scenario] = {
    Start: Scenario("standby", lambda servers: Start(servers.standby.instance), ("start",), stop_standby),
    StartAnew: Scenario("standby", lambda servers: StartAnew(servers.standby.instance), ("start",), stop_standby),
    Stop: Scenario("leader", lambda servers: Stop(servers.leader.instance, (servers.standby.instance.local,)), ("stop",)),
    Demote: Scenario("leader", demotion, ("stop", "demote", "unpause")),
    Fence: Scenario("leader", lambda servers: Fence(servers.leader.instance, 0.5)),
    Seal: Scenario("leader", lambda servers: Seal(servers.leader.instance), ("seal",)),
    StopReceiving: Scenario("standby", lambda servers: StopReceiving(servers.standby.instance), ("stop_receiving",)),
    Follow: Scenario("standby", lambda servers: Follow(servers.standby.instance, servers.leader.upstream), ("follow",), stop_receiving),
    Copy: Scenario("standby", lambda servers: Copy(servers.standby.instance, servers.leader.upstream), ("follow",), stop_receiving),
    Promote: Scenario("standby", lambda servers: Promote(servers.standby.instance, 2), ("seal", "promote"), stop_receiving),
}
CRASH_POINTS = [pytest.param(kind, step, id=f"{kind.__name__}-{step}") for kind, scenario in SCENARIOS.items() for step in scenario.steps]


class Crash(BaseException):
    """Simulates a crash of the agent immediately before a step."""


@pytest.fixture
async def servers() -> Any:
    binary: Path = require_part("Redis")
    with RedisMember(binary, "leader") as leader, RedisMember(binary, "standby") as standby:
        for member in (leader, standby):
            await member.do(Start(member.instance))
        await leader.do(Promote(leader.instance, 1))
        await standby.do(Copy(standby.instance, leader.upstream))
        spare = SpareSession(leader.instance.local)
        yield Servers(leader, standby, spare)
        await spare.close()


def test_every_action_is_in_this_suite() -> None:
    assert set(actions_in(redis)) == set(SCENARIOS)


@pytest.mark.parametrize("kind", SCENARIOS, ids=lambda kind: kind.__name__)
async def test_action_is_idempotent(servers: Servers, kind: type[RedisAction[Any]]) -> None:
    scenario = SCENARIOS[kind]
    if scenario.prepare is not None:
        await scenario.prepare(servers)
    member: RedisMember = getattr(servers, scenario.member_name)
    for _ in range(2):
        await member.do(scenario.make(servers))
    if kind is not Promote and processes_of(servers.standby.instance.data_dir):
        assert (await servers.standby.info())["role"] == "slave"


@pytest.mark.parametrize(("kind", "step"), CRASH_POINTS)
async def test_action_completes_when_repeated_after_a_crash_at_any_step(servers: Servers, kind: type[RedisAction[Any]], step: str) -> None:
    scenario = SCENARIOS[kind]
    if scenario.prepare is not None:
        await scenario.prepare(servers)
    member: RedisMember = getattr(servers, scenario.member_name)

    async def crash_at_step(current_step: str) -> None:
        if current_step == step:
            raise Crash

    with pytest.raises(Crash):
        await scenario.make(servers).apply(Guard(lambda: None, crash_at_step))
    await member.do(scenario.make(servers))
