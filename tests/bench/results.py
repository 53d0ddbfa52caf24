"""The results of the benchmark and their files.

Each run is appended to a log at once, so that an interrupted benchmark resumes. A complete set of runs is published in the repository, and
the README and the manual are generated from it.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from agent.toolkit.codec import dumps, loads, to_json
from tests.bench.faults import Fault

FILE = "runs.jsonl"
PUBLISHED = Path(__file__).with_name("published.json")
PUBLISHED_BUSY = Path(__file__).with_name("published_busy.json")
PUBLISHED_TROUBLE = Path(__file__).with_name("published_trouble.json")
MAX_REJOIN_S = 180.0
MAX_BLIND_S = 1.0
"""A run whose sampler was late by more than this in total does not count."""


@dataclass(frozen=True)
class Run:
    """One fault under one contender."""

    contender: str
    fault: Fault
    outage_s: float
    """The client's longest gap. Unless it `recovered`, this is the gap so far."""
    recovered: bool
    failed_over: bool
    overlap_s: float
    overlap_went_on: bool
    acknowledged: int
    lost: int | None
    """Acknowledged rows that the newest primary lacks; None if there was none to query."""
    blind_s: float
    at: str
    cpu_share: float | None = None
    """The share of the machine's CPU time that was in use before the fault, if it was measured."""
    rejoin_s: float | None = None
    """With a busy database: the time until all members were back, or None if that took more than MAX_REJOIN_S."""
    standby_s: float | None = None
    """If the asynchronous standby was ahead: the time until a synchronous standby streamed, or None as above."""

    @property
    def is_valid(self) -> bool:
        return self.blind_s <= MAX_BLIND_S


@dataclass(frozen=True)
class TroubleRun:
    """One situation of passing trouble under one contender."""

    contender: str
    situation: str
    scale: int
    downtime_s: float
    """The sum of the client's gaps of a second or more."""
    longest_s: float
    after_coordinator_s: float | None
    """The longest time for which a gap went on after the coordinator had returned, or None if the coordinator had no outage."""
    recovered: bool
    """Whether the group was healthy and writable again within MAX_REJOIN_S."""
    was_killed: bool
    """Whether the server that was the primary has been killed or stopped."""
    failovers: int
    lost: int | None
    pages: int | None
    """The critical notifications, or None for a contender that sends none."""
    overlap_s: float
    blind_s: float
    at: str


R = TypeVar("R", Run, TroubleRun)


@dataclass(frozen=True)
class Machine:
    """The machine on which the runs were made."""

    cores: int
    memory_gib: int
    kernel: str
    versions: Mapping[str, str]


@dataclass(frozen=True)
class Published:
    """The runs that the README and the manual show."""

    machine: Machine
    runs: tuple[Run, ...]


@dataclass(frozen=True)
class PublishedTrouble:
    machine: Machine
    runs: tuple[TroubleRun, ...]


Cells = Mapping[tuple[str, Fault], Sequence[Run]]
TroubleCells = Mapping[tuple[str, str], Sequence[TroubleRun]]


def append_run(directory: Path, run: Run | TroubleRun) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / FILE).open("ab") as file:
        file.write(dumps(run) + b"\n")


def load_runs(directory: Path) -> list[Run]:
    return load_runs_of(Run, directory)


def load_runs_of[R: (Run, TroubleRun)](kind: type[R], directory: Path) -> list[R]:
    """Return all runs saved in this directory. An incomplete last line is ignored."""
    file = directory / FILE
    content = file.read_bytes() if file.exists() else b""
    return [loads(kind, line) for line in content[: content.rfind(b"\n") + 1].splitlines()]


def publish(results: Published | PublishedTrouble, file: Path = PUBLISHED) -> None:
    """Write the results as JSON, with one run on each line."""
    runs = ",\n".join(json.dumps(to_json(run)) for run in results.runs)
    file.write_text(f'{{"machine": {json.dumps(to_json(results.machine))}, "runs": [\n{runs}\n]}}\n')


def published_trouble() -> PublishedTrouble:
    return loads(PublishedTrouble, PUBLISHED_TROUBLE.read_bytes())


def published(file: Path = PUBLISHED) -> Published | None:
    return loads(Published, file.read_bytes()) if file.exists() else None


def by_cell(runs: Iterable[Run]) -> dict[tuple[str, Fault], list[Run]]:
    """Group the valid runs by contender and fault."""
    cells: dict[tuple[str, Fault], list[Run]] = {}
    for run in runs:
        if run.is_valid:
            cells.setdefault((run.contender, run.fault), []).append(run)
    return cells


def by_trouble_cell(runs: Iterable[TroubleRun]) -> TroubleCells:
    """Group the valid runs by contender and situation."""
    cells: dict[tuple[str, str], list[TroubleRun]] = {}
    for run in runs:
        if run.blind_s <= MAX_BLIND_S:
            cells.setdefault((run.contender, run.situation), []).append(run)
    return cells
