"""The silences that operators have set, stored under one key so that all nodes apply them."""

from __future__ import annotations

from dataclasses import dataclass

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import decode, encode
from agent.decision.transaction import Operation, Verb

KEY = "_silences"
"""Stored next to the groups' key prefixes. It cannot collide with them, because no group name begins with `_`."""


@dataclass(frozen=True, slots=True)
class StoredSilence:
    """One request to silence checks. Its end is a Unix time, because it must outlast restarts of all agents."""

    checks: tuple[str, ...]
    until_wall_s: float
    who: str
    why: str


@dataclass(frozen=True, slots=True)
class StoredSilences:
    """All silences. Expired ones are removed by the next change."""

    silences: tuple[StoredSilence, ...] = ()


def parse_silences(snapshot: Snapshot) -> tuple[tuple[StoredSilence, ...], int]:
    """Return the silences and the index of their key, which is 0 if it does not exist. An unreadable value counts as empty."""
    entry = snapshot.entries.get(KEY)
    if entry is None:
        return (), 0
    return (decode(StoredSilences, entry.value) or StoredSilences()).silences, entry.index


def write_operation(silences: tuple[StoredSilence, ...], index: int) -> Operation:
    """Build the operation that writes the silences if their key still has `index`."""
    return Operation(Verb.CAS, KEY, index=index, value=encode(StoredSilences(silences)))
