"""Measures downtime across a time in which this agent did not run, as when its host was paused. Pure.

The primary may have stalled too. Then the replies, heartbeats and renewals that arrive afterwards look new, but are as old as the stall. So
they prove no service until the lease has been renewed again, and an outage that is found meanwhile has begun with the stall.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from agent.decision.election.quorum import FRESH_PERIODS
from agent.decision.lease import LeaseRecord
from agent.decision.view import View
from agent.reporting.write_availability import WriteAvailability, WriteObservation
from agent.toolkit.instant import Instant, observer_elapsed_s

MIN_STALL_S = 2.0
"""A running agent decides at least once a second."""
DELAYED_RENEWALS = 2
"""This many renewals can have been on their way during a stall."""
FIRST_READ_PERIODS = 2
"""For this many renewal periods after a stall, the changes of the lease are attributed to the stall."""


@dataclass(frozen=True, slots=True)
class Stall:
    """A gap between two observations. `record` is the lease before it."""

    began: Instant
    ended: Instant
    record: LeaseRecord


def is_stall(last_observed_at: Instant, renew_s: float, now: Instant) -> bool:
    return observer_elapsed_s(last_observed_at, now) > max(MIN_STALL_S, FRESH_PERIODS * renew_s)


def may_be_delayed(stall: Stall, observation: WriteObservation, view: View, now: Instant) -> bool:
    """Return whether the observation may describe the time before the stall. A primary's own agent checks its deadline instead."""
    if observation.accepts_writes and observation.node == view.node:
        return False
    is_recent = observer_elapsed_s(stall.ended, now) < view.group.terms.ttl_s
    return is_recent and not (observation.accepts_writes and led_until(stall, view) is not None)


def led_until(stall: Stall, view: View) -> Instant | None:
    """Return until when another node is known to have led during the stall, or None if the lease shows no sign of that."""
    record = view.lease.record
    if record is None or record.holder == view.node:
        return None
    if record.epoch != stall.record.epoch:
        return stall.ended
    renewals = record.sequence - stall.record.sequence - DELAYED_RENEWALS
    return stall.began.after(renewals * view.group.renew_s).earlier(stall.ended) if renewals > 0 else None


def without_time_led(service: WriteAvailability, stall: Stall, view: View, now: Instant) -> WriteAvailability:
    """Return an outage that was found after the stall, without the part in which the leader was still renewing its lease."""
    is_first_read = observer_elapsed_s(stall.ended, now) <= FIRST_READ_PERIODS * view.group.renew_s
    until = led_until(stall, view) if is_first_read and service.accepts_writes is False else None
    if until is None or observer_elapsed_s(service.since, until) <= 0:
        return service
    return replace(service, since=until, last_write_at=until)
