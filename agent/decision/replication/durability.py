"""Manages synchronous replication. The sync set consists of one streaming standby. Pure.

The sync set in the lease record is the guarantee: each of its members has every acknowledged write. The service's `sync_names` (for
Postgres, synchronous_standby_names) enforce it. To keep the guarantee true at every instant, the two change in a fixed order:

- To shrink the set, the record is changed first, and then the service.
- To grow it, the service is changed first. The record follows once the new standby has flushed the WAL that was written up to when the
  setting took effect.

A new leader therefore starts with an empty set in the record, although its service already waits for a standby. That standby may not have
been in any earlier set, and may lack what earlier epochs acknowledged. For example: the old set is {B}; B takes over with the set {C}; B
fails before C has caught up; C is promoted; and writes of the first epoch are lost.

A leader that reacquires its own lease keeps the set. Nothing has been acknowledged since, and its commits wait for that set from the start.
Otherwise, if it could not promote (for example with a full disk), no other member would ever be eligible.

The set is also emptied if commits are seen not to wait for it: because the names were changed by hand, or because another client streams
under a member's name. The standby then qualifies again like any other.

When a standby's host fails without closing its connection, Postgres reports it as streaming until wal_sender_timeout, 60 s by default. So
the agent watches the standby's replies:

- A reply is due while the primary has flushed WAL that the standby has not, as is the case when commits wait. While none is due, no commit
  waits, and a lack of replies proves nothing.
- Any reply is a sign of life. A receiver answers each batch that it has written or flushed, so a slow disk, a slow replay or a long
  catch-up does not count as unresponsive.
- A reply is new if its timestamp has changed. That timestamp is from the standby's clock, so it is compared only for equality. The time
  since the reply is measured by this host's clock.
- Unresponsiveness is counted only up to the last poll, so an agent that was stalled concludes nothing from old data.

After sync_timeout without a reply the set shrinks, whether or not Postgres has noticed. The standby is waited for again only when every
connection under its name has replied, because the WAL sender of the dead connection may still exist, and Postgres would wait for it.

In strict mode (`sync_timeout: never`) the service always waits for some name. An unresponsive standby leaves the set only when another can
replace it: until then it still has every acknowledged write, and remains the failover candidate. With an empty set and no standby to wait
for, the service waits for NO_STANDBY.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from agent.decision.command import StopService
from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import Engine
from agent.decision.group import Durability, GroupSpec, SyncStandby
from agent.decision.lease import LeaseRecord
from agent.decision.view import MemberView, RefusalCause, Replica, ServiceState, ServiceView, View
from agent.toolkit.instant import Instant, holder_elapsed_s


@dataclass(frozen=True, slots=True)
class SyncPlan:
    """The next change to synchronous replication.

    With `changes_record`, the record's sync set becomes `record_set`. `names` are the service's new synchronous standbys, or None if those
    need no change.
    """

    record_set: tuple[str, ...] | None = None
    changes_record: bool = False
    names: tuple[str, ...] | None = None


SYNC_WAIT_REPORT_DELAY_S = 1.0
"""A shorter wait for a standby is not reported, because it may be an ordinary commit on a busy machine."""
STABLE_STREAMING_S = 30.0
"""How long a standby in the preferred site must have streamed before it replaces a synchronous standby elsewhere."""
UNRESPONSIVE_STATES = (ServiceState.HUNG, ServiceState.UNKNOWN)
NO_STANDBY = "no standby"
"""A name that no node can have. Commits that wait for it wait until it is replaced by a standby's name."""


@dataclass(frozen=True, slots=True)
class SyncWait:
    """Commits wait for `standbys`, which have not responded since `since`. From `until` they are removed from the sync set."""

    standbys: tuple[str, ...]
    since: Instant
    until: Instant
    is_indefinite: bool = False
    """True in strict mode if no standby can replace them, so that commits keep waiting after `until`."""
    candidates: tuple[str, ...] = ()
    """The members that could become the synchronous standby. Any of them would end an indefinite wait."""

    @property
    def awaited(self) -> tuple[str, ...]:
        return tuple(sorted({*self.standbys, *self.candidates}))

    @property
    def sentence(self) -> str:
        """Return a message for operators. It does not change while the wait lasts."""
        if self.is_indefinite:
            problem = f"no response from synchronous standby {', '.join(self.standbys)}" if self.standbys else "no synchronous standby"
            awaited = " or ".join(self.awaited) or "a standby without nosync or a replay delay"
            return f"{problem} (commits wait for {awaited}, because sync_timeout is never)"
        timeout_s = holder_elapsed_s(self.since, self.until)
        return f"no response from synchronous standby {', '.join(self.standbys)} (commits wait up to {timeout_s:g} s)"


def with_delayed_as_nosync(group: GroupSpec, members: Mapping[str, MemberView], excluded_names: Collection[str] = ()) -> GroupSpec:
    """Return the group's specification with `nosync` set on delayed standbys and on the members in `excluded_names`."""
    excluded = {
        name: replace(candidacy, nosync=True)
        for name, candidacy in group.members.items()
        if name in excluded_names or _is_delayed(members, name)
    }
    return replace(group, members={**group.members, **excluded}) if excluded else group


def without_unfit_standbys(group: GroupSpec, view: View, unfit: Collection[str], now: Instant) -> GroupSpec:
    """Return the group with `nofailover` on the unfit members if a fit standby could be the synchronous one, and otherwise unchanged.

    There is no candidate until that standby has caught up, so it must be steady, close to the primary, and eligible in every other respect.
    """
    service = view.service
    if service.position is None or not any(name in unfit for name in service.sync_names):
        return group
    fit = {
        name
        for name, member in view.members.items()
        if name not in unfit and not member.problem and member.diverged is None and is_fresh(member, group.renew_s, now)
    }
    narrowed = replace(
        group, members={name: replace(entry, nofailover=True) if name not in fit else entry for name, entry in group.members.items()}
    )
    best = best_replica(narrowed, view.node, service)
    if best is None:
        return group
    is_steady = elapsed_at_last_poll_s(best.streaming_since, service) >= STABLE_STREAMING_S
    is_close = service.position.lsn - best.flushed_lsn <= group.max_lag_bytes
    is_well_placed = view.group.sites is None or view.group.active_site is not None or is_preferred(view.group, view.node, best.name)
    return narrowed if is_steady and is_close and is_well_placed else group


def _is_delayed(members: Mapping[str, MemberView], name: str) -> bool:
    return name in members and members[name].is_delayed


def is_bypassed(sync_set: Collection[str], service: ServiceView) -> bool:
    """Return whether the primary can acknowledge a commit that a member of the sync set lacks."""
    if service.state is not ServiceState.PRIMARY or NO_STANDBY in service.sync_names:
        return False
    return any(name not in service.sync_names or name in service.impersonated for name in sync_set)


def names_without_standby(group: GroupSpec) -> tuple[str, ...]:
    """Return the synchronous standby names to configure while no standby can be synchronous.

    In strict mode this is a placeholder name, which makes commits wait. Otherwise the result is empty.
    """
    return (NO_STANDBY,) if group.is_strict else ()


def plan(group: GroupSpec, record: LeaseRecord, service: ServiceView, missing_since: Instant | None) -> SyncPlan:
    """Return the next change to make to the sync set in the lease record, or to the primary's synchronous standbys.

    Only one change is made at a time. This is for a leader whose service accepts writes.
    """
    if group.durability is not Durability.SYNC:
        return _plan_async(record, service)
    if record.sync_set is None:
        return SyncPlan(record_set=(), changes_record=True)  # only the leader is eligible until a standby is in
    if record.sync_set:
        return _plan_with_standby(group, record.holder, record.sync_set, service, missing_since)
    return _plan_grow(group, record.holder, service, missing_since)


def replaceable_stopping(group: GroupSpec, view: View, members: Collection[MemberView]) -> set[str]:
    """Return the standbys whose servers are shutting down, if another standby can be the synchronous one.

    Such a server may keep streaming, but cannot be promoted. Without a replacement it is kept, because it still protects the commits.
    """
    stopping = {member.name for member in members if member.is_stopping}
    if not stopping:
        return stopping
    remaining = {member.name for member in members if member.state is ServiceState.STANDBY and not member.is_shutting_down}
    others = tuple(replica for replica in view.service.replicas if replica.name in remaining)
    return stopping if best_replica(group, view.node, replace(view.service, replicas=others)) is not None else set()


def plan_without(
    leaving: Collection[str], group: GroupSpec, record: LeaseRecord, service: ServiceView, missing_since: Instant | None
) -> SyncPlan:
    """Return the next change to synchronous replication like `plan`, but treat the standbys in `leaving` as timed out.

    Those are the standbys whose hosts or servers are shutting down.
    """
    if not leaving:
        return plan(group, record, service, missing_since)
    if service.polled_at is not None and any(name in leaving for name in _required_standbys(record, service)):
        missing_since = service.polled_at.after(-2 * group.sync_timeout_s)
    return plan(group, record, replace(service, replicas=tuple(r for r in service.replicas if r.name not in leaving)), missing_since)


def _plan_async(record: LeaseRecord, service: ServiceView) -> SyncPlan:
    if record.sync_set is not None:
        return SyncPlan(record_set=None, changes_record=True)
    return SyncPlan(names=() if service.sync_names else None)


def _plan_with_standby(
    group: GroupSpec, holder: str, sync_set: tuple[str, ...], service: ServiceView, missing_since: Instant | None
) -> SyncPlan:
    """Return the next change to synchronous replication when the sync set contains a standby.

    The standby is removed if it has timed out or has `nosync`, or if another standby is more suitable. It is removed from the lease record
    before the primary stops waiting for it.
    """
    if _should_drop_standby(group, holder, service, missing_since) or _has_nosync(group, sync_set):
        return SyncPlan(record_set=(), changes_record=True)
    has_candidate = any(name in group.members and group.members[name].may_lead for name in sync_set)
    best = best_replica(group, holder, service)
    is_outside_preferred_site = not any(is_preferred(group, holder, name) for name in sync_set)
    if best is not None and (
        not has_candidate or (is_outside_preferred_site and _is_stable_in_preferred_site(group, holder, best, service))
    ):
        return SyncPlan(record_set=(), changes_record=True)
    return SyncPlan(names=sync_set if service.sync_names != sync_set else None)


def _should_drop_standby(group: GroupSpec, holder: str, service: ServiceView, missing_since: Instant | None) -> bool:
    is_overdue = elapsed_at_last_poll_s(missing_since, service) >= group.sync_timeout_s
    return is_overdue and (not group.is_strict or best_replica(group, holder, service) is not None)


def _has_nosync(group: GroupSpec, names: tuple[str, ...]) -> bool:
    return any(name in group.members and group.members[name].nosync for name in names)


def _plan_grow(group: GroupSpec, holder: str, service: ServiceView, missing_since: Instant | None) -> SyncPlan:
    """Return the next change to synchronous replication when the sync set is empty.

    First the primary is made to wait for the best streaming standby. Once that standby has every write, it is added to the sync set in the
    lease record.
    """
    best = best_replica(group, holder, service)
    if best is None:
        return _plan_without_standby(group, service, missing_since)
    if service.sync_names != (best.name,) or service.sync_effective_lsn is None:
        return SyncPlan(names=(best.name,))
    if best.is_sync and service.sync_effective_lsn is not None and best.flushed_lsn >= service.sync_effective_lsn:
        return SyncPlan(record_set=(best.name,), changes_record=True)
    return SyncPlan()


def _plan_without_standby(group: GroupSpec, service: ServiceView, missing_since: Instant | None) -> SyncPlan:
    """Return the next change to synchronous replication when the primary has no streaming standby.

    A new leader waits up to sync_timeout for its configured synchronous standby to connect.
    """
    names = service.sync_names
    fallback_names = names_without_standby(group)
    is_expected = bool(names) and NO_STANDBY not in names and not _has_nosync(group, names)
    if names == fallback_names or (is_expected and elapsed_at_last_poll_s(missing_since, service) < group.sync_timeout_s):
        return SyncPlan()
    return SyncPlan(names=fallback_names)


def best_replica(group: GroupSpec, holder: str, service: ServiceView) -> Replica | None:
    """Return the best responsive, streaming member for commits to wait for.

    The current synchronous standby is replaced only by one that has been streaming steadily in the preferred site.
    """

    def rank(replica: Replica) -> tuple[object, ...]:
        is_stable = _is_stable_in_preferred_site(group, holder, replica, service)
        is_new = replica.name not in service.sync_names
        return (
            not is_stable,
            is_new,
            not is_preferred(group, holder, replica.name),
            -group.members[replica.name].priority,
            -replica.flushed_lsn,
            replica.name,
        )

    return min(_live_candidates(group, holder, service), key=rank, default=None)


def is_preferred(group: GroupSpec, holder: str, name: str) -> bool:
    """Return whether this member is in the site that `sync_standby` prefers."""
    if group.sites is None or group.active_site is not None:
        return False
    return group.are_in_different_sites(holder, name) is (group.sites.sync_standby is SyncStandby.OTHER_SITE)


def _is_stable_in_preferred_site(group: GroupSpec, holder: str, replica: Replica, service: ServiceView) -> bool:
    return is_preferred(group, holder, replica.name) and elapsed_at_last_poll_s(replica.streaming_since, service) >= STABLE_STREAMING_S


def _live_candidates(group: GroupSpec, holder: str, service: ServiceView) -> list[Replica]:
    unresponsive = {
        r.name
        for r in service.replicas
        if r.streaming and (r.last_alive_at is None or elapsed_at_last_poll_s(r.last_alive_at, service) >= group.sync_timeout_s)
    }
    responsive = [r for r in service.replicas if r.streaming and r.name in group.members and r.name not in {holder, *unresponsive}]
    return [r for r in responsive if group.members[r.name].may_be_synchronous]


# ------------------------------------------------------------------ signs of life


def with_signs_of_life(previous: ServiceView, current: ServiceView, now: Instant) -> ServiceView:
    """Return the `current` poll of the service, with the time at which each standby was last seen to be alive.

    That time is found by comparing with the `previous` poll. A poll that got no response shows nothing about the standbys, so they are
    copied from the previous poll, and the next poll can be compared with them.
    """
    if current.state in UNRESPONSIVE_STATES:
        return replace(current, replicas=previous.replicas)
    if not current.replicas:
        return current
    had_replica_info = previous.state is ServiceState.PRIMARY or bool(previous.replicas)
    return replace(
        current,
        replicas=tuple(_with_last_sign_of_life(r, previous, current, now, had_replica_info=had_replica_info) for r in current.replicas),
    )


def _with_last_sign_of_life(
    replica: Replica, previous: ServiceView, current: ServiceView, now: Instant, *, had_replica_info: bool
) -> Replica:
    """Return `replica` with the time at which it was last seen to be alive.

    It counts as unresponsive only if it already had unflushed WAL at the previous poll, and has not replied since. Any newer WAL may have
    been written just before the current poll, however long ago the previous poll was. A new connection counts as a sign of life.
    """
    has_unflushed_wal = current.position is not None and replica.flushed_lsn < current.position.lsn
    previous_replica = next((r for r in previous.replicas if (r.name, r.sender_pid) == (replica.name, replica.sender_pid)), None)
    streams_since = None if not replica.streaming else (previous_replica and previous_replica.streaming_since) or now
    replica = replace(replica, streaming_since=streams_since)
    if previous_replica is None:
        return replace(
            replica, has_unflushed_wal=has_unflushed_wal, last_alive_at=now if had_replica_info or not has_unflushed_wal else None
        )
    has_replied = (previous_replica.reply_stamp, previous_replica.flushed_lsn) != (replica.reply_stamp, replica.flushed_lsn)
    is_unresponsive = has_unflushed_wal and previous_replica.has_unflushed_wal and not has_replied
    return replace(replica, has_unflushed_wal=has_unflushed_wal, last_alive_at=previous_replica.last_alive_at if is_unresponsive else now)


def unresponsive_since(record: LeaseRecord, service: ServiceView, previous: Instant | None, now: Instant) -> Instant | None:
    """Return the earliest time since which a required standby has been unresponsive, or None if all of them respond.

    A standby is required if commits wait for it, or if it is in the lease record's sync set. `previous` is the last result of this
    function.
    """
    times = [_standby_unresponsive_since(name, service, previous or now) for name in _required_standbys(record, service)]
    return min((moment for moment in times if moment is not None), key=lambda moment: moment.boot_ns, default=None)


def _required_standbys(record: LeaseRecord, service: ServiceView) -> tuple[str, ...]:
    return tuple(sorted({*(record.sync_set or ()), *service.sync_names}))


def _standby_unresponsive_since(name: str, service: ServiceView, fallback: Instant) -> Instant | None:
    """Return since when this standby has been unresponsive, or None if the last poll found a sign of life.

    If it has several connections, the worst counts, because Postgres may be waiting for that one. `fallback` is used if the time is
    unknown.
    """
    streaming = [r for r in service.replicas if r.streaming and r.name == name]
    if not streaming:
        return fallback
    times = [r.last_alive_at or fallback for r in streaming if r.last_alive_at is None or r.last_alive_at != service.polled_at]
    return min(times, key=lambda moment: moment.boot_ns, default=None)


def is_silent(view: View, engine: Engine, name: str) -> bool:
    """Return whether this standby does not respond to the local primary, so that it would miss the last writes in a switchover.

    Its heartbeat does not show that. A standby with WAL to confirm is silent until its first reply after a suspension.
    """
    service = view.service
    is_stopping = any(isinstance(flight.command, StopService) for flight in view.in_flight)  # its successor must then not change
    if not engine.has_data or service.state is not ServiceState.PRIMARY or is_stopping:
        return False
    last_replies = [replica.last_alive_at for replica in service.replicas if replica.streaming and replica.name == name]
    if not last_replies:
        return not service.unknown_replicas  # it may be one of those, for example behind NAT
    return not any(moment is not None and elapsed_at_last_poll_s(moment, service) < SYNC_WAIT_REPORT_DELAY_S for moment in last_replies)


def elapsed_at_last_poll_s(since: Instant | None, service: ServiceView) -> float:
    """Return the time from `since` until the last poll of the service."""
    return 0.0 if since is None or service.polled_at is None else max(0.0, holder_elapsed_s(since, service.polled_at))


def sync_wait(group: GroupSpec, record: LeaseRecord, service: ServiceView, missing_since: Instant | None) -> SyncWait | None:
    """Return the unresponsive standbys that commits wait for, or None if the wait is too short to report or there is none."""
    if missing_since is None or not service.sync_names or elapsed_at_last_poll_s(missing_since, service) < SYNC_WAIT_REPORT_DELAY_S:
        return None
    unresponsive = tuple(
        name
        for name in _required_standbys(record, service)
        if name != NO_STANDBY and _standby_unresponsive_since(name, service, missing_since) is not None
    )
    until = missing_since.after(group.sync_timeout_s)
    if group.is_strict and (not unresponsive or all(r.name in unresponsive for r in _live_candidates(group, record.holder, service))):
        possible_standbys = tuple(
            name for name, candidacy in group.members.items() if name != record.holder and candidacy.may_be_synchronous
        )
        return SyncWait(unresponsive, missing_since, until, is_indefinite=True, candidates=possible_standbys)
    return None if NO_STANDBY in service.sync_names and not unresponsive else SyncWait(unresponsive, missing_since, until)


def write_refusal(service: ServiceView, waiting: SyncWait | None) -> tuple[str, str]:
    """Return the cause and message to report if writes fail or hang.

    An unresponsive standby explains waiting commits better than the server's own report does.
    """
    if waiting is not None and (not service.write_refusal or service.refusal_cause == RefusalCause.STANDBY_FLUSH):
        return (RefusalCause.NO_STANDBY if waiting.is_indefinite else RefusalCause.STANDBY_SILENT).value, waiting.sentence
    return service.refusal_cause, service.write_refusal


def waits_for_standby(member: MemberView | None) -> bool:
    """Return whether the member reports that its writes wait for a synchronous standby."""
    causes = (RefusalCause.STANDBY_SILENT, RefusalCause.NO_STANDBY, RefusalCause.STANDBY_FLUSH)
    return member is not None and member.refusal_cause in causes
