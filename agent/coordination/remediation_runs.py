"""Remediation runs as stored in the coordinator. There is one key per remediation and node, so duplicate alerts make one run.

This is the state that must outlive the affected node; decisions are made elsewhere. An unreadable value is ignored.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import decode, encode
from agent.decision.transaction import Operation, Verb
from agent.policies.remediation import Verdict

FOLDER = "_remediation/"
"""Beside the groups' folders; no group's name begins with `_`."""
PAUSE_KEY = f"{FOLDER}pause"
TURN_KEY = f"{FOLDER}turn"
"""Written by each step and each pause. A step starts only if this key is unchanged since its conditions were evaluated."""
MAX_SENTENCE = 300


@dataclass(frozen=True, slots=True)
class StoredPause:
    """A pause of all remediations. While it exists, no node starts a step."""

    may_grow: ClassVar[bool] = True
    who: str
    why: str
    since_wall_s: float


@dataclass(frozen=True, slots=True)
class StoredPast:
    """An earlier run that executed a step. Each node counts its age from when it first saw it; `began_wall_s` is for display."""

    may_grow: ClassVar[bool] = True
    identity: str
    began_wall_s: float
    helped: bool | None = None


@dataclass(frozen=True, slots=True)
class StoredRun:
    """The newest run of one remediation on one node."""

    may_grow: ClassVar[bool] = True
    identity: str
    alert: str
    """The name of the alert that called for it."""
    arrived_wall_s: float
    next_step: int = 0
    taken_by: str = ""
    """The node that is taking the step now."""
    is_asking: bool = False
    """A person has to agree before it goes on."""
    approved_by: str = ""
    end: Verdict | None = None
    """None: it is open."""
    sentence: str = ""
    past: tuple[StoredPast, ...] = ()


@dataclass(frozen=True, slots=True)
class KeptRun:
    """A run and the index of its key."""

    run: StoredRun
    index: int


def runs_in(snapshot: Snapshot) -> dict[tuple[str, str], KeptRun]:
    """By remediation and node."""
    found = {}
    for key, entry in snapshot.entries.items():
        name, _, node = key.removeprefix(FOLDER).partition("/")
        run = decode(StoredRun, entry.value)
        if run is not None:
            found[name, node] = KeptRun(run, entry.index)
    return found


def pause_in(snapshot: Snapshot) -> StoredPause | None:
    """Who paused all remediations; None: nobody."""
    entry = snapshot.entries.get(PAUSE_KEY)
    return None if entry is None else decode(StoredPause, entry.value)


def writing(name: str, node: str, run: StoredRun, index: int) -> Operation:
    """Write it if its key still has this index; 0: if there is none."""
    return Operation(Verb.CAS, run_key(name, node), index=index, value=encode(run))


def run_key(name: str, node: str) -> str:
    """Where it stands."""
    return f"{FOLDER}{name}/{node}"


def opened(kept: Mapping[tuple[str, str], KeptRun], called: tuple[str, str], fresh: StoredRun) -> tuple[StoredRun, int] | None:
    """The run to write, and over which index; None: one is open already."""
    before = kept.get(called)
    if before is None:
        return fresh, 0
    if before.run.end is None:
        return None
    return StoredRun(fresh.identity, fresh.alert, fresh.arrived_wall_s, past=before.run.past), before.index
