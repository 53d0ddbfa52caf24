"""The parts of the toy world: a perfect coordinator as a dict, databases as lists of writes, and hosts that outlive their agents."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.memory import Memory
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from agent.decision.view import Branch, ServiceState
from agent.group.runtime_state import GroupRuntimeState
from agent.watchdog import deadline as watch

GROUP = "pg-main"

# ------------------------------------------------------------------ the coordinator


class Store:
    """Runs transactions atomically, one at a time."""

    def __init__(self) -> None:
        self.index = 1
        self.entries: dict[str, Entry] = {}
        self.sessions: set[str] = set()
        self.is_up = True

    def run(self, transaction: Transaction) -> Committed | Refused:
        entries = dict(self.entries)
        index = self.index + 1
        for number, operation in enumerate(transaction):
            if not self._apply(entries, operation, index):
                return Refused(number, f"{operation.verb} {operation.key}")
        self.entries = entries
        self.index = index
        return Committed(index)

    def _apply(self, entries: dict[str, Entry], op: Operation, index: int) -> bool:
        entry = entries.get(op.key)
        match op.verb:
            case Verb.CHECK_INDEX:
                return entry is not None and entry.index == op.index
            case Verb.CHECK_NOT_EXISTS:
                return entry is None
            case Verb.CHECK_SESSION:
                return entry is not None and entry.session == op.session
            case Verb.CAS if (0 if entry is None else entry.index) != op.index:
                return False
            case Verb.LOCK if op.session not in self.sessions or (entry is not None and entry.session not in (None, op.session)):
                return False
            case Verb.UNLOCK if entry is None or entry.session != op.session:
                return False
            case Verb.DELETE_CAS:
                return entry is not None and entry.index == op.index and entries.pop(op.key) is entry
        if op.verb is Verb.LOCK:
            session = op.session
        elif op.verb is Verb.UNLOCK or entry is None:
            session = None
        else:
            session = entry.session
        value = op.value if op.value is not None or entry is None else entry.value
        entries[op.key] = Entry(value or b"", index, session)
        return True

    def snapshot(self) -> Snapshot:
        return Snapshot(self.index, dict(self.entries))

    def end_session(self, session: str) -> None:
        self.sessions.discard(session)
        self.index += 1
        unlocked = {k: replace(e, session=None, index=self.index) for k, e in self.entries.items() if e.session == session}
        self.entries |= unlocked


# ------------------------------------------------------------------ a node: its agent, and the service and disk that outlive it


@dataclass
class Service:
    """A database, modelled as a list of writes. Everything in `log` is on disk."""

    state: ServiceState = ServiceState.STANDBY
    log: list[int] = field(default_factory=lambda: [0])
    timeline: int = 1
    history: tuple[Branch, ...] = ()
    upstream: str | None = None
    receiving: bool = False
    sync_names: tuple[str, ...] = ()
    effective_lsn: int | None = None

    def kill(self) -> None:
        self.state = ServiceState.DOWN
        self.receiving = False
        self.effective_lsn = None

    def is_prefix_of(self, other: Service) -> bool:
        return other.log[: len(self.log)] == self.log


@dataclass
class Node:
    """One host."""

    name: str
    offset_s: float
    service: Service = field(default_factory=Service)
    watchdog_state: watch.GroupState = field(default_factory=lambda: watch.GroupState(watch.Target("/data", 1, 0.3)))
    stored_high_water: HighWaterMark = field(default_factory=HighWaterMark)
    promoted_timelines: tuple[tuple[int, int], ...] = ()
    incarnation: int = 0
    runtime_state: GroupRuntimeState | None = None
    memory: Memory = field(default_factory=Memory)
    frozen_until_s: float = 0.0
    partitioned_until_s: float = 0.0
    hidden_until_s: float = 0.0
    """Until then, no other node can reach the service although the agent is healthy, as with a blocked port."""
    wake_at_s: float = 0.0
    probe_result_since_s: tuple[tuple[int, bool], float] = ((0, True), 0.0)
