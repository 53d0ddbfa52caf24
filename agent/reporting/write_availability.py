"""Tracks which member accepts a group's writes and since when, from the services' responses rather than from the lease.

A node probes its own service and the leader's. The report of the leader's agent outweighs that probe, because a witness may be partitioned
from a primary that serves all other clients.

Downtime is the time between two observations of service (`observe_service`). The history, the availability and the failover metrics all
take it from `next_availability`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Protocol

from actions.endpoint import FLOATING_IP_PREFIX
from agent.decision.election.quorum import FRESH_PERIODS, counted_votes, is_fresh
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseState
from agent.decision.replication.durability import NO_STANDBY, SYNC_WAIT_REPORT_DELAY_S, SyncWait, write_refusal
from agent.decision.view import (
    BLOCKED_COMMIT_S,
    EndpointView,
    MemberView,
    Observation,
    RefusalCause,
    ServiceState,
    ServiceView,
    View,
    VipView,
)
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, has_passed, observer_elapsed_s

WRITE_PROBE_TIMEOUT_S = 0.5
"""A Redis primary that leaves a write unanswered for this long is reported as blocking writes."""
MAX_READ_DELAY_PERIODS = 4.0
"""How late a heartbeat can be read, if the coordinator's server in use has died with the leader."""
REPORT_DELAYS_S: Mapping[str, float] = {
    RefusalCause.WAL_STALLED: BLOCKED_COMMIT_S,
    RefusalCause.STANDBY_FLUSH: BLOCKED_COMMIT_S,
    RefusalCause.STANDBY_REPLAY: BLOCKED_COMMIT_S,
    RefusalCause.STANDBY_SILENT: SYNC_WAIT_REPORT_DELAY_S,
    RefusalCause.NO_STANDBY: SYNC_WAIT_REPORT_DELAY_S,
    RefusalCause.OTHER: WRITE_PROBE_TIMEOUT_S,
}
"""For how long commits have already been waiting when a primary first reports each cause."""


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
    """When it stopped accepting writes, if that is known better than from the last observation."""
    is_contested: bool = False
    """Whether this is the leader's report against a failed probe. One such report ends no outage, because it may have been delayed."""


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
    last_writer: str | None = None
    """The member that was last seen to accept writes."""
    is_interrupted: bool = False
    """Whether an outage has been observed since then."""
    contested_at: Instant | None = None
    """The time of the first contested report in this outage."""


class WritesListener(Protocol):
    """Receives each result, with the interval until the next one. It must not block.

    `unknown_since` withdraws the earlier results from that moment on. `down_since` is the start of the outage that this result ends, if
    that has included a stall of this agent.
    """

    def __call__(
        self,
        writes: WriteAvailability,
        interval_s: float,
        *,
        is_paused: bool = False,
        unknown_since: Instant | None = None,
        down_since: Instant | None = None,
    ) -> None: ...


def next_availability(previous: WriteAvailability | None, observation: WriteObservation) -> WriteAvailability:
    """Return the write availability after one more observation."""
    previous = previous or WriteAvailability(None, observation.at, accepts_writes=None)
    if observation.is_contested and not previous.accepts_writes and previous.contested_at in (None, observation.at):
        return replace(previous, contested_at=observation.at)
    if observation.accepts_writes:
        return _after_write(previous, observation)
    current = replace(
        previous, accepts_writes=observation.accepts_writes, node=observation.node, sentence=observation.sentence, contested_at=None
    )
    if previous.accepts_writes is observation.accepts_writes:
        return current
    if observation.accepts_writes is None:
        return replace(current, since=observation.at)
    last_write_at = previous.last_write_at
    if previous.accepts_writes and observation.stopped_at is not None:
        last_write_at = _later(previous.since, observation.stopped_at)
    return replace(current, since=last_write_at or observation.at, last_write_at=last_write_at, is_interrupted=True)


def _after_write(previous: WriteAvailability, observation: WriteObservation) -> WriteAvailability:
    """End any outage. Time in which the state of one and the same primary was merely unknown is not an outage."""
    node = observation.node
    is_same = node == previous.last_writer
    last_outage = previous.last_outage
    if previous.last_write_at is not None and not previous.accepts_writes and (previous.is_interrupted or not is_same):
        last_outage = previous.last_write_at, observation.at
    since = previous.since if previous.accepts_writes and is_same else observation.at
    return WriteAvailability(node, since, accepts_writes=True, last_write_at=observation.at, last_outage=last_outage, last_writer=node)


def _later(first: Instant, second: Instant) -> Instant:
    return second if observer_elapsed_s(first, second) > 0 else first


# ------------------------------------------------------------------ service to clients


def observe_service(view: View, writes: WriteObservation, previous: WriteAvailability | None, now: Instant) -> WriteObservation:
    """Return whether clients are served: a member accepts writes, it has its VIPs, and its first commits do not wait for a standby."""
    member = view.members.get(writes.node or "")
    record = view.lease.record
    if not writes.accepts_writes or member is None or record is None or record.paused or not is_fresh(member, view.group.renew_s, now):
        return writes
    if member.name == view.node and previous is not None and previous.accepts_writes is False:
        if awaits_standby(view):
            return WriteObservation(member.name, now, "commits wait for a synchronous standby", accepts_writes=False)
        writes = replace(writes, at=now)  # the VIP may be newer than the last poll
    return through_vips(writes, member.vips, member.endpoints, previous)


def awaits_standby(view: View) -> bool:
    """Return whether the commits of the local primary wait for a standby that is not streaming."""
    awaited = set(view.service.sync_names) & {*view.group.members, NO_STANDBY}
    return bool(awaited) and not any(replica.streaming and replica.name in awaited for replica in view.service.replicas)


def through_vips(
    writes: WriteObservation, vips: Iterable[VipView], endpoints: Iterable[EndpointView], previous: WriteAvailability | None
) -> WriteObservation:
    """Return the observation for clients that use the member's VIPs. One whose state is unknown is assumed to be where it was."""
    states = [(vip.name, vip.present) for vip in vips]
    states += [(endpoint.name, endpoint.here) for endpoint in endpoints if endpoint.name.startswith(FLOATING_IP_PREFIX)]
    has_moved = previous is not None and previous.last_writer not in (None, writes.node)
    missing = next((name for name, is_here in states if is_here is False or (is_here is None and has_moved)), None)
    if missing is None or not writes.accepts_writes:
        return writes
    return WriteObservation(writes.node, writes.at, f"{missing} is not assigned", accepts_writes=False)


# ------------------------------------------------------------------ a single observation


def observe_writes(view: View, wait: SyncWait | None, now: Instant, *, is_promoting: bool = False) -> WriteObservation:
    """Return an observation of whether the group accepts writes at `now`.

    It describes the member that accepts writes or, if none does, the leader. A member other than the leader can accept writes during a
    pause, or before it is fenced. `is_promoting` means that the leader has yet to report that it is the primary in this epoch.
    """
    observation = _observe_members(view, wait, now, is_promoting=is_promoting)
    probe = view.observation
    if probe is None or probe.writable is False or observation.node not in (None, probe.node):
        return observation
    if probe.writable is None:
        return _without_read_delay(observation, view.seen_writing.get(probe.node), view.group.renew_s)
    # The next probe is overdue if this host or the primary has stalled, and a report that arrives then may be old.
    next_probe_at = probe.probed_at.after(view.group.renew_s)
    stopped_at = observation.stopped_at and observation.stopped_at.earlier(next_probe_at)
    return replace(observation, at=observation.at.earlier(next_probe_at), stopped_at=stopped_at)


def _without_read_delay(observation: WriteObservation, seen_at: Instant | None, renew_s: float) -> WriteObservation:
    """Date back a report that has arrived soon after the last successful probe. It may be the last one of a host that has died."""
    if not observation.accepts_writes or seen_at is None or observer_elapsed_s(seen_at, observation.at) > MAX_READ_DELAY_PERIODS * renew_s:
        return observation
    return replace(observation, at=observation.at.earlier(seen_at.after(renew_s)))


def _observe_members(view: View, wait: SyncWait | None, now: Instant, *, is_promoting: bool) -> WriteObservation:
    record = view.lease.record
    holder = None if record is None or record.state is not LeaseState.HELD else record.holder
    observations = {name: _observe_member(name, holder, view, wait, now, is_promoting=is_promoting) for name in sorted(view.group.members)}
    accepting = next((observation for observation in observations.values() if observation.accepts_writes), None)
    if accepting is not None:
        return accepting
    if holder in observations:
        return observations[holder]
    undetermined = next((observation for observation in observations.values() if observation.accepts_writes is None), None)
    if undetermined is not None and record is None:  # before bootstrap, an unreachable member may still be serving its clients
        return undetermined
    return WriteObservation(None, now, "no member holds the lease", now, accepts_writes=False)


def _observe_member(
    name: str, holder: str | None, view: View, wait: SyncWait | None, now: Instant, *, is_promoting: bool
) -> WriteObservation:
    if name == view.node:
        return _observe_local(view, wait, now)
    if name == holder:
        return _observe_leader(view, name, now, is_promoting=is_promoting)
    member = view.members.get(name)
    if member is None or not is_fresh(member, view.group.renew_s, now):
        return WriteObservation(name, now, "agent is unreachable", accepts_writes=None)
    seen_at = view.seen_writing.get(name)
    is_seen = seen_at is not None and observer_elapsed_s(seen_at, now) <= FRESH_PERIODS * view.group.renew_s
    if holder is not None and not is_seen and view.lease.record is not None and not view.lease.record.paused:
        return WriteObservation(name, now, "another member holds the lease", accepts_writes=None)  # its report may be old, or of no use
    return _from_heartbeat(member, view.group)


def _observe_local(view: View, wait: SyncWait | None, now: Instant) -> WriteObservation:
    service = view.service
    held_lease = view.held_lease
    deadline = None if held_lease is None or held_lease.stays_paused else held_lease.deadline
    is_overdue = (deadline is not None and has_passed(deadline, now)) or view.fences.suspends_at(now)
    if is_overdue and service.state in (ServiceState.PRIMARY, ServiceState.UNKNOWN):
        return WriteObservation(view.node, now, "its lease has expired", accepts_writes=False)  # a poll may outrun the fence
    if service.state is ServiceState.UNKNOWN:
        return WriteObservation(view.node, now, service.sentence or "the service has not been checked yet", accepts_writes=None)
    if service.state is not ServiceState.PRIMARY:
        polled_at = service.polled_at or now
        return replace(_not_primary(view.node, service.since or polled_at, service, view.group), at=polled_at)
    return _from_primary(view.node, service.polled_at or now, *write_refusal(service, wait))


def _from_primary(node: str, at: Instant, cause: str, refusal: str) -> WriteObservation:
    return WriteObservation(node, at, refusal, at.after(-REPORT_DELAYS_S.get(cause, 0.0)) if refusal else None, accepts_writes=not refusal)


def _not_primary(node: str, at: Instant, server: ServiceView | MemberView, group: GroupSpec) -> WriteObservation:
    stopped_at = at.after(-group.renew_s) if server.state is ServiceState.HUNG else at  # the poll has waited for that long
    return WriteObservation(node, at, state_text(group.engine, server), stopped_at, accepts_writes=False)


def _from_heartbeat(member: MemberView, group: GroupSpec) -> WriteObservation:
    """Return whether the member accepts writes according to its own agent's heartbeat, as a WriteObservation."""
    if member.state is ServiceState.UNKNOWN:
        return WriteObservation(
            member.name, member.heartbeat_at, "the agent cannot determine the state of the service", accepts_writes=None
        )
    if member.state is not ServiceState.PRIMARY:
        return _not_primary(member.name, member.heartbeat_at, member, group)
    return _from_primary(member.name, member.heartbeat_at, member.refusal_cause, member.write_refusal)


def _observe_leader(view: View, name: str, now: Instant, *, is_promoting: bool) -> WriteObservation:
    """Determine whether the leader accepts writes, from its agent's report and from this node's own probe of its server.

    A report that the leader refuses writes takes precedence, unless it has been promoted since. Otherwise the more recent of the two is
    used, except that a failed probe overrides the report if the other voters cannot use the leader either.
    """
    member = view.members.get(name)
    probe = view.observation
    renew_s = view.group.renew_s
    reported = _from_heartbeat(member, view.group) if member is not None and is_fresh(member, renew_s, now) else None
    if (
        probe is None
        or probe.node != name
        or probe.writable is None
        or observer_elapsed_s(probe.probed_at, now) > FRESH_PERIODS * renew_s + 1
    ):
        return reported or WriteObservation(
            name, now, f"agent is unreachable, and {view.node} cannot probe the service", accepts_writes=None
        )
    if probe.writable and member is not None and _predates_the_promotion(member, probe, is_promoting=is_promoting):
        reported = None
    if reported is not None and reported.accepts_writes is False:
        return reported
    if probe.writable:
        is_later = reported is not None and observer_elapsed_s(probe.probed_at, reported.at) > 0
        return reported if reported is not None and is_later else WriteObservation(name, probe.probed_at, accepts_writes=True)
    has_reported_since = reported is not None and observer_elapsed_s(probe.since, reported.at) > renew_s
    if reported is not None and has_reported_since and not _is_failure_confirmed(view, name, now):
        return replace(reported, is_contested=True)
    if view.group.engine == "service" and observer_elapsed_s(probe.since, now) < view.group.terms.ttl_s:
        return WriteObservation(name, now, probe.sentence, accepts_writes=None)  # it keeps its VIP while its agent restarts
    return WriteObservation(name, probe.probed_at, probe.sentence, _failure_start(view, probe), accepts_writes=False)


def _predates_the_promotion(leader: MemberView, probe: Observation, *, is_promoting: bool) -> bool:
    """A server accepts writes before its agent sees the promotion end, so until then even a later heartbeat may call it a standby."""
    return leader.state is ServiceState.STANDBY and (is_promoting or observer_elapsed_s(leader.heartbeat_at, probe.probed_at) > 0)


def _failure_start(view: View, probe: Observation) -> Instant | None:
    """Estimate when the leader stopped serving, from the first probe that has failed.

    A server that refuses at once has just stopped, or its agent would have reported it. A silent one stopped between two probes.
    """
    seen_at = view.seen_writing.get(probe.node)
    renew_s = view.group.renew_s
    if seen_at is None or probe.since != probe.probed_at:
        return None
    was_refused = observer_elapsed_s(seen_at, probe.since) < 1.5 * renew_s
    return probe.since if was_refused else _later(seen_at.after(renew_s / 2), probe.since.after(-view.group.terms.ttl_s))


def _is_failure_confirmed(view: View, leader: str, now: Instant) -> bool:
    """Return whether a quorum has voted against the leader, or none of the other reachable voters sees it accept writes."""
    record = view.lease.record
    assert record is not None
    others = [
        view.members[name] for name in {*record.voters} - {leader, view.node} if is_fresh(view.members.get(name), view.group.renew_s, now)
    ]
    is_unseen = bool(others) and not any(sighting.node == leader for other in others for sighting in other.sightings)
    return is_unseen or len(counted_votes(record, view, now)) >= record.votes_needed
