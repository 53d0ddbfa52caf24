"""Finds out what was late when this node's lease runs out. The result is only reported; no rule reads it."""

from __future__ import annotations

from collections.abc import Iterator

import structlog

from agent.decision.command import Command, RenewLease, RequestPromises
from agent.decision.failsafe import voters_to_contact
from agent.decision.lease import HeldLease
from agent.group.context import ExecutorContext
from agent.toolkit.instant import Instant, has_passed, holder_elapsed_s
from agent.toolkit.text import clean

log = structlog.get_logger()

RETENTION_S = 86400.0
MAX_CAUSE_LENGTH = 300


class LeaseExpiry:
    """Follows the deadline from one iteration of the control loop to the next."""

    def __init__(self, context: ExecutorContext) -> None:
        self._context = context
        self._running: tuple[HeldLease, Instant] | None = None
        """The lease and its deadline, if that had not passed at the last iteration."""
        self._moved_at = context.clock.now()
        self._late_s = 0.0
        """How late the iterations have been in total since the deadline last moved."""
        self._report: tuple[str, Instant] | None = None

    def observe(self, now: Instant, due_at: Instant) -> str:
        """Record an iteration, and describe the last expiry, or return "" if there was none within RETENTION_S."""
        runtime_state = self._context.runtime_state
        held_lease = runtime_state.held_lease
        deadline = None if runtime_state.fences.paused else self._context.effective_deadline
        self._late_s += max(0.0, holder_elapsed_s(due_at, now))
        previous = self._running
        self._running = None
        if held_lease is not None and deadline is not None and not has_passed(deadline, now):
            self._running = held_lease, deadline
            if previous is None or previous[1] != deadline:
                self._moved_at = now
                self._late_s = 0.0
        elif previous is not None and has_passed(previous[1], now):
            causes = "; ".join(clean(cause, MAX_CAUSE_LENGTH) for cause in self._causes(previous[0], now)) or "it was no longer renewed"
            sentence = f"the lease of epoch {previous[0].epoch} ran out because {causes}"
            log.warning("lease.expired", group=runtime_state.group.name, epoch=previous[0].epoch, sentence=sentence)
            self._report = sentence, now.after(RETENTION_S)
        return "" if self._report is None or has_passed(self._report[1], now) else self._report[0]

    def _causes(self, held_lease: HeldLease, now: Instant) -> Iterator[str]:
        runtime_state = self._context.runtime_state
        if self._late_s >= runtime_state.group.renew_s:
            yield f"the agent's own event loop was {self._late_s:.1f} s late"
        if self._late_s >= held_lease.record.terms.ttl_s / 2:
            return  # its requests have timed out for the same reason
        if runtime_state.fences.watchdog_refusal:
            yield f"the watchdog did not accept a new deadline ({runtime_state.fences.watchdog_refusal})"
        if failure := self._failure_of(RenewLease, now):
            was_sent = bool(held_lease.attempts) or not self._context.persistent_state.is_saving
            yield f"the coordinator confirmed no renewal ({failure})" if was_sent else "the renewal was waiting for the state directory"
        if failure := self._failure_of(RequestPromises, now):
            answered = {name for name, requested_at in held_lease.promises if has_passed(self._moved_at, requested_at)}
            voters = ", ".join(name for name in voters_to_contact(held_lease) if name not in answered)
            yield f"{voters or 'the voters'} did not extend it in failsafe mode ({failure})"

    def _failure_of(self, kind: type[Command], now: Instant) -> str:
        """Return how the last such command since the deadline moved has failed, or how long it has been running."""
        runtime_state = self._context.runtime_state
        outcome = runtime_state.outcomes.get(kind.stored_as)
        if outcome is not None and not outcome.ok and has_passed(self._moved_at, outcome.ended_at):
            return outcome.sentence
        running = (flight for flight in runtime_state.in_flight.values() if isinstance(flight.command, kind))
        return next((f"no response for {holder_elapsed_s(flight.since, now):.1f} s" for flight in running), "")
