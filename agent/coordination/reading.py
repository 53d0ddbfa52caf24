"""Parses one read of a group's keys into typed values. Pure: it reads no clock.

`ObservedTimes` keeps the reader's own timing (when a heartbeat last advanced, how long the lease has been unchanged), based on when each
response arrived.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from operator import itemgetter

from agent.coordination.coordinator import Snapshot
from agent.coordination.heartbeat import Heartbeat, decode_heartbeat
from agent.coordination.intents import decode_intent
from agent.coordination.values import ConsentValue, VoteValue, decode, decode_lease
from agent.decision.lease import LeaseRecord, ObservedLease, Receipt, group_prefix, lease_key, observe
from agent.decision.operator.order import OpenOrder, Order
from agent.decision.transaction import Entry
from agent.decision.view import BootstrapConfirmation, Intent, LeaseView, MemberView, ReceiptView, VoteView
from agent.toolkit.instant import Instant, observer_elapsed_s

LONG_AGO_S = 3600.0
"""A heartbeat that already exists at this agent's first read is treated as this old."""
MAX_INCARNATIONS = 8
"""The number of a node's agent incarnations that are remembered, so that their delayed heartbeats are recognised."""
DUPLICATE_THRESHOLD = 3
"""Two agents share a name if one incarnation reappears this often after another. Once is not enough: a last heartbeat may be late."""
DUPLICATE_WINDOW_S = 60.0
"""The window for counting reappearances.

An agent whose address is in use by the other one restarts repeatedly, with a heartbeat each time.
"""
TOO_OLD = "its agent is older than 0.6.0, and cannot work with this version. Upgrade it (docs/upgrade.md)"


@dataclass(frozen=True, slots=True)
class SeenHeartbeat:
    """A node's latest heartbeat: its index in the store, and when it was first seen."""

    index: int
    seen_at: Instant
    beats: tuple[tuple[str, int], ...]
    """The highest beat of each incarnation. The most recently seen incarnation is last."""
    host: str = ""
    """The host of the most recently seen incarnation."""
    previous_host: str = ""
    """The host of the incarnation that was seen before that one."""
    reappearances: tuple[tuple[str, Instant], ...] = ()
    """The last few times that an incarnation reappeared after a different one, each with that incarnation."""

    def is_newer_than(self, value: Heartbeat) -> bool:
        """Return whether `value` repeats an earlier heartbeat, because it was delayed or the store was restored."""
        return any(incarnation == value.member.incarnation and value.beat <= beat for incarnation, beat in self.beats)

    def advanced_by(self, index: int, value: Heartbeat, seen_at: Instant) -> SeenHeartbeat:
        """Return this node's tracking data for a member's heartbeats, updated with the newer heartbeat `value`.

        The heartbeat may come from an agent run (incarnation) that seemed to have ended. That happens if a delayed heartbeat from an
        earlier, unknown run arrived in between.
        """
        others = [pair for pair in self.beats if pair[0] != value.member.incarnation]
        beats = (*others[1 - MAX_INCARNATIONS :], (value.member.incarnation, value.beat))
        if value.member.incarnation == self.beats[-1][0]:
            return replace(self, index=index, seen_at=seen_at, beats=beats)
        reappearances = (
            self.reappearances
            if len(others) == len(self.beats)
            else (*self.reappearances, (value.member.incarnation, seen_at))[-MAX_INCARNATIONS:]
        )
        return SeenHeartbeat(index, seen_at, beats, value.host, self.host, reappearances)

    def duplicate_name_warning(self, now: Instant) -> str:
        """Return a warning that names both hosts if two agents use this node's name, or "" otherwise."""
        if len(self.reappearances) < DUPLICATE_THRESHOLD:
            return ""
        recent = [incarnation for incarnation, seen_at in self.reappearances if observer_elapsed_s(seen_at, now) <= DUPLICATE_WINDOW_S]
        if max(map(recent.count, recent), default=0) < DUPLICATE_THRESHOLD:
            return ""
        hosts = " and ".join(sorted(host or "an unknown host" for host in (self.host, self.previous_host)))
        return f"two agents use this node name, on {hosts}. Stop the wrong one, or give it its own node in the configuration"


@dataclass(frozen=True, slots=True)
class ObservedTimes:
    """The times at which this node saw each heartbeat and the lease change."""

    observed_lease: ObservedLease | None = None
    heartbeats: Mapping[str, SeenHeartbeat] = field(default_factory=dict)
    intents: Mapping[str, Instant] = field(default_factory=dict)
    forced_epochs: tuple[tuple[int, Instant], ...] = ()
    """The epochs that the lease record lists as ended by a forced takeover, each with the time at which this node first saw that."""
    last_read_at: Instant | None = None


@dataclass(frozen=True, slots=True)
class GroupReading:
    """A group's keys at one moment. `entries` keeps the raw values, so that the next read parses only what has changed."""

    index: int
    lease: LeaseView
    members: Mapping[str, MemberView]
    votes: Mapping[str, VoteView]
    confirmations: Mapping[str, BootstrapConfirmation]
    intents: tuple[Intent, ...]
    receipts: Mapping[str, ReceiptView] = field(default_factory=dict)
    orders: tuple[OpenOrder, ...] = ()
    entries: Mapping[str, Entry] = field(default_factory=dict, repr=False, compare=False)


EMPTY_READING = GroupReading(0, LeaseView(), {}, {}, {}, ())
"""The reading of a group that has no keys."""


def read_group(
    group: str, snapshot: Snapshot, previous_times: ObservedTimes, received_at: Instant, last: GroupReading | None = None
) -> tuple[GroupReading, ObservedTimes]:
    """Parse a snapshot of the group's keys, and return the parsed state and the updated times at which changes were first seen.

    `last` and `previous_times` are the two results of the previous call. Entries that have not changed since then are not parsed again.
    """
    diff = _SnapshotDiff(group, snapshot, last)
    entry = snapshot.entries.get(lease_key(group))
    record = None if entry is None else diff.record(entry)
    observed_lease = None
    if record is not None and entry is not None:
        observed_lease = observe(previous_times.observed_lease, record, entry.index, received_at)
    members, heartbeats = _parse_members(diff, previous_times, received_at)
    unchanged = last or EMPTY_READING
    changed_kinds = diff.changed_kinds
    intents = tuple(_parse_intents(diff, previous_times, received_at)) if "intents" in changed_kinds else unchanged.intents
    reading = GroupReading(
        index=snapshot.index,
        lease=LeaseView(exists=entry is not None, record=record, entry=entry, observed_lease=observed_lease),
        members=members,
        votes=_parse_entries(diff, "votes", unchanged.votes, VoteValue, _vote_view) if "votes" in changed_kinds else unchanged.votes,
        confirmations=_parse_entries(diff, "formation", unchanged.confirmations, ConsentValue, _confirmation_view)
        if "formation" in changed_kinds
        else unchanged.confirmations,
        intents=intents,
        receipts=_parse_receipts(diff) if "receipts" in changed_kinds else unchanged.receipts,
        orders=tuple(_parse_orders(diff, unchanged.orders, received_at)) if "orders" in changed_kinds else unchanged.orders,
        entries=snapshot.entries,
    )
    forced_epochs = previous_times.forced_epochs if record is None else _forced_epoch_times(record, previous_times, received_at)
    return reading, ObservedTimes(
        observed_lease, heartbeats, {intent.identity: intent.seen_at for intent in intents}, forced_epochs, received_at
    )


def _forced_epoch_times(record: LeaseRecord, previous_times: ObservedTimes, received_at: Instant) -> tuple[tuple[int, Instant], ...]:
    """Return the epoch of each forced takeover in the lease record, with the time at which this agent first saw it.

    A takeover from before this agent started counts as having just happened, which only extends the cooldown.
    """
    first_seen = dict(previous_times.forced_epochs)
    return tuple((epoch, first_seen.get(epoch, received_at)) for epoch in record.forced_epochs)


class _SnapshotDiff:
    """Compares a snapshot with the previous reading. `changed_kinds` are the kinds of key with an added, removed or changed entry."""

    def __init__(self, group: str, snapshot: Snapshot, last: GroupReading | None) -> None:
        self.last = last
        self._group = group
        self._entries = snapshot.entries
        previous_entries = EMPTY_READING.entries if last is None else last.entries
        self._changed_keys = {
            key for key, entry in snapshot.entries.items() if (old := previous_entries.get(key)) is not entry and old != entry
        }
        self.changed_kinds = {_split_key(group, key)[0] for key in self._changed_keys | (previous_entries.keys() - snapshot.entries.keys())}

    def entries_of(self, kind: str) -> Iterator[tuple[str, Entry, bool]]:
        """Yield the name and entry of each key of one kind, and whether the entry is unchanged since the previous reading."""
        for key, entry in self._entries.items():
            key_kind, name = _split_key(self._group, key)
            if key_kind == kind and name:
                yield name, entry, key not in self._changed_keys

    def record(self, entry: Entry) -> LeaseRecord | None:
        if self.last is not None and self.last.lease.entry is not None and self.last.lease.entry.value == entry.value:
            return self.last.lease.record
        return decode_lease(entry.value)


@lru_cache(1024)
def _split_key(group: str, key: str) -> tuple[str, str]:
    """Return a key's kind and its name within that kind. Cached, because the same few keys are read after every change."""
    key_prefix = group_prefix(group)
    kind, _, name = key.removeprefix(key_prefix).partition("/")
    return (kind, name) if key.startswith(key_prefix) else ("", "")


def _parse_members(
    diff: _SnapshotDiff, previous_times: ObservedTimes, received_at: Instant
) -> tuple[dict[str, MemberView], dict[str, SeenHeartbeat]]:
    """Return each node's view and latest heartbeat.

    A heartbeat that exists at the first read counts as very old, because the node may have been dead for a long time. A delayed heartbeat
    is ignored: it shows neither that the node is alive nor what it sees now, so the last one stays in effect.
    """
    members: dict[str, MemberView] = {}
    heartbeats: dict[str, SeenHeartbeat] = {}
    for name, entry, is_unchanged in diff.entries_of("members"):
        last_seen = previous_times.heartbeats.get(name)
        if is_unchanged and last_seen is not None and last_seen.index == entry.index and diff.last is not None:
            members[name] = diff.last.members[name]
            heartbeats[name] = last_seen
            continue
        value = decode_heartbeat(name, entry.value)
        if value is None:
            continue
        if last_seen is None:
            seen_at = received_at.after(-LONG_AGO_S) if previous_times.last_read_at is None else received_at
            heartbeats[name] = SeenHeartbeat(entry.index, seen_at, ((value.member.incarnation, value.beat),), value.host)
        elif last_seen.is_newer_than(value):
            heartbeats[name] = replace(last_seen, index=entry.index)
            if diff.last is not None and name in diff.last.members:
                members[name] = diff.last.members[name]
                continue
        else:
            heartbeats[name] = last_seen.advanced_by(entry.index, value, received_at)
        members[name] = _member_view(value.member, heartbeats[name])
    return members, heartbeats


def _member_view(member: MemberView, seen: SeenHeartbeat) -> MemberView:
    """Return a node's view of itself, with what this node has observed about its heartbeats."""
    warning = seen.duplicate_name_warning(seen.seen_at)
    problem = warning or (TOO_OLD if member.is_too_old else member.problem)
    return replace(member, heartbeat_at=seen.seen_at, problem=problem, has_duplicate_name=bool(warning))


def _vote_view(voter: str, index: int, value: VoteValue) -> VoteView:
    return VoteView(voter, index, value.epoch, value.down, value.evidence)


def _confirmation_view(node: str, index: int, value: ConsentValue) -> BootstrapConfirmation:
    return BootstrapConfirmation(
        node=node,
        index=index,
        incarnation=value.incarnation,
        position=value.position,
        system_identifier=value.system_identifier,
        history=value.history,
        replication_id=value.replication_id,
        was_primary_before_bootstrap=value.took_writes,
    )


def _parse_entries[T, V](
    diff: _SnapshotDiff, key_kind: str, last: Mapping[str, T], value_type: type[V], view_of: Callable[[str, int, V], T]
) -> dict[str, T]:
    """Decode all keys of one kind, such as votes, and return the result of `view_of` for each, by node name.

    For unchanged keys, the result is copied from `last`.
    """
    views: dict[str, T] = {}
    for name, entry, is_unchanged in diff.entries_of(key_kind):
        if is_unchanged and name in last:
            views[name] = last[name]
        elif (value := decode(value_type, entry.value)) is not None:
            views[name] = view_of(name, entry.index, value)
    return views


def _parse_receipts(diff: _SnapshotDiff) -> dict[str, ReceiptView]:
    receipts = {name: (entry, decode(Receipt, entry.value)) for name, entry, _ in diff.entries_of("receipts")}
    return {name: ReceiptView(entry.index, value) for name, (entry, value) in receipts.items() if value is not None}


def _parse_intents(diff: _SnapshotDiff, previous_times: ObservedTimes, received_at: Instant) -> Iterator[Intent]:
    for identity, entry, _ in sorted(diff.entries_of("intents"), key=itemgetter(0)):
        intent = decode_intent(identity, entry.index, entry.value, previous_times.intents.get(identity, received_at))
        if intent is not None:
            yield intent


def _parse_orders(diff: _SnapshotDiff, previous: tuple[OpenOrder, ...], received_at: Instant) -> Iterator[OpenOrder]:
    first_seen = {open_order.order.identity: open_order.seen_at for open_order in previous}
    for _, entry, _ in sorted(diff.entries_of("orders"), key=itemgetter(0)):
        order = decode(Order, entry.value)
        if order is not None and order.outcome is None:
            yield OpenOrder(order, entry.index, first_seen.get(order.identity, received_at))
