"""Remediation runs as stored in the coordinator. There is one key per remediation and node, so duplicate alerts make one run.

This is the state that must outlive the affected node; decisions are made elsewhere. An unreadable value is ignored.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import decode, encode
from agent.decision.transaction import Operation, Verb
from agent.policies.remediation import Verdict

KEY_PREFIX = "_remediation/"
"""Stored next to the groups' key prefixes. It cannot collide with them, because no group name begins with `_`."""
PAUSE_KEY = f"{KEY_PREFIX}pause"
STEP_GUARD_KEY = f"{KEY_PREFIX}turn"
"""Written by each step and each pause. A step starts only if this key is unchanged since its conditions were evaluated."""
MAX_MESSAGE_LENGTH = 300
MAX_EARLIER_FAILURES = 3


@dataclass(frozen=True, slots=True)
class StoredPause:
    """A pause of all remediations. While it exists, no node starts a step."""

    who: str
    why: str
    since_wall_s: float


@dataclass(frozen=True, slots=True)
class StoredPastRun:
    """An earlier run that executed a step. Each node counts its age from when it first saw it; `began_wall_s` is for display."""

    identity: str
    began_wall_s: float
    helped: bool | None = None


@dataclass(frozen=True, slots=True)
class StoredFix:
    """The fields of a run that helped."""

    identity: str
    alert: str
    arrived_wall_s: float
    next_step: int
    approved_by: str
    sentence: str
    is_unconfirmed: bool = False
    errors: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class StoredFailure:
    """An earlier run that took a step, and gave up or had no step that succeeded."""

    identity: str
    arrived_wall_s: float
    sentence: str


@dataclass(frozen=True, slots=True)
class StoredRun:
    """The newest run of one remediation on one node."""

    identity: str
    alert: str
    """The name of the alert that triggered the run."""
    arrived_wall_s: float
    next_step: int = 0
    taken_by: str = ""
    """The node that is executing the current step."""
    is_asking: bool = False
    """The run is waiting for an operator's approval."""
    approved_by: str = ""
    end: Verdict | None = None
    """The outcome, or None while the run is open."""
    sentence: str = ""
    past: tuple[StoredPastRun, ...] = ()
    waiting_for: str = ""
    """Why the next step has not started."""
    replaces: StoredFix | None = None
    """The run before this one, if it helped. It returns if this one stems from a late webhook."""
    is_unconfirmed: bool = False
    """Whether it counts as having helped only because its alert is gone."""
    is_fetched: bool = False
    """Whether an agent has found its alert in Alertmanager. The webhook for the same alert may then still arrive."""
    steps: tuple[str, ...] = ()
    """What each step so far has done, or why it has failed."""
    errors: tuple[str, ...] = ()
    """Those of `steps` that have failed or were skipped."""
    earlier: tuple[StoredFailure, ...] = ()

    @property
    def has_only_errors(self) -> bool:
        return len(self.errors) == self.next_step > 0

    @property
    def account(self) -> str:
        """The message of an ended run, with every step if it gave up, and otherwise with those that have failed."""
        return "; ".join((self.sentence, *(self.steps if self.end is Verdict.GIVE_UP else self.errors)))


@dataclass(frozen=True, slots=True)
class IndexedRun:
    """A run and the index of its key."""

    run: StoredRun
    index: int


def parse_runs(snapshot: Snapshot) -> dict[tuple[str, str], IndexedRun]:
    """Return the runs in the snapshot, keyed by remediation and node."""
    runs = {}
    for key, entry in snapshot.entries.items():
        name, _, node = key.removeprefix(KEY_PREFIX).partition("/")
        run = decode(StoredRun, entry.value)
        if run is not None:
            runs[name, node] = IndexedRun(run, entry.index)
    return runs


def parse_pause(snapshot: Snapshot) -> StoredPause | None:
    """Return the pause of all remediations, or None if they are not paused."""
    entry = snapshot.entries.get(PAUSE_KEY)
    return None if entry is None else decode(StoredPause, entry.value)


def write_operation(name: str, node: str, run: StoredRun, index: int) -> Operation:
    """Build the operation that writes the run if its key still has `index`. An index of 0 requires that the key does not exist."""
    return Operation(Verb.CAS, run_key(name, node), index=index, value=encode(run))


def run_key(name: str, node: str) -> str:
    """Return the key of a remediation's run on one node."""
    return f"{KEY_PREFIX}{name}/{node}"


def run_to_open(runs: Mapping[tuple[str, str], IndexedRun], run_id: tuple[str, str], new_run: StoredRun) -> tuple[StoredRun, int] | None:
    """Return the remediation run to store and the index that its key must still have, or None if a run is already open."""
    previous = runs.get(run_id)
    if previous is None:
        return new_run, 0
    if previous.run.end is None:
        return None
    run = previous.run
    fix = StoredFix(
        run.identity, run.alert, run.arrived_wall_s, run.next_step, run.approved_by, run.sentence, run.is_unconfirmed, run.errors
    )
    has_failed = bool(run.steps) and (run.end is Verdict.GIVE_UP or run.has_only_errors)
    earlier = (StoredFailure(run.identity, run.arrived_wall_s, run.account), *run.earlier) if has_failed else run.earlier
    replaces = fix if run.end is Verdict.HELPED and not new_run.is_fetched else None
    return replace(new_run, past=run.past, replaces=replaces, earlier=earlier[:MAX_EARLIER_FAILURES]), previous.index
