"""Parses one read of a group's keys into typed values. Pure: it reads no clock.

`ObservedTimes` keeps the reader's own timing (when a heartbeat last advanced, how long the lease has been unchanged), based on when each
response arrived.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from operator import itemgetter
from typing import TypeVar

from agent.coordination.coordinator import Snapshot
from agent.coordination.intents import decode_intent
from agent.coordination.values import ConsentValue, MemberValue, VipValue, VoteValue, decode, decode_lease
from agent.decision.lease import LeaseRecord, ObservedLease, Receipt, group_folder, lease_key, look
from agent.decision.order import OpenOrder, Order
from agent.decision.transaction import Entry
from agent.decision.view import FormationConsent, Intent, LeaseView, MemberView, ReceiptView, VipView, VoteView
from agent.toolkit.instant import Instant, observer_elapsed_s

T = TypeVar("T")
V = TypeVar("V")

LONG_AGO_S = 3600.0
"""A heartbeat that already exists at this agent's first read is treated as this old."""
KEPT_LIVES = 8
"""The number of a node's agent incarnations that are remembered, so that their delayed heartbeats are recognised."""
RETURNS = 3
"""Two agents share a name if one incarnation reappears this often after another. Once is not enough: a last heartbeat may be late."""
RETURNS_WITHIN_S = 60.0
"""The window for counting reappearances.

An agent whose address is in use by the other one restarts repeatedly, with a heartbeat each time.
"""


@dataclass(frozen=True, slots=True)
class Heard:
    """A node's latest heartbeat: its index in the store, and when it was first seen."""

    index: int
    at: Instant
    beats: tuple[tuple[str, int], ...]
    """The highest beat of each incarnation. The most recently seen incarnation is last."""
    host: str = ""
    """The host of the most recently seen incarnation."""
    other_host: str = ""
    """The host of the incarnation that was seen before that one."""
    returns: tuple[tuple[str, Instant], ...] = ()
    """The last few times that an incarnation reappeared after a different one, each with that incarnation."""

    def is_beyond(self, value: MemberValue) -> bool:
        """Return whether `value` repeats an earlier heartbeat, because it was delayed or the store was restored."""
        return any(life == value.incarnation and value.beat <= beat for life, beat in self.beats)

    def next(self, index: int, value: MemberValue, at: Instant) -> Heard:
        """Return the state after a newer heartbeat.

        Its incarnation may have seemed to be over, if a delayed heartbeat from an earlier, unknown incarnation arrived in between.
        """
        others = [each for each in self.beats if each[0] != value.incarnation]
        beats = (*others[1 - KEPT_LIVES :], (value.incarnation, value.beat))
        if value.incarnation == self.beats[-1][0]:
            return replace(self, index=index, at=at, beats=beats)
        returns = self.returns if len(others) == len(self.beats) else (*self.returns, (value.incarnation, at))[-KEPT_LIVES:]
        return Heard(index, at, beats, value.host, self.host, returns)

    def namesakes(self, now: Instant) -> str:
        """Return a warning that names both hosts if two agents use this node's name, or "" otherwise."""
        if len(self.returns) < RETURNS:
            return ""
        lately = [life for life, at in self.returns if observer_elapsed_s(at, now) <= RETURNS_WITHIN_S]
        if max(map(lately.count, lately), default=0) < RETURNS:
            return ""
        places = " and ".join(sorted(host or "an unknown host" for host in (self.host, self.other_host)))
        return f"two agents use this node name, on {places}. Stop the wrong one, or give it its own node in the configuration"


@dataclass(frozen=True, slots=True)
class Sightings:
    """The times at which this node saw each heartbeat and the lease change."""

    sight: ObservedLease | None = None
    moved: Mapping[str, Heard] = field(default_factory=dict)
    intents: Mapping[str, Instant] = field(default_factory=dict)
    forced: tuple[tuple[int, Instant], ...] = ()
    """The epochs that the lease record lists as ended by a forced takeover, each with the time at which this node first saw that."""
    answered: Instant | None = None


@dataclass(frozen=True, slots=True)
class GroupReading:
    """A group's keys at one moment. `entries` keeps the raw values, so that the next read parses only what has changed."""

    index: int
    lease: LeaseView
    members: Mapping[str, MemberView]
    votes: Mapping[str, VoteView]
    words: Mapping[str, FormationConsent]
    intents: tuple[Intent, ...]
    receipts: Mapping[str, ReceiptView] = field(default_factory=dict)
    orders: tuple[OpenOrder, ...] = ()
    entries: Mapping[str, Entry] = field(default_factory=dict, repr=False, compare=False)


NOTHING = GroupReading(0, LeaseView(), {}, {}, {}, ())
"""The reading of a group that has no keys."""


def read_group(
    group: str, snapshot: Snapshot, before: Sightings, arrived: Instant, last: GroupReading | None = None
) -> tuple[GroupReading, Sightings]:
    """Parse a snapshot, and return the reading with the updated times.

    `last` is the previous reading, which was returned with `previous_times`. Entries that have not changed since are not parsed again.
    """
    folder = _Folder(group, snapshot, last)
    entry = snapshot.entries.get(lease_key(group))
    record = None if entry is None else folder.record(entry)
    sight = None
    if record is not None and entry is not None:
        sight = look(before.sight, record, entry.index, arrived)
    members, moved = _members(folder, before, arrived)
    same = last or NOTHING
    changed = folder.changed
    intents = tuple(_intents(folder, before, arrived)) if "intents" in changed else same.intents
    reading = GroupReading(
        index=snapshot.index,
        lease=LeaseView(exists=entry is not None, record=record, entry=entry, sight=sight),
        members=members,
        votes=_read(folder, "votes", same.votes, VoteValue, _vote_view) if "votes" in changed else same.votes,
        words=_read(folder, "formation", same.words, ConsentValue, _consent_view) if "formation" in changed else same.words,
        intents=intents,
        receipts=_receipts(folder) if "receipts" in changed else same.receipts,
        orders=tuple(_orders(folder, same.orders, arrived)) if "orders" in changed else same.orders,
        entries=snapshot.entries,
    )
    forced = before.forced if record is None else _forced(record, before, arrived)
    return reading, Sightings(sight, moved, {i.identity: i.seen for i in intents}, forced, arrived)


def _forced(record: LeaseRecord, before: Sightings, arrived: Instant) -> tuple[tuple[int, Instant], ...]:
    """Return when each forced takeover was first seen.

    One from before this agent started counts as new, which only extends the cooldown.
    """
    known = dict(before.forced)
    return tuple((epoch, known.get(epoch, arrived)) for epoch in record.forced_epochs)


class _Folder:
    """Compares a snapshot with the previous reading. `changed_kinds` are the kinds of key with an added, removed or changed entry."""

    def __init__(self, group: str, snapshot: Snapshot, last: GroupReading | None) -> None:
        self.last = last
        self._group = group
        self._entries = snapshot.entries
        before = NOTHING.entries if last is None else last.entries
        self._new = {key for key, entry in snapshot.entries.items() if (old := before.get(key)) is not entry and old != entry}
        self.changed = {_place(group, key)[0] for key in self._new | (before.keys() - snapshot.entries.keys())}

    def below(self, kind: str) -> Iterator[tuple[str, Entry, bool]]:
        """Yield the name and entry of each key of one kind, and whether the entry is unchanged since the previous reading."""
        for key, entry in self._entries.items():
            place, name = _place(self._group, key)
            if place == kind and name:
                yield name, entry, key not in self._new

    def record(self, entry: Entry) -> LeaseRecord | None:
        if self.last is not None and self.last.lease.entry is not None and self.last.lease.entry.value == entry.value:
            return self.last.lease.record
        return decode_lease(entry.value)


@lru_cache(1024)
def _place(group: str, key: str) -> tuple[str, str]:
    """Return a key's kind and its name within that kind. Cached, because the same few keys are read after every change."""
    folder = group_folder(group)
    kind, _, name = key.removeprefix(folder).partition("/")
    return (kind, name) if key.startswith(folder) else ("", "")


def _members(folder: _Folder, before: Sightings, arrived: Instant) -> tuple[dict[str, MemberView], dict[str, Heard]]:
    """Return each node's view and latest heartbeat.

    A heartbeat that exists at the first read counts as very old, because the node may have been dead for a long time. A delayed heartbeat
    is ignored: it shows neither that the node is alive nor what it sees now, so the last one stays in effect.
    """
    members: dict[str, MemberView] = {}
    moved: dict[str, Heard] = {}
    for name, entry, is_known in folder.below("members"):
        known = before.moved.get(name)
        if is_known and known is not None and known.index == entry.index and folder.last is not None:
            members[name] = folder.last.members[name]
            moved[name] = known
            continue
        value = decode(MemberValue, entry.value)
        if value is None:
            continue
        if known is None:
            at = arrived.after(-LONG_AGO_S) if before.answered is None else arrived
            moved[name] = Heard(entry.index, at, ((value.incarnation, value.beat),), value.host)
        elif known.is_beyond(value):
            moved[name] = replace(known, index=entry.index)
            if folder.last is not None and name in folder.last.members:
                members[name] = folder.last.members[name]
                continue
        else:
            moved[name] = known.next(entry.index, value, arrived)
        members[name] = member_view(name, value, moved[name])
    return members, moved


def member_view(name: str, value: MemberValue, heard: Heard) -> MemberView:
    """Return the view of a node from its heartbeat and the time at which that was seen."""
    namesakes = heard.namesakes(heard.at)
    return MemberView(
        name=name,
        moved=heard.at,
        problem=namesakes or value.problem,
        routes=tuple(VipView(route.name, route.present, route.rival, sentence=route.sentence) for route in value.routes),
        is_double=bool(namesakes),
        incarnation=value.incarnation,
        state=value.state,
        position=value.position,
        history=value.history,
        stopped_for_epoch=value.stopped_for_epoch,
        upstream=value.upstream,
        receiving=value.receiving,
        system_identifier=value.system_identifier,
        paused_epoch=value.paused_epoch,
        signposts=value.signposts,
        version=value.version,
        witnessed=value.witnessed,
        shared=value.shared,
        promised_epoch=value.promised_epoch,
        leader_wrote_to=value.leader_wrote_to,
        highest_epoch=value.highest_epoch,
        highest_sequence=value.highest_sequence,
        caution=value.caution,
        refuses_writes=value.refuses_writes,
        strangers=value.strangers,
        streams_as=value.streams_as,
        is_reloaded=value.is_reloaded,
        is_append_only=value.is_append_only,
        replays_late=value.replays_late,
        pending_restore=value.pending_restore,
        archive_gap=value.archive_gap,
        last_error=value.last_error,
        refusal_cause=value.refusal_cause,
        replay_lag_bytes=value.replay_lag_bytes,
        inventory=value.inventory,
        is_shutting_down=value.is_shutting_down,
        max_lag_bytes=value.max_lag_bytes,
        recollection=value.recollection,
        consent=value.consent,
        diverged=value.diverged,
        last_write_wall_s=value.last_write_wall_s,
        storage=value.storage,
        rebuild=value.rebuild,
    )


def published(member: MemberView, beat: int, standing: tuple[str, ...], host: str) -> MemberValue:
    """Convert this node's view of itself to the heartbeat that it publishes. This is the inverse of `member_view`."""
    routes = tuple(VipValue(route.name, route.present, route.rival, route.sentence) for route in member.routes)
    return MemberValue(
        beat=beat,
        standing=standing,
        routes=routes,
        host=host,
        incarnation=member.incarnation,
        state=member.state,
        position=member.position,
        history=member.history,
        stopped_for_epoch=member.stopped_for_epoch,
        upstream=member.upstream,
        receiving=member.receiving,
        system_identifier=member.system_identifier,
        problem=member.problem,
        paused_epoch=member.paused_epoch,
        signposts=member.signposts,
        witnessed=member.witnessed,
        shared=member.shared,
        promised_epoch=member.promised_epoch,
        leader_wrote_to=member.leader_wrote_to,
        highest_epoch=member.highest_epoch,
        highest_sequence=member.highest_sequence,
        caution=member.caution,
        refuses_writes=member.refuses_writes,
        strangers=member.strangers,
        streams_as=member.streams_as,
        is_reloaded=member.is_reloaded,
        is_append_only=member.is_append_only,
        replays_late=member.replays_late,
        pending_restore=member.pending_restore,
        archive_gap=member.archive_gap,
        last_error=member.last_error,
        refusal_cause=member.refusal_cause,
        replay_lag_bytes=member.replay_lag_bytes,
        inventory=member.inventory,
        is_shutting_down=member.is_shutting_down,
        max_lag_bytes=member.max_lag_bytes,
        recollection=member.recollection,
        consent=member.consent,
        diverged=member.diverged,
        last_write_wall_s=member.last_write_wall_s,
        storage=member.storage,
        rebuild=member.rebuild,
        version=member.version,
    )


def _vote_view(voter: str, index: int, value: VoteValue) -> VoteView:
    return VoteView(voter, index, value.epoch, value.down, value.evidence)


def _consent_view(node: str, index: int, value: ConsentValue) -> FormationConsent:
    return FormationConsent(
        node=node,
        index=index,
        incarnation=value.incarnation,
        position=value.position,
        system_identifier=value.system_identifier,
        history=value.history,
        replication_id=value.replication_id,
        took_writes=value.took_writes,
    )


def _read(folder: _Folder, place: str, last: Mapping[str, T], kind: type[V], view_of: Callable[[str, int, V], T]) -> dict[str, T]:
    """Return the view of each node's entry of one kind. Unchanged entries are copied from `last`."""
    found: dict[str, T] = {}
    for name, entry, is_known in folder.below(place):
        if is_known and name in last:
            found[name] = last[name]
        elif (value := decode(kind, entry.value)) is not None:
            found[name] = view_of(name, entry.index, value)
    return found


def _receipts(folder: _Folder) -> dict[str, ReceiptView]:
    receipts = {name: (entry, decode(Receipt, entry.value)) for name, entry, _ in folder.below("receipts")}
    return {name: ReceiptView(entry.index, value) for name, (entry, value) in receipts.items() if value is not None}


def _intents(folder: _Folder, before: Sightings, arrived: Instant) -> Iterator[Intent]:
    for identity, entry, _ in sorted(folder.below("intents"), key=itemgetter(0)):
        intent = decode_intent(identity, entry.index, entry.value, before.intents.get(identity, arrived))
        if intent is not None:
            yield intent


def _orders(folder: _Folder, before: tuple[OpenOrder, ...], arrived: Instant) -> Iterator[OpenOrder]:
    seen = {each.order.identity: each.seen for each in before}
    for _, entry, _ in sorted(folder.below("orders"), key=itemgetter(0)):
        order = decode(Order, entry.value)
        if order is not None and order.outcome is None:
            yield OpenOrder(order, entry.index, seen.get(order.identity, arrived))
