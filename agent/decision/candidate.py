"""Ranks the failover candidates. Pure: every member computes the same order from the published positions, and the lease decides.

The order is by site (the last leader's first), timeline, LSN, priority and name. A member that is not eligible is listed with the reason,
for `status` and `explain`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from agent.decision import acknowledged
from agent.decision.divergence import EMPTY
from agent.decision.engine_contract import Engine
from agent.decision.group import Candidacy, GroupSpec
from agent.decision.lease import LeaseRecord, LeaseState, Position
from agent.decision.quorum import is_fresh
from agent.decision.view import MemberView, Replica, ServiceState, ServiceView
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.words import size_text

ENDED = (ServiceState.DOWN, ServiceState.STARTING, ServiceState.CRASHED)
UNLED = (ServiceState.DOWN, ServiceState.STANDBY)
GATHERING_S = 0.3
"""How long an election in `async` waits for the final positions of all reachable members."""
RANK_STEP_S = 0.5
"""The delay between the attempts of consecutive candidates to take the lease."""
REPLAY_BACKLOG_BYTES = 16 << 20
"""A standby with more than this left to replay is not ready for a switchover, because its promotion would wait for the replay."""


class Kind(StrEnum):
    """The category of a reason why a member is not eligible."""

    LEADS = "leads"
    NEVER = "never"
    NOT_HEARD = "not_heard"
    SERVICE = "service"
    PROBLEM = "problem"
    TERMS = "terms"
    SYNC_SET = "sync_set"
    HISTORY = "history"
    NOT_FINAL = "not_final"
    LAG = "lag"


@dataclass(frozen=True, slots=True)
class Objection:
    """The reason why a member is not eligible."""

    kind: Kind
    sentence: str


@dataclass(frozen=True, slots=True)
class Ranking:
    """The failover candidates in order, and the reason against each other member."""

    order: tuple[str, ...]
    objections: Mapping[str, Objection]

    @property
    def eligible_soon(self) -> tuple[str, ...]:
        """Return the candidates, followed by the members that only have to report their final position."""
        return (*self.order, *(name for name, each in sorted(self.objections.items()) if each.kind is Kind.NOT_FINAL))

    @property
    def rejected(self) -> Mapping[str, str]:
        """Return the reason why each other member is not eligible, as a message by member name."""
        return {name: objection.sentence for name, objection in self.objections.items()}


def rank(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant) -> Ranking:
    """Rank the members whose final position for this epoch is known, and give an objection for every other member.

    A leader that released the lease comes last, because its service has just crashed and it released the lease so that another member could
    lead. After a release, members that held the lease and failed to promote also let the others try first. An unhealthy member is chosen
    only if no other is eligible or about to be, because an unhealthy primary is better than none.
    """
    strict = _ranked(group, record, members, engine, now)
    kinds = {objection.kind for objection in strict.objections.values()}
    if strict.order or Kind.PROBLEM not in kinds or Kind.NOT_FINAL in kinds:
        return strict
    return _ranked(group, record, {name: replace(member, problem="") for name, member in members.items()}, engine, now)


def _ranked(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant) -> Ranking:
    reasons = {name: _objection(name, group, record, members, engine, now) for name in group.members}
    final = {name: reasons[name] or (_not_final(members[name], record) if engine.has_data else None) for name in group.members}
    final_positions = (_position(members[name]) for name in group.members if not final[name])
    best = max([last_known(group, record, members, engine, now), *final_positions])
    for name in group.members:
        if not final[name]:
            final[name] = _lost_data(members[name], record) or _too_far_behind(_position(members[name]).lsn, best.lsn, group, record)
    eligible = [members[name] for name in group.members if not final[name]]
    final |= {member.name: waits_for_a_reload(member, eligible, best.lsn, record) for member in eligible}
    gave_up = record.holder if record.state is LeaseState.VACATED else None
    in_vain = {n: _tried_in_vain(members[n], record) if gave_up and engine.has_data else 0 for n in group.members if not final[n]}
    order = sorted(in_vain, key=lambda n: (in_vain[n], n == gave_up, _sort_key(members[n], group, record)))
    return Ranking(tuple(order), {n: reason for n, reason in final.items() if reason is not None})


def waits_for_a_reload(member: MemberView, eligible: list[MemberView], best_lsn: int, record: LeaseRecord) -> Objection | None:
    """Return an objection if this member, or one with more WAL, is excluded only by a lower max_lag in its own configuration.

    This applies only in `async`. Without it, when max_lag is raised during an outage, the first host to reload would win.
    """
    for other in eligible if record.sync_set is None else ():
        holds_back = other.max_lag_bytes is not None and best_lsn - _position(other).lsn > other.max_lag_bytes
        if holds_back and (other is member or _position(other) > _position(member)):
            return Objection(Kind.LAG, f"{other.name} would be promoted, but still has a lower max_lag. Reload the configuration there")
    return None


def _tried_in_vain(member: MemberView, record: LeaseRecord) -> int:
    """Return in how many epochs since the last successful promotion this member held the lease and failed to promote.

    A promotion has failed if the member never reached the timeline that was reserved for it.
    """
    led = max((at for at, p in enumerate(record.promotions) if not p.is_reserved), default=-1)
    return sum(p.node == member.name and p.timeline > _position(member).timeline for p in record.promotions[led + 1 :])


def prospects(
    group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], replicas: tuple[Replica, ...], engine: Engine, now: Instant
) -> Ranking:
    """Rank the members that could take over if the leader failed now. The leader itself is never a candidate.

    Unlike `rank`, this does not require the standbys to have stopped replicating. `replicas` are the standbys as the leader sees them, and
    are empty on other nodes. They are needed because the standbys' heartbeats may be a second behind the leader's position.
    """
    flushed = {replica.name: replica.flushed_lsn for replica in replicas}
    end = last_known(group, record, members, engine, now).lsn
    leads = Objection(Kind.LEADS, _what_the_holder_does(members.get(record.holder), group.engine))
    reasons = {name: leads if name == record.holder else _objection(name, group, record, members, engine, now) for name in group.members}
    for name in group.members:
        if not reasons[name] and not members[name].receiving:  # the heartbeat of a streaming standby may be older than the record
            reasons[name] = _lost_data(members[name], record)
        if not reasons[name]:
            reasons[name] = _too_far_behind(max(_position(members[name]).lsn, flushed.get(name, 0)), end, group, record)
    order = sorted((n for n in group.members if not reasons[n]), key=lambda n: _sort_key(members[n], group, record))
    return Ranking(tuple(order), {n: reason for n, reason in reasons.items() if reason is not None})


def _what_the_holder_does(holder: MemberView | None, engine: str) -> str:
    """Describe the lease holder as the current leader, or give the state of its service if that is not the primary."""
    if holder is None or holder.state is ServiceState.PRIMARY:
        return "current leader"
    return f"holds the lease, but {state_text(engine, holder.state)}"


def lacks_only_its_place(name: str, prospects: Ranking, replicas: tuple[Replica, ...]) -> bool:
    """Return whether this standby is streaming and would be eligible if it were in the sync set."""
    objection = prospects.objections.get(name)
    streams = any(replica.name == name and replica.streaming for replica in replicas)
    return streams and objection is not None and objection.kind is Kind.SYNC_SET


def has_replay_backlog(member: MemberView | None) -> bool:
    """Return whether clients would have to wait for this member's replay after a switchover. This never blocks a failover."""
    return member is not None and (member.replay_lag_bytes or 0) > REPLAY_BACKLOG_BYTES


def with_one_heir(group: GroupSpec, name: str | None) -> GroupSpec:
    """Return the group with `nofailover` set on every member except `name`, or unchanged if `name` is None."""
    if name is None:
        return group
    members = {other: candidacy if other == name else replace(candidacy, nofailover=True) for other, candidacy in group.members.items()}
    return replace(group, members=members)


def as_given_up(record: LeaseRecord, node: str, service: ServiceView) -> LeaseRecord:
    """Return the record with the sync set that applies if `node`, which runs `service`, releases the lease.

    In `sync`, only members of that set may take the lease. A leader that was never promoted in this epoch has acknowledged nothing, so the
    members that had every write when it took the lease still do, and they become the set. Its data proves that it was never promoted,
    because a promotion begins by switching to the reserved timeline. Data that has gone back in time proves nothing. In every other case,
    including another node's lease, the record is returned unchanged.
    """
    if record.holder != node or record.sync_set is None or not record.had_all:
        return record
    if service.position is None or service.state not in UNLED or _went_back(service, record):
        return record
    numbers = [p for p in record.promotions if (p.epoch, p.node) == (record.epoch, record.holder)]
    if not numbers or not all(p.is_reserved and p.timeline > service.position.timeline for p in numbers):
        return record
    return replace(record, sync_set=tuple(name for name in record.had_all if name != record.holder))


def _went_back(service: ServiceView, record: LeaseRecord) -> bool:
    """Return whether a running standby is behind the acknowledged position. The position of a stopped server is only a lower bound."""
    if service.state is not ServiceState.STANDBY or service.position is None or record.acknowledged is None:
        return False
    return service.position.lsn < record.acknowledged.lsn


def has_gathered(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], since: Instant, now: Instant) -> bool:
    """Return whether enough final positions are known to elect a leader.

    In `sync`, any member of the sync set has every write, so there is nothing to wait for. In `async`, every reachable standby must have
    reported its final position, or POSITION_WAIT_S must have elapsed.
    """
    if record.sync_set is not None or observer_elapsed_s(since, now) >= GATHERING_S:
        return True
    waiting = (m for n, m in members.items() if n in group.members and n != record.holder and is_fresh(m, group.renew_s, now))
    return all(m.stopped_for_epoch == record.epoch for m in waiting if m.state is ServiceState.STANDBY)


def _objection(
    name: str, group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> Objection | None:
    """Return why this member is not eligible regardless of the other members' positions, or None if there is no such reason."""
    member = members.get(name)
    if never := why_never(name, group, record, member):
        return Objection(Kind.NEVER, never)
    if member is None or not is_fresh(member, group.renew_s, now):
        return Objection(Kind.NOT_HEARD, "agent is unreachable")
    if member.is_double:
        return Objection(Kind.NOT_HEARD, member.problem)
    if member.state is not ServiceState.STANDBY:
        return Objection(Kind.SERVICE, state_text(group.engine, member.state))
    if member.diverged is not None:
        return Objection(Kind.HISTORY, f"diverged: {member.diverged.sentence}")
    if differs := terms_differ(record, member):
        return Objection(Kind.TERMS, differs)
    if not _durable_enough(name, record):
        return Objection(Kind.SYNC_SET, "not a synchronous standby")
    if diverged := engine.divergence(member, record):
        return Objection(Kind.HISTORY, diverged)
    return Objection(Kind.PROBLEM, member.problem) if member.problem else None


def why_never(name: str, group: GroupSpec, record: LeaseRecord | None, member: MemberView | None) -> str:
    """Return the setting that keeps this member from being elected in any state, or an empty string if there is none.

    A replay delay does not count against the last leader, which has only its own WAL to replay and may have the only complete copy.
    """
    candidacy = group.members[name]
    if candidacy.is_in_standby_site:
        return f"in the standby site {group.site_of(name)}"
    if not candidacy.may_lead:
        return "configured with nofailover or priority 0"
    if member is not None and member.replays_late and (record is None or record.holder != name):
        return "configured as a delayed standby with recovery_min_apply_delay"
    if candidacy.nosync and record is not None and not _durable_enough(name, record):
        return "configured with nosync, so never a synchronous standby"
    return ""


def lasting_objection(
    name: str, group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> str:
    """Return the objection to this member that even a forced failover does not waive, or an empty string if there is none.

    Data of unknown age is waived, but a diverged history is not.
    """
    member = replace(members[name], problem="", replays_late=False)
    is_undated = member.position is not None and member.position.timeline == 0
    record = replace(record, sync_set=None, promotions=() if is_undated else record.promotions)
    candidacy = Candidacy(is_in_standby_site=group.members[name].is_in_standby_site)
    objection = _objection(name, replace(group, members={**group.members, name: candidacy}), record, {name: member}, engine, now)
    return "" if objection is None else objection.sentence


def terms_differ(record: LeaseRecord, member: MemberView) -> str:
    """Return what to do if neither the current nor the previous group settings of a member match the record, or an empty string."""
    if not record.shared or record.shared in member.shared:
        return ""
    if not member.shared:
        return "the agent is too old to report its group settings. Upgrade it"
    return f"engine, durability or voters differ ({member.shared[0]}; leader has {record.shared}). Copy the leader's file and reload"


def _durable_enough(name: str, record: LeaseRecord) -> bool:
    """Return whether the durability mode lets this member be promoted.

    In `sync`, only the members of the recorded sync set and the last leader have every acknowledged write.
    """
    return record.sync_set is None or name in record.sync_set or name == record.holder


def _not_final(member: MemberView, record: LeaseRecord) -> Objection | None:
    if member.stopped_for_epoch == record.epoch:
        return None
    return Objection(Kind.NOT_FINAL, f"has not reported its final position for epoch {record.epoch} yet")


def _lost_data(member: MemberView, record: LeaseRecord) -> Objection | None:
    """Return an objection if, in `sync`, the member is behind the acknowledged position.

    The last leader is exempt: it may take the lease, but is not promoted.
    """
    missing = acknowledged.missing_bytes(member, record)
    if record.sync_set is None or not missing or member.name == record.holder:
        return None
    return Objection(Kind.LAG, acknowledged.shortfall(missing))


def _too_far_behind(lsn: int, best_lsn: int, group: GroupSpec, record: LeaseRecord) -> Objection | None:
    """Return an objection if, in `async`, promoting a member at `lsn` could lose more than max_lag.

    A member on an ancestor timeline is compared by its LSN in the same way.
    """
    lag_bytes = best_lsn - lsn
    if record.sync_set is not None or lag_bytes <= group.max_lag_bytes:
        return None
    return Objection(Kind.LAG, f"replication lag of {size_text(lag_bytes)} exceeds max_lag of {size_text(group.max_lag_bytes)}")


def last_known(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant) -> Position:
    """Return the furthest position that the last leader is known to have written. Data loss is measured against it.

    If its service is down or unresponsive, its own host may know less than the record does, or than the voters learned in failsafe mode.
    The position of a former primary is trusted once it runs as a standby and has reported its final position, because it has then replayed
    all its WAL; before that, a rebooted server may still be replaying. A restored disk does not lower the acknowledged position. If a crash
    loses unsaved data (Redis), only data that may still exist counts.
    """
    told = (member.leader_wrote_to or EMPTY for member in members.values() if is_fresh(member, group.renew_s, now))
    recorded = max([record.wrote_to or EMPTY, *told])
    promoted = [promotion for promotion in record.promotions if not promotion.is_reserved]
    if not engine.survives_a_crash:
        leaders = {record.holder, *(promotion.node for promotion in promoted[-1:])}
        return max(surviving_position(members.get(name), recorded, group.renew_s, now) for name in leaders)
    holder = members.get(record.holder)
    said = EMPTY if holder is None else _position(holder)
    has_led = any(promotion.epoch == record.epoch and promotion.node == record.holder for promotion in promoted)
    is_final = holder is not None and holder.state is ServiceState.STANDBY and holder.stopped_for_epoch == record.epoch
    if holder is not None and is_final and has_led:
        return replace(said, lsn=said.lsn + acknowledged.missing_bytes(holder, record))
    return max(said, recorded)


def surviving_position(leader: MemberView | None, recorded: Position, renew_s: float, now: Instant) -> Position:
    """Return the position up to which a current or former Redis leader may still have its data.

    A stopped server's position is unknown until it has loaded its files, so it counts as having everything. The data of an unreachable host
    counts only if it has an append-only file.
    """
    if leader is None:
        return EMPTY
    if not is_fresh(leader, renew_s, now):
        return recorded if leader.is_append_only else EMPTY
    position = leader.position
    if position is None or (position.timeline == 0 and position != EMPTY):
        return recorded
    return max(position, recorded) if leader.state is ServiceState.PRIMARY else position


def _position(member: MemberView) -> Position:
    return member.position or EMPTY


def _sort_key(member: MemberView, group: GroupSpec, record: LeaseRecord) -> tuple[bool, int, int, int, str]:
    position = _position(member)
    name = member.name
    return (group.are_apart(name, record.holder), -position.timeline, -position.lsn, -group.members[name].priority, name)
