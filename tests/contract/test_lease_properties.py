"""Property tests of the lease with drifting clocks. Since sent <= committed <= seen, the holder's deadline always passes first."""

from dataclasses import dataclass, field, replace
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from agent.decision.lease import (
    RATE_ERROR,
    Attempt,
    HeldLease,
    LeaseRecord,
    LeaseState,
    ObservedLease,
    Terms,
    is_expired,
    observe,
    reconcile,
    with_attempt,
)
from agent.toolkit.instant import Instant, has_passed

BASE_RECORD = LeaseRecord("pg", "a", "boot-1", 3, 7, "n7", Terms(5.0, 0.5), LeaseState.HELD, ("a", "b", "c"), 2)


@dataclass(frozen=True)
class DriftingClocks:
    """The two clocks of one machine. Each starts at an arbitrary value and runs at its own constant rate within RATE_ERROR."""

    boot_start_ns: int
    raw_start_ns: int
    boot_rate: float
    raw_rate: float

    def at(self, real_s: float) -> Instant:
        return Instant(self.boot_start_ns + int(real_s * 1e9 * self.boot_rate), self.raw_start_ns + int(real_s * 1e9 * self.raw_rate))

    def moment_after_s(self, real_s: float, wait_s: float) -> float:
        """Return the real time at which both clocks have advanced by `wait_s` since `real_s`."""
        return real_s + wait_s / min(self.boot_rate, self.raw_rate) + TOLERANCE_S


TOLERANCE_S = 1e-6
"""Nanoseconds are whole numbers and floats are rounded; a microsecond is far below any fence's precision."""
rates = st.sampled_from([1 - RATE_ERROR, 1.0, 1 + RATE_ERROR]) | st.floats(1 - RATE_ERROR, 1 + RATE_ERROR)
starts = st.integers(0, 10**15)
clocks = st.builds(DriftingClocks, starts, starts, rates, rates) | st.sampled_from(
    [DriftingClocks(0, 10**15, rate, rate) for rate in (1 - RATE_ERROR, 1 + RATE_ERROR)]
)
terms = st.builds(Terms, st.sampled_from([0.5, 1.0, 5.0, 10.0]), st.sampled_from([0.0, 0.5, 2.0]))


@given(clocks, clocks, terms, st.floats(0, 5), st.floats(0, 5))
def test_holder_is_past_its_deadline_and_fenced_when_the_lease_expires(
    holder: DriftingClocks, observer: DriftingClocks, record_terms: Terms, commit_s: float, observe_delay_s: float
) -> None:
    record = replace(BASE_RECORD, terms=record_terms)
    seen_s = commit_s + observe_delay_s
    held_lease = HeldLease(record, 1, "session", holder.at(0))
    observed_lease = observe(None, record, 1, observer.at(seen_s))
    expires_s = observer.moment_after_s(seen_s, observed_lease.wait_s)
    assert is_expired(observed_lease, Terms(0.1, 0.0), observer.at(expires_s))
    assert not is_expired(observed_lease, Terms(0.1, 0.0), observer.at(expires_s - 10 * TOLERANCE_S))
    assert held_lease.deadline is not None
    assert has_passed(held_lease.deadline.after(record_terms.fence_budget_s - 10 * TOLERANCE_S), holder.at(expires_s))


@dataclass
class LeaseModel:
    """A holder, a store and an observer. Renewals commit, get lost or lose their response, and the terms change between them."""

    holder: DriftingClocks
    observer: DriftingClocks
    adopted: bool
    terms: Terms
    now_s: float = 0.0
    seen_s: float = 0.0
    in_flight: list[tuple[LeaseRecord, int]] = field(default_factory=list)
    held_lease: HeldLease = field(init=False)
    stored: tuple[LeaseRecord, int] = field(init=False)
    observed_lease: ObservedLease | None = None

    def __post_init__(self) -> None:
        record = replace(BASE_RECORD, terms=self.terms)
        confirmed = HeldLease(record, 1, "session", self.holder.at(0))
        self.held_lease = replace(confirmed, confirmed_sent_at=None, adopted_deadline=confirmed.deadline) if self.adopted else confirmed
        self.stored = (record, 1)

    def send(self, new_terms: Terms, outcome: str) -> None:
        sequence = self.held_lease.last_sequence + 1
        record = replace(BASE_RECORD, sequence=sequence, nonce=f"n{sequence}", terms=new_terms)
        base_index = self.held_lease.index
        self.held_lease = with_attempt(self.held_lease, Attempt(record, self.holder.at(self.now_s)))
        if outcome == "delayed":
            self.in_flight.append((record, base_index))
        elif outcome != "lost":
            self.commit(record, base_index)
        if outcome == "answered" and base_index + 1 == self.stored[1]:
            self.read_back()

    def commit(self, record: LeaseRecord, base_index: int) -> None:
        if base_index == self.stored[1]:
            self.stored = (record, base_index + 1)

    def land(self) -> None:
        """Deliver the oldest delayed write."""
        if self.in_flight:
            self.commit(*self.in_flight.pop(0))

    def read_back(self) -> None:
        reconciled = reconcile(self.held_lease, *self.stored)
        assert reconciled is not None, "the model has no other writer"
        self.held_lease = reconciled

    def observe(self) -> None:
        seen = self.observer.at(self.now_s)
        self.observed_lease = observe(self.observed_lease, *self.stored, seen)
        if self.observed_lease.since == seen:
            self.seen_s = self.now_s

    def check(self) -> None:
        """Assert that the lease holder's deadline passes before the observer could take over, assuming no further writes."""
        if self.observed_lease is None or self.observed_lease.index != self.stored[1]:
            return  # a takeover would fail, because the lease has changed since it was observed
        expires_s = max(self.now_s, self.observer.moment_after_s(self.seen_s, self.observed_lease.wait_s))
        assert is_expired(self.observed_lease, Terms(0.1, 0.0), self.observer.at(expires_s))
        deadline = self.held_lease.deadline
        assert deadline is not None
        assert has_passed(deadline.after(-10 * TOLERANCE_S), self.holder.at(expires_s))


steps = st.one_of(
    st.tuples(st.just("send"), terms, st.sampled_from(["answered", "unanswered", "delayed", "lost"])),
    st.tuples(st.just("land")),
    st.tuples(st.just("read_back")),
    st.tuples(st.just("observe")),
    st.tuples(st.just("pass"), st.sampled_from([0.5, 1.0, 3.0])),
)


@given(clocks, clocks, st.booleans(), terms, st.lists(steps, max_size=12))
def test_holder_expires_first_for_any_order_of_lost_writes_and_changed_terms(
    holder: DriftingClocks, observer: DriftingClocks, adopted: bool, initial_terms: Terms, script: list[tuple[Any, ...]]
) -> None:
    model = LeaseModel(holder, observer, adopted, initial_terms)
    for name, *arguments in script:
        if name == "pass":
            model.now_s += arguments[0]
        else:
            getattr(model, name)(*arguments)
        model.check()
