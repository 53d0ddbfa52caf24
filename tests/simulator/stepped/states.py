"""The tables of host and store states that a search has found (interleavings.py), with their transitions.

Each step of a host is executed once and cached, because the same step from the same state always has the same result. A host state is
rebuilt from its last idle snapshot and the steps since. Host objects that are already in a state are cached for its next step.
"""

import gc
from collections.abc import Iterator
from dataclasses import dataclass, field

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import VoteValue, decode
from agent.decision.lease import LeaseRecord, decode_record, lease_key, vote_key
from agent.decision.transaction import Entry
from tests.simulator.stepped.host import DecisionState, Event, HostFacts, SteppedHost
from tests.simulator.stepped.host_state import HostSettings, HostSnapshot, SentMessage
from tests.simulator.stepped.initial_state import GROUP
from tests.simulator.store import Store

MAX_CACHED_HOSTS = 3000
COLLECT_EVERY_STATES = 3000
"""Garbage is collected after this many new host states, because suspended coroutines are never freed otherwise."""


@dataclass(slots=True)
class HostState:
    """One state of a host, with the path to it and its transitions."""

    snapshot: HostSnapshot
    steps_since_snapshot: tuple[tuple[Event, DecisionState], ...]
    facts: HostFacts
    local_steps: tuple[tuple[str, Event, bool, bool], ...]
    """The steps that the host can take by itself: the label, the event, whether it is urgent, and whether it needs a running agent."""
    transitions: dict[Event, tuple[int, tuple[SentMessage, ...]]] = field(default_factory=dict)


def _local_steps(facts: HostFacts) -> Iterator[tuple[str, Event, bool, bool]]:
    if facts.may_fence:
        yield "its watchdog fences", ("strike",), facts.must_fence, False
    if not facts.is_alive:
        yield "its agent starts", ("restart",), False, True
    if facts.has_pending_save:
        yield "what it saves is on disk", ("disk",), True, True
    if facts.has_watchdog_request:
        yield "its watchdog answers", ("watchdog",), True, True
    if facts.needs_refresh:
        yield "observes its service", ("refresh",), True, True
    if facts.has_pending_commands:
        yield "runs its loop", ("turn",), True, True


class HostStateTable:
    """The states found for one host."""

    def __init__(self, settings: HostSettings, snapshot: HostSnapshot) -> None:
        self._settings = settings
        self._state_ids: dict[object, int] = {}
        self._cached_hosts: dict[int, SteppedHost] = {}
        self.states: list[HostState] = []
        self._add(SteppedHost(settings, snapshot), snapshot, ())

    def transition(self, state_id: int, event: Event) -> tuple[int, tuple[SentMessage, ...]]:
        """Return the state after a step, and the messages that were sent."""
        state = self.states[state_id]
        outcome = state.transitions.get(event)
        if outcome is None:
            host = self._cached_hosts.pop(state_id, None) or self._rebuild(state)
            sent = host.step(event)
            outcome = state.transitions[event] = (
                self._add(host, state.snapshot, (*state.steps_since_snapshot, (event, host.decision_state))),
                sent,
            )
        return outcome

    def _rebuild(self, state: HostState) -> SteppedHost:
        host = SteppedHost(self._settings, state.snapshot)
        for event, decision_state in state.steps_since_snapshot:
            host.step(event, decision_state)
        return host

    def _add(self, host: SteppedHost, snapshot: HostSnapshot, steps_since_snapshot: tuple[tuple[Event, DecisionState], ...]) -> int:
        key = host.key()
        state_id = self._state_ids.get(key)
        if state_id is None:
            state_id = self._state_ids[key] = len(self.states)
            if host.is_idle:
                snapshot = host.take_snapshot()
                steps_since_snapshot = ()
            facts = host.facts()
            self.states.append(HostState(snapshot, steps_since_snapshot, facts, tuple(_local_steps(facts))))
            if state_id % COLLECT_EVERY_STATES == COLLECT_EVERY_STATES - 1:
                self._cached_hosts.clear()
                gc.collect()
        if len(self._cached_hosts) < MAX_CACHED_HOSTS:
            self._cached_hosts[state_id] = host
        return state_id


class StoreStateTable:
    """The states found for the store."""

    def __init__(self, snapshots: list[Snapshot]) -> None:
        self.snapshots = snapshots
        self.sessions: list[frozenset[str]] = []
        self._state_ids: dict[object, int] = {}
        self._records: dict[bytes, LeaseRecord] = {}

    def add(self, store: Store) -> int:
        key = (store.index, frozenset(store.entries.items()), frozenset(store.sessions))
        state_id = self._state_ids.get(key)
        if state_id is None:
            state_id = self._state_ids[key] = len(self.snapshots)
            self.snapshots.append(Snapshot(store.index, store.entries))
            self.sessions.append(frozenset(store.sessions))
        return state_id

    def store(self, state_id: int) -> Store:
        snapshot = self.snapshots[state_id]
        return Store(snapshot.index, dict(snapshot.entries), set(self.sessions[state_id]))

    def record(self, state_id: int) -> LeaseRecord:
        value = self.snapshots[state_id].entries[lease_key(GROUP)].value
        return self._records.setdefault(value, decode_record(value)) if value not in self._records else self._records[value]

    def votes_down(self, state_id: int, voters: tuple[str, ...], epoch: int) -> tuple[str, ...]:
        entries = self.snapshots[state_id].entries
        return tuple(voter for voter in voters if _is_down(entries.get(vote_key(GROUP, voter)), epoch))


def _is_down(entry: Entry | None, epoch: int) -> bool:
    vote = None if entry is None else decode(VoteValue, entry.value)
    return vote is not None and vote.down and vote.epoch == epoch
