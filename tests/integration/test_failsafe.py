"""End-to-end tests of failsafe mode on loopback: the leader's control loop, voters over real HTTP, and a coordinator outage.

The local coordinator cannot be partitioned from a single node, so the tests cut the node's connection to it. The service and the watchdog
are fakes. The lab covers real Consul, real Postgres and network partitions.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace

import pytest

from agent.coordination.peers.client import PeerClient
from agent.coordination.peers.keys import PeerKeys
from agent.coordination.peers.signing import PeerVerifier
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Terms
from agent.decision.situation import Situation
from agent.decision.transaction import Transaction
from agent.decision.view import ServiceState
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import SentVote
from agent.group.failsafe_voter import FailsafeVoter
from agent.group.fences.watchdog_client import Armed
from agent.reporting.metrics import Metrics
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, has_passed, remaining_s
from agent.web.access import Access
from agent.web.peers import PeerHandlers
from agent.web.server import RunningServer, make_app, serve
from tests.polling import eventually_async, holds_async
from tests.unit.agent.looped import Looped, looped
from tests.unit.agent.stage import NODE, SPEC, ShiftedClock, Stage, staged
from tests.unit.agent.web.face import Face

KEYS = PeerKeys((b"k" * 32,))
TTL_S = 2.0
GROUP = replace(SPEC, members={NODE: SPEC.members[NODE]}, witnesses=("edge1", "edge2"), terms=Terms(TTL_S, 0.3), renew_s=0.2, failsafe=True)
"""A group with one member and two witnesses. Failsafe mode needs two acknowledgements, of which the leader gives one."""
GONE = CoordinationError("the coordinator is unreachable")


class RunningClock(ShiftedClock):
    """A clock that follows real time, because these tests run complete control loops over real HTTP."""

    def now(self) -> Instant:
        return self._clock.now()

    def wall_s(self) -> float:
        return self._clock.wall_s()


@dataclass
class Voter:
    """The HTTP server of another agent, with its own runtime state and disk."""

    stage: Stage
    serving: RunningServer


@dataclass
class Cluster:
    """The leader's control loop and its voters."""

    group: Looped
    voters: dict[str, Voter] = field(default_factory=dict)
    addresses: dict[str, str] = field(default_factory=dict)

    @property
    def situation(self) -> Situation:
        return self.group.decided[-1][1].situation

    def left_s(self) -> float:
        """Return the time left until the deadline that the leader believes it gave to its watchdog."""
        deadline = self.group.stage.tools.effective_deadline
        return 0.0 if deadline is None else remaining_s(deadline, self.group.stage.clock.now())

    def cut(self) -> None:
        """Make the coordinator unreachable for the leader."""
        self.group.stage.wires.away = GONE

    def fences(self) -> int:
        return self.group.stage.service.calls.count("fence")


async def voter(stack: AsyncExitStack, name: str) -> Voter:
    stage = await stack.enter_async_context(staged(GROUP, clock=RunningClock()))
    stage.runtime_state.node = name
    desk = FailsafeVoter(stage.runtime_state, stage.tools.persistent_state, stage.clock)
    app = make_app(Face().sources, Metrics(), Access(None), PeerHandlers(PeerVerifier(name, KEYS, stage.clock), {GROUP.name: desk}))
    serving = await serve(app, "127.0.0.1", 0)
    stack.push_async_callback(serving.close)
    return Voter(stage, serving)


@asynccontextmanager
async def cluster() -> AsyncIterator[Cluster]:
    """Yield a cluster whose control loop is not started yet."""
    async with AsyncExitStack() as stack:
        group = await stack.enter_async_context(looped(GROUP, clock=RunningClock()))
        made = Cluster(group)
        for name in GROUP.witnesses:
            made.voters[name] = await voter(stack, name)
            made.addresses[name] = f"127.0.0.1:{made.voters[name].serving.port}"
        peers = PeerClient(NODE, made.addresses, KEYS, group.stage.clock)
        stack.push_async_callback(peers.close)
        group.stage.tools.peers = peers
        yield made


@pytest.fixture
async def leading() -> AsyncIterator[Cluster]:
    """Provide a cluster whose leader renews its lease through the coordinator."""
    async with cluster() as made:
        await made.group.loop.start()
        await made.group.until("PromoteService")
        await made.group.until("RenewLease")
        await eventually_async(lambda: made.situation is Situation.LEADING, 10, "the node leads")
        yield made


async def test_the_lease_lives_by_promises_while_nothing_commits_and_by_the_coordinator_after(leading: Cluster) -> None:
    leading.cut()
    await eventually_async(lambda: leading.situation is Situation.FAILSAFE, TTL_S, "the leader enters failsafe mode")
    await holds_async(lambda: leading.left_s() > 0 and leading.fences() == 0, 2 * TTL_S, "the lease stays valid")
    for other in leading.voters.values():
        assert other.stage.folder.load(GROUP.name).promise is not None, "the acknowledgement is stored on the voter's disk"
    leading.group.stage.wires.away = None
    await eventually_async(lambda: leading.situation is Situation.LEADING, 10, "the leader renews normally again")
    assert leading.fences() == 0


async def test_one_voter_of_two_is_enough_and_none_is_not(leading: Cluster) -> None:
    await leading.voters["edge1"].serving.close()
    leading.cut()
    await holds_async(lambda: leading.left_s() > 0, 1.5 * TTL_S, "one witness keeps the lease valid")
    await leading.voters["edge2"].serving.close()
    await eventually_async(lambda: leading.fences() == 1, TTL_S + 3, "the leader is fenced at its deadline")
    assert leading.situation is not Situation.FAILSAFE


async def test_voters_with_a_vote_out_promise_nothing(leading: Cluster) -> None:
    for other in leading.voters.values():
        other.stage.runtime_state.own_vote = SentVote(1, down=True, over_index=0, settled=True)
    leading.cut()
    await eventually_async(lambda: leading.fences() == 1, TTL_S + 3, "the leader is fenced at its deadline")
    asked = [f for f in leading.group.finished if f.command.stored_as == "AskPromises"]
    assert not any(f.ok for f in asked)
    refusal = "edge1: this node has voted for a failover in this epoch, or such a vote may still commit"
    assert any(refusal in f.sentence for f in asked), "the last request may be too late to reach any voter"


async def test_a_coordinator_that_hangs_is_no_outage_either(leading: Cluster) -> None:
    """The coordinator accepts connections but never responds. Each renewal times out, while the voters are asked in parallel."""

    async def hang(_: Transaction) -> None:
        await asyncio.sleep(2 * GROUP.renew_s)
        raise GONE

    leading.group.stage.wires.before_transact = hang
    await eventually_async(lambda: leading.situation is Situation.FAILSAFE, TTL_S, "the leader enters failsafe mode")
    await holds_async(lambda: leading.left_s() > 0.2 * TTL_S, 2 * TTL_S, "the lease keeps a safety margin")
    leading.group.stage.wires.before_transact = None
    await eventually_async(lambda: leading.situation is Situation.LEADING, 10, "the leader renews normally again")
    assert leading.fences() == 0


@pytest.fixture
async def restarted() -> AsyncIterator[Cluster]:
    """Provide a restarted leader agent: the coordinator is down, the service is a primary and the watchdog is armed."""
    async with cluster() as before:
        await before.group.loop.start()
        await before.group.until("PromoteService")
        await before.group.until("RenewLease")
        old = before.group.stage
        async with cluster() as made:
            stage = made.group.stage
            for record in old.tools.persistent_state.state.kept_records:
                await stage.tools.persistent_state.note_record(record)
            await stage.tools.persistent_state.note_seen(1, 9)
            await stage.tools.persistent_state.clear_lost_mark()
            stage.tools.persistent_state = PersistentGroupState(stage.folder, GROUP.name)
            stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(1, 9))
            stage.service.seen = replace(stage.service.seen, state=ServiceState.PRIMARY)
            stage.watchdog.armed = Armed(1, stage.clock.now().after(1.2), "n")  # only now, because the writes above can be slow
            made.cut()
            yield made


async def test_a_restarted_agent_asks_at_once_without_its_coordinator(restarted: Cluster) -> None:
    await restarted.group.loop.start()
    await eventually_async(lambda: restarted.group.stage.watchdog.handed, 1.2, "the deadline is extended in time")
    await holds_async(lambda: restarted.left_s() > 0 and restarted.fences() == 0, 1.5 * TTL_S, "the lease stays valid")


def refusals(made: Cluster) -> Iterator[str]:
    yield from (f.sentence for f in made.group.finished if not f.ok)


async def test_a_restarted_agent_without_a_live_deadline_asks_nobody(restarted: Cluster) -> None:
    stage = restarted.group.stage
    stage.watchdog.armed = Armed(1, stage.clock.now().after(-0.1), "n")
    await restarted.group.loop.start()
    await eventually_async(lambda: restarted.fences() > 0, 5, "the service is fenced")
    assert stage.watchdog.handed == []
    assert all(other.stage.runtime_state.promise is None for other in restarted.voters.values())
    assert has_passed(stage.watchdog.armed.deadline, stage.clock.now())
