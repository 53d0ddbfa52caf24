"""The interface between the job runner and each kind of job. `kinds.py` lists the kinds."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar, Protocol

from pydantic import BaseModel

from agent.decision.command import IntentOutcome
from agent.decision.view import IntentKind
from agent.jobs.host import Host
from agent.jobs.record import Job, Step
from agent.operations.groups import LocalRequest
from agent.reporting.job_status import JobOutcome
from agent.toolkit.errors import QuorateError, RequestRefused


class JobFailed(QuorateError):
    """Ends the job, after its undo steps. Any other `QuorateError`, `ActionError` or `OSError` from a step has the same effect."""

    outcome: ClassVar[JobOutcome] = JobOutcome.FAILED


class JobRefused(JobFailed, RequestRefused):
    """The job cannot run, and has changed nothing. `lines` are shown with the refusal of a plan."""

    outcome = JobOutcome.REFUSED

    def __init__(self, sentence: str, lines: tuple[str, ...] = ()) -> None:
        super().__init__(sentence)
        self.lines = lines


class JobAborted(JobFailed):
    """An operator has done something that ends the job."""

    outcome = JobOutcome.ABORTED


class JobUndecided(JobFailed):
    """The job's result cannot be determined."""

    outcome = JobOutcome.UNDECIDED


@dataclass(frozen=True, slots=True)
class Plan[R]:
    """The steps of a job, which are fixed at its start."""

    steps: tuple[Step, ...]
    results: R
    """The initial results. Limits from the configuration belong here, so that a reload does not change a running job.

    They are stored in the coordinator, so a step must read SQL, paths and commands from its own node's configuration instead.
    """
    undo: tuple[Step, ...] = ()
    """Run after a failure or an abort, unless the job is past its point of no return."""
    lines: tuple[str, ...] = ()
    """A description of what the job will do, for a dry run. By default, the titles of the steps are shown."""
    turn: str = ""
    """A mutual exclusion key. Jobs with the same key run one at a time, even for different subjects."""
    is_disruptive: bool = False
    """The job interrupts the service on purpose, so remediations wait for it."""
    moves_group: bool = False
    """The job continues when its group moves to a site with another coordinator. Other jobs are then aborted."""


class JobContext[R](Protocol):
    """The interface through which a step reads and updates its job.

    A step is cancelled on an abort, when its time limit expires, and when its agent loses ownership of the job or stops.

    A program that a step starts with `run_to_end` of the toolkit waits for `ensure_owner`, runs at low priority, and is treated as
    `adopt` describes.
    """

    @property
    def job(self) -> Job:
        """The job record, including this step's latest changes."""

    @property
    def results(self) -> R:
        """The results that the steps have recorded so far."""

    @property
    def resources(self) -> AsyncExitStack:
        """An exit stack that is closed when the job ends or this agent stops. Use it for a server or a task that outlives a step."""

    @property
    def local(self) -> dict[str, object]:
        """Values for later steps on this node. It is empty again after a restart of the agent."""

    def record(self, results: R) -> None:
        """Replace the results. They are stored with the next heartbeat, and at the latest when the step ends."""

    def progress(self, text: str, fraction: float | None = None) -> None:
        """Report what the step is doing or waiting for."""

    def event(self, sentence: str) -> None:
        """Add a line to the job's timeline, which commands print as it grows."""

    def conclude(self, sentence: str, report: tuple[str, ...] = ()) -> None:
        """Set the message for a successful job, and the report lines that follow the message whatever the outcome."""

    async def ensure_owner(self) -> None:
        """Wait until this agent is known to own the step. Call this immediately before any side effect."""

    async def save(self) -> None:
        """Wait until the results are stored."""

    async def wait_for_confirmation(self, question: str) -> str:
        """Wait until an operator confirms, and return their name. A job asks at most one question. The step's time limit applies."""

    def offer_download(self, file: Path) -> None:
        """Let operators download this file from this node while the step runs. A download counts as progress."""

    async def wait_until(self, condition: Callable[[], bool], description: str) -> None:
        """Poll the condition, showing the progress "waiting for DESCRIPTION". The step's time limit applies."""

    async def scratch_dir(self, parent: Path) -> Path:
        """Return the path of this job's temporary directory in `parent`. The caller creates it, and it is deleted when the job ends."""

    async def adopt(self, pid: int) -> None:
        """Register a process, so that it and its process group are killed when the job ends or the agent stops or restarts."""


class JobKind[P: BaseModel, R](ABC):
    """A kind of job, for one job on one node. Each step is a method `async def NAME(self, context: JobContext[R]) -> None`.

    `P` validates the parameters of a request. `R` is a frozen dataclass that `agent.toolkit.codec` can store.
    """

    parameters_type: type[P]
    results_type: type[R]
    step_names: ClassVar[tuple[str, ...]]
    """The methods that a stored job may name as a step."""

    def __init__(self, host: Host, subject: str, parameters: P) -> None:
        self.host = host
        self.subject = subject
        self.parameters = parameters

    def _group_request(self, context: JobContext[R], why: str = "") -> LocalRequest:
        return LocalRequest(groups=self.host.groups, group=self.subject, who=context.job.who, why=why, show=context.progress)

    async def _pause_or_resume(self, context: JobContext[R], kind: IntentKind, why: str) -> None:
        """Client access is not verified, because the job may have stopped the primary."""
        request = self._group_request(context, why)
        await context.ensure_owner()
        await request.submit(kind)
        if (intent := await request.wait()) and intent.outcome is not IntentOutcome.DONE:
            raise JobFailed(f"cannot {kind.value} {self.subject}: {intent.sentence}")

    @abstractmethod
    async def plan(self, *, is_scheduled: bool) -> Plan[R]:
        """Plan the job without changing anything, or raise `JobRefused`. This must work on any member or witness within a few seconds.

        A refused scheduled job is planned again every few seconds, until its scheduled time has passed.
        """
