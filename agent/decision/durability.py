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

from agent.decision.group import Durability, GroupSpec, SyncStandby
from agent.decision.lease import LeaseRecord
from agent.decision.view import MemberView, RefusalCause, Replica, ServiceState, ServiceView
from agent.toolkit.instant import Instant, holder_elapsed_s


@dataclass(frozen=True, slots=True)
class SyncPlan:
    """The next change to synchronous replication.

    With `changes_record`, the record's sync set becomes `record_set`. `names` are the service's new synchronous standbys, or None if those
    need no change.
    """

    record_set: tuple[str, ...] | None = None
    record_changes: bool = False
    names: tuple[str, ...] | None = None


NOTED_S = 1.0
"""A shorter wait for a standby is not reported, because it may be an ordinary commit on a busy machine."""
SETTLED_S = 30.0
"""How long a standby in the preferred site must have streamed before it replaces a synchronous standby elsewhere."""
UNANSWERED = (ServiceState.HUNG, ServiceState.UNKNOWN)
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
            silent = f"no response from synchronous standby {', '.join(self.standbys)}" if self.standbys else "no synchronous standby"
            awaited = " or ".join(self.awaited) or "a standby without nosync or a replay delay"
            return f"{silent} (commits wait for {awaited}, because sync_timeout is never)"
        patience_s = holder_elapsed_s(self.since, self.until)
        return f"no response from synchronous standby {', '.join(self.standbys)} (commits wait up to {patience_s:g} s)"


def without_delayed(group: GroupSpec, members: Mapping[str, MemberView], starting: Collection[str] = ()) -> GroupSpec:
    """Return the group with `nosync` set on its delayed standbys, and on those in `starting`, which have not reported their delay yet."""
    barred = {name: replace(each, nosync=True) for name, each in group.members.items() if name in starting or _is_delayed(members, name)}
    return replace(group, members={**group.members, **barred}) if barred else group


def _is_delayed(members: Mapping[str, MemberView], name: str) -> bool:
    return name in members and members[name].replays_late


def names_when_alone(group: GroupSpec) -> tuple[str, ...]:
    """Return the names that commits wait for while no standby can be synchronous."""
    return (NO_STANDBY,) if group.is_strict else ()


def plan(group: GroupSpec, record: LeaseRecord, service: ServiceView, missing: Instant | None) -> SyncPlan:
    """Return the next single step towards the wanted sync set, for a leader whose service accepts writes."""
    if group.durability is not Durability.SYNC:
        return _plan_async(record, service)
    if record.sync_set is None:
        return SyncPlan(record_set=(), record_changes=True)  # only the leader is eligible until a standby is in
    if record.sync_set:
        return _plan_kept(group, record.holder, record.sync_set, service, missing)
    return _plan_grow(group, record.holder, service, missing)


def plan_without(
    leaving: Collection[str], group: GroupSpec, record: LeaseRecord, service: ServiceView, missing: Instant | None
) -> SyncPlan:
    """Return the next step as `plan` does, treating the standbys in `leaving` as timed out because their hosts are shutting down."""
    if not leaving:
        return plan(group, record, service, missing)
    if service.seen is not None and any(name in leaving for name in _needed(record, service)):
        missing = service.seen.after(-2 * group.sync_timeout_s)
    return plan(group, record, replace(service, replicas=tuple(r for r in service.replicas if r.name not in leaving)), missing)


def _plan_async(record: LeaseRecord, service: ServiceView) -> SyncPlan:
    if record.sync_set is not None:
        return SyncPlan(record_set=None, record_changes=True)
    return SyncPlan(names=() if service.sync_names else None)


def _plan_kept(group: GroupSpec, holder: str, wanted: tuple[str, ...], service: ServiceView, missing: Instant | None) -> SyncPlan:
    """Plan for a sync set that has a standby.

    The set shrinks, in the record first, if that standby has timed out or has `nosync`, or if another standby is more suitable.
    """
    if _gives_up(group, holder, service, missing) or _has_nosync(group, wanted):
        return SyncPlan(record_set=(), record_changes=True)
    may_lead = any(name in group.members and group.members[name].may_lead for name in wanted)
    best = best_replica(group, holder, service)
    is_misplaced = not any(is_preferred(group, holder, name) for name in wanted)
    if best is not None and (not may_lead or (is_misplaced and _is_settled(group, holder, best, service))):
        return SyncPlan(record_set=(), record_changes=True)
    return SyncPlan(names=wanted if service.sync_names != wanted else None)


def _gives_up(group: GroupSpec, holder: str, service: ServiceView, missing: Instant | None) -> bool:
    is_overdue = silence_s(missing, service) >= group.sync_timeout_s
    return is_overdue and (not group.is_strict or best_replica(group, holder, service) is not None)


def _has_nosync(group: GroupSpec, names: tuple[str, ...]) -> bool:
    return any(name in group.members and group.members[name].nosync for name in names)


def _plan_grow(group: GroupSpec, holder: str, service: ServiceView, missing: Instant | None) -> SyncPlan:
    """Plan for an empty sync set: make the service wait for the best streaming standby, and record it once it has every write."""
    best = best_replica(group, holder, service)
    if best is None:
        return _plan_alone(group, service, missing)
    if service.sync_names != (best.name,) or service.sync_effective_lsn is None:
        return SyncPlan(names=(best.name,))
    if best.is_sync and service.sync_effective_lsn is not None and best.flushed_lsn >= service.sync_effective_lsn:
        return SyncPlan(record_set=(best.name,), record_changes=True)
    return SyncPlan()


def _plan_alone(group: GroupSpec, service: ServiceView, missing: Instant | None) -> SyncPlan:
    """Plan for a primary with no streaming standby. A new leader gives its configured standby sync_timeout to connect."""
    names = service.sync_names
    alone = names_when_alone(group)
    is_expected = bool(names) and NO_STANDBY not in names and not _has_nosync(group, names)
    if names == alone or (is_expected and silence_s(missing, service) < group.sync_timeout_s):
        return SyncPlan()
    return SyncPlan(names=alone)


def best_replica(group: GroupSpec, holder: str, service: ServiceView) -> Replica | None:
    """Return the best responsive, streaming member for commits to wait for.

    The current synchronous standby is replaced only by one that has been streaming steadily in the preferred site.
    """

    def rank(r: Replica) -> tuple[object, ...]:
        is_settled = _is_settled(group, holder, r, service)
        is_new = r.name not in service.sync_names
        return not is_settled, is_new, not is_preferred(group, holder, r.name), -group.members[r.name].priority, -r.flushed_lsn, r.name

    return min(_live_candidates(group, holder, service), key=rank, default=None)


def is_preferred(group: GroupSpec, holder: str, name: str) -> bool:
    """Return whether this member is in the site that `sync_standby` prefers."""
    if group.sites is None or group.active_site is not None:
        return False
    return group.are_apart(holder, name) is (group.sites.sync_standby is SyncStandby.OTHER_SITE)


def _is_settled(group: GroupSpec, holder: str, replica: Replica, service: ServiceView) -> bool:
    return is_preferred(group, holder, replica.name) and silence_s(replica.streams_since, service) >= SETTLED_S


def _live_candidates(group: GroupSpec, holder: str, service: ServiceView) -> list[Replica]:
    dead = {r.name for r in service.replicas if r.streaming and (r.heard is None or silence_s(r.heard, service) >= group.sync_timeout_s)}
    live = [r for r in service.replicas if r.streaming and r.name in group.members and r.name not in {holder, *dead}]
    return [r for r in live if group.members[r.name].may_be_synchronous]


# ------------------------------------------------------------------ signs of life


def with_signs_of_life(before: ServiceView, seen: ServiceView, now: Instant) -> ServiceView:
    """Return the state polled at `now`, with each standby's last sign of life derived by comparison with the `previous` poll.

    A poll that got no response shows nothing about the standbys. They are carried over, so that the next poll can be compared with them.
    """
    if seen.state in UNANSWERED:
        return replace(seen, replicas=before.replicas)
    knew = before.state is ServiceState.PRIMARY or bool(before.replicas)
    return replace(seen, replicas=tuple(_judged(r, before, seen, now, knew=knew) for r in seen.replicas))


def _judged(replica: Replica, before: ServiceView, seen: ServiceView, now: Instant, *, knew: bool) -> Replica:
    """Return the replica with the time of its last sign of life.

    It counts as unresponsive only if a reply was already due at the previous poll and none has arrived since. WAL that was not outstanding
    then may have been written just before this poll, however long ago the previous one was. A new connection is a sign of life.
    """
    owes = seen.position is not None and replica.flushed_lsn < seen.position.lsn
    known = next((r for r in before.replicas if (r.name, r.sender) == (replica.name, replica.sender)), None)
    streams_since = None if not replica.streaming else (known and known.streams_since) or now
    replica = replace(replica, streams_since=streams_since)
    if known is None:
        return replace(replica, owes=owes, heard=now if knew or not owes else None)
    answered = (known.reply, known.flushed_lsn) != (replica.reply, replica.flushed_lsn)
    is_unresponsive = owes and known.owes and not answered
    return replace(replica, owes=owes, heard=known.heard if is_unresponsive else now)


def missing_since(record: LeaseRecord, service: ServiceView, before: Instant | None, now: Instant) -> Instant | None:
    """Return since when a standby that commits wait for, or that is in the recorded sync set, has been unresponsive, or None.

    `previous` is the last result of this function.
    """
    silent = [_silent_since(name, service, before or now) for name in _needed(record, service)]
    return min((moment for moment in silent if moment is not None), key=lambda moment: moment.boot_ns, default=None)


def _needed(record: LeaseRecord, service: ServiceView) -> tuple[str, ...]:
    return tuple(sorted({*(record.sync_set or ()), *service.sync_names}))


def _silent_since(name: str, service: ServiceView, unknown: Instant) -> Instant | None:
    """Return since when this standby has been unresponsive, or None if the last poll found a sign of life.

    If it has several connections, the worst counts, because Postgres may be waiting for that one. `fallback` is used if the time is
    unknown.
    """
    streaming = [r for r in service.replicas if r.streaming and r.name == name]
    if not streaming:
        return unknown
    silent = [r.heard or unknown for r in streaming if r.heard is None or r.heard != service.seen]
    return min(silent, key=lambda moment: moment.boot_ns, default=None)


def silence_s(since: Instant | None, service: ServiceView) -> float:
    """Return the time from `since` until the last poll of the service."""
    return 0.0 if since is None or service.seen is None else max(0.0, holder_elapsed_s(since, service.seen))


def wait(group: GroupSpec, record: LeaseRecord, service: ServiceView, missing: Instant | None) -> SyncWait | None:
    """Return the unresponsive standbys that commits wait for, or None if the wait is too short to report or there is none."""
    if missing is None or not service.sync_names or silence_s(missing, service) < NOTED_S:
        return None
    silent = tuple(name for name in _needed(record, service) if name != NO_STANDBY and _silent_since(name, service, missing) is not None)
    until = missing.after(group.sync_timeout_s)
    if group.is_strict and (not silent or all(r.name in silent for r in _live_candidates(group, record.holder, service))):
        able = tuple(name for name, each in group.members.items() if name != record.holder and each.may_be_synchronous)
        return SyncWait(silent, missing, until, is_indefinite=True, candidates=able)
    return None if NO_STANDBY in service.sync_names and not silent else SyncWait(silent, missing, until)


def refusal_of(service: ServiceView, waiting: SyncWait | None) -> tuple[str, str]:
    """Return the cause and message to report if writes fail or hang.

    An unresponsive standby explains waiting commits better than the server's own report does.
    """
    if waiting is not None and (not service.refuses_writes or service.refusal_cause == RefusalCause.STANDBY_FLUSH):
        return (RefusalCause.NO_STANDBY if waiting.is_indefinite else RefusalCause.STANDBY_SILENT).value, waiting.sentence
    return service.refusal_cause, service.refuses_writes
