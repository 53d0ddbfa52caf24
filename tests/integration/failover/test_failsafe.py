"""End-to-end tests of failsafe mode on loopback: the leader's control loop, voters over real HTTP, and a coordinator outage.

The local coordinator cannot be partitioned from a single node, so the tests cut the node's connection to it. The service and the watchdog
are fakes. The lab covers real Consul, real Postgres and network partitions.
"""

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
from agent.group.disk.state_directory import SentVote
from agent.group.failsafe_voter import FailsafeVoter
from agent.group.fences.watchdog_client import Armed
from agent.reporting.metrics import Metrics
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import has_passed, remaining_s
from agent.web.access import Access
from agent.web.peers import PeerHandlers
from agent.web.server import RunningServer, make_app, serve
from tests.plugins.steady_clock import LoopClock
from tests.polling import eventually_async, holds_async
from tests.unit.agent.loop_harness import LoopHarness, loop_harness
from tests.unit.agent.node_harness import NODE, SPEC, NodeHarness, node_harness
from tests.unit.agent.web.fake_agent import FakeAgent

KEYS = PeerKeys((b"k" * 32,))
TTL_S = 4.0
GROUP = replace(SPEC, members={NODE: SPEC.members[NODE]}, witnesses=("edge1", "edge2"), terms=Terms(TTL_S, 0.3), renew_s=0.5, failsafe=True)
"""A group with one member and two witnesses. Failsafe mode needs two acknowledgements, of which the leader gives one."""
OUTAGE_ERROR = CoordinationError("the coordinator is unreachable")


@dataclass
class Voter:
    """The HTTP server of another agent, with its own runtime state and disk."""

    stage: NodeHarness
    serving: RunningServer


@dataclass
class Cluster:
    """The leader's control loop and its voters."""

    group: LoopHarness
    voters: dict[str, Voter] = field(default_factory=dict)
    addresses: dict[str, str] = field(default_factory=dict)

    @property
    def situation(self) -> Situation:
        return self.group.decisions[-1][1].situation

    def remaining_lease_s(self) -> float:
        """Return the time left until the deadline that the leader believes it gave to its watchdog."""
        deadline = self.group.node.context.effective_deadline
        return 0.0 if deadline is None else remaining_s(deadline, self.group.node.clock.now())

    def disconnect_coordinator(self) -> None:
        """Make the coordinator unreachable for the leader."""
        self.group.node.coordinator.outage_error = OUTAGE_ERROR

    def fence_count(self) -> int:
        return self.group.node.service.calls.count("fence")


async def start_voter(stack: AsyncExitStack, name: str) -> Voter:
    stage = await stack.enter_async_context(node_harness(GROUP, clock=LoopClock()))
    stage.runtime_state.node = name
    failsafe_voter = FailsafeVoter(stage.runtime_state, stage.context.persistent_state, stage.clock)
    app = make_app(
        FakeAgent().sources, Metrics(), Access(None), PeerHandlers(PeerVerifier(name, KEYS, stage.clock), {GROUP.name: failsafe_voter})
    )
    serving = await serve(app, "127.0.0.1", 0)
    stack.push_async_callback(serving.close)
    return Voter(stage, serving)


@asynccontextmanager
async def new_cluster() -> AsyncIterator[Cluster]:
    """Yield a cluster whose control loop is not started yet."""
    async with AsyncExitStack() as stack:
        group = await stack.enter_async_context(loop_harness(GROUP, clock=LoopClock()))
        cluster = Cluster(group)
        for name in GROUP.witnesses:
            cluster.voters[name] = await start_voter(stack, name)
            cluster.addresses[name] = f"127.0.0.1:{cluster.voters[name].serving.port}"
        peers = PeerClient(NODE, cluster.addresses, KEYS, group.node.clock)
        stack.push_async_callback(peers.close)
        group.node.context.peers = peers
        yield cluster


@pytest.fixture
async def leading() -> AsyncIterator[Cluster]:
    """Provide a cluster whose leader renews its lease through the coordinator."""
    async with new_cluster() as cluster:
        await cluster.group.loop.start()
        await cluster.group.until_done("PromoteService")
        await cluster.group.until_done("RenewLease")
        await eventually_async(lambda: cluster.situation is Situation.LEADING, 10, "the node leads")
        yield cluster


async def test_failsafe_extends_the_lease_until_the_coordinator_returns(leading: Cluster) -> None:
    leading.disconnect_coordinator()
    await eventually_async(lambda: leading.situation is Situation.FAILSAFE, TTL_S, "the leader enters failsafe mode")
    await holds_async(lambda: leading.remaining_lease_s() > 0 and leading.fence_count() == 0, 2 * TTL_S, "the lease stays valid")
    for witness in leading.voters.values():
        assert witness.stage.state_dir.load(GROUP.name).promise is not None, "the acknowledgement is stored on the voter's disk"
    leading.group.node.coordinator.outage_error = None
    await eventually_async(lambda: leading.situation is Situation.LEADING, 10, "the leader renews normally again")
    assert leading.fence_count() == 0


@pytest.mark.extended
async def test_failsafe_needs_at_least_one_of_two_witnesses(leading: Cluster) -> None:
    await leading.voters["edge1"].serving.close()
    leading.disconnect_coordinator()
    await holds_async(lambda: leading.remaining_lease_s() > 0, 1.5 * TTL_S, "one witness keeps the lease valid")
    await leading.voters["edge2"].serving.close()
    await eventually_async(lambda: leading.fence_count() == 1, TTL_S + 3, "the leader is fenced at its deadline")
    assert leading.situation is not Situation.FAILSAFE


async def test_voters_that_voted_against_the_leader_refuse_failsafe_requests(leading: Cluster) -> None:
    for witness in leading.voters.values():
        witness.stage.runtime_state.own_vote = SentVote(1, down=True, over_index=0, settled=True)
    leading.disconnect_coordinator()
    await eventually_async(lambda: leading.fence_count() == 1, TTL_S + 3, "the leader is fenced at its deadline")
    requests = [f for f in leading.group.finished if f.command.stored_as == "AskPromises"]
    assert not any(f.ok for f in requests)
    refusal = "edge1: this node has voted for a failover in this epoch, or such a vote may still commit"
    assert any(refusal in f.sentence for f in requests), "the last request may be too late to reach any voter"


@pytest.mark.extended
async def test_hanging_coordinator_does_not_cause_an_outage(leading: Cluster) -> None:
    """The coordinator accepts connections but never responds. Each renewal times out, while the voters are asked in parallel."""

    async def hang(_: Transaction) -> None:
        await asyncio.sleep(2 * GROUP.renew_s)
        raise OUTAGE_ERROR

    leading.group.node.coordinator.before_transact = hang
    await eventually_async(lambda: leading.situation is Situation.FAILSAFE, TTL_S, "the leader enters failsafe mode")
    await holds_async(lambda: leading.remaining_lease_s() > 0.2 * TTL_S, 2 * TTL_S, "the lease keeps a safety margin")
    leading.group.node.coordinator.before_transact = None
    await eventually_async(lambda: leading.situation is Situation.LEADING, 10, "the leader renews normally again")
    assert leading.fence_count() == 0


@pytest.fixture
async def restarted() -> AsyncIterator[Cluster]:
    """Provide a restarted leader agent: the coordinator is down, the service is a primary and the watchdog is armed."""
    async with new_cluster() as before:
        await before.group.loop.start()
        await before.group.until_done("PromoteService")
        await before.group.until_done("RenewLease")
        kept_records = before.group.node.context.persistent_state.state.kept_records
    async with new_cluster() as cluster:
        stage = cluster.group.node
        for record in kept_records:
            await stage.context.persistent_state.note_record(record)
        await stage.context.persistent_state.note_seen(1, 9)
        await stage.context.persistent_state.clear_lost_mark()
        stage.context.persistent_state = PersistentGroupState(stage.state_dir, GROUP.name)
        stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(1, 9))
        stage.service.view = replace(stage.service.view, state=ServiceState.PRIMARY)
        stage.watchdog.armed = Armed(1, stage.clock.now().after(0.6 * TTL_S), "n")  # only now, because the writes above can be slow
        cluster.disconnect_coordinator()
        yield cluster


@pytest.mark.extended
async def test_restarted_agent_enters_failsafe_at_once_without_its_coordinator(restarted: Cluster) -> None:
    await restarted.group.loop.start()
    await eventually_async(lambda: restarted.group.node.watchdog.deadlines or restarted.fence_count())
    assert restarted.fence_count() == 0, list(refusals(restarted))
    await holds_async(lambda: restarted.remaining_lease_s() > 0 and restarted.fence_count() == 0, 1.5 * TTL_S, "the lease stays valid")


def refusals(cluster: Cluster) -> Iterator[str]:
    yield from (f.sentence for f in cluster.group.finished if not f.ok)


@pytest.mark.extended
async def test_restarted_agent_with_an_expired_deadline_fences_without_failsafe(restarted: Cluster) -> None:
    stage = restarted.group.node
    stage.watchdog.armed = Armed(1, stage.clock.now().after(-0.1), "n")
    await restarted.group.loop.start()
    await eventually_async(lambda: restarted.fence_count() > 0, 5, "the service is fenced")
    assert stage.watchdog.deadlines == []
    assert all(witness.stage.runtime_state.promise is None for witness in restarted.voters.values())
    assert has_passed(stage.watchdog.armed.deadline, stage.clock.now())
