"""Tracks facts about a group that need observation over time: write availability, replication lag and the last leader change."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from agent.decision.durability import SyncWait
from agent.decision.high_water_mark import Seen
from agent.decision.lease import LeaseRecord, LeaseState
from agent.decision.order_advice import Advice
from agent.decision.quorum import is_fresh
from agent.decision.view import RefusalCause, View
from agent.reporting.group_status import as_shown
from agent.reporting.lag import LagWatch
from agent.reporting.status import GroupStatus, MemberStatus, Role, WritesStatus
from agent.reporting.verdict import judged
from agent.reporting.writes import Sighting, Writes, sighting, step
from agent.toolkit.instant import Instant, observer_elapsed_s

if TYPE_CHECKING:
    from agent.reporting.site_watch import SiteWatch


class GroupWatch:
    """Observes a group at every iteration of its control loop and at every status request."""

    def __init__(self, before: Seen | None = None) -> None:
        self._before = before
        """The lease as the previous agent process last saw it. It is kept until it is known whether a member accepts writes."""
        self.writes: Writes | None = None
        self.lag = LagWatch()
        self.changed_wall_s: float | None = None
        """The time of the last leader change, or None if it is not known."""
        self._leader: str | None = None
        self._sites: SiteWatch | None = None

    def look(self, view: View, wait: SyncWait | None, now: Instant, wall_s: float) -> Writes:
        """Process a new view, and return the group's write availability."""
        record = view.lease.record
        view = as_shown(view, now)
        if record is not None and record.state is LeaseState.HELD:
            if self._leader not in (None, record.holder):
                self.changed_wall_s = wall_s
            self._leader = record.holder
            leader = view.members.get(record.holder)
            if leader is not None and is_fresh(leader, view.group.renew_s, now):  # a stale heartbeat has no reliable time for its position
                self.lag.note(leader.position, leader.moved)
        seen = sighting(view, wait, now)
        if (sites := self._sites_of(view)) is not None:
            sites.look(view, now)
            if not seen.taken and sites.lost_s(view, now) is not None:  # a failed link looks the same
                seen = Sighting(seen.node, now, f"site {view.group.active_site} is unreachable", taken=None)
        if self._before is not None and record is not None and seen.taken is not None:
            last = None if seen.taken else _last_renewal(self._before, record, now, wall_s)
            self._before = None
            if last is not None:
                self.writes = Writes(seen.node, last, taken=False, last=last)
        self.writes = step(self.writes, seen)
        return self.writes

    def judge(self, group: GroupStatus, view: View, heirs: tuple[str, ...], now: Instant, advice: Advice | None = None) -> GroupStatus:
        """Add the write availability, lag, failover candidates, sites and verdict to the group's status, as of the last observation."""
        assert self.writes is not None, "observe() must be called first"
        writes = self.writes
        sites = self._sites_of(view)
        view = as_shown(view, now)
        told = WritesStatus(
            writes.taken, writes.node, max(0.0, observer_elapsed_s(writes.since, now)), writes.sentence, _cause(writes, view)
        )
        members = tuple(self._with_lag(member, view, now) for member in group.members)
        whole = replace(group, members=members, writes=told, heirs=heirs, changed_wall_s=self.changed_wall_s)
        return judged(whole if sites is None else replace(whole, sites=sites.sites(view, now)), view.node, advice)

    def _sites_of(self, view: View) -> SiteWatch | None:
        if view.group.sites is None:
            return None
        if self._sites is None:
            from agent.reporting.site_watch import SiteWatch  # noqa: PLC0415 - only with sites, to save memory

            self._sites = SiteWatch(self.lag)
        return self._sites

    def _with_lag(self, member: MemberStatus, view: View, now: Instant) -> MemberStatus:
        seen = view.members.get(member.name)
        if member.role is not Role.STANDBY or seen is None or not is_fresh(seen, view.group.renew_s, now):
            return member
        return replace(member, lag_s=self.lag.lag_s(seen.position, now))


def _cause(writes: Writes, view: View) -> str:
    """Return why a running primary refuses writes. An older agent names no cause, and a newer one may name one that is unknown here."""
    member = view.members.get(writes.node or "")
    if writes.taken is not False or member is None or not member.refuses_writes or member.refuses_writes != writes.sentence:
        return ""
    return member.refusal_cause if member.refusal_cause in tuple(RefusalCause) else RefusalCause.OTHER.value


def _last_renewal(before: Seen, record: LeaseRecord, now: Instant, wall_s: float) -> Instant | None:
    """Return when the lease was last renewed, if the previous agent process saw that renewal, or None if it was renewed since."""
    is_last = before.mark.epoch == record.epoch and record.sequence - before.mark.sequence <= 1
    return now.after(min(0.0, before.wall_s - wall_s)) if is_last else None
