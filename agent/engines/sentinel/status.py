"""Present a Sentinel group in the status document, in `explain` and to load balancers. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from agent.decision.findings import SENTINEL_LOSS, Finding, Source, warning
from agent.decision.view import EndpointView, RedisAccess, ServiceState, VipState, VipView
from agent.engines.sentinel.rules import PollOutcome, RedisView, SentinelView, Verdict, newest_view, rank_members
from agent.reporting.explanation import Explanation, RuleHeld
from agent.reporting.status import FenceStatus, GroupStatus, MemberStatus, Role, SentinelStatus, VipStatus, WritesStatus
from agent.reporting.usable_roles import UsableRoles
from agent.reporting.verdict import with_verdict
from agent.reporting.write_availability import WriteAvailability, WriteObservation, through_vips
from agent.toolkit.instant import Instant, observer_elapsed_s

PING_INTERVAL_S = 1.0
"""How often a Sentinel pings the master."""


@dataclass(frozen=True, slots=True)
class SentinelSnapshot:
    """One node's view of the group.

    `members` maps addresses to nodes, and `remaining_s` is how long this node still counts as the master's host.
    """

    group: str
    node: str
    members: Mapping[str, str]
    witnesses: tuple[str, ...]
    views: tuple[SentinelView, ...]
    verdict: Verdict
    vips: tuple[VipView, ...]
    remaining_s: float | None
    endpoints: tuple[EndpointView, ...] = ()
    switchover_loss: str = ""
    """Why a switchover from the current master would lose writes, and the remedy."""
    access: Mapping[str, RedisAccess] = field(default_factory=dict)
    """The ACL users and modules of each server, by address."""
    route_faults: tuple[Finding, ...] = ()
    """The lasting problems of DNS records and proxies. Only the master's host knows them."""


def status_of(
    snapshot: SentinelSnapshot,
    writes: WriteAvailability,
    now: Instant,
    preconditions: tuple[Finding, ...] = (),
    *,
    in_container: bool = False,
) -> GroupStatus:
    """Return the group's part of the status document."""
    verdict = snapshot.verdict
    status = GroupStatus(
        name=snapshot.group,
        engine="sentinel",
        situation=verdict.situation.value,
        sentence=verdict.sentence,
        rule="follow-sentinel",
        leader=verdict.leader,
        epoch=None if verdict.choice is None else verdict.choice.epoch,
        lease_remaining_s=_serving_remaining_s(snapshot),
        lease_moved_s=None,
        paused=False,
        durability="async",
        sync_set=None,
        failover_possible=not verdict.obstacles,
        blocking=verdict.obstacles,
        members=(*_member_statuses(snapshot), *(_witness_status(name) for name in snapshot.witnesses)),
        votes=(),
        votes_needed=None,
        fences=FenceStatus((), (), watchdog_alive=False, armed_epoch=None, refused=""),
        intents=(),
        sentinels=tuple(_sentinel_status(view, verdict, now) for view in snapshot.views),
        writes=WritesStatus(writes.accepts_writes, writes.node, max(0.0, observer_elapsed_s(writes.since, now)), writes.sentence),
        heirs=rank_members(snapshot.views, verdict.choice, snapshot.members)[0],
        findings=(*_warnings(snapshot), *snapshot.route_faults, *preconditions),
        switchover_loses_writes=bool(snapshot.switchover_loss),
        in_container=in_container,
    )
    return with_verdict(status, snapshot.node)


def _warnings(snapshot: SentinelSnapshot) -> Iterator[Finding]:
    if snapshot.switchover_loss:
        sentence = f"a switchover would lose about 10 s of acknowledged writes, and is refused, because {snapshot.switchover_loss}"
        yield warning(Source.GROUP, SENTINEL_LOSS, sentence, node=snapshot.node)


def access_of(snapshot: SentinelSnapshot) -> dict[str, RedisAccess]:
    """Return the ACL users and modules of the master, and then of each eligible replica. Empty if the master's are unknown."""
    leader = snapshot.verdict.leader
    access = {snapshot.members[address]: server_access for address, server_access in snapshot.access.items()}
    if leader is None or leader not in access:
        return {}
    eligible, _ = rank_members(snapshot.views, snapshot.verdict.choice, snapshot.members)
    return {name: access[name] for name in (leader, *sorted(eligible)) if name in access}


def writes_of(snapshot: SentinelSnapshot, now: Instant) -> WriteObservation:
    """Return whether the master accepts writes, according to the Sentinels."""
    master = next((member for member in _member_statuses(snapshot) if member.role is Role.LEADER), None)
    if master is None or master.state is ServiceState.UNKNOWN:
        return WriteObservation(None, now, snapshot.verdict.sentence, accepts_writes=None)
    # A Sentinel that has just switched to a new master reports it as disconnected for a moment.
    if any(not instance.is_down for _, instance in _master_reports(snapshot)):
        return WriteObservation(master.name, now, accepts_writes=True)
    return WriteObservation(master.name, now, master.problem, _stopped_at(snapshot), accepts_writes=False)


def service_of(snapshot: SentinelSnapshot, writes: WriteObservation, previous: WriteAvailability | None) -> WriteObservation:
    """Return whether clients are served. A master that is being replaced has its writes paused, or loses them."""
    choice = snapshot.verdict.choice
    replaced = {master.address for view in snapshot.views if view.is_failing_over and not view.problem for master in view.instances[:1]}
    if writes.accepts_writes and choice is not None and choice.address in replaced:
        return WriteObservation(writes.node, writes.at, "Sentinel is replacing it", _stopped_at(snapshot), accepts_writes=False)
    return through_vips(writes, snapshot.vips, snapshot.endpoints, previous) if writes.node == snapshot.node else writes


def _master_reports(snapshot: SentinelSnapshot) -> list[tuple[Instant, RedisView]]:
    """Return how each responding Sentinel sees the master, and when it was asked."""
    return [
        (view.queried_at, instance)
        for view in snapshot.views
        for instance in view.instances
        if not view.problem and snapshot.members.get(instance.address) == snapshot.verdict.leader
    ]


def _stopped_at(snapshot: SentinelSnapshot) -> Instant | None:
    """Estimate when the master stopped, between its last reply and the next ping. Sentinel reports it as down much later."""
    times = (at.after(min(0.0, PING_INTERVAL_S / 2 - instance.last_reply_s)) for at, instance in _master_reports(snapshot))
    return max(times, key=lambda at: at.boot_ns, default=None)


def _serving_remaining_s(snapshot: SentinelSnapshot) -> float | None:
    """Return how long this node may still serve as the master's host.

    Return None if it is not the master's host, or the Sentinels cannot reach its Redis.
    """
    view = newest_view(snapshot.views, snapshot.verdict.choice)
    down = {instance.address for instance in view.instances if instance.is_down} if view is not None else set()
    choice = snapshot.verdict.choice
    return None if choice is None or choice.address in down else snapshot.remaining_s


def _sentinel_status(view: SentinelView, verdict: Verdict, now: Instant) -> SentinelStatus:
    responds = view.outcome is PollOutcome.RESPONDED
    return SentinelStatus(
        name=view.name,
        answers=responds,
        agrees=responds and verdict.choice is not None and view.master == verdict.choice.address,
        master=view.master if responds else None,
        epoch=view.epoch if responds else None,
        tilted=responds and view.is_tilted,
        problem=view.problem,
        age_s=max(0.0, observer_elapsed_s(view.queried_at, now)),
    )


def _member_statuses(snapshot: SentinelSnapshot) -> tuple[MemberStatus, ...]:
    view = newest_view(snapshot.views, snapshot.verdict.choice)
    instances = {} if view is None else {instance.address: instance for instance in view.instances}
    return tuple(
        _member_status(snapshot, node, instances.get(address))
        for address, node in sorted(snapshot.members.items(), key=lambda item: item[1])
    )


def _member_status(snapshot: SentinelSnapshot, node: str, redis: RedisView | None) -> MemberStatus:
    is_leader = node == snapshot.verdict.leader
    local_vips = snapshot.vips if node == snapshot.node else ()
    problem = _problem(redis, local_vips, is_leader=is_leader, has_leader=snapshot.verdict.leader is not None)
    is_linked = redis is not None and redis.is_linked and not redis.is_down
    return MemberStatus(
        name=node,
        state=_state(redis, is_leader=is_leader),
        role=Role.LEADER if is_leader else Role.STANDBY,
        position_text=None,
        lag_bytes=None,
        receiving=is_linked and not is_leader,
        upstream=None if is_leader else snapshot.verdict.leader,
        healthy=not problem,
        problem=problem,
        heartbeat_age_s=None if redis is None else redis.last_reply_s,
        routes=tuple(VipStatus(vip.name, vip.state, vip.present, vip.conflicting_mac, vip.sentence) for vip in local_vips),
        signposts=snapshot.endpoints if node == snapshot.node else (),
    )


def _state(redis: RedisView | None, *, is_leader: bool) -> ServiceState:
    if redis is None:
        return ServiceState.UNKNOWN
    if redis.is_down:
        return ServiceState.DOWN
    return ServiceState.PRIMARY if is_leader else ServiceState.STANDBY


def _problem(redis: RedisView | None, vips: tuple[VipView, ...], *, is_leader: bool, has_leader: bool) -> str:
    if redis is None:
        return "no Sentinel lists it as the master or one of its replicas"
    if redis.is_down:
        return "the Sentinels cannot reach it"
    if is_leader:
        return next((vip.sentence or f"{vip.name} is not assigned" for vip in vips if vip.state is not VipState.PRESENT), "")
    held = [vip.name for vip in vips if vip.present]
    if held and has_leader:
        return f"it holds {', '.join(held)} but is not the master's host"
    return "" if redis.is_linked else "its link to the master is down"


def _witness_status(name: str) -> MemberStatus:
    """Return a witness's status. It runs no Redis, and the other nodes do not know whether its agent is running."""
    return MemberStatus(
        name=name,
        state=ServiceState.UNKNOWN,
        role=Role.WITNESS,
        position_text=None,
        lag_bytes=None,
        receiving=False,
        upstream=None,
        healthy=True,
        problem="",
        heartbeat_age_s=None,
    )


def explanation_of(snapshot: SentinelSnapshot) -> Explanation:
    """Explain which replica Sentinel would promote now, and what would block a failover."""
    verdict = snapshot.verdict
    order, rejected = rank_members(snapshot.views, verdict.choice, snapshot.members)
    return Explanation(
        group=snapshot.group,
        node=snapshot.node,
        situation=verdict.situation.value,
        rules=(RuleHeld("leader", "follow-sentinel", f"Sentinel manages the failover; {verdict.sentence}"),),
        failover_possible=not verdict.obstacles,
        heirs=order,
        rejected=tuple(sorted(rejected.items())),
        blocking=verdict.obstacles,
    )


def serves_of(snapshot: SentinelSnapshot) -> UsableRoles:
    """Return the role in which this node's Redis may serve clients.

    It may serve as the leader while the Sentinels' choice of it is still valid, or as a replica while its replication link is up.
    """
    local = next((member for member in _member_statuses(snapshot) if member.name == snapshot.node), None)
    if _serving_remaining_s(snapshot) is not None:
        return UsableRoles(leader=True, replica=False, sync=False, lag_bytes=None, sentence="the Sentinels report this node as the master")
    if local is None or snapshot.verdict.leader is None or local.state is not ServiceState.STANDBY or not local.receiving:
        reason = "this node runs no Redis of this group" if local is None else local.problem or "the Sentinels have not reported a master"
        return UsableRoles(leader=False, replica=False, sync=False, lag_bytes=None, sentence=reason)
    return UsableRoles(
        leader=False, replica=True, sync=False, lag_bytes=None, sentence=f"this node is a replica of {snapshot.verdict.leader}"
    )
