import asyncio
from dataclasses import dataclass, field, replace

import pytest

from agent.decision.command import RequestPromises
from agent.decision.lease import Attempt, HeldLease, LeaseState, with_attempt
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.group.commands.failsafe import request_promises
from agent.toolkit.errors import CoordinationRefused, PeerError
from tests.polling import eventually_async
from tests.unit.agent.node_harness import NODE, SPEC, NodeHarness, first_record

COMMAND = RequestPromises(1)


@dataclass
class FakePeers:
    """The other voters, each of which behaves as its entry in `replies` says.

    An empty string acknowledges, any other string refuses with that reason, an Event acknowledges once it is set, and None fails.
    """

    replies: dict[str, str | asyncio.Event | None] = field(default_factory=dict)
    requests: list[tuple[str, PromiseRequest]] = field(default_factory=list)
    reply_changes: dict[str, object] = field(default_factory=dict)

    async def request_promise(self, node: str, request: PromiseRequest, timeout_s: float) -> PromiseReply:
        assert 0 < timeout_s < SPEC.terms.ttl_s
        self.requests.append((node, request))
        behaviour = self.replies.get(node, "")
        if isinstance(behaviour, asyncio.Event):
            await behaviour.wait()
            behaviour = ""
        if behaviour is None:
            raise PeerError("no answer")
        reply = PromiseReply(node, request.group, request.epoch, request.nonce, promised=not behaviour, reason=behaviour)
        return replace(reply, **self.reply_changes)  # type: ignore[arg-type]


@pytest.fixture
def peers(harness: NodeHarness) -> FakePeers:
    """Make this node the leader of epoch 1, with a last renewal half a second ago, and return the other voters."""
    harness.runtime_state.held_lease = HeldLease(
        first_record(nonce="r1", sequence=5), 7, "s", confirmed_sent_at=harness.clock.now().after(-0.5)
    )
    harness.context.peers = fake = FakePeers()
    return fake


def held_lease(harness: NodeHarness) -> HeldLease:
    assert harness.runtime_state.held_lease is not None
    return harness.runtime_state.held_lease


def armed_deadlines_ns(harness: NodeHarness) -> list[int]:
    return [deadline.boot_ns for _, deadline, _ in harness.watchdog.deadlines]


async def test_no_promises_are_requested_after_state_loss_until_a_renewal_commits(harness: NodeHarness, peers: FakePeers) -> None:
    """A record with other voters may have been sent before the loss, and may still commit."""
    renewed = held_lease(harness)
    harness.context.persistent_state.state = replace(harness.context.persistent_state.state, lost=True)
    harness.runtime_state.held_lease = replace(renewed, confirmed_sent_at=None, adopted_deadline=harness.clock.now().after(3.0))
    with pytest.raises(CoordinationRefused, match="state directory was lost"):
        await request_promises(harness.context, COMMAND)
    assert not peers.requests
    assert held_lease(harness).last_round_at is not None, "the next attempt waits for the next period"
    harness.runtime_state.held_lease = renewed
    await request_promises(harness.context, COMMAND)


@pytest.mark.usefixtures("peers")
async def test_enough_promises_extend_the_deadline_from_the_time_of_the_request(harness: NodeHarness) -> None:
    before = harness.clock.now()
    assert "3 received, 2 required" in await request_promises(harness.context, COMMAND)
    after = harness.clock.now()
    deadline = held_lease(harness).deadline
    assert deadline is not None
    assert before.boot_ns <= deadline.boot_ns - 2 * 10**9 <= after.boot_ns
    assert harness.runtime_state.fences.armed_deadline == deadline
    assert held_lease(harness).is_extended_by_promises


async def test_all_other_voters_get_the_same_request(harness: NodeHarness, peers: FakePeers) -> None:
    await request_promises(harness.context, COMMAND)
    assert sorted(name for name, _ in peers.requests) == ["edge1", "pg2"]
    (request,) = {request for _, request in peers.requests}
    assert (request.holder, request.epoch) == (NODE, 1)
    harness.clock.shift_s += SPEC.renew_s
    await request_promises(harness.context, COMMAND)
    assert peers.requests[-1][1].nonce != request.nonce


async def test_deadline_is_extended_without_waiting_for_a_slow_voter(harness: NodeHarness, peers: FakePeers) -> None:
    peers.replies["edge1"] = gate = asyncio.Event()
    task = asyncio.create_task(request_promises(harness.context, COMMAND))
    await eventually_async(lambda: harness.watchdog.deadlines, 5.0, "the watchdog is armed")
    assert not task.done()
    gate.set()
    await task
    assert len(harness.watchdog.deadlines) == 1, "the third promise does not move it"


@pytest.mark.parametrize("replies", [{"edge1": None, "pg2": None}, {"edge1": "a vote stands", "pg2": None}])
async def test_too_few_promises_do_not_extend_the_deadline(harness: NodeHarness, peers: FakePeers, replies: dict[str, str | None]) -> None:
    peers.replies.update(replies)
    deadline = held_lease(harness).deadline
    with pytest.raises(CoordinationRefused, match=r"too few .*pg2: no answer"):
        await request_promises(harness.context, COMMAND)
    assert (held_lease(harness).deadline, harness.watchdog.deadlines) == (deadline, [])
    assert held_lease(harness).last_round_at is not None


@pytest.mark.parametrize("change", [{"member": "pg3"}, {"group": "x"}, {"epoch": 2}, {"nonce": "old"}])
async def test_reply_to_another_request_does_not_count(harness: NodeHarness, peers: FakePeers, change: dict[str, object]) -> None:
    peers.reply_changes = change
    with pytest.raises(CoordinationRefused, match="does not match the request"):
        await request_promises(harness.context, COMMAND)


@pytest.mark.usefixtures("peers")
async def test_requests_are_refused_without_a_peer_key(harness: NodeHarness) -> None:
    harness.context.peers = None
    with pytest.raises(CoordinationRefused, match="peer_key_file"):
        await request_promises(harness.context, COMMAND)


@pytest.mark.usefixtures("peers")
async def test_leader_that_is_the_sole_voter_extends_its_lease_without_peers(harness: NodeHarness) -> None:
    alone = first_record(nonce="r1", voters=(NODE,), votes_needed=1)
    harness.runtime_state.held_lease = replace(held_lease(harness), record=alone)
    harness.context.peers = None
    assert "1 received, 1 required" in await request_promises(harness.context, COMMAND)
    assert len(harness.watchdog.deadlines) == 1


async def test_leader_cannot_extend_its_lease_alone_while_its_single_voter_record_is_unconfirmed(
    harness: NodeHarness, peers: FakePeers
) -> None:
    alone = first_record(nonce="r2", sequence=6, voters=(NODE,), votes_needed=1)
    harness.runtime_state.held_lease = with_attempt(held_lease(harness), Attempt(alone, harness.clock.now()))
    peers.replies.update({"edge1": None, "pg2": None})
    with pytest.raises(CoordinationRefused, match="too few"):
        await request_promises(harness.context, COMMAND)


async def test_promises_from_two_rounds_add_up_and_extend_the_lease_from_the_earlier_round(harness: NodeHarness, peers: FakePeers) -> None:
    """n = 5, k = 3: three promises. Round 1 gets edge1's, round 2 gets pg2's."""
    five = first_record(nonce="r1", voters=("edge1", "edge2", "pg1", "pg2", "pg3"), votes_needed=3)
    harness.runtime_state.held_lease = replace(held_lease(harness), record=five)
    peers.replies.update({"edge2": None, "pg2": None, "pg3": None})
    with pytest.raises(CoordinationRefused):
        await request_promises(harness.context, COMMAND)
    first = held_lease(harness).last_round_at
    harness.clock.shift_s += 0.3
    peers.replies.update({"edge1": None, "pg2": ""})
    await request_promises(harness.context, COMMAND)
    assert held_lease(harness).extended_at == first


async def test_promise_that_arrives_after_the_deadline_does_not_count(harness: NodeHarness, peers: FakePeers) -> None:
    for name in ("edge1", "pg2"):
        peers.replies[name] = asyncio.Event()
    task = asyncio.create_task(request_promises(harness.context, COMMAND))
    await eventually_async(lambda: len(peers.requests) == 2, 5.0, "both are asked")
    harness.clock.shift_s += 2.0
    for event in peers.replies.values():
        assert isinstance(event, asyncio.Event)
        event.set()
    with pytest.raises(CoordinationRefused, match="lease ended"):
        await task
    assert harness.watchdog.deadlines == []


async def test_promise_that_arrives_after_a_release_was_sent_does_not_count(harness: NodeHarness, peers: FakePeers) -> None:
    peers.replies["edge1"] = peers.replies["pg2"] = late = asyncio.Event()
    task = asyncio.create_task(request_promises(harness.context, COMMAND))
    await eventually_async(lambda: len(peers.requests) == 2, 5.0, "both are asked")
    released = first_record(nonce="v", sequence=6, state=LeaseState.VACATED)
    harness.runtime_state.held_lease = with_attempt(held_lease(harness), Attempt(released, harness.clock.now()))
    late.set()
    with pytest.raises(CoordinationRefused):
        await task
    assert (held_lease(harness).extended_at, harness.watchdog.deadlines) == (None, [])


@pytest.mark.parametrize("epoch", [2, 1])
async def test_no_promises_are_requested_without_a_valid_lease_of_the_epoch(harness: NodeHarness, peers: FakePeers, epoch: int) -> None:
    if epoch == 1:
        harness.clock.shift_s += 2.0
    with pytest.raises(CoordinationRefused, match="no longer holds"):
        await request_promises(harness.context, RequestPromises(epoch))
    assert peers.requests == []


async def test_renewal_that_commits_during_a_round_keeps_its_later_deadline(harness: NodeHarness, peers: FakePeers) -> None:
    peers.replies["edge1"] = peers.replies["pg2"] = late = asyncio.Event()
    task = asyncio.create_task(request_promises(harness.context, COMMAND))
    await eventually_async(lambda: len(peers.requests) == 2, 5.0, "both are asked")
    harness.clock.shift_s += 0.2
    renewed = harness.clock.now()
    harness.runtime_state.held_lease = replace(held_lease(harness), confirmed_sent_at=renewed)
    late.set()
    await task
    assert (held_lease(harness).deadline, held_lease(harness).is_extended_by_promises) == (renewed.after(2.0), False)


async def test_round_is_not_a_failure_if_a_restarted_agent_adopts_its_lease_meanwhile(harness: NodeHarness, peers: FakePeers) -> None:
    peers.replies["pg2"] = late = asyncio.Event()
    task = asyncio.create_task(request_promises(harness.context, COMMAND))
    await eventually_async(lambda: held_lease(harness).is_extended_by_promises)
    restored = held_lease(harness)
    harness.runtime_state.held_lease = HeldLease(
        restored.record, 7, "s", confirmed_sent_at=None, adopted_deadline=restored.deadline, acquired_at=harness.clock.now()
    )
    late.set()
    await task
    assert held_lease(harness).deadline == restored.deadline
