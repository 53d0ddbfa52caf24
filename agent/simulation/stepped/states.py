"""The tables of host and store states that a search has found (interleavings.py), with their transitions.

Each step of a host is executed once and cached, because the same step from the same state always has the same result. A host state is
rebuilt from its last idle snapshot and the steps since. Host objects that are already in a state are cached for its next step.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator
from dataclasses import dataclass, field

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import VoteValue, decode
from agent.decision.lease import LeaseRecord, decode_record, lease_key, vote_key
from agent.decision.transaction import Entry
from agent.simulation.stepped.beginning import GROUP
from agent.simulation.stepped.host import Event, Facts, Kept, Sent, Setting, SteppedHost, Thought
from agent.simulation.store import Store

MOST_PARKED = 3000
COLLECT_EVERY = 3000
"""Garbage is collected after this many new host states, because suspended coroutines are never freed otherwise."""


@dataclass(slots=True)
class Local:
    """One state of a host, with the path to it and its transitions."""

    kept: Kept
    since: tuple[tuple[Event, Thought], ...]
    facts: Facts
    own: tuple[tuple[str, Event, bool, bool], ...]
    """The steps that the host can take by itself: the label, the event, whether it is urgent, and whether it needs a running agent."""
    moves: dict[Event, tuple[int, tuple[Sent, ...]]] = field(default_factory=dict)


def _own(facts: Facts) -> Iterator[tuple[str, Event, bool, bool]]:
    if facts.may_strike:
        yield "its watchdog fences", ("strike",), facts.must_strike, False
    if not facts.is_alive:
        yield "its agent starts", ("restart",), False, True
    if facts.saves:
        yield "what it saves is on disk", ("disk",), True, True
    if facts.asks_watchdog:
        yield "its watchdog answers", ("watchdog",), True, True
    if facts.wants_refresh:
        yield "hears of its service", ("refresh",), True, True
    if facts.wants_turn:
        yield "a turn", ("turn",), True, True


class Hosts:
    """The states found for one host."""

    def __init__(self, setting: Setting, kept: Kept) -> None:
        self._setting = setting
        self._numbers: dict[object, int] = {}
        self._parked: dict[int, SteppedHost] = {}
        self.all: list[Local] = []
        self._add(SteppedHost(setting, kept), kept, ())

    def move(self, number: int, event: Event) -> tuple[int, tuple[Sent, ...]]:
        """Return the state after a step, and the messages that were sent."""
        local = self.all[number]
        found = local.moves.get(event)
        if found is None:
            host = self._parked.pop(number, None) or self._again(local)
            sent = host.step(event)
            found = local.moves[event] = self._add(host, local.kept, (*local.since, (event, host.thought))), sent
        return found

    def _again(self, local: Local) -> SteppedHost:
        host = SteppedHost(self._setting, local.kept)
        for event, thought in local.since:
            host.step(event, thought)
        return host

    def _add(self, host: SteppedHost, kept: Kept, since: tuple[tuple[Event, Thought], ...]) -> int:
        key = host.key()
        number = self._numbers.get(key)
        if number is None:
            number = self._numbers[key] = len(self.all)
            if host.is_at_rest:
                kept = host.keep()
                since = ()
            facts = host.facts()
            self.all.append(Local(kept, since, facts, tuple(_own(facts))))
            if number % COLLECT_EVERY == COLLECT_EVERY - 1:
                self._parked.clear()
                gc.collect()
        if len(self._parked) < MOST_PARKED:
            self._parked[number] = host
        return number


class Stores:
    """The states found for the store."""

    def __init__(self, snapshots: list[Snapshot]) -> None:
        self.snapshots = snapshots
        self.sessions: list[frozenset[str]] = []
        self._numbers: dict[object, int] = {}
        self._records: dict[bytes, LeaseRecord] = {}

    def add(self, store: Store) -> int:
        key = (store.index, frozenset(store.entries.items()), frozenset(store.sessions))
        number = self._numbers.get(key)
        if number is None:
            number = self._numbers[key] = len(self.snapshots)
            self.snapshots.append(Snapshot(store.index, store.entries))
            self.sessions.append(frozenset(store.sessions))
        return number

    def store(self, number: int) -> Store:
        snapshot = self.snapshots[number]
        return Store(snapshot.index, dict(snapshot.entries), set(self.sessions[number]))

    def record(self, number: int) -> LeaseRecord:
        value = self.snapshots[number].entries[lease_key(GROUP)].value
        return self._records.setdefault(value, decode_record(value)) if value not in self._records else self._records[value]

    def votes_down(self, number: int, voters: tuple[str, ...], epoch: int) -> tuple[str, ...]:
        entries = self.snapshots[number].entries
        return tuple(voter for voter in voters if _is_down(entries.get(vote_key(GROUP, voter)), epoch))


def _is_down(entry: Entry | None, epoch: int) -> bool:
    vote = None if entry is None else decode(VoteValue, entry.value)
    return vote is not None and vote.down and vote.epoch == epoch
