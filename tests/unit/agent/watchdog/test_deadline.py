"""Tests of each rule for the watchdog's deadline, and a state machine that applies them in any order."""

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from agent.watchdog import deadline as rules
from agent.watchdog.deadline import NANOSECONDS, Deadline, GroupState, Moment, Refusal, Target

TARGET = Target("/data", 1000, 0.5)
FRESH = GroupState(TARGET)


def at(seconds: float) -> Moment:
    return Moment(int(seconds * NANOSECONDS), int(seconds * NANOSECONDS))


def deadline_at(seconds: float, epoch: int = 1, nonce: str = "n") -> Deadline:
    return Deadline(epoch, at(seconds), nonce)


def armed(seconds: float = 5, epoch: int = 1) -> GroupState:
    state = rules.hand_over(FRESH, deadline_at(seconds, epoch), at(0), proven_not_writable=True)
    assert isinstance(state, GroupState)
    return state


def try_arm(state: GroupState, new: Deadline, now: Moment, *, proven_not_writable: bool = False) -> GroupState | Refusal:
    return rules.hand_over(state, new, now, proven_not_writable=proven_not_writable)


def test_new_group_has_no_deadline_and_must_stay_read_only() -> None:
    assert rules.must_hold(FRESH, at(0))
    assert not rules.is_due(FRESH, at(0))
    assert rules.is_idle(FRESH)


def test_a_service_proven_not_writable_is_armed() -> None:
    state = armed(5, epoch=7)
    assert state.deadline == deadline_at(5, 7)
    assert state.highest_epoch == 7
    assert rules.is_valid(state, at(4.9))
    assert not rules.must_hold(state, at(4.9))
    assert not rules.is_idle(state)


def test_a_service_that_may_be_writable_is_not_armed() -> None:
    assert try_arm(FRESH, deadline_at(5), at(0)) is Refusal.NOT_PROVEN


@pytest.mark.parametrize(
    ("state", "first", "result"),
    [
        (FRESH, deadline_at(5, 3), GroupState(TARGET, highest_epoch=3, deadline=deadline_at(5, 3))),
        (FRESH, deadline_at(1), Refusal.ALREADY_OVER),
        (FRESH, deadline_at(700), Refusal.TOO_FAR),
        (GroupState(TARGET, highest_epoch=1), deadline_at(5, 3), Refusal.NOT_PROVEN),
    ],
)
def test_running_primary_is_adopted_only_with_a_valid_first_deadline(
    state: GroupState, first: Deadline, result: GroupState | Refusal
) -> None:
    assert rules.adopt(state, first, at(1)) == result


@pytest.mark.parametrize("now", [Moment(at(5).boot_ns, 0), Moment(0, at(5).raw_ns), at(5)])
def test_deadline_passes_when_either_clock_reaches_it(now: Moment) -> None:
    state = armed(5)
    assert rules.is_due(state, now)
    assert rules.must_hold(state, now)
    assert rules.remaining_ns(at(5), now) == 0


def test_remaining_time_is_that_of_the_nearer_clock() -> None:
    assert rules.remaining_ns(at(5), Moment(at(4).boot_ns, at(1).raw_ns)) == NANOSECONDS


def test_extending_a_deadline_in_the_same_epoch_needs_no_read_only_proof() -> None:
    extended = try_arm(armed(5), deadline_at(6, nonce="m"), at(1))
    assert isinstance(extended, GroupState)
    assert extended.deadline == deadline_at(6, nonce="m")


def test_arming_with_the_same_deadline_again_is_accepted() -> None:
    assert try_arm(armed(5), deadline_at(5), at(1)) == armed(5)


@pytest.mark.parametrize(
    "new", [deadline_at(4), Deadline(1, Moment(at(4).boot_ns, at(9).raw_ns), "n"), Deadline(1, Moment(at(9).boot_ns, at(4).raw_ns), "n")]
)
def test_deadline_never_moves_backwards_on_either_clock(new: Deadline) -> None:
    assert try_arm(armed(5), new, at(1)) is Refusal.BACKWARDS


def test_passed_deadline_cannot_be_extended() -> None:
    assert try_arm(armed(5), deadline_at(9), at(5)) is Refusal.PASSED


def test_expired_deadline_blocks_rearming_until_the_service_is_fenced() -> None:
    latched = rules.expire(armed(5), at(5))
    assert latched.latched
    assert rules.must_hold(latched, at(0))
    for new, proven_not_writable in ((deadline_at(9), False), (deadline_at(9), True), (deadline_at(9, epoch=2), True)):
        assert try_arm(latched, new, at(6), proven_not_writable=proven_not_writable) is Refusal.LATCHED
    rearmed = try_arm(rules.mark_fenced(latched), deadline_at(9), at(6), proven_not_writable=True)
    assert isinstance(rearmed, GroupState)
    assert rules.is_valid(rearmed, at(6))


def test_expire_changes_nothing_before_the_deadline() -> None:
    for state in (FRESH, armed(5), rules.begin_fence(armed(5))):
        assert rules.expire(state, at(4)) == state


def test_rearming_after_a_fence_needs_proof_that_the_service_is_read_only() -> None:
    fenced = rules.mark_fenced(rules.expire(armed(5), at(5)))
    assert try_arm(fenced, deadline_at(9), at(6)) is Refusal.NOT_PROVEN


def test_a_newer_epoch_is_armed_only_for_a_service_proven_not_writable() -> None:
    assert try_arm(armed(5), deadline_at(6, epoch=2), at(1)) is Refusal.NOT_PROVEN
    state = try_arm(armed(5), deadline_at(6, epoch=2), at(1), proven_not_writable=True)
    assert isinstance(state, GroupState)
    assert state.highest_epoch == 2


def test_arming_for_an_older_epoch_is_refused_even_for_a_read_only_service() -> None:
    assert try_arm(armed(5, epoch=3), deadline_at(6, epoch=2), at(1), proven_not_writable=True) is Refusal.OLDER_EPOCH
    released = rules.disarm(armed(5, epoch=3), at(1), proven_not_writable=True)
    assert isinstance(released, GroupState)
    assert try_arm(released, deadline_at(6, epoch=2), at(1), proven_not_writable=True) is Refusal.OLDER_EPOCH


def test_arming_with_a_deadline_in_the_past_is_refused() -> None:
    assert try_arm(FRESH, deadline_at(5), at(5), proven_not_writable=True) is Refusal.ALREADY_OVER


@pytest.mark.parametrize("far", [at(601), Moment(at(601).boot_ns, at(5).raw_ns), Moment(at(5).boot_ns, at(601).raw_ns)])
def test_arming_with_a_deadline_too_far_in_the_future_is_refused(far: Moment) -> None:
    assert try_arm(FRESH, Deadline(1, far, "n"), at(0), proven_not_writable=True) is Refusal.TOO_FAR
    assert try_arm(armed(5), Deadline(1, far, "n"), at(0)) is Refusal.TOO_FAR


def test_disarming_needs_a_read_only_service_and_keeps_it_read_only() -> None:
    assert rules.disarm(armed(5), at(1), proven_not_writable=False) is Refusal.NOT_PROVEN
    assert rules.disarm(armed(5), at(5), proven_not_writable=True) is Refusal.PASSED
    assert rules.disarm(rules.begin_fence(armed(5)), at(1), proven_not_writable=True) is Refusal.LATCHED
    state = rules.disarm(armed(5), at(1), proven_not_writable=True)
    assert isinstance(state, GroupState)
    assert rules.must_hold(state, at(1))
    assert rules.is_idle(state)


def test_pause_suspends_the_deadline_and_fencing_until_it_is_armed_again() -> None:
    paused = rules.pause(armed(5), 1, at(1))
    assert isinstance(paused, GroupState)
    assert not rules.is_due(paused, at(99))
    assert not rules.must_hold(paused, at(99))
    assert rules.expire(paused, at(99)) == paused
    assert not rules.is_idle(paused)
    resumed = try_arm(paused, deadline_at(105), at(100))
    assert isinstance(resumed, GroupState)
    assert rules.is_valid(resumed, at(100))
    assert rules.is_due(resumed, at(105))


def test_pause_needs_a_valid_deadline_of_the_same_epoch() -> None:
    assert rules.pause(FRESH, 1, at(0)) is Refusal.NOT_ARMED
    assert rules.pause(armed(5, epoch=2), 1, at(0)) is Refusal.NOT_ARMED
    assert rules.pause(armed(5), 1, at(5)) is Refusal.PASSED
    assert rules.pause(rules.begin_fence(armed(5)), 1, at(0)) is Refusal.LATCHED
    paused = rules.pause(armed(5), 1, at(1))
    assert isinstance(paused, GroupState)
    assert try_arm(paused, deadline_at(9, epoch=2), at(2)) is Refusal.NOT_PROVEN


def test_requested_fence_ends_both_a_deadline_and_a_pause() -> None:
    paused = rules.pause(armed(5), 1, at(1))
    assert isinstance(paused, GroupState)
    for state in (FRESH, armed(5), paused):
        fencing = rules.begin_fence(state)
        assert fencing.latched
        assert rules.must_hold(fencing, at(1))
        assert rules.is_idle(rules.mark_fenced(fencing))


def test_extending_is_refused_if_nothing_is_armed() -> None:
    assert rules.extend(FRESH, deadline_at(5)) is Refusal.NOT_ARMED


def test_every_refusal_has_a_distinct_message() -> None:
    assert len({refusal.value for refusal in Refusal}) == len(Refusal.__members__)


def suspendable(limit_s=30):
    return rules.allow_suspension(armed(5), 1, limit_s * NANOSECONDS, at(1))


def test_suspension_counts_from_when_the_watchdog_notices_the_deadline():
    suspended = rules.expire(suspendable(), at(100))
    assert (suspended.suspended_until, suspended.latched) == (at(130), False)
    assert (rules.is_valid(suspended, at(100)), rules.must_hold(suspended, at(100))) == (False, False)
    assert rules.suspend(suspended, 1, at(120)) == rules.expire(suspended, at(129)) == suspended
    assert rules.expire(suspended, at(130)).latched


def test_only_a_future_deadline_of_the_same_epoch_ends_a_suspension_within_its_limit():
    suspended = rules.expire(suspendable(), at(5))
    refusals = [
        rules.hand_over(suspended, deadline_at(12), at(7), proven_not_writable=True),
        rules.pause(suspended, 1, at(7)),
        rules.disarm(suspended, at(7), proven_not_writable=True),
        rules.end_suspension(suspended, deadline_at(12, epoch=2), at(7)),
        rules.end_suspension(suspended, deadline_at(40), at(35)),
        rules.end_suspension(rules.abandon_suspension(suspended), deadline_at(12), at(7)),
        rules.end_suspension(suspended, deadline_at(6), at(7)),
    ]
    assert refusals == [Refusal.SUSPENDED] * 3 + [Refusal.NOT_SUSPENDED] * 3 + [Refusal.ALREADY_OVER]
    continued = rules.end_suspension(suspended, deadline_at(12), at(7))
    assert (rules.is_valid(continued, at(11)), rules.expire(continued, at(12)).suspended_until) == (True, at(42))


def test_permission_to_suspend_ends_with_its_epoch():
    next_epoch = try_arm(suspendable(), deadline_at(6, epoch=2), at(2), proven_not_writable=True)
    assert rules.expire(next_epoch, at(6)).latched
    assert rules.suspend(next_epoch, 2, at(3)) is Refusal.NO_SUSPENSION
    assert rules.allow_suspension(armed(5), 2, NANOSECONDS, at(1)) is Refusal.NOT_ARMED
    assert rules.allow_suspension(armed(5), 1, NANOSECONDS, at(5)) is Refusal.PASSED


class DeadlineMachine(RuleBasedStateMachine):
    """Makes calls in any order, with drifting clocks. None may extend a passed deadline or carry one into another epoch."""

    def __init__(self) -> None:
        super().__init__()
        self.state = FRESH
        self.now = at(0)
        self.expired_at: Moment | None = None
        """A deadline that passed and whose service is not yet proven fenced or not writable."""

    @rule(boot=st.integers(0, 3 * NANOSECONDS), raw=st.integers(0, 3 * NANOSECONDS))
    def advance_clocks(self, boot: int, raw: int) -> None:
        self.now = Moment(self.now.boot_ns + boot, self.now.raw_ns + raw)
        if self.state.deadline and not self.state.paused and rules.has_passed(self.state.deadline.at, self.now):
            self.expired_at = self.state.deadline.at

    @rule()
    def run_iteration(self) -> None:
        self.state = rules.expire(self.state, self.now)

    @rule(epoch=st.integers(1, 4), boot=st.integers(-2, 8), raw=st.integers(-2, 8), proven_not_writable=st.booleans())
    def arm(self, epoch: int, boot: int, raw: int, *, proven_not_writable: bool) -> None:
        new = Deadline(epoch, Moment(self.now.boot_ns + boot * NANOSECONDS, self.now.raw_ns + raw * NANOSECONDS), "x")
        before = self.state
        result = rules.hand_over(before, new, self.now, proven_not_writable=proven_not_writable)
        if isinstance(result, Refusal):
            return
        assert self.expired_at is None, "a passed deadline was extended"
        assert not rules.has_passed(new.at, self.now)
        assert epoch >= before.highest_epoch, "an older epoch was armed"
        if not proven_not_writable:
            assert before.deadline is not None, "armed without proof"
            assert before.deadline.epoch == epoch, "moved across epochs"
            assert new.at.boot_ns >= before.deadline.at.boot_ns, "moved backwards"
            assert new.at.raw_ns >= before.deadline.at.raw_ns, "moved backwards"
        self.state = result

    @rule(epoch=st.integers(1, 4))
    def pause(self, epoch: int) -> None:
        result = rules.pause(self.state, epoch, self.now)
        if isinstance(result, GroupState):
            assert self.expired_at is None, "a pause revived a passed deadline"
            self.state = result

    @rule(proven_not_writable=st.booleans())
    def release(self, *, proven_not_writable: bool) -> None:
        result = rules.disarm(self.state, self.now, proven_not_writable=proven_not_writable)
        if isinstance(result, GroupState):
            assert proven_not_writable
            assert self.expired_at is None
            self.state = result

    @rule()
    def request_fence(self) -> None:
        self.state = rules.begin_fence(self.state)

    @rule()
    def confirm_fence(self) -> None:
        if self.state.latched:
            self.state = rules.mark_fenced(self.state)
            self.expired_at = None

    @invariant()
    def expired_deadline_stays_invalid(self) -> None:
        if self.expired_at is not None:
            assert not rules.is_valid(self.state, self.now)
            assert rules.must_hold(self.state, self.now)


DeadlineMachine.TestCase.settings = settings(stateful_step_count=30)
TestDeadlineMachine = DeadlineMachine.TestCase
