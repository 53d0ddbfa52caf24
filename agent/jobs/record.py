"""A job as it is stored in the coordinator. No I/O is done here.

The record contains the job's steps, so any agent can tell which node must run next and when a job has stalled, without knowing its kind.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from agent.reporting.job_status import JobEvent, JobOutcome

JobId = Annotated[str, Meta(pattern=r"^[0-9a-f]{8,32}\Z")]
"""Restricted, because it becomes part of the names of files, and of directories that are deleted."""
KeySegment = Annotated[str, Meta(pattern=r"^[a-z0-9_-]*\Z")]
"""Restricted, because it becomes part of a key, and so of a request to the coordinator."""


class Placement(StrEnum):
    """Where a step runs. No value is a valid node name."""

    LEADER = "<leader>"
    """On the member that holds the lease and is the primary. The step is stopped if that changes."""
    MEMBER = "<member>"
    """On any member."""
    ANY = "<any>"
    """On any member or witness."""


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a job. It runs the method of the job's kind that has this `name`."""

    name: str
    title: str
    """A description for display, such as "back up to repository 2"."""
    place: str
    """Where the step runs: a `Placement`, or the name of a node."""
    limit_s: float
    """The step fails after this time without progress. Only `JobContext.progress` with new values counts as progress."""
    once: bool = False
    """The step is never repeated. If its runner is lost, the job ends as undecided. Other steps must be harmless when run twice."""
    wait_s: float = 15.0
    """How long the step may be without a runner, for example because its node is down or the group has no leader."""
    if_unclaimed: JobOutcome = JobOutcome.FAILED
    """The job's outcome if no runner has claimed the step within `wait_s`."""
    no_return: bool = False
    """From the start of this step on, the job is not undone, and only a forced abort is accepted."""
    way_back: str = ""
    """Advice on how an operator can recover if the job is stuck in this step, or ends in it."""


@dataclass(frozen=True, slots=True)
class Runner:
    """The agent process that has claimed the current step."""

    node: str
    incarnation: str


@dataclass(frozen=True, slots=True)
class Job:
    """An open job, or the report of one that has ended. Wall-clock times are only for display."""

    identity: JobId
    subject: KeySegment
    kind: KeySegment
    who: str
    why: str
    started_wall_s: float
    parameters: Mapping[str, object] = field(default_factory=dict)
    schedule: str = ""
    """The schedule that started the job; empty if a command did."""
    steps: tuple[Step, ...] = ()
    undo: tuple[Step, ...] = ()
    turn: KeySegment = ""
    """A mutual exclusion key. No two open jobs have the same non-empty key, whatever their subjects."""
    is_disruptive: bool = False
    moves_group: bool = False
    epoch: int = 0
    """The highest epoch of the group that the agent knew when it started the job."""
    step: int = 0
    """Index into `steps`, or into `undo` once `outcome` is set."""
    attempt: int = 0
    runner: Runner | None = None
    beat: int = 0
    """A heartbeat counter, which the runner increments while the step runs."""
    progress: str = ""
    fraction: float | None = None
    question: str = ""
    confirmed_by: str = ""
    aborted_by: str = ""
    results: Mapping[str, object] = field(default_factory=dict)
    events: tuple[JobEvent, ...] = ()
    report: tuple[str, ...] = ()
    outcome: JobOutcome | None = None
    sentence: str = ""
    way_back: str = ""
    ended_wall_s: float | None = None
    has_undo_failed: bool = False

    @property
    def current_step(self) -> Step | None:
        """Return the current step, or None if no step is left and the job only has to be closed."""
        steps = self.steps if self.outcome is None else self.undo
        return steps[self.step] if self.step < len(steps) and self.ended_wall_s is None else None

    @property
    def is_aborting(self) -> bool:
        """Return whether an operator has requested an abort and the job has not begun to undo yet."""
        return bool(self.aborted_by) and self.outcome is None

    @property
    def is_past_point_of_no_return(self) -> bool:
        started_steps = self.step + (self.attempt > 0)
        return self.outcome is None and any(step.no_return for step in self.steps[:started_steps])


@dataclass(frozen=True, slots=True)
class Summary:
    """A summary of the past jobs of one kind and subject, which every agent reads."""

    last: Job | None = None
    """The newest report of a job that ran, without its steps and events."""
    success_identity: str = ""
    success_wall_s: float | None = None
    has_failed: bool = False
    """A job has failed since the last success."""
    reports: tuple[KeySegment, ...] = ()
    """The IDs of the stored reports, oldest first."""
    missed: int = 0
    """Scheduled times that have passed without success since the last success."""
    slots: Mapping[str, tuple[int, ...]] = field(default_factory=dict)
    """For each schedule, the scheduled times that were used last. It is a set, so a node with a wrong clock cannot block later times."""
