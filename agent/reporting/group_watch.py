"""Tracks facts about a group that need observation over time: write availability, replication lag and the last leader change."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from agent.decision.blocker import Blocker
from agent.decision.election.quorum import FRESH_PERIODS, is_fresh
from agent.decision.high_water_mark import TimedMark
from agent.decision.lease import LeaseRecord, LeaseState
from agent.decision.replication.durability import SyncWait
from agent.decision.sites import view_for_display
from agent.decision.situation import Situation
from agent.decision.view import ServiceState, View
from agent.reporting.lag import LagWatch
from agent.reporting.stall import Stall, is_stall, may_be_delayed, without_time_led
from agent.reporting.status import GroupStatus, WritesStatus
from agent.reporting.write_availability import (
    WriteAvailability,
    WriteObservation,
    WritesListener,
    next_availability,
    observe_service,
    observe_writes,
)
from agent.toolkit.instant import Instant, observer_elapsed_s
lazy from agent.reporting.site_watch import SiteWatch

INCONCLUSIVE_PERIODS = 2.5
"""An unknown state is not passed to the listener until the next probe has ended. If that fails, the outage includes this time."""
MISSED_RENEWAL_PERIODS = 1.5
PROMOTION_PERIODS = 3
"""The election and the promotion of an ordinary failover take less than this many renewal periods."""
START_S = 600.0
"""How long a new group may take to accept its first write, and a member's server to start, before that counts as a failure."""
PROMOTION_SITUATIONS = frozenset(
    {Situation.PROMOTING, Situation.LEADING, Situation.FOLLOWING, Situation.REJOINING, Situation.DIVERGED, Situation.WITNESSING}
)
"""The states that a node can be in while a member is being promoted."""
NO_HINDRANCE_TO_PROMOTION = frozenset(
    {Blocker.NO_HEIR, Blocker.LAG, Blocker.SYNC_SET, Blocker.TERMS_DIFFER, Blocker.TOO_FEW_VOTERS}
    | {Blocker.DEBTS, Blocker.COOLDOWN, Blocker.SITE_DELAY}
)
"""These concern the failover after the current one, or only delay it."""
MAX_UNNOTICED_REBOOT_TTLS = 2.0
"""A longer absence of the leader is noticed before it returns, so older probes have failed for another reason."""


class GroupWatch:
    """Observes a group at every iteration of its control loop and at every status request."""

    def __init__(self, last_seen: TimedMark | None = None) -> None:
        self._last_seen = last_seen
        """The lease as the previous agent process last saw it. It is kept until it is known whether a member accepts writes."""
        self.writes: WriteAvailability | None = None
        self.service: WriteAvailability | None = None
        """The same as clients have it, which also needs the VIPs. All downtime is measured on this."""
        self.outage_start_wall_s: float | None = None
        """When the current outage began, or None if there is none or that is unknown."""
        self.on_writes: WritesListener | None = None
        self.on_served_without_renewal: Callable[[float], None] = lambda _wall_s: None
        """Receives the time, once in each renewal period. The next agent process would otherwise date an outage from the last renewal."""
        self._served_noted_at: Instant | None = None
        self.lag = LagWatch()
        self.changed_wall_s: float | None = None
        """The time of the last leader change, or None if it is not known."""
        self._leader: str | None = None
        self._incarnations: dict[str, str] = {}
        """The agent process of each member that an observation has described."""
        self._promoted_epoch: int | None = None
        """The last epoch whose leader has reported that it is the primary."""
        self._is_formed = False
        """Whether the group has served clients. The time before that is not downtime."""
        self._has_past = last_seen is not None
        """Whether an earlier agent process has seen a lease, or the lease is old or was lost."""
        self._first_observed_at: Instant | None = None
        self._starting_since: dict[str, Instant] = {}
        self._lease_state: tuple[int, LeaseState] | None = None
        self._lease_state_since: Instant | None = None
        self._served_epoch: int | None = None
        """The last epoch whose leader has accepted writes."""
        self._leaderless_since: Instant | None = None
        self._sites: SiteWatch | None = None
        self._last_observed: tuple[Instant, LeaseRecord] | None = None
        self._stall: Stall | None = None
        """A stall of this agent, until clients are known to be served again."""

    def observe(self, view: View, wait: SyncWait | None, now: Instant, wall_s: float) -> WriteAvailability:
        """Process a new view, and return the group's write availability."""
        record = view.lease.record
        view = view_for_display(view, now)
        if record is not None and record.state is LeaseState.HELD:
            self._note_leader(view, record, now, wall_s)
        self._note_starts(view, now)
        is_promoting = record is not None and record.epoch != self._promoted_epoch
        observation = self._without_lease(observe_writes(view, wait, now, is_promoting=is_promoting), view, now)
        observation = self._with_reboot(observation, view)
        unknown_since = self._note_stall(view, now)
        is_doubtful = self._stall is not None and may_be_delayed(self._stall, observation, view, now)
        if self._stall is not None and is_doubtful:
            at = observation.at.earlier(self._stall.began) if observation.accepts_writes else observation.at
            observation = replace(observation, at=at, stopped_at=None)
        if (sites := self.sites_of(view)) is not None:
            observation, withdrawn_since = self._with_sites(sites, observation, view, now)
            unknown_since = withdrawn_since or unknown_since
        restart_s = self._inherit_outage(view, observation, now, wall_s)
        self.writes = next_availability(self.writes, observation)
        self.service = next_availability(self.service, observe_service(view, observation, self.service, now))
        self._note_progress(record, self.writes, now)
        if restart_s > 0:
            self.service = _ended_during_restart(self.service, restart_s)
        if self._stall is not None:
            self.service = without_time_led(self.service, self._stall, view, now)
        if self.service.accepts_writes and not is_doubtful:
            self._note_service(view, now, wall_s)
        downtime_s = self.downtime_s(now)
        self.outage_start_wall_s = round(wall_s - downtime_s, 1) if downtime_s else None
        down_since = None if is_doubtful else self._end_stall(self.service, view.node)
        self._is_formed = self._is_formed or self.service.last_write_at is not None or _has_had_a_primary(view, record, now)
        doubt_since = _doubt_since(self.service) if unknown_since is None else None
        is_brief = doubt_since is not None and observer_elapsed_s(doubt_since, now) < INCONCLUSIVE_PERIODS * view.group.renew_s
        if self._is_formed and self.on_writes is not None and not is_brief:
            unknown_since = unknown_since or doubt_since
            known = replace(self.service, accepts_writes=None) if is_doubtful and self.service.accepts_writes else self.service
            is_paused = record is not None and record.paused
            self.on_writes(known, view.group.renew_s, is_paused=is_paused, unknown_since=unknown_since, down_since=down_since)
        return self.writes

    def _note_progress(self, record: LeaseRecord | None, writes: WriteAvailability, now: Instant) -> None:
        state = None if record is None else (record.epoch, record.state)
        if state != self._lease_state or self._lease_state_since is None:
            self._lease_state = state
            self._lease_state_since = now
        if record is not None and writes.accepts_writes and writes.node == record.holder:
            self._served_epoch = record.epoch

    def with_progress(self, writes: WritesStatus, group: GroupStatus, view: View, now: Instant) -> WritesStatus:
        """Add how far the recovery from an outage has come."""
        renew_s = view.group.renew_s
        failover_s = view.group.terms.takeover_wait_s + PROMOTION_PERIODS * renew_s
        if writes.taken is not False:
            return replace(writes, failover_s=failover_s)
        is_unhindered = group.situation in PROMOTION_SITUATIONS and NO_HINDRANCE_TO_PROMOTION.issuperset(group.blockers)
        is_promoting = is_unhindered and self._has_new_leader(view, failover_s, now)
        coordination = view.coordination
        is_connected = observer_elapsed_s(coordination.last_read_at or now, now) <= FRESH_PERIODS * renew_s
        ages_s = (observer_elapsed_s(at or now, now) for at in (self._lease_state_since, coordination.connected_since))
        is_stuck = is_connected and min(writes.for_s, *ages_s) >= failover_s
        return replace(writes, failover_s=failover_s, is_promoting=is_promoting, is_stuck=is_stuck)

    def _has_new_leader(self, view: View, failover_s: float, now: Instant) -> bool:
        """Return whether the lease is held by a sound member that has yet to accept writes."""
        record = view.lease.record
        if record is None or record.state is not LeaseState.HELD or record.epoch == self._served_epoch:
            return False
        leader = view.members.get(record.holder)
        if leader is None or not is_fresh(leader, view.group.renew_s, now) or leader.problem:
            return False
        is_young = record.sequence * view.group.renew_s < failover_s
        return leader.state is ServiceState.STANDBY or (is_young and leader.state in (ServiceState.PRIMARY, ServiceState.UNKNOWN))

    def _note_starts(self, view: View, now: Instant) -> None:
        renew_s = view.group.renew_s
        self._first_observed_at = self._first_observed_at or now
        record = view.lease.record
        self._has_past |= (
            view.highest_epoch > 1 or view.coordination.went_back or (record is not None and record.sequence * renew_s >= START_S)
        )
        self._starting_since = {
            name: self._starting_since.get(name, now)
            for name, member in view.members.items()
            if member.state is ServiceState.STARTING and is_fresh(member, renew_s, now)
        }

    def is_awaited(self, now: Instant) -> bool:
        """Return whether the group has never served clients, as far as this node has ever known, and is not overdue."""
        is_new = not self._is_formed and not self._has_past and (self.writes is None or self.writes.last_write_at is None)
        return is_new and observer_elapsed_s(self._first_observed_at or now, now) < START_S

    def is_slow_to_start(self, member: str, now: Instant) -> bool:
        return observer_elapsed_s(self._starting_since.get(member, now), now) >= START_S

    def _inherit_outage(self, view: View, observation: WriteObservation, now: Instant, wall_s: float) -> float:
        """Continue an outage that began before this agent started. The first conclusive call returns for how long no agent was running."""
        last_write_at = None
        restart_s = 0.0
        if self._last_seen is not None and view.lease.record is not None and observation.accepts_writes is not None:
            last_write_at = _outage_start_before_restart(self._last_seen, view, observation, now, wall_s)
            restart_s = wall_s - self._last_seen.wall_s
            self._last_seen = None
        if observation.accepts_writes is False and (self.service is None or self.service.last_write_at is None):
            last_write_at = last_write_at or _reported_outage_start(view, now)
        if last_write_at is not None:
            self.writes = self.service = WriteAvailability(
                observation.node, last_write_at, accepts_writes=False, last_write_at=last_write_at
            )
        return restart_s

    def _note_service(self, view: View, now: Instant, wall_s: float) -> None:
        """Report that clients are served while the lease is not renewed, as in failsafe mode."""
        observed_lease = view.lease.observed_lease
        renew_s = view.group.renew_s
        if observed_lease is not None and observer_elapsed_s(observed_lease.since, now) < MISSED_RENEWAL_PERIODS * renew_s:
            return
        if self._served_noted_at is None or observer_elapsed_s(self._served_noted_at, now) >= renew_s:
            self._served_noted_at = now
            self.on_served_without_renewal(wall_s)

    def _with_sites(
        self, sites: SiteWatch, observation: WriteObservation, view: View, now: Instant
    ) -> tuple[WriteObservation, Instant | None]:
        """Take a lost site for a doubt, because a failed link looks the same. Also return since when earlier results are in doubt."""
        sites.observe(view, now)
        unknown_since = sites.track_wait(view, now)  # the other site may have served clients since then
        if observation.accepts_writes or (lost_s := sites.lost_s(view, now)) is None:
            return observation, unknown_since
        if self.service is not None and self.service.accepts_writes is False:
            unknown_since = now.after(-lost_s - FRESH_PERIODS * view.group.renew_s)
        return WriteObservation(observation.node, now, f"site {view.group.active_site} is unreachable", accepts_writes=None), unknown_since

    def _without_lease(self, observation: WriteObservation, view: View, now: Instant) -> WriteObservation:
        """Take a lasting doubt for an outage if this node cannot read the lease of a group that has had one, as after a boot.

        A leader that keeps serving without the coordinator contacts every node.
        """
        if observation.accepts_writes is not None or view.lease.record is not None or not view.highest_epoch:
            self._leaderless_since = None
            return observation
        since = max((self._leaderless_since or now, *view.seen_writing.values()), key=lambda at: observer_elapsed_s(now, at))
        self._leaderless_since = since
        if observer_elapsed_s(since, now) < view.group.terms.ttl_s:
            return observation
        return WriteObservation(None, since, "no member is known to accept writes", accepts_writes=False)

    def _with_reboot(self, observation: WriteObservation, view: View) -> WriteObservation:
        """Date an outage from the last successful probe if a new agent process reports it, which has not seen it begin."""
        member = view.members.get(observation.node or "")
        if member is None:
            return observation
        is_restarted = self._incarnations.get(member.name, member.incarnation) != member.incarnation
        self._incarnations[member.name] = member.incarnation
        seen_at = view.seen_writing.get(member.name)
        if not is_restarted or seen_at is None or observation.stopped_at is None:
            return observation
        if observer_elapsed_s(seen_at, observation.stopped_at) > MAX_UNNOTICED_REBOOT_TTLS * view.group.terms.ttl_s:
            return observation
        return replace(observation, stopped_at=observation.stopped_at.earlier(seen_at.after(view.group.renew_s / 2)))

    def _note_leader(self, view: View, record: LeaseRecord, now: Instant, wall_s: float) -> None:
        if self._leader not in (None, record.holder):
            self.changed_wall_s = wall_s
        self._leader = record.holder
        leader = view.members.get(record.holder)
        if leader is not None and leader.state is ServiceState.PRIMARY:
            self._promoted_epoch = record.epoch
        if leader is not None and is_fresh(leader, view.group.renew_s, now):  # a stale heartbeat has no reliable time for its position
            self.lag.note(leader.position, leader.heartbeat_at)

    def _note_stall(self, view: View, now: Instant) -> Instant | None:
        """Return the time of the previous observation if clients were served then, and this agent has stalled since."""
        previous = self._last_observed
        self._last_observed = None if view.lease.record is None else (now, view.lease.record)
        if previous is None or self.service is None or not self.service.accepts_writes:
            return None
        observed_at, record = previous
        if not is_stall(observed_at, view.group.renew_s, now):
            return None
        self._stall = Stall(observed_at, now, record) if self._stall is None else replace(self._stall, ended=now)
        return observed_at

    def _end_stall(self, service: WriteAvailability, node: str) -> Instant | None:
        """Forget a stall once clients are served. Return the start of the outage if this node has ended it, and so has to measure it."""
        if self._stall is None or not service.accepts_writes:
            return None
        self._stall = None
        return service.last_outage[0] if service.last_outage is not None and service.node == node else None

    def downtime_s(self, now: Instant) -> float | None:
        """Return the length of the current outage, zero if clients are served, or None if that is unknown."""
        service = self.service
        if service is None or service.accepts_writes is None or service.last_write_at is None:
            return None
        return 0.0 if service.accepts_writes else round(observer_elapsed_s(service.last_write_at, now), 1)

    def sites_of(self, view: View) -> SiteWatch | None:
        if view.group.sites is None:
            return None
        if self._sites is None:
            self._sites = SiteWatch(self.lag)
        return self._sites


def _has_had_a_primary(view: View, record: LeaseRecord | None, now: Instant) -> bool:
    """In the first epoch, the evidence is the last heartbeat of a leader that has fallen silent. A live one may still lack its VIPs."""
    if record is None:
        return False
    leader = view.members.get(record.holder)
    return record.epoch > 1 or (
        leader is not None and leader.state is ServiceState.PRIMARY and not is_fresh(leader, view.group.renew_s, now)
    )


def _reported_outage_start(view: View, now: Instant) -> Instant | None:
    """Return when the other nodes saw the outage begin, or None while one of them sees none.

    The shortest outage counts, because a node may have been cut off before it.
    """
    reachable = [member for member in view.members.values() if is_fresh(member, view.group.renew_s, now)]
    if any(member.downtime_s == 0 for member in reachable):
        return None
    lengths_s = [member.downtime_s + observer_elapsed_s(member.heartbeat_at, now) for member in reachable if member.downtime_s is not None]
    return now.after(-min(lengths_s)) if lengths_s else None


def _outage_start_before_restart(
    last_seen: TimedMark, view: View, observation: WriteObservation, now: Instant, wall_s: float
) -> Instant | None:
    """Return the start of an outage that the previous agent process saw or, if it saw none, a time before its next renewal was due.

    Return None if the lease has been written more than once since then, not counting this node's takeover. If clients are served, only a
    short restart counts, because the outage may have ended at any time during it.
    """
    record = view.lease.record
    if record is None:
        return None
    has_just_taken = record.holder == view.node and record.epoch == last_seen.mark.epoch + 1
    unseen_writes = record.sequence - (1 if has_just_taken else last_seen.mark.sequence)
    if not (has_just_taken or record.epoch == last_seen.mark.epoch) or unseen_writes > 1:
        return None
    inherited_wall_s = view.inherited_outage_wall_s
    if observation.accepts_writes and (inherited_wall_s is None or wall_s - last_seen.wall_s > view.group.terms.ttl_s):
        return None
    start_wall_s = inherited_wall_s or last_seen.wall_s + (0.0 if has_just_taken else view.group.renew_s / 2)
    return now.after(min(0.0, start_wall_s - wall_s))


def _ended_during_restart(service: WriteAvailability, restart_s: float) -> WriteAvailability:
    """Date the end of an outage to the middle of the time in which this agent was not running, which halves the largest error."""
    if service.last_outage is None:
        return service
    start, end = service.last_outage
    unobserved_s = min(restart_s, observer_elapsed_s(start, end))
    return replace(service, last_outage=(start, end.after(-unobserved_s / 2)))


def _doubt_since(service: WriteAvailability) -> Instant | None:
    """Return since when it is unknown whether clients are served, if they were until then."""
    was_serving = service.last_write_at is not None and not service.is_interrupted
    return service.since if was_serving and service.accepts_writes is None else None
