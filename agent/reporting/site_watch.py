"""Tracks the sites of one group: which is active, which can be reached, and how far each is behind. No I/O is done.

It is imported only for a group that has `sites`.
"""

from __future__ import annotations

from agent.decision import sites
from agent.decision.election.quorum import is_fresh
from agent.decision.view import ServiceState, View
from agent.reporting.group_status import lag_bytes, leadership
from agent.reporting.lag import LagWatch
from agent.reporting.status import SiteStatus
from agent.toolkit.instant import Instant, observer_elapsed_s


class SiteWatch:
    """Remembers up to which moment each site is known to have the primary's writes, so that the lag of an unreachable site grows."""

    def __init__(self, lag: LagWatch) -> None:
        self._lag = lag
        self._current_as_of: dict[str, Instant] = {}
        self._waiting_since: Instant | None = None

    def observe(self, view: View, now: Instant) -> None:
        primary = _primary(view, now)
        for name in view.group.members if primary is not None else ():
            site = view.group.site_of(name) or ""
            member = view.members.get(name)
            current_as_of = self._current_as_of.setdefault(site, now)
            if member is None or not is_fresh(member, view.group.renew_s, now):
                continue
            if name == primary:
                lag_s: float | None = 0.0
            else:
                lag_s = self._lag.lag_s(member.position, now) if member.receiving else None
            if lag_s is not None and lag_s < observer_elapsed_s(current_as_of, now):
                self._current_as_of[site] = now.after(-lag_s)

    def track_wait(self, view: View, now: Instant) -> Instant | None:
        """Return when this site began to wait for the other one, at the moment it learns that the group has moved there. Otherwise None."""
        since = self._waiting_since
        if sites.is_superseded(view) or view.node not in view.group.voters:
            self._waiting_since = None
            return since
        if sites.is_active(view, now):
            self._waiting_since = None
        elif since is None and not sites.is_standby_site_reachable(view, now):
            self._waiting_since = now
        return None

    def sites(self, view: View, now: Instant) -> tuple[SiteStatus, ...]:
        """Return the status of each site, the active one first."""
        assert view.group.sites is not None
        statuses = (self._site(view, name, now) for name in {*view.group.sites.of.values()})
        return tuple(sorted(statuses, key=lambda site: (not site.is_active, site.name)))

    def _site(self, view: View, site: str, now: Instant) -> SiteStatus:
        group = view.group
        primary = _primary(view, now)
        assert group.sites is not None
        nodes = group.sites.nodes_in(site)
        reachable = [name for name in nodes if is_fresh(view.members.get(name), group.renew_s, now)]
        is_active = site == (group.active_site or group.site_of(leadership(view, now)[0] or ""))
        is_replicated = primary is not None and group.engine != "service"
        as_of = self._current_as_of.get(site) if is_replicated else None
        streaming = (name for name in reachable if is_replicated and (name == primary or view.members[name].receiving))
        coordinator_up = sites.has_recent_read(view.coordination, group, now) if is_active else sites.is_standby_site_reachable(view, now)
        return SiteStatus(
            name=site,
            nodes=nodes,
            is_active=is_active,
            is_reachable=bool(reachable),
            lag_s=None if as_of is None else max(0.0, observer_elapsed_s(as_of, now)),
            lag_bytes=min((lag for name in streaming if (lag := lag_bytes(view, name, primary)) is not None), default=None),
            coordinator_up=None if view.standby_site is None else coordinator_up,
            lost_s=self.lost_s(view, now) if is_active else None,
        )

    @staticmethod
    def lost_s(view: View, now: Instant) -> float | None:
        """Return how long the active site has been unreachable from this node in the standby site, or None if it does not count as lost.

        The active site counts as lost only after the time that a failover within it would take. This node must also be able to reach its
        own site's coordinator, because otherwise the fault may be local. The result is None for a group that was never bootstrapped.
        """
        standby_site = view.standby_site
        if (
            standby_site is None
            or view.node in view.group.voters
            or not sites.is_standby_site_reachable(view, now)
            or not view.highest_epoch
        ):
            return None
        heartbeats = (
            members[name].heartbeat_at for members in (view.members, standby_site.members) for name in view.group.voters if name in members
        )
        activity_times = (standby_site.coordination.connected_since or now, *heartbeats, *view.seen_writing.values())
        silent_s = min(observer_elapsed_s(activity_at, now) for activity_at in activity_times)
        return silent_s if silent_s >= view.group.terms.takeover_wait_s else None


def _primary(view: View, now: Instant) -> str | None:
    member = view.members.get(leadership(view, now)[0] or "")
    return (
        member.name if member is not None and member.state is ServiceState.PRIMARY and is_fresh(member, view.group.renew_s, now) else None
    )
