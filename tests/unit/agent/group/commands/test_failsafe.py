from __future__ import annotations

import asyncio
from dataclasses import dataclass, field, replace

import pytest

from agent.decision.command import RequestPromises
from agent.decision.failsafe import PromiseReply, PromiseRequest
from agent.decision.lease import Attempt, HeldLease, LeaseState, with_attempt
from agent.group.commands.failsafe import request_promises
from agent.toolkit.errors import CoordinationRefused, PeerError
from tests.polling import eventually_async
from tests.unit.agent.stage import NODE, SPEC, Stage, first_record

COMMAND = RequestPromises(1)


@dataclass
class StandInPeers:
    """The other voters, each of which behaves as its entry in `replies` says.

    An empty string acknowledges, any other string refuses with that reason, an Event acknowledges once it is set, and None fails.
    """

    says: dict[str, str | asyncio.Event | None] = field(default_factory=dict)
    asked: list[tuple[str, PromiseRequest]] = field(default_factory=list)
    changes: dict[str, object] = field(default_factory=dict)

    async def request_promise(self, node: str, request: PromiseRequest, timeout_s: float) -> PromiseReply:
        assert 0 < timeout_s < SPEC.terms.ttl_s
        self.asked.append((node, request))
        said = self.says.get(node, "")
        if isinstance(said, asyncio.Event):
            await said.wait()
            said = ""
        if said is None:
            raise PeerError("no answer")
        answer = PromiseReply(node, request.group, request.epoch, request.nonce, promised=not said, reason=said)
        return replace(answer, **self.changes)  # type: ignore[arg-type]


@pytest.fixture
def peers(stage: Stage) -> StandInPeers:
    """Make this node the leader of epoch 1, with a last renewal half a second ago, and return the other voters."""
    stage.runtime_state.held_lease = HeldLease(
        first_record(nonce="r1", sequence=5), 7, "s", confirmed_sent_at=stage.clock.now().after(-0.5)
    )
    stage.tools.peers = there = StandInPeers()
    return there


def held_lease(stage: Stage) -> HeldLease:
    assert stage.runtime_state.held_lease is not None
    return stage.runtime_state.held_lease


def handed_boot_ns(stage: Stage) -> list[int]:
    return [deadline.boot_ns for _, deadline, _ in stage.watchdog.handed]


async def test_who_has_forgotten_what_it_sent_asks_nobody_until_a_renewal_has_committed(stage: Stage, peers: StandInPeers) -> None:
    """A record with other voters may have been sent before the loss, and may still commit."""
    renewed = held_lease(stage)
    stage.tools.persistent_state.state = replace(stage.tools.persistent_state.state, lost=True)
    stage.runtime_state.held_lease = replace(renewed, confirmed_sent_at=None, adopted_deadline=stage.clock.now().after(3.0))
    with pytest.raises(CoordinationRefused, match="state directory was lost"):
        await request_promises(stage.tools, COMMAND)
    assert not peers.asked
    assert held_lease(stage).last_round_at is not None, "the next attempt waits for the next period"
    stage.runtime_state.held_lease = renewed
    await request_promises(stage.tools, COMMAND)


@pytest.mark.usefixtures("peers")
async def test_enough_promises_move_the_deadline_dated_by_the_question(stage: Stage) -> None:
    before = stage.clock.now()
    assert "3 received, 2 required" in await request_promises(stage.tools, COMMAND)
    after = stage.clock.now()
    deadline = held_lease(stage).deadline
    assert deadline is not None
    assert before.boot_ns <= deadline.boot_ns - 2 * 10**9 <= after.boot_ns
    assert stage.runtime_state.fences.armed_deadline == deadline
    assert held_lease(stage).is_extended_by_promises


async def test_all_voters_but_itself_are_asked_the_same(stage: Stage, peers: StandInPeers) -> None:
    await request_promises(stage.tools, COMMAND)
    assert sorted(name for name, _ in peers.asked) == ["edge1", "pg2"]
    (question,) = {question for _, question in peers.asked}
    assert (question.holder, question.epoch) == (NODE, 1)
    stage.clock.shift_s += SPEC.renew_s
    await request_promises(stage.tools, COMMAND)
    assert peers.asked[-1][1].nonce != question.nonce


async def test_the_deadline_moves_before_a_silent_voter_has_run_out_of_time(stage: Stage, peers: StandInPeers) -> None:
    peers.says["edge1"] = never = asyncio.Event()
    asking = asyncio.create_task(request_promises(stage.tools, COMMAND))
    await eventually_async(lambda: stage.watchdog.handed, 5.0, "the watchdog is armed")
    assert not asking.done()
    never.set()
    await asking
    assert len(stage.watchdog.handed) == 1, "the third promise does not move it"


@pytest.mark.parametrize("says", [{"edge1": None, "pg2": None}, {"edge1": "a vote stands", "pg2": None}])
async def test_too_few_leave_the_deadline_where_it_is(stage: Stage, peers: StandInPeers, says: dict[str, str | None]) -> None:
    peers.says.update(says)
    deadline = held_lease(stage).deadline
    with pytest.raises(CoordinationRefused, match=r"too few .*pg2: no answer"):
        await request_promises(stage.tools, COMMAND)
    assert (held_lease(stage).deadline, stage.watchdog.handed) == (deadline, [])
    assert held_lease(stage).last_round_at is not None


@pytest.mark.parametrize("change", [{"member": "pg3"}, {"group": "x"}, {"epoch": 2}, {"nonce": "old"}])
async def test_an_answer_to_another_question_counts_for_nothing(stage: Stage, peers: StandInPeers, change: dict[str, object]) -> None:
    peers.changes = change
    with pytest.raises(CoordinationRefused, match="does not match the request"):
        await request_promises(stage.tools, COMMAND)


@pytest.mark.usefixtures("peers")
async def test_without_a_key_nobody_is_asked(stage: Stage) -> None:
    stage.tools.peers = None
    with pytest.raises(CoordinationRefused, match="peer_key_file"):
        await request_promises(stage.tools, COMMAND)


@pytest.mark.usefixtures("peers")
async def test_a_lone_voter_goes_on_by_itself(stage: Stage) -> None:
    alone = first_record(nonce="r1", voters=(NODE,), votes_needed=1)
    stage.runtime_state.held_lease = replace(held_lease(stage), record=alone)
    stage.tools.peers = None
    assert "1 received, 1 required" in await request_promises(stage.tools, COMMAND)
    assert len(stage.watchdog.handed) == 1


async def test_not_by_a_list_of_one_that_was_only_sent(stage: Stage, peers: StandInPeers) -> None:
    alone = first_record(nonce="r2", sequence=6, voters=(NODE,), votes_needed=1)
    stage.runtime_state.held_lease = with_attempt(held_lease(stage), Attempt(alone, stage.clock.now()))
    peers.says.update({"edge1": None, "pg2": None})
    with pytest.raises(CoordinationRefused, match="too few"):
        await request_promises(stage.tools, COMMAND)


async def test_two_rounds_count_together_and_are_dated_by_the_older(stage: Stage, peers: StandInPeers) -> None:
    """n = 5, k = 3: three promises. Round 1 gets edge1's, round 2 gets pg2's."""
    five = first_record(nonce="r1", voters=("edge1", "edge2", "pg1", "pg2", "pg3"), votes_needed=3)
    stage.runtime_state.held_lease = replace(held_lease(stage), record=five)
    peers.says.update({"edge2": None, "pg2": None, "pg3": None})
    with pytest.raises(CoordinationRefused):
        await request_promises(stage.tools, COMMAND)
    first = held_lease(stage).last_round_at
    stage.clock.shift_s += 0.3
    peers.says.update({"edge1": None, "pg2": ""})
    await request_promises(stage.tools, COMMAND)
    assert held_lease(stage).extended_at == first


async def test_what_comes_after_the_deadline_counts_for_nothing(stage: Stage, peers: StandInPeers) -> None:
    for name in ("edge1", "pg2"):
        peers.says[name] = asyncio.Event()
    asking = asyncio.create_task(request_promises(stage.tools, COMMAND))
    await eventually_async(lambda: len(peers.asked) == 2, 5.0, "both are asked")
    stage.clock.shift_s += 2.0
    for event in peers.says.values():
        assert isinstance(event, asyncio.Event)
        event.set()
    with pytest.raises(CoordinationRefused, match="lease ended"):
        await asking
    assert stage.watchdog.handed == []


async def test_what_comes_after_a_give_up_was_sent_counts_for_nothing(stage: Stage, peers: StandInPeers) -> None:
    peers.says["edge1"] = peers.says["pg2"] = late = asyncio.Event()
    asking = asyncio.create_task(request_promises(stage.tools, COMMAND))
    await eventually_async(lambda: len(peers.asked) == 2, 5.0, "both are asked")
    given_up = first_record(nonce="v", sequence=6, state=LeaseState.VACATED)
    stage.runtime_state.held_lease = with_attempt(held_lease(stage), Attempt(given_up, stage.clock.now()))
    late.set()
    with pytest.raises(CoordinationRefused):
        await asking
    assert (held_lease(stage).extended_at, stage.watchdog.handed) == (None, [])


@pytest.mark.parametrize("epoch", [2, 1])
async def test_without_a_live_lease_of_the_epoch_nobody_is_asked(stage: Stage, peers: StandInPeers, epoch: int) -> None:
    if epoch == 1:
        stage.clock.shift_s += 2.0
    with pytest.raises(CoordinationRefused, match="no longer holds"):
        await request_promises(stage.tools, RequestPromises(epoch))
    assert peers.asked == []


async def test_a_renewal_that_commits_meanwhile_keeps_its_own_date(stage: Stage, peers: StandInPeers) -> None:
    peers.says["edge1"] = peers.says["pg2"] = late = asyncio.Event()
    asking = asyncio.create_task(request_promises(stage.tools, COMMAND))
    await eventually_async(lambda: len(peers.asked) == 2, 5.0, "both are asked")
    stage.clock.shift_s += 0.2
    renewed = stage.clock.now()
    stage.runtime_state.held_lease = replace(held_lease(stage), confirmed_sent_at=renewed)
    late.set()
    await asking
    assert (held_lease(stage).deadline, held_lease(stage).is_extended_by_promises) == (renewed.after(2.0), False)
