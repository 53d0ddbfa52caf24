"""Ranks the failover candidates. Pure: every member computes the same order from the published positions, and the lease decides.

The order is by site (the last leader's first), timeline, fitness (fitness.py), LSN, harmless differences, snapshot format, priority and
name. A member that is not eligible is listed with the reason, for `status` and `explain`.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from agent.decision.election.confirmed_writes import doubt_about
from agent.decision.election.fitness import collation_mismatch, differs, has_vip_link, unfit_members
from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import Engine
from agent.decision.group import Candidacy, GroupSpec
from agent.decision.lease import LeaseRecord, LeaseState, Position
from agent.decision.replication import acknowledged, held_replies, required
from agent.decision.replication.divergence import EMPTY_POSITION
from agent.decision.view import LogicalSlots, MemberView, Replica, ServiceState, ServiceView, View
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import size_text

NOT_RUNNING_STATES = (ServiceState.DOWN, ServiceState.STARTING, ServiceState.CRASHED)
NOT_WRITABLE_STATES = (ServiceState.DOWN, ServiceState.STANDBY)
NOT_SYNCHRONOUS = "not a synchronous standby"
HAS_RESTARTED = "has restarted since it was last known to have every write"
POSITION_WAIT_S = 0.3
"""How long an election of a Postgres in `async` waits for the final positions of all reachable members."""
RANK_STEP_S = 0.5
"""The delay between the attempts of consecutive candidates to take the lease."""
REPLAY_BACKLOG_BYTES = 16 << 20
"""A standby with more than this left to replay is not ready for a switchover, because its promotion would wait for the replay."""


class ObjectionKind(StrEnum):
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

    kind: ObjectionKind
    sentence: str


@dataclass(frozen=True, slots=True)
class Ranking:
    """The failover candidates in order, and the reason against each other member."""

    order: tuple[str, ...]
    objections: Mapping[str, Objection]

    @property
    def eligible_soon(self) -> tuple[str, ...]:
        """Return the candidates, followed by the members that only have to report their final position."""
        return (*self.order, *(name for name, objection in sorted(self.objections.items()) if objection.kind is ObjectionKind.NOT_FINAL))

    @property
    def reasons(self) -> Mapping[str, str]:
        """Return the reason why each other member is not eligible, as a message by member name."""
        return {name: objection.sentence for name, objection in self.objections.items()}


def rank(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant) -> Ranking:
    """Rank the members whose final position for this epoch is known, and give an objection for every other member.

    A leader that released the lease comes last, because its service has just crashed and it released the lease so that another member could
    lead. After a release, members that held the lease and failed to promote also let the others try first. An unhealthy member is chosen
    only if no other is eligible or about to be, because an unhealthy primary is better than none.
    """
    healthy_only = _rank_members(group, record, members, engine, now)
    kinds = {objection.kind for objection in healthy_only.objections.values()}
    if healthy_only.order or ObjectionKind.PROBLEM not in kinds or ObjectionKind.NOT_FINAL in kinds:
        return healthy_only
    return _rank_members(group, record, {name: replace(member, problem="") for name, member in members.items()}, engine, now)


def _rank_members(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant) -> Ranking:
    basic_objections = {name: _objection(name, group, record, members, engine, now) for name in group.members}
    objections = {
        name: basic_objections[name] or (_not_final_objection(members[name], record) if engine.has_data else None) for name in group.members
    }
    best_position = max([last_leader_position(group, record, members, engine, now), *_positions_to_respect(basic_objections, members)])
    best_position = max([best_position, *_positions_of_other_replicas(group, record, members, engine)])
    required_lsn = (required_position(group, record, members, engine, now) or EMPTY_POSITION).lsn
    exempt = held_replies.exempt_from_lag_limits(group, record, members, now)
    for name in group.members:
        if not objections[name] and name not in exempt:
            lsn = _position(members[name]).lsn
            objections[name] = (
                _data_loss_objection(members[name], record)
                or _lag_objection(lsn, best_position.lsn, group, record)
                or age_objection(lsn, required_lsn, record)
            )
        for find_doubt in (held_replies.doubt_about, doubt_about):
            if not objections[name] and (doubt := find_doubt(members[name], group, record, members, engine, now)):
                objections[name] = Objection(ObjectionKind.NOT_FINAL if doubt.is_brief else ObjectionKind.LAG, doubt.sentence)
    eligible = [members[name] for name in group.members if not objections[name]]
    objections |= {m.name: pending_reload_objection(m, eligible, best_position.lsn, record) for m in eligible if m.name not in exempt}
    released_by = record.holder if record.state is LeaseState.VACATED else None
    failed_promotions = {
        n: _failed_promotions(members[n], record) if released_by and engine.has_data else 0 for n in group.members if not objections[n]
    }
    comes_last = None if _is_only_complete_copy(record, eligible, engine) else released_by
    unfit = unfit_members(members, group.renew_s, now)
    newer = _with_newer_snapshots(members)
    order = sorted(
        failed_promotions, key=lambda n: (failed_promotions[n], n == comes_last, _sort_key(members[n], group, record, unfit, newer))
    )
    return Ranking(tuple(order), {n: reason for n, reason in objections.items() if reason is not None})


def _positions_to_respect(objections: Mapping[str, Objection | None], members: Mapping[str, MemberView]) -> list[Position]:
    """Return the positions of the possible candidates. One that is slow to report its final position has at least its last reported."""
    return [_position(members[name]) for name, objection in objections.items() if objection is None]


def _positions_of_other_replicas(
    group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine
) -> list[Position]:
    """Return the final positions of all Redis replicas. One that may not lead can have the only copy that the primary's crash has left."""
    final = (members[name] for name in group.members if name in members and members[name].stopped_for_epoch == record.epoch)
    return [] if engine.survives_a_crash else [_position(m) for m in final if m.diverged is None and not engine.divergence(m, record)]


def _is_only_complete_copy(record: LeaseRecord, eligible: list[MemberView], engine: Engine) -> bool:
    """Return whether a Redis that was demoted for a switchover has more data than any other candidate, because its successor has failed."""
    if record.heir is None or engine.survives_a_crash or not eligible:
        return False
    most = max(map(_position, eligible))
    return [member.name for member in eligible if _position(member) == most] == [record.holder]


def pending_reload_objection(member: MemberView, eligible: list[MemberView], best_lsn: int, record: LeaseRecord) -> Objection | None:
    """Return an objection to `member` if the election should wait until a raised max_lag has been reloaded, or else None.

    That is the case if this member, or a member with more WAL, is excluded only by a lower max_lag in its own configuration. It applies
    only where max_lag does. Without this check, raising max_lag during an outage would elect the first host to reload.
    """
    for other in () if record.protects_commits else eligible:
        exceeds_its_max_lag = other.max_lag_bytes is not None and best_lsn - _position(other).lsn > other.max_lag_bytes
        if exceeds_its_max_lag and (other is member or _position(other) > _position(member)):
            return Objection(
                ObjectionKind.LAG, f"{other.name} would be promoted, but still has a lower max_lag. Reload the configuration there"
            )
    return None


def _failed_promotions(member: MemberView, record: LeaseRecord) -> int:
    """Return in how many epochs since the last successful promotion this member held the lease and failed to promote.

    A promotion has failed if the member never reached the timeline that was reserved for it.
    """
    last_promoted_index = max((index for index, p in enumerate(record.promotions) if not p.is_reserved), default=-1)
    return sum(p.node == member.name and p.timeline > _position(member).timeline for p in record.promotions[last_promoted_index + 1 :])


def forecast_ranking(
    group: GroupSpec,
    record: LeaseRecord,
    members: Mapping[str, MemberView],
    replicas: tuple[Replica, ...],
    engine: Engine,
    now: Instant,
    earlier_lsn: int | None = None,
) -> Ranking:
    """Rank the members that could take over if the leader failed now. The leader itself is never a candidate.

    Unlike `rank`, this does not require the standbys to have stopped replicating. `replicas` are the standbys as the leader sees them, and
    are empty on other nodes. They are needed because the standbys' heartbeats may be a second behind the leader's position. For the
    same reason, a streaming standby is compared with `earlier_lsn`, if that is known (see recent_positions.py).
    """
    flushed_lsns = {replica.name: replica.flushed_lsn for replica in replicas}
    leader_lsn = last_leader_position(group, record, members, engine, now).lsn
    required_lsn = (required_position(group, record, members, engine, now) or EMPTY_POSITION).lsn
    exempt = held_replies.exempt_from_lag_limits(group, record, members, now)
    at_release = held_replies.with_final_holder(members, record)
    leader_objection = Objection(ObjectionKind.LEADS, _holder_state_text(members.get(record.holder), group.engine))
    objections = {
        name: leader_objection if name == record.holder else _objection(name, group, record, members, engine, now) for name in group.members
    }
    for name in group.members:
        if not objections[name] and held_replies.doubt_about(members[name], group, record, at_release, engine, now):
            has_restarted = name in (record.sync_set or ())
            objections[name] = Objection(ObjectionKind.SYNC_SET, HAS_RESTARTED if has_restarted else NOT_SYNCHRONOUS)
        if not objections[name] and not members[name].receiving:  # the heartbeat of a streaming standby may be older than the record
            objections[name] = _data_loss_objection(members[name], record)
        if not objections[name] and name not in exempt:
            lsn = max(_position(members[name]).lsn, flushed_lsns.get(name, 0))
            reportable_lsn = earlier_lsn if members[name].receiving and earlier_lsn is not None else max(leader_lsn, required_lsn)
            too_far_behind = _lag_objection(lsn, min(leader_lsn, reportable_lsn), group, record)
            objections[name] = too_far_behind or age_objection(lsn, min(required_lsn, reportable_lsn), record)
    unfit = unfit_members(members, group.renew_s, now)
    eligible = {name: members[name] for name in group.members if not objections[name]}
    preferred = _preferred_while_streaming(eligible)
    order = sorted(eligible, key=lambda n: _sort_key(members[n], group, record, unfit, _with_newer_snapshots(members), preferred))
    return Ranking(tuple(order), {n: reason for n, reason in objections.items() if reason is not None})


def _preferred_while_streaming(eligible: Mapping[str, MemberView]) -> set[str]:
    """If a candidate differs from the leader, return the streaming ones that do not.

    Their positions show mainly the age of their heartbeats, and the target of a switchover must reach the final position in any case.
    """
    if not any(map(differs, eligible.values())):
        return set()
    return {name for name, member in eligible.items() if member.receiving and not differs(member)}


def _holder_state_text(holder: MemberView | None, engine: str) -> str:
    """Describe the lease holder as the current leader, or give the state of its service if that is not the primary."""
    if holder is None or holder.state is ServiceState.PRIMARY:
        return "current leader"
    return f"holds the lease, but {state_text(engine, holder)}"


def needs_only_sync_set(name: str, ranking: Ranking, replicas: tuple[Replica, ...]) -> bool:
    """Return whether this standby is streaming and would be eligible if it were in the sync set."""
    objection = ranking.objections.get(name)
    is_streaming = any(replica.name == name and replica.streaming for replica in replicas)
    return is_streaming and objection is not None and objection.kind is ObjectionKind.SYNC_SET


def has_replay_backlog(member: MemberView | None) -> bool:
    """Return whether clients would have to wait for this member's replay after a switchover. This never blocks a failover."""
    return member is not None and (member.replay_lag_bytes or 0) > REPLAY_BACKLOG_BYTES


def missing_logical_slots(primary: LogicalSlots | None, member: MemberView | None) -> tuple[str, ...]:
    """Return the logical slots that quorate is to keep, and of which this standby has no usable copy yet."""
    if primary is None or not primary.is_managed or member is None:
        return ()
    copied = () if member.logical_slots is None else member.logical_slots.failover
    return tuple(slot for slot in primary.failover if slot not in copied)


def switchover_obstacle(primary: LogicalSlots | None, member: MemberView | None) -> str:
    """Return why a planned change of leader to this member would delay clients or lose a slot, or "". A failover does not wait for that."""
    if member is None:
        return ""
    name = member.name
    if slots := missing_logical_slots(primary, member):
        lack = f"{name} has no usable copy of the logical replication slot {slots[0]} yet, so the slot would be lost"
        return f"{lack}. Check that its consumer is running, and see the server log on {name}"
    if has_replay_backlog(member):
        backlog = f"{name} still has {size_text(member.replay_lag_bytes or 0)} of WAL to replay, and clients would have to wait for it"
        return f"{backlog}. Check for queries that block replay on {name}"
    return ""


def is_ready_for_switchover(view: View, name: str) -> bool:
    return not switchover_obstacle(view.service.logical_slots, view.members.get(name))


def knows_the_timeline(view: View, engine: Engine, name: str) -> bool:
    """Return False for a Redis replica that has yet to report this primary's timeline. It can ask only a running primary for that."""
    own = view.service.position
    member = view.members.get(name)
    if engine.survives_a_crash or not engine.has_data or own is None or member is None:
        return True
    return member.position is not None and member.position.timeline == own.timeline


def with_only_candidate(group: GroupSpec, name: str | None) -> GroupSpec:
    """Return the group with `nofailover` set on every member except `name`, or unchanged if `name` is None."""
    if name is None:
        return group
    members = {other: candidacy if other == name else replace(candidacy, nofailover=True) for other, candidacy in group.members.items()}
    return replace(group, members=members)


def record_for_release(record: LeaseRecord, node: str, service: ServiceView) -> LeaseRecord:
    """Return the lease record with the sync set that should apply if `node`, which runs `service`, releases the lease.

    In `sync` mode, only members of the sync set may take the lease. A leader that was never promoted in this epoch has acknowledged no
    writes. The members that had every write when it took the lease therefore still do, and they become the sync set. The leader's data
    proves that it was never promoted, because a promotion begins by switching to the reserved timeline. Data that was restored to an
    earlier state proves nothing. In every other case, including another node's lease, the record is returned unchanged.
    """
    if record.holder != node or record.sync_set is None or not record.had_all:
        return record
    if service.position is None or service.state not in NOT_WRITABLE_STATES or is_behind_acknowledged(service, record):
        return record
    epoch_promotions = [p for p in record.promotions if (p.epoch, p.node) == (record.epoch, record.holder)]
    if not epoch_promotions or not all(p.is_reserved and p.timeline > service.position.timeline for p in epoch_promotions):
        return record
    return replace(record, sync_set=tuple(name for name in record.had_all if name != record.holder))


def is_behind_acknowledged(service: ServiceView, record: LeaseRecord) -> bool:
    """Return whether a running standby is behind the acknowledged position. The position of a stopped server is only a lower bound."""
    if service.state is not ServiceState.STANDBY or service.position is None or record.acknowledged is None:
        return False
    return service.position.lsn < record.acknowledged.lsn


def has_enough_positions(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], since: Instant, now: Instant) -> bool:
    """Return whether enough final positions are known to elect a leader.

    In `sync`, any member of the sync set has every write, so there is nothing to wait for. In `async`, every reachable standby must have
    reported its final position, or POSITION_WAIT_S must have elapsed.
    """
    if record.sync_set is not None or observer_elapsed_s(since, now) >= POSITION_WAIT_S:
        return True
    reachable_members = (m for n, m in members.items() if n in group.members and n != record.holder and is_fresh(m, group.renew_s, now))
    return all(m.stopped_for_epoch == record.epoch for m in reachable_members if m.state is ServiceState.STANDBY)


def _objection(
    name: str, group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> Objection | None:
    """Return why this member is not eligible regardless of the other members' positions, or None if there is no such reason."""
    member = members.get(name)
    if exclusion := exclusion_by_settings(name, group, record, member):
        return Objection(ObjectionKind.NEVER, exclusion)
    if member is None or not is_fresh(member, group.renew_s, now):
        return Objection(ObjectionKind.NOT_HEARD, "agent is unreachable")
    if member.has_duplicate_name:
        return Objection(ObjectionKind.NOT_HEARD, member.problem)
    if member.state is not ServiceState.STANDBY:
        return Objection(ObjectionKind.SERVICE, state_text(group.engine, member))
    if member.diverged is not None:
        return Objection(ObjectionKind.HISTORY, f"diverged: {member.diverged.sentence}")
    if member.outdated_data and name == record.holder:
        return Objection(ObjectionKind.HISTORY, member.outdated_data)
    if mismatch := shared_settings_mismatch(record, member):
        return Objection(ObjectionKind.TERMS, mismatch)
    if not _satisfies_durability(name, record) and record.complete_servers is None:  # see held_replies.doubt_about
        return Objection(ObjectionKind.SYNC_SET, NOT_SYNCHRONOUS)
    if unusable := engine.divergence(member, record) or collation_mismatch(member, members.get(record.holder)):
        return Objection(ObjectionKind.HISTORY, unusable)
    return Objection(ObjectionKind.PROBLEM, member.problem) if member.problem else None


def exclusion_by_settings(name: str, group: GroupSpec, record: LeaseRecord | None, member: MemberView | None) -> str:
    """Return a message about the setting that excludes this member from every election, or an empty string if there is none.

    A replay delay does not count against the last leader, which has only its own WAL to replay and may have the only complete copy.
    """
    candidacy = group.members[name]
    if candidacy.is_in_standby_site:
        return f"in the standby site {group.site_of(name)}"
    if not candidacy.may_lead:
        return "configured with nofailover or priority 0"
    if member is not None and member.is_delayed and (record is None or record.holder != name):
        return "configured as a delayed standby with recovery_min_apply_delay"
    if candidacy.nosync and record is not None and not _satisfies_durability(name, record):
        return "configured with nosync, so never a synchronous standby"
    return ""


def forced_failover_objection(
    name: str, group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> str:
    """Return why this member cannot be promoted even by a forced failover, or an empty string if it can.

    A forced failover accepts data of unknown age, but not a diverged history.
    """
    member = replace(members[name], problem="", outdated_data="", is_delayed=False, preconditions=None)
    has_unknown_age = member.position is not None and member.position.timeline == 0
    record = replace(record, sync_set=None, promotions=() if has_unknown_age else record.promotions)
    candidacy = Candidacy(is_in_standby_site=group.members[name].is_in_standby_site)
    objection = _objection(name, replace(group, members={**group.members, name: candidacy}), record, {name: member}, engine, now)
    return "" if objection is None else objection.sentence


def shared_settings_mismatch(record: LeaseRecord, member: MemberView) -> str:
    """Return an error message if a member's engine, durability or voters differ from those in the lease record, or else an empty string.

    It is enough for either the member's current or its previous configuration to match.
    """
    if not record.shared or record.shared in member.shared_settings:
        return ""
    own = next(iter(member.shared_settings), "unknown")
    return f"engine, durability or voters differ ({own}; leader has {record.shared}). Copy the leader's file and reload"


def _satisfies_durability(name: str, record: LeaseRecord) -> bool:
    """Return whether the durability mode lets this member be promoted.

    In `sync`, only the members of the recorded sync set and the last leader have every acknowledged write.
    """
    return record.sync_set is None or name in record.sync_set or name == record.holder


def _not_final_objection(member: MemberView, record: LeaseRecord) -> Objection | None:
    if member.stopped_for_epoch == record.epoch:
        return None
    return Objection(ObjectionKind.NOT_FINAL, f"has not reported its final position for epoch {record.epoch} yet")


def _data_loss_objection(member: MemberView, record: LeaseRecord) -> Objection | None:
    """Return an objection if, in `sync`, the member is behind the acknowledged position.

    The last leader is exempt: it may take the lease, but is not promoted.
    """
    missing = acknowledged.missing_bytes(member, record)
    if record.sync_set is None or not missing or member.name == record.holder:
        return None
    return Objection(ObjectionKind.LAG, acknowledged.missing_wal_text(missing))


def _lag_objection(lsn: int, best_lsn: int, group: GroupSpec, record: LeaseRecord) -> Objection | None:
    """Return an objection if commits did not wait for a standby, and promoting a member at `lsn` could lose more than max_lag.

    A member on an ancestor timeline is compared by its LSN in the same way.
    """
    lag_bytes = best_lsn - lsn
    if record.protects_commits or lag_bytes <= group.max_lag_bytes:
        return None
    return Objection(ObjectionKind.LAG, f"replication lag of {size_text(lag_bytes)} exceeds max_lag of {size_text(group.max_lag_bytes)}")


def age_objection(lsn: int, required_lsn: int, record: LeaseRecord) -> Objection | None:
    """Return an objection if a member at `lsn` is behind the required position. One on an ancestor timeline is compared in the same way."""
    return None if lsn >= required_lsn else Objection(ObjectionKind.LAG, required.objection_text(record))


def required_position(
    group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> Position | None:
    """Return the position that a candidate must have reached (see required.py), or None if there is none.

    The voters may have learned a later one in failsafe mode than the record has.
    """
    reported = (record.required, *(member.leader_required for member in members.values() if is_fresh(member, group.renew_s, now)))
    position = max((position for position in reported if position is not None), default=None)
    if position is None or record.protects_commits:
        return None
    return position if engine.survives_a_crash else within_existing_data(position, group, record, members, engine, now)


def within_existing_data(
    position: Position, group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> Position:
    """Return `position`, lowered to what some Redis may still have. Waiting cannot bring back the rest.

    Unlike for max_lag, an unreachable leader counts without an append-only file. Its host may only stall, or have the writes in a snapshot.
    """
    leaders = (members[name] for name in _last_leaders(record) if name in members)
    lsns = [surviving_position(replace(leader, is_append_only=True), position, group.renew_s, now).lsn for leader in leaders]
    known = (members[name] for name in group.members if name in members)
    lsns += [_position(member).lsn for member in known if member.diverged is None and not engine.divergence(member, record)]
    return replace(position, lsn=min(position.lsn, max(lsns, default=0)))


def _last_leaders(record: LeaseRecord) -> set[str]:
    """Return the lease holder and the member that was promoted last."""
    return {record.holder, *[promotion.node for promotion in record.promotions if not promotion.is_reserved][-1:]}


def last_leader_position(
    group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> Position:
    """Return the furthest position that the last leader is known to have written, against which data loss is measured.

    If the leader's service is down or unresponsive, its heartbeat may show less than the lease record does, or than the voters learned in
    failsafe mode. A former primary's own report is trusted once it runs as a standby and has reported its final position, because it has
    then replayed all its WAL; before that, a rebooted server may still be replaying. A disk that was restored to an earlier state does not
    lower the acknowledged position. If a crash loses unsaved data (Redis), only data that may still exist counts.
    """
    failsafe_positions = acknowledged.failsafe_positions(members, group.renew_s, now)
    recorded = max([record.wrote_to or EMPTY_POSITION, *failsafe_positions])
    completed_promotions = [promotion for promotion in record.promotions if not promotion.is_reserved]
    if not engine.survives_a_crash:
        return max(surviving_position(members.get(name), recorded, group.renew_s, now) for name in _last_leaders(record))
    holder = members.get(record.holder)
    reported = EMPTY_POSITION if holder is None else _position(holder)
    was_promoted = any(promotion.epoch == record.epoch and promotion.node == record.holder for promotion in completed_promotions)
    is_final = holder is not None and holder.state is ServiceState.STANDBY and holder.stopped_for_epoch == record.epoch
    if holder is not None and is_final and was_promoted:
        missing = acknowledged.missing_bytes(holder, acknowledged.with_failsafe_writes(record, failsafe_positions, engine))
        return replace(reported, lsn=reported.lsn + missing)
    return max(reported, recorded)


def surviving_position(leader: MemberView | None, recorded: Position, renew_s: float, now: Instant) -> Position:
    """Return the position up to which a current or former Redis leader may still have its data.

    A stopped server's position is unknown until it has loaded its files, so it counts as having everything. The data of an unreachable host
    counts only if it has an append-only file.
    """
    if leader is None:
        return EMPTY_POSITION
    if not is_fresh(leader, renew_s, now):
        return recorded if leader.is_append_only else EMPTY_POSITION
    position = leader.position
    if position is None or (position.timeline == 0 and position != EMPTY_POSITION):
        return recorded
    return max(position, recorded) if leader.state is ServiceState.PRIMARY else position


def _position(member: MemberView) -> Position:
    return member.position or EMPTY_POSITION


def _with_newer_snapshots(members: Mapping[str, MemberView]) -> set[str]:
    """Return the Redis members from which another member may be unable to load a full synchronisation."""
    releases = {name: release for name, member in members.items() if member.inventory and (release := member.inventory.redis_release)}
    return {name for name, release in releases.items() if release > min(releases.values())}


def _sort_key(
    member: MemberView, group: GroupSpec, record: LeaseRecord, unfit: Container[str], newer: Container[str], preferred: Container[str] = ()
) -> tuple[object, ...]:
    position = _position(member)
    name = member.name
    is_in_another_site = group.are_in_different_sites(name, record.holder)
    unfitness = (has_vip_link(member) is False, name in unfit, name not in preferred)
    drawbacks = (differs(member), name in newer)
    return (is_in_another_site, -position.timeline, unfitness, -position.lsn, drawbacks, -group.members[name].priority, name)
