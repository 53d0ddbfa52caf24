"""Present a Sentinel group in the status document, in `explain` and to load balancers. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from agent.decision.view import EndpointView, RedisAccess, ServiceState, VipState, VipView
from agent.engines.sentinel.rules import Hearing, RedisView, SentinelView, Verdict, heirs, newest_of
from agent.reporting.access_warnings import access_warnings
from agent.reporting.explanation import Explanation, RuleHeld
from agent.reporting.serving import ServesAs
from agent.reporting.status import FenceStatus, GroupStatus, MemberStatus, Role, SentinelStatus, VipStatus, WritesStatus
from agent.reporting.verdict import judged
from agent.reporting.writes import Sighting, Writes
from agent.toolkit.instant import Instant, observer_elapsed_s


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
    routes: tuple[VipView, ...]
    left_s: float | None
    signposts: tuple[EndpointView, ...] = ()
    switchover_loss: str = ""
    """Why a switchover from the current master would lose writes, and the remedy."""
    access: Mapping[str, RedisAccess] = field(default_factory=dict)
    """The ACL users and modules of each server, by address."""


def status_of(sight: SentinelSnapshot, writes: Writes, now: Instant) -> GroupStatus:
    """Return the group's part of the status document."""
    verdict = sight.verdict
    status = GroupStatus(
        name=sight.group,
        engine="sentinel",
        situation=verdict.situation.value,
        sentence=verdict.sentence,
        rule="follow-sentinel",
        leader=verdict.leader,
        epoch=None if verdict.choice is None else verdict.choice.epoch,
        lease_remaining_s=_serving_s(sight),
        lease_moved_s=None,
        paused=False,
        durability="async",
        sync_set=None,
        failover_possible=not verdict.obstacles,
        blocking=verdict.obstacles,
        members=(*_members(sight), *(_witness(name) for name in sight.witnesses)),
        votes=(),
        votes_needed=None,
        fences=FenceStatus((), (), watchdog_alive=False, armed_epoch=None, refused=""),
        intents=(),
        sentinels=tuple(_sentinel(view, verdict, now) for view in sight.views),
        writes=WritesStatus(writes.taken, writes.node, max(0.0, observer_elapsed_s(writes.since, now)), writes.sentence),
        heirs=heirs(sight.views, verdict.choice, sight.members)[0],
        warnings=tuple(_warnings(sight)),
        switchover_loses_writes=bool(sight.switchover_loss),
    )
    return judged(status, sight.node)


def _warnings(sight: SentinelSnapshot) -> Iterator[str]:
    if sight.switchover_loss:
        yield f"a switchover loses about 10 s of acknowledged writes, because {sight.switchover_loss}"
    leader = sight.verdict.leader
    access = {sight.members[address]: each for address, each in sight.access.items()}
    if leader is not None and leader in access:
        eligible, _ = heirs(sight.views, sight.verdict.choice, sight.members)
        yield from access_warnings(leader, access[leader], {name: access[name] for name in sorted(eligible) if name in access})


def writes_of(sight: SentinelSnapshot, now: Instant) -> Sighting:
    """Return whether the master accepts writes, according to the Sentinels."""
    master = next((member for member in _members(sight) if member.role is Role.LEADER), None)
    if master is None or master.state is ServiceState.UNKNOWN:
        return Sighting(None, now, sight.verdict.sentence, taken=None)
    is_up = master.state is ServiceState.PRIMARY
    return Sighting(master.name, now, "" if is_up else master.problem, taken=is_up)


def _serving_s(sight: SentinelSnapshot) -> float | None:
    """Return how long this node may still serve as the master's host.

    Return None if it is not the master's host, or the Sentinels cannot reach its Redis.
    """
    seen = newest_of(sight.views, sight.verdict.choice)
    down = {each.address for each in seen.instances if each.is_down} if seen is not None else set()
    choice = sight.verdict.choice
    return None if choice is None or choice.address in down else sight.left_s


def _sentinel(view: SentinelView, verdict: Verdict, now: Instant) -> SentinelStatus:
    answers = view.hearing is Hearing.ANSWERS
    return SentinelStatus(
        name=view.name,
        answers=answers,
        agrees=answers and verdict.choice is not None and view.master == verdict.choice.address,
        master=view.master if answers else None,
        epoch=view.epoch if answers else None,
        tilted=answers and view.is_tilted,
        problem=view.problem,
        age_s=max(0.0, observer_elapsed_s(view.asked, now)),
    )


def _members(sight: SentinelSnapshot) -> tuple[MemberStatus, ...]:
    seen = newest_of(sight.views, sight.verdict.choice)
    instances = {} if seen is None else {each.address: each for each in seen.instances}
    return tuple(_member(sight, node, instances.get(address)) for address, node in sorted(sight.members.items(), key=lambda item: item[1]))


def _member(sight: SentinelSnapshot, node: str, redis: RedisView | None) -> MemberStatus:
    leads = node == sight.verdict.leader
    own = sight.routes if node == sight.node else ()
    problem = _problem(redis, own, leads=leads, led=sight.verdict.leader is not None)
    linked = redis is not None and redis.is_linked and not redis.is_down
    return MemberStatus(
        name=node,
        state=_state(redis, leads=leads),
        role=Role.LEADER if leads else Role.STANDBY,
        position_text=None,
        lag_bytes=None,
        receiving=linked and not leads,
        upstream=None if leads else sight.verdict.leader,
        healthy=not problem,
        problem=problem,
        heartbeat_age_s=None if redis is None else redis.heard_s,
        routes=tuple(VipStatus(route.name, route.state, route.present, route.rival, route.sentence) for route in own),
        signposts=sight.signposts if node == sight.node else (),
    )


def _state(redis: RedisView | None, *, leads: bool) -> ServiceState:
    if redis is None:
        return ServiceState.UNKNOWN
    if redis.is_down:
        return ServiceState.DOWN
    return ServiceState.PRIMARY if leads else ServiceState.STANDBY


def _problem(redis: RedisView | None, routes: tuple[VipView, ...], *, leads: bool, led: bool) -> str:
    if redis is None:
        return "no Sentinel lists it as the master or one of its replicas"
    if redis.is_down:
        return "the Sentinels cannot reach it"
    if leads:
        return next((route.sentence or f"{route.name} is not assigned" for route in routes if route.state is not VipState.PRESENT), "")
    held = [route.name for route in routes if route.present]
    if held and led:
        return f"it holds {', '.join(held)} but is not the master's host"
    return "" if redis.is_linked else "its link to the master is down"


def _witness(name: str) -> MemberStatus:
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


def explanation_of(sight: SentinelSnapshot) -> Explanation:
    """Explain which replica Sentinel would promote now, and what would block a failover."""
    verdict = sight.verdict
    order, rejected = heirs(sight.views, verdict.choice, sight.members)
    return Explanation(
        group=sight.group,
        node=sight.node,
        situation=verdict.situation.value,
        rules=(RuleHeld("leader", "follow-sentinel", f"Sentinel manages the failover; {verdict.sentence}"),),
        failover_possible=not verdict.obstacles,
        heirs=order,
        rejected=tuple(sorted(rejected.items())),
        blocking=verdict.obstacles,
        warnings=tuple(_warnings(sight)),
    )


def serves_of(sight: SentinelSnapshot) -> ServesAs:
    """Return the role in which this node's Redis may serve: leader while Sentinel's choice is valid, or replica while its link is up."""
    own = next((member for member in _members(sight) if member.name == sight.node), None)
    if _serving_s(sight) is not None:
        return ServesAs(leader=True, replica=False, sync=False, lag_bytes=None, sentence="the Sentinels report this node as the master")
    if own is None or sight.verdict.leader is None or own.state is not ServiceState.STANDBY or not own.receiving:
        why = "this node runs no Redis of this group" if own is None else own.problem or "the Sentinels have not reported a master"
        return ServesAs(leader=False, replica=False, sync=False, lag_bytes=None, sentence=why)
    return ServesAs(leader=False, replica=True, sync=False, lag_bytes=None, sentence=f"this node is a replica of {sight.verdict.leader}")
