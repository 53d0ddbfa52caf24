"""Runs one step of a job on this node: claims it, rewrites the record while it runs, and records how it has ended."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import structlog

from actions.base import ActionError
from agent.decision.event_kind import EventKind
from agent.jobs import rules
from agent.jobs.contract import JobFailed, JobKind
from agent.jobs.record import Job, Placement, Step
from agent.jobs.store import JobStore
from agent.jobs.workspace import Workspace
from agent.reporting.job_status import JobOutcome
from agent.toolkit.codec import CodecError, from_json, to_json
from agent.toolkit.errors import CoordinationError, QuorateError
from agent.toolkit.files import open_descriptor
from agent.toolkit.instant import Instant, holder_elapsed_s, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.security.masking import mask
from agent.toolkit.system.program import SUPERVISOR
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from agent.toolkit.units import format_elapsed
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

log = structlog.get_logger()

POLL_S = 0.1
MIN_WRITE_INTERVAL_S = 0.5
"""Progress updates are written at most this often."""
CANCEL_TIMEOUT_S = 30.0
MAX_REPORT_LINES = 30


class Execution:
    """One run of a step; implements `JobContext`.

    `claim` is the job record that names this agent as the runner. It is written with a check-and-set on `index`.
    """

    def __init__(self, kind: JobKind[Any, Any], store: JobStore, workspace: Workspace, claim: Job, index: int) -> None:
        assert claim.current_step is not None
        self.job = claim
        self.resources = workspace.resources
        self.local = workspace.local
        self.scratch_dir: Callable[[Path], Any] = workspace.scratch_dir
        self.adopt: Callable[[int], Any] = workspace.adopt
        self._kind = kind
        self._host = kind.host
        self._store = store
        self._workspace = workspace
        self._step: Step = claim.current_step
        self._index = index
        self._stored: Job | None = None
        self._last_write_sent_at: Instant | None = None
        """When the last write that is known to have committed was sent."""
        self._last_progress_at = kind.host.clock.now()
        self._wakeup = asyncio.Event()
        self._is_lost = False
        self._is_stopping = False
        self._offered_file: Path | None = None

    # -------------------------------------------------------------- methods for the step

    @property
    def results(self) -> object:
        return from_json(self._kind.results_type, self.job.results)

    def record(self, results: object) -> None:
        self.job = replace(self.job, results=cast("dict[str, object]", to_json(results)))

    def progress(self, text: str, fraction: float | None = None) -> None:
        text = clean(text, rules.MAX_MESSAGE_LENGTH)
        fraction = None if fraction is None or math.isnan(fraction) else min(1.0, max(0.0, fraction))
        if (text, fraction) != (self.job.progress, self.job.fraction):
            self.job = replace(self.job, progress=text, fraction=fraction)
            self._last_progress_at = self._host.clock.now()

    def event(self, sentence: str) -> None:
        self.job = rules.with_event(self.job, mask(sentence), self._host.node, self._host.clock.wall_s())

    def conclude(self, sentence: str, report: tuple[str, ...] = ()) -> None:
        sentence = self.job.sentence if self.job.outcome is not None else clean(sentence, rules.MAX_MESSAGE_LENGTH)
        self.job = replace(self.job, sentence=sentence, report=tuple(mask(line)[:300] for line in report[:MAX_REPORT_LINES]))

    async def ensure_owner(self) -> None:
        await Polling(None, POLL_S).until(
            lambda: not self._is_stopping and not self._reason_to_stop() and self._since_write_s() < rules.OWNERSHIP_VALID_S
        )

    async def save(self) -> None:
        previous = self._stored
        self._wakeup.set()
        await Polling(None, POLL_S).until(
            lambda: self._stored is not previous and self._stored is not None and self._stored.results == self.job.results
        )

    async def wait_for_confirmation(self, question: str) -> str:
        if not self.job.confirmed_by:
            self.job = replace(self.job, question=clean(question, rules.MAX_MESSAGE_LENGTH))
            await Polling(None, POLL_S).until(lambda: bool(self.job.confirmed_by))
            self.job = replace(self.job, question="")
        self.event(f"confirmed by {self.job.confirmed_by}")
        return self.job.confirmed_by

    def offer_download(self, file: Path) -> None:
        self._offered_file = file

    async def wait_until(self, condition: Callable[[], bool], description: str) -> None:
        if not condition():
            self.progress(f"waiting for {description}")
            await Polling(None, POLL_S).until(condition)

    async def before_start(self) -> None:
        """Wait for ownership before a program starts, unless the step is being cancelled and runs the program to clean up."""
        if not self._is_stopping:
            await self.ensure_owner()

    async def after_start(self, pid: int) -> None:
        if not self._is_stopping:
            await self._workspace.adopt(pid)

    # -------------------------------------------------------------- methods for the runner

    def merge_operator_input(self, stored: Job) -> None:
        """Copy an operator's abort or confirmation from the stored record."""
        job = self.job
        self.job = replace(job, aborted_by=job.aborted_by or stored.aborted_by, confirmed_by=job.confirmed_by or stored.confirmed_by)

    async def read_offered(self, offset: int, max_bytes: int) -> bytes | None:
        """Return a part of the file that the step offers for download, or None if it offers none."""
        file = self._offered_file
        if file is None or self._is_stopping:
            return None
        self._last_progress_at = self._host.clock.now()
        return await in_thread(_read_part, file, offset, max_bytes)

    async def run(self) -> None:
        if not await self._write_with_retry(lambda job: job):
            return
        job = self.job
        step = self._step
        event = EventKind.JOB_TAKEN_OVER if job.attempt > 1 else EventKind.JOB_STEP
        self._host.audit.note(event, job.subject, None, f"{job.kind} {job.identity}: {step.title}", job=job.identity, step=step.name)
        self._last_progress_at = self._host.clock.now()
        step_task = asyncio.create_task(self._run_step(), name=f"job {job.identity}")
        step_task.add_done_callback(lambda _: self._wakeup.set())
        heartbeat_task = asyncio.create_task(self._heartbeat_loop(step_task))
        try:
            final_change = await self._supervise(step_task)
            if step_task.done():
                await heartbeat_task
        finally:
            self._is_stopping = True
            heartbeat_task.cancel()
            await cancel_and_wait(step_task, timeout_s=1)
        if self._is_lost:
            self._workspace.kill_processes()
        else:
            await self._write_with_retry(final_change)

    async def _run_step(self) -> Callable[[Job], Job]:
        SUPERVISOR.set(self)
        began = self._host.clock.now()
        try:
            await getattr(self._kind, self._step.name)(self)
        except JobFailed as error:
            is_repeatable = error.outcome is JobOutcome.FAILED
            return (self._suspension_since(began) if is_repeatable else None) or self._failure(error.outcome, str(error))
        except CodecError as error:
            return self._failure(JobOutcome.FAILED, f"the job's results are invalid ({error})")
        except (QuorateError, ActionError, OSError) as error:
            if self._has_lost_leadership():
                return self._interruption()
            return self._suspension_since(began) or self._failure(JobOutcome.FAILED, str(error) or f"cannot {self._step.title}: timed out")
        except Exception as error:
            log.exception("job.step_failed", job=self.job.identity, step=self._step.name)
            return self._failure(JobOutcome.FAILED, f"internal error ({type(error).__name__}); see the agent's log on {self._host.node}")
        return rules.advanced

    async def _supervise(self, step_task: asyncio.Task[Callable[[Job], Job]]) -> Callable[[Job], Job]:
        """Wait until the step ends, or stop it. Return the function that applies its outcome to the job record."""
        while not step_task.done():
            if (final_change := self._reason_to_stop()) is not None:
                self._is_stopping = True
                await cancel_and_wait(step_task, timeout_s=CANCEL_TIMEOUT_S)
                return final_change
            await asyncio.wait({step_task}, timeout=MIN_WRITE_INTERVAL_S / 2)
        return (
            self._failure(JobOutcome.FAILED, f"cannot {self._step.title}: it was cancelled")
            if step_task.cancelled()
            else step_task.result()
        )

    def _reason_to_stop(self) -> Callable[[Job], Job] | None:
        if self._is_lost:
            return lambda job: job
        if self.job.is_aborting:
            return lambda job: rules.aborted(job, self._host.node, self._host.clock.wall_s())
        if self._has_lost_leadership():
            return self._interruption()
        if observer_elapsed_s(self._last_progress_at, self._host.clock.now()) < self._step.limit_s:
            return None
        limit = format_elapsed(self._step.limit_s)
        if self.job.question:
            return self._failure(JobOutcome.ABORTED, f"it was not confirmed within {limit}")
        state = f" ({self.job.progress})" if self.job.progress else ""
        return self._failure(JobOutcome.FAILED, f"cannot {self._step.title}: no progress for {limit}{state}")

    def _has_lost_leadership(self) -> bool:
        return self._step.place == Placement.LEADER and not self._host.groups.is_primary_here(self.job.subject, or_unresponsive=True)

    def _suspension_since(self, began: Instant) -> Callable[[Job], Job] | None:
        """Return the interruption of a step that has failed while its primary was suspended, which was quorate's own doing."""
        is_interrupted = not self._step.once and self._host.was_suspended_since(self.job.subject, began)
        return self._interruption("has suspended its primary") if is_interrupted else None

    def _interruption(self, cause: str = "is no longer the primary") -> Callable[[Job], Job]:
        node = self._host.node
        return lambda job: rules.interrupted(job, f"{node} {cause}", node, self._host.clock.wall_s())

    def _failure(self, outcome: JobOutcome, sentence: str) -> Callable[[Job], Job]:
        return lambda job: rules.failed(job, outcome, sentence, self._host.node, self._host.clock.wall_s())

    # -------------------------------------------------------------- writing the job record

    def _since_write_s(self) -> float:
        return math.inf if self._last_write_sent_at is None else holder_elapsed_s(self._last_write_sent_at, self._host.clock.now())

    async def _heartbeat_loop(self, step_task: asyncio.Task[Any]) -> None:
        while not self._is_lost:
            await wait_for_event(self._wakeup, MIN_WRITE_INTERVAL_S)
            self._wakeup.clear()
            if step_task.done():
                return
            if self.job != self._stored or self._since_write_s() >= rules.HEARTBEAT_INTERVAL_S - MIN_WRITE_INTERVAL_S / 2:
                self.job = replace(self.job, beat=self.job.beat + 1)
                await self._write(self.job)

    async def _write_with_retry(self, change: Callable[[Job], Job]) -> bool:
        """Write the change, retrying until it is stored or the job is lost, and return whether it was stored.

        There is no time limit, because no other agent can end the job while the coordinator is down.
        """
        while not self._is_lost:
            if await self._write(change(self.job)):
                return True
            await asyncio.sleep(0 if self._is_lost else MIN_WRITE_INTERVAL_S)
        return False

    async def _write(self, job: Job) -> bool:
        sent_at = self._host.clock.now()
        with contextlib.suppress(CoordinationError):
            index = await self._store.write(job, self._index)
            if index is not None:
                self._index = index
                self._stored = job
                self._last_write_sent_at = sent_at
                return True
        with contextlib.suppress(CoordinationError):
            stored = (await self._store.open_jobs()).get(job.subject)
            if stored is not None and (stored.index == self._index or _claim_of(stored.job) == _claim_of(self.job)):
                self._index = stored.index
                self.merge_operator_input(stored.job)
            else:
                self._is_lost = True
        return False


def _read_part(file: Path, offset: int, max_bytes: int) -> bytes:
    """Read a part of a file without following a symbolic link.

    The directory belongs to the server's user, who could otherwise link to a file that only the agent can read.
    """
    with open_descriptor(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK) as fd:
        return os.pread(fd, max_bytes, offset)


def _claim_of(job: Job) -> tuple[object, ...]:
    return job.identity, job.outcome, job.step, job.attempt, job.runner
