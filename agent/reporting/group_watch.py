"""Tracks facts about a group that need observation over time: write availability, replication lag and the last leader change."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from agent.decision.election.quorum import is_fresh
from agent.decision.high_water_mark import TimedMark
from agent.decision.lease import LeaseRecord, LeaseState
from agent.decision.operator.order_advice import Advice
from agent.decision.replication.durability import SyncWait
from agent.decision.view import RefusalCause, View
from agent.reporting.group_status import view_for_display
from agent.reporting.lag import LagWatch
from agent.reporting.status import GroupStatus, MemberStatus, Role, WritesStatus
from agent.reporting.verdict import with_verdict
from agent.reporting.write_availability import WriteAvailability, WriteObservation, next_availability, observe_writes
from agent.toolkit.instant import Instant, observer_elapsed_s

if TYPE_CHECKING:
    from agent.reporting.site_watch import SiteWatch


class GroupWatch:
    """Observes a group at every iteration of its control loop and at every status request."""

    def __init__(self, last_seen: TimedMark | None = None) -> None:
        self._last_seen = last_seen
        """The lease as the previous agent process last saw it. It is kept until it is known whether a member accepts writes."""
        self.writes: WriteAvailability | None = None
        self.lag = LagWatch()
        self.changed_wall_s: float | None = None
        """The time of the last leader change, or None if it is not known."""
        self._leader: str | None = None
        self._sites: SiteWatch | None = None

    def observe(self, view: View, wait: SyncWait | None, now: Instant, wall_s: float) -> WriteAvailability:
        """Process a new view, and return the group's write availability."""
        record = view.lease.record
        view = view_for_display(view, now)
        if record is not None and record.state is LeaseState.HELD:
            if self._leader not in (None, record.holder):
                self.changed_wall_s = wall_s
            self._leader = record.holder
            leader = view.members.get(record.holder)
            if leader is not None and is_fresh(leader, view.group.renew_s, now):  # a stale heartbeat has no reliable time for its position
                self.lag.note(leader.position, leader.heartbeat_at)
        observation = observe_writes(view, wait, now)
        if (sites := self._sites_of(view)) is not None:
            sites.observe(view, now)
            if not observation.accepts_writes and sites.lost_s(view, now) is not None:  # a failed link looks the same
                observation = WriteObservation(observation.node, now, f"site {view.group.active_site} is unreachable", accepts_writes=None)
        if self._last_seen is not None and record is not None and observation.accepts_writes is not None:
            last_write_at = None if observation.accepts_writes else _last_renewal(self._last_seen, record, now, wall_s)
            self._last_seen = None
            if last_write_at is not None:
                self.writes = WriteAvailability(observation.node, last_write_at, accepts_writes=False, last_write_at=last_write_at)
        self.writes = next_availability(self.writes, observation)
        return self.writes

    def complete_status(
        self, group: GroupStatus, view: View, candidates: tuple[str, ...], now: Instant, advice: Advice | None = None
    ) -> GroupStatus:
        """Add the write availability, lag, failover candidates, sites and verdict to the group's status, as of the last observation."""
        assert self.writes is not None, "observe() must be called first"
        writes = self.writes
        sites = self._sites_of(view)
        view = view_for_display(view, now)
        writes_status = WritesStatus(
            writes.accepts_writes, writes.node, max(0.0, observer_elapsed_s(writes.since, now)), writes.sentence, _cause(writes, view)
        )
        members = tuple(self._with_lag(member, view, now) for member in group.members)
        status = replace(group, members=members, writes=writes_status, heirs=candidates, changed_wall_s=self.changed_wall_s)
        return with_verdict(status if sites is None else replace(status, sites=sites.sites(view, now)), view.node, advice)

    def _sites_of(self, view: View) -> SiteWatch | None:
        if view.group.sites is None:
            return None
        if self._sites is None:
            from agent.reporting.site_watch import SiteWatch  # noqa: PLC0415 - only with sites, to save memory

            self._sites = SiteWatch(self.lag)
        return self._sites

    def _with_lag(self, member: MemberStatus, view: View, now: Instant) -> MemberStatus:
        member_view = view.members.get(member.name)
        if member.role is not Role.STANDBY or member_view is None or not is_fresh(member_view, view.group.renew_s, now):
            return member
        return replace(member, lag_s=self.lag.lag_s(member_view.position, now))


def _cause(writes: WriteAvailability, view: View) -> str:
    """Return why a running primary refuses writes. An older agent names no cause, and a newer one may name one that is unknown here."""
    member = view.members.get(writes.node or "")
    if writes.accepts_writes is not False or member is None or not member.write_refusal or member.write_refusal != writes.sentence:
        return ""
    return member.refusal_cause if member.refusal_cause in tuple(RefusalCause) else RefusalCause.OTHER.value


def _last_renewal(last_seen: TimedMark, record: LeaseRecord, now: Instant, wall_s: float) -> Instant | None:
    """Return the time of the last lease renewal, as `last_seen` recorded it before this agent restarted.

    Return None if the epoch has changed or the lease has been renewed more than once since then.
    """
    is_last = last_seen.mark.epoch == record.epoch and record.sequence - last_seen.mark.sequence <= 1
    return now.after(min(0.0, last_seen.wall_s - wall_s)) if is_last else None
