"""The operations of a client history, and their files. Each file has one JSON array a line, in the order of completion."""

import enum
import itertools
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

APPENDS_FILE = "appends.jsonl"
READS_FILE = "reads.jsonl"
FINAL_READ_FILE = "final_read.json"

Lists = Mapping[int, Sequence[int]]
"""The values of each list, by its key."""


class Outcome(enum.StrEnum):
    """What the client knows about an append."""

    ACKNOWLEDGED = "acknowledged"
    FAILED = "failed"
    """It was certainly not committed."""
    UNKNOWN = "unknown"


class Append(NamedTuple):
    """An attempt to append a value, which no other attempt uses. `connection` identifies one database connection in the whole history."""

    member: str
    connection: int
    invoked_ns: int
    completed_ns: int
    key: int
    value: int
    outcome: Outcome


class Read(NamedTuple):
    """A successful read of one list. A failed read proves nothing, and is not recorded."""

    member: str
    in_recovery: bool
    invoked_ns: int
    completed_ns: int
    key: int
    values: Sequence[int]


def as_line(operation: Append | Read) -> str:
    return json.dumps(operation, separators=(",", ":")) + "\n"


def _load(path: Path) -> Iterator[list[Any]]:
    """Yield the complete lines. The client may not have created the file yet, or may be writing to it."""
    if path.exists():
        with path.open() as file:
            yield from map(json.loads, itertools.takewhile(lambda line: line.endswith("\n"), file))


def load_appends(directory: Path) -> Iterator[Append]:
    for fields in _load(directory / APPENDS_FILE):
        append = Append(*fields)
        yield append._replace(outcome=Outcome(append.outcome))


def load_reads(directory: Path) -> Iterator[Read]:
    return itertools.starmap(Read, _load(directory / READS_FILE))
