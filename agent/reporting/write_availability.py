"""Tracks which member accepts a group's writes and since when, from the services' responses rather than from the lease.

A node probes its own service and the leader's. The report of the leader's agent outweighs that probe, because a witness may be partitioned
from a primary that serves all other clients.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol

from agent.decision.election.quorum import FRESH_PERIODS, counted_votes, is_fresh
from agent.decision.lease import LeaseState
from agent.decision.replication.durability import SYNC_WAIT_REPORT_DELAY_S, SyncWait, write_refusal
from agent.decision.view import BLOCKED_COMMIT_S, MemberView, RefusalCause, ServiceState, View
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, has_passed, observer_elapsed_s

REPORT_DELAYS_S: Mapping[str, float] = {
    RefusalCause.WAL_STALLED: BLOCKED_COMMIT_S,
    RefusalCause.STANDBY_FLUSH: BLOCKED_COMMIT_S,
    RefusalCause.STANDBY_REPLAY: BLOCKED_COMMIT_S,
    RefusalCause.STANDBY_SILENT: SYNC_WAIT_REPORT_DELAY_S,
    RefusalCause.NO_STANDBY: SYNC_WAIT_REPORT_DELAY_S,
}
"""For how long commits have already been waiting when a primary first reports each cause."""
CONFIRMATION_S = 0.5
"""If the leader reports this soon after a failed probe that its service has stopped, the probe has seen the stop as it happened."""


@dataclass(frozen=True, slots=True)
class WriteObservation:
    """One observation of a member. `accepts_writes` is None if unknown. `node` is the member that accepts writes, or that should."""

    accepts_writes: bool | None = field(kw_only=True)
    node: str | None
    at: Instant
    """The time to which the observation refers."""
    sentence: str = ""
    """Why `node` does not accept writes."""
    stopped_at: Instant | None = None
    """When it stopped accepting writes, if its own agent saw that. A probe from another node knows only its own time."""
    report_delay_s: float = 0.0
    """For how long the member had seemed to accept writes although its commits were already waiting."""


@dataclass(frozen=True, slots=True)
class WriteAvailability:
    """The write availability according to all observations so far."""

    accepts_writes: bool | None = field(kw_only=True)
    node: str | None
    since: Instant
    """When this state began. In an outage, it is the last moment at which a member was seen to accept writes."""
    sentence: str = ""
    last_write_at: Instant | None = None
    """When a member was last seen to accept writes."""
    last_outage: tuple[Instant, Instant] | None = None
    """The start and end of the last outage that has ended."""
    noticed_at: Instant | None = None
    """When the current outage was first observed, if its start is known only from the last successful probe."""


class WritesListener(Protocol):
    """Receives each result, with the interval until the next one. It must not block."""

    def __call__(self, writes: WriteAvailability, interval_s: float, *, is_paused: bool = False) -> None: ...


def next_availability(previous: WriteAvailability | None, observation: WriteObservation) -> WriteAvailability:
    """Return the write availability after one more observation."""
    last_write_at = None if previous is None else previous.last_write_at
    last_outage = None if previous is None else previous.last_outage
    if observation.accepts_writes:
        is_same = previous is not None and previous.accepts_writes and previous.node == observation.node
        if last_write_at is not None and previous is not None and not previous.accepts_writes:
            last_outage = last_write_at, observation.at
        return WriteAvailability(
            observation.node,
            previous.since if is_same and previous is not None else observation.at,
            accepts_writes=True,
            last_write_at=observation.at,
            last_outage=last_outage,
        )
    if previous is not None and previous.accepts_writes is observation.accepts_writes:
        return replace(_correct_start(previous, observation), node=observation.node, sentence=observation.sentence)
    noticed_at = None
    if previous is not None and previous.accepts_writes and last_write_at is not None:
        if observation.stopped_at is not None and observer_elapsed_s(last_write_at, observation.stopped_at) > 0:
            last_write_at = observation.stopped_at
        elif observation.report_delay_s:
            began_at = observation.at.after(-observation.report_delay_s)
            last_write_at = began_at if observer_elapsed_s(previous.since, began_at) > 0 else previous.since
        elif observation.stopped_at is None and observation.accepts_writes is False:
            noticed_at = observation.at
    since = observation.at if last_write_at is None or observation.accepts_writes is None else last_write_at
    return WriteAvailability(
        observation.node, since, observation.sentence, last_write_at, last_outage, noticed_at, accepts_writes=observation.accepts_writes
    )


def _correct_start(outage: WriteAvailability, observation: WriteObservation) -> WriteAvailability:
    """Move the start of an outage from the last successful probe, up to a period earlier, to a crash that the leader confirms."""
    if outage.noticed_at is None or observation.stopped_at is None:
        return outage
    if not 0 <= observer_elapsed_s(outage.noticed_at, observation.stopped_at) <= CONFIRMATION_S:
        return outage
    return replace(outage, since=outage.noticed_at, last_write_at=outage.noticed_at, noticed_at=None)


# ------------------------------------------------------------------ a single observation


def observe_writes(view: View, wait: SyncWait | None, now: Instant) -> WriteObservation:
    """Return an observation of whether the group accepts writes at `now`.

    It describes the member that accepts writes or, if none does, the leader. A member other than the leader can accept writes during a
    pause, or before it is fenced.
    """
    record = view.lease.record
    holder = None if record is None or record.state is not LeaseState.HELD else record.holder
    observations = {name: _observe_member(name, holder, view, wait, now) for name in sorted(view.group.members)}
    accepting = next((observation for observation in observations.values() if observation.accepts_writes), None)
    if accepting is not None:
        return accepting
    if holder in observations:
        return observations[holder]
    undetermined = next((observation for observation in observations.values() if observation.accepts_writes is None), None)
    if undetermined is not None and record is None:  # before bootstrap, an unreachable member may still be serving its clients
        return undetermined
    return WriteObservation(None, now, "no member holds the lease", accepts_writes=False)


def _observe_member(name: str, holder: str | None, view: View, wait: SyncWait | None, now: Instant) -> WriteObservation:
    if name == view.node:
        return _observe_local(view, wait, now)
    if name == holder:
        return _observe_leader(view, name, now)
    member = view.members.get(name)
    if member is None or not is_fresh(member, view.group.renew_s, now):
        return WriteObservation(name, now, "agent is unreachable", accepts_writes=None)
    return _from_heartbeat(member, view.group.engine)


def _observe_local(view: View, wait: SyncWait | None, now: Instant) -> WriteObservation:
    service = view.service
    if service.state is ServiceState.UNKNOWN:
        return WriteObservation(view.node, now, service.sentence or "the service has not been checked yet", accepts_writes=None)
    if service.state is not ServiceState.PRIMARY:
        return WriteObservation(view.node, now, state_text(view.group.engine, service), service.since, accepts_writes=False)
    deadline = None if view.held_lease is None else view.held_lease.deadline
    if deadline is not None and has_passed(deadline, now) and not has_passed(deadline, service.polled_at or now):
        return WriteObservation(view.node, now, "its lease has run out since the last poll", accepts_writes=None)
    return _from_primary(view.node, service.polled_at or now, *write_refusal(service, wait))


def _from_primary(node: str, at: Instant, cause: str, refusal: str) -> WriteObservation:
    return WriteObservation(node, at, refusal, report_delay_s=REPORT_DELAYS_S.get(cause, 0.0), accepts_writes=not refusal)


def _from_heartbeat(member: MemberView, engine: str) -> WriteObservation:
    """Return whether the member accepts writes according to its own agent's heartbeat, as a WriteObservation."""
    if member.state is ServiceState.UNKNOWN:
        return WriteObservation(
            member.name, member.heartbeat_at, "the agent cannot determine the state of the service", accepts_writes=None
        )
    if member.state is not ServiceState.PRIMARY:
        return WriteObservation(member.name, member.heartbeat_at, state_text(engine, member), member.heartbeat_at, accepts_writes=False)
    return _from_primary(member.name, member.heartbeat_at, member.refusal_cause, member.write_refusal)


def _observe_leader(view: View, name: str, now: Instant) -> WriteObservation:
    """Determine whether the leader accepts writes, from its agent's report and from this node's own probe of its server.

    A report that the leader refuses writes always takes precedence. Otherwise the more recent of the two is used, except that a failed
    probe overrides the report if a quorum has voted against the leader.
    """
    member = view.members.get(name)
    probe = view.observation
    renew_s = view.group.renew_s
    reported = _from_heartbeat(member, view.group.engine) if member is not None and is_fresh(member, renew_s, now) else None
    if (
        probe is None
        or probe.node != name
        or probe.writable is None
        or observer_elapsed_s(probe.probed_at, now) > FRESH_PERIODS * renew_s + 1
    ):
        return reported or WriteObservation(
            name, now, f"agent is unreachable, and {view.node} cannot probe the service", accepts_writes=None
        )
    if reported is not None and reported.accepts_writes is False:
        return reported
    if probe.writable:
        is_later = reported is not None and observer_elapsed_s(probe.probed_at, reported.at) > 0
        return reported if reported is not None and is_later else WriteObservation(name, probe.probed_at, accepts_writes=True)
    has_reported_since = reported is not None and observer_elapsed_s(probe.since, reported.at) > renew_s
    if reported is not None and has_reported_since and not _is_voted_out(view, now):
        return reported
    return WriteObservation(name, probe.probed_at, probe.sentence, accepts_writes=False)


def _is_voted_out(view: View, now: Instant) -> bool:
    record = view.lease.record
    return record is not None and len(counted_votes(record, view, now)) >= record.votes_needed
