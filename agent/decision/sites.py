"""Rules for a group whose two sites each have their own coordinator. Pure. docs/protocol.md gives the reasons.

The lease is in the coordinator of the active site. Every node also reads the standby site's coordinator, and writes its heartbeat there.
A recovery that names a member of the standby site is stored there too, and *moves* the group: the newer lease is then in that coordinator.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from agent.decision.election.quorum import FRESH_PERIODS, has_heartbeat_since, is_fresh
from agent.decision.group import GroupSpec
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S, OpenOrder, OrderKind, OrderRequest
from agent.decision.view import CoordinationView, MemberView, ServiceState, StandbySite, View
from agent.toolkit.instant import Instant, holder_elapsed_s, observer_elapsed_s

CLOCK_MARGIN_S = 2.0
"""More than the clocks of two hosts can drift apart in ASSUME_DOWN_AFTER_S."""


def is_move(group: GroupSpec, request: OrderRequest) -> bool:
    """Return whether the operator's request moves the group to the standby site.

    Such an order is stored in the standby site's coordinator.
    """
    return request.kind is OrderKind.RECOVER and group.active_site is not None and request.node in {*group.nodes} - {*group.voters}


def has_recent_read(coordination: CoordinationView, group: GroupSpec, now: Instant) -> bool:
    return coordination.last_read_at is not None and observer_elapsed_s(coordination.last_read_at, now) <= FRESH_PERIODS * group.renew_s


def is_standby_site_reachable(view: View, now: Instant) -> bool:
    """Return whether the standby site's coordinator has responded recently."""
    return view.standby_site is not None and has_recent_read(view.standby_site.coordination, view.group, now)


def current_orders(view: View, now: Instant) -> tuple[OpenOrder, ...]:
    """Return the open orders, except those in an unreachable standby site, which may have been closed long ago."""
    return tuple(
        open_order
        for open_order in view.orders
        if not is_move(view.group, open_order.order.request) or is_standby_site_reachable(view, now)
    )


# ------------------------------------------------------------------ which site is active


def is_superseded(view: View) -> bool:
    """Return whether the standby site's coordinator has the newer lease."""
    local_record = view.lease.record
    other_record = None if view.standby_site is None else view.standby_site.lease.record
    return (
        other_record is not None
        and other_record.epoch >= view.highest_epoch
        and (local_record is None or other_record.epoch > local_record.epoch)
    )


def must_move(view: View, now: Instant) -> bool:
    """Return whether this node must switch to the other site's coordinator.

    It switches if that coordinator has a newer lease. But if this site has recently had a primary, it switches only if the other site has
    one too, because the other site may have been recovered by mistake and have been down since.
    """
    if view.standby_site is None or view.recovery is not None:
        return False
    if not is_superseded(view):
        return first_move_has_failed(view, now)
    return not _had_a_primary(view, now) or _has_a_primary(view.standby_site, view.group)


def first_move_has_failed(view: View, now: Instant) -> bool:
    """Return whether this node must switch back to the group's initial site, because a move before the bootstrap wrote no lease.

    Normally a node switches to the site with the newer lease. Before the bootstrap neither site has a lease, so this rule is needed.
    """
    site = view.standby_site
    sites = view.group.sites
    if site is None or sites is None or site.name != sites.first or view.highest_epoch or view.lease.exists or site.lease.exists:
        return False
    return has_recent_read(view.coordination, view.group, now) and is_standby_site_reachable(view, now)


def _had_a_primary(view: View, now: Instant) -> bool:
    """Return whether this site has recently had a primary.

    A primary does not count if this node has consented to a move to the other site since it saw that primary.
    """
    return view.move_epoch <= view.highest_epoch and is_recent(view, view.active_at, now)


def is_recent(view: View, moment: Instant | None, now: Instant) -> bool:
    return moment is not None and holder_elapsed_s(moment, now) < evidence_lifetime_s(view)


def _has_a_primary(site: StandbySite, group: GroupSpec) -> bool:
    """Return whether the last read of this site's coordinator showed a primary there."""
    last_read_at = site.coordination.last_read_at
    since = site.coordination.connected_since
    primaries = (member for name, member in site.members.items() if member.state is ServiceState.PRIMARY and name not in group.voters)
    return last_read_at is not None and any(
        is_fresh(member, group.renew_s, last_read_at) and has_heartbeat_since(member, since) for member in primaries
    )


def is_other_site_on_standby(view: View) -> bool:
    """Return whether the last read of the standby site's coordinator shows that this site is still the active one.

    It must have been read for long enough to show the heartbeats of the nodes there, in case it was emptied or restored.
    """
    site = view.standby_site
    group = view.group
    if site is None or site.coordination.connected_since is None or site.coordination.last_read_at is None:
        return False
    if observer_elapsed_s(site.coordination.connected_since, site.coordination.last_read_at) < group.terms.takeover_wait_s:
        return False
    members = [site.members.get(name) for name in group.members if name not in group.voters]
    knows_no_later_epoch = all(m is not None and m.epoch_state.epoch <= view.highest_epoch for m in members)
    return knows_no_later_epoch and view.recovery is None and not is_superseded(view) and not _has_a_primary(site, group)


def evidence_lifetime_s(view: View) -> float:
    """Return how long an observation that this site is the active one remains valid.

    The time is short enough that any promotion based on the observation has finished, or been fenced, before an operator in the other site
    may assume that this site is down.
    """
    recorded_s = 0.0 if view.lease.record is None else view.lease.record.longest_wait_s
    return ASSUME_DOWN_AFTER_S - CLOCK_MARGIN_S - max(view.group.terms.takeover_wait_s, recorded_s)


def is_active(view: View, now: Instant) -> bool:
    """Return whether there is recent evidence that the group has not moved. It is always true with a single coordinator."""
    if view.standby_site is None:
        return True
    if is_superseded(view):
        return False
    return _had_a_primary(view, now) or (is_recent(view, view.standby_site.contact_at, now) and is_other_site_on_standby(view))


# ------------------------------------------------------------------ the view during a recovery


def with_all_heartbeats(view: View, now: Instant) -> View:
    """Return the view with the heartbeats from both sites' coordinators merged.

    For a node that is unreachable in the active site, the heartbeat from the other site is used if it is newer.
    """
    if view.standby_site is None:
        return view
    return replace(view, members=_merged(view.members, view.standby_site.members, view.group.renew_s, now))


def _merged(first: Mapping[str, MemberView], second: Mapping[str, MemberView], renew_s: float, now: Instant) -> dict[str, MemberView]:
    def is_newer(name: str) -> bool:
        current = first.get(name)
        return current is None or (not is_fresh(current, renew_s, now) and current.heartbeat_at.boot_ns < second[name].heartbeat_at.boot_ns)

    return {**first, **{name: member for name, member in second.items() if is_newer(name)}}


def view_for_order(view: View, request: OrderRequest, now: Instant) -> View:
    """Return the view of the group as seen through the coordinator that stores this operator request.

    Of the two sites' lease records, the view has the newer one.
    """
    site = view.standby_site
    active = view.group.active_site
    if site is None or active is None or request.kind is not OrderKind.RECOVER:
        return view
    lease = site.lease if is_superseded(view) else view.lease
    if not is_move(view.group, request):
        return replace(with_all_heartbeats(view, now), lease=replace(lease, entry=view.lease.entry))
    members = {**site.members, view.node: view.members[view.node]}
    return replace(
        view,
        group=view.group.with_active_site(site.name),
        coordination=replace(
            site.coordination,
            highest_reported_epoch=view.coordination.highest_reported_epoch,
            highest_reported_sequence=view.coordination.highest_reported_sequence,
        ),
        lease=replace(lease, entry=site.lease.entry),
        members=_merged(members, view.members, view.group.renew_s, now),
        standby_site=StandbySite(active, view.coordination, view.lease, view.members),
        has_swapped_sites=not view.has_swapped_sites,
    )


def view_for_decision(view: View, now: Instant) -> View:
    """Return the view of the group that the decision rules use.

    It differs from `view` only during a recovery with two sites. A leader keeps its own site's view, so that it renews the lease until its
    service has stopped. The other nodes use the result of `view_for_order`. If the lease record in that view comes from a different
    coordinator than the lease key, it is marked as untrusted, so that only the recovery rules act.
    """
    if view.standby_site is None or view.recovery is None:
        return view
    if view.held_lease is not None:
        return with_all_heartbeats(view, now)
    order_view = view_for_order(view, view.recovery.order.request, now)
    if order_view.has_swapped_sites or is_superseded(view):
        return replace(order_view, coordination=replace(order_view.coordination, went_back=True))
    return order_view


def view_for_display(view: View, now: Instant) -> View:
    """Return the view to display. While the active site's coordinator is unreachable, it includes the other site's heartbeats."""
    return view if view.standby_site is None or has_recent_read(view.coordination, view.group, now) else with_all_heartbeats(view, now)
