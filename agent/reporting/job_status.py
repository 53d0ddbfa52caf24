"""Jobs as the API, the command line and the web UI show them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

DRILL_NOTE = re.compile(r", during \w+ drill [0-9a-f]{8,32}\b")
"""Finds a `drill_note` in the message of a history entry, which is how every version stores it."""


class JobOutcome(StrEnum):
    """How a job has ended."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    ABORTED = "aborted"
    REFUSED = "refused"
    """A command started the job, and it ended before it changed anything."""
    SKIPPED = "skipped"
    """A scheduled job ended before it changed anything, or could not start in time."""
    UNDECIDED = "undecided"
    """The result is unknown, for example because an agent was lost during a measurement."""


@dataclass(frozen=True, slots=True)
class JobEvent:
    """One line of a job's timeline. `number` counts from 1, and has a gap where old events were dropped."""

    number: int
    wall_s: float
    node: str
    sentence: str


@dataclass(frozen=True, slots=True)
class JobStatus:
    """An open job, or the report of one that has ended (`outcome` is set)."""

    identity: str
    subject: str
    kind: str
    who: str
    why: str
    started_wall_s: float
    sentence: str
    """What the job is doing or waiting for, or how it has ended."""
    outcome: JobOutcome | None = None
    ended_wall_s: float | None = None
    schedule: str = ""
    step: str = ""
    step_number: int = 0
    step_count: int = 0
    node: str | None = None
    """The node that is running the step."""
    fraction: float | None = None
    question: str = ""
    """What an operator has to confirm before the job continues."""
    can_abort: bool = False
    way_back: str = ""
    """Advice on how an operator can recover if the job is stuck, or has ended without finishing."""
    parameters: Mapping[str, object] = field(default_factory=dict)
    results: Mapping[str, object] = field(default_factory=dict)
    """Values that depend on the kind of job."""
    report: tuple[str, ...] = ()
    """The results as text."""
    events: tuple[JobEvent, ...] = ()
    has_undo_failed: bool = False
    progress: str = ""
    """What the running step reports; `sentence` has it after the step's title."""

    @property
    def activity(self) -> str:
        """Return the message of an open job, followed by its progress in percent if that is known."""
        return self.sentence if self.fraction is None else f"{self.sentence} ({self.fraction:.0%})"

    @property
    def result(self) -> str:
        """Return the message of a finished job, prefixed with its outcome."""
        prefix = "done" if self.outcome is JobOutcome.SUCCEEDED else str(self.outcome)
        return self.sentence if self.sentence.startswith(prefix) else f"{prefix}: {self.sentence}".removesuffix(": ")


@dataclass(frozen=True, slots=True)
class JobKindStatus:
    """The last run and the next scheduled time of one kind of job for one subject."""

    subject: str
    kind: str
    last: JobStatus | None = None
    """The newest job that was neither refused nor skipped."""
    last_success_wall_s: float | None = None
    next_wall_s: float | None = None
    is_overdue: bool = False
    """Two scheduled times in a row have passed without success."""
    has_failed: bool = False
    """A job has failed since the last success."""

    @property
    def needs_attention(self) -> bool:
        """Return whether the job is overdue, or a backup or drill has failed.

        A failed restart or restore does not count: the operator who ran it has seen the failure, and no later job would clear the warning.
        """
        return self.is_overdue or (self.has_failed and (self.kind == "backup" or self.kind.endswith("-drill")))


@dataclass(frozen=True, slots=True)
class JobsStatus:
    """The jobs of this node's groups."""

    open: tuple[JobStatus, ...] = ()
    kinds: tuple[JobKindStatus, ...] = ()

    def drill_note(self, subject: str) -> str:
        """Return the text to append to a leader change, such as ", during kill drill 3f9a", if a drill has interrupted the group."""
        drills = (job for job in self.open if job.subject == subject and job.results.get("has_interrupted"))
        return next((f", during {job.kind.replace('-', ' ')} {job.identity}" for job in drills), "")


@dataclass(frozen=True, slots=True)
class JobPlanStatus:
    """What a job would do now. It could start if `refusal` is empty."""

    subject: str
    kind: str
    lines: tuple[str, ...] = ()
    refusal: str = ""


@dataclass(frozen=True, slots=True)
class JobList:
    """The response to GET /api/v1/jobs. `reports` are the newest first, without their events."""

    open: tuple[JobStatus, ...] = ()
    kinds: tuple[JobKindStatus, ...] = ()
    reports: tuple[JobStatus, ...] = ()


@dataclass(frozen=True, slots=True)
class JobRequest:
    """A request for a job. The client chooses the ID, so that a repeated request starts only one."""

    identity: str
    subject: str
    kind: str
    parameters: Mapping[str, object]
    who: str
    why: str = ""
    is_confirmed: bool = False
    """The operator has answered the job's question in advance."""
