"""Watches the open jobs of this node's groups and splits, applies rules.py to each, and cleans up after those that have ended."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import structlog

from agent.coordination.coordinator import Snapshot
from agent.coordination.watch import Then, watch
from agent.jobs import rules
from agent.jobs.contract import JobKind, JobRefused
from agent.jobs.control import JobControl, load_kind, log_job_end
from agent.jobs.execution import Execution
from agent.jobs.host import Host
from agent.jobs.record import Job, Runner, Summary
from agent.jobs.scheduler import JobScheduler
from agent.jobs.status import job_status, kind_statuses
from agent.jobs.store import OPEN_PREFIX, JobStore, OpenJob, open_jobs_in
from agent.jobs.stores import JobStores
from agent.jobs.workspace import Workspace, recover_workspaces
from agent.reporting.job_status import JobsStatus
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import keep_running
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

log = structlog.get_logger()

WATCH_TIMEOUT_S = 1.0
"""The longest wait for a change while a job is open."""
REFRESH_INTERVAL_S = 60.0
SENTINEL_POLL_S = 3.0
"""The poll interval with a Sentinel group. It has no keys that the agents read anyway, so no marker announces its drills."""
STOP_TIMEOUT_S = 1.0


@dataclass(slots=True)
class _JobObservation:
    index: int
    unchanged_s: float = 0.0


@dataclass(slots=True)
class _WatchedStore:
    """The state that was last read from one job store."""

    store: JobStore
    wakeup: asyncio.Event = field(default_factory=asyncio.Event)
    open: dict[str, OpenJob] = field(default_factory=dict)
    summaries: Mapping[tuple[str, str], Summary] = field(default_factory=dict)
    observations: dict[str, _JobObservation] = field(default_factory=dict)
    last_read_at: Instant | None = None
    has_been_read: bool = False
    """Until the first read, a workspace of the previous agent process may belong to a job that is open in this store."""


class JobRunner:
    """The jobs of one node."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._stores = JobStores(host)
        self._watched = tuple(_WatchedStore(store) for store in self._stores.all)
        self._schedules_wakeup = asyncio.Event()
        self.control = JobControl(host, self._stores, self.wake, self._read_offered)
        self._scheduler = JobScheduler(host, self._stores, self.control)
        self._executions: dict[str, tuple[Execution, asyncio.Task[None]]] = {}
        self._workspaces: dict[str, Workspace] = {}
        self._pending_reports: dict[str, Job] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._spawn(self._start())

    def wake(self) -> None:
        for watched in self._watched:
            watched.wakeup.set()

    def reconfigure(self) -> None:
        self.wake()
        self._schedules_wakeup.set()

    def status(self) -> JobsStatus:
        summaries = rules.merged_summaries([watched.summaries for watched in self._watched])
        local_summaries = {key: summary for key, summary in summaries.items() if self._host.has_subject(key[0])}
        jobs = sorted((entry.job for watched in self._watched for entry in watched.open.values()), key=lambda job: job.subject)
        open_jobs = tuple(job_status(job) for job in jobs if self._host.has_subject(job.subject))
        return JobsStatus(open_jobs, kind_statuses(local_summaries, self.control.next_times))

    async def stop(self) -> None:
        """Stop running jobs on this node. The records are left unchanged, so the next agent process or another node continues them."""
        await cancel_and_wait(*self._tasks, timeout_s=STOP_TIMEOUT_S)
        await asyncio.gather(*(workspace.stop(STOP_TIMEOUT_S) for workspace in self._workspaces.values()))

    async def _read_offered(self, identity: str, offset: int, max_bytes: int) -> bytes | None:
        execution, _ = self._executions.get(identity, (None, None))
        return None if execution is None else await execution.read_offered(offset, max_bytes)

    def _spawn(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        def on_done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and task.exception() is not None:
                log.error("jobs.internal_error", exc_info=task.exception())

        task = asyncio.create_task(work, name="jobs")
        self._tasks.add(task)
        task.add_done_callback(on_done)
        return task

    async def _start(self) -> None:
        self._workspaces = await in_thread(recover_workspaces, self._host.directory / "jobs")
        loops: list[Callable[[], Coroutine[None, None, None]]] = [
            *(partial(self._watch_loop, watched) for watched in self._watched),
            self._schedule_loop,
        ]
        await asyncio.gather(*(keep_running(loop, REFRESH_INTERVAL_S, "jobs.internal_error") for loop in loops))

    async def _schedule_loop(self) -> None:
        while True:
            await wait_for_event(self._schedules_wakeup, min(REFRESH_INTERVAL_S, max(0.05, await self._scheduler.start_due())))
            self._schedules_wakeup.clear()
            if self.control.next_times:  # another agent may have skipped a scheduled time
                self.wake()

    async def _watch_loop(self, watched: _WatchedStore) -> None:
        async def on_snapshot(snapshot: Snapshot) -> Then:
            await self._apply_snapshot(watched, snapshot)
            if not watched.open:
                await (wait_for_event(watched.wakeup, SENTINEL_POLL_S) if self._has_sentinel_drills() else watched.wakeup.wait())
            watched.wakeup.clear()
            return Then.WAIT if watched.open else Then.READ

        def on_error() -> None:
            watched.observations.clear()
            self._abandon_jobs_in_former_site(watched)

        warning = RepeatedWarning("jobs.not_read", "", self._host.clock)
        await watch(watched.store.coordinator, OPEN_PREFIX, on_snapshot, warning, on_error=on_error, timeout_s=WATCH_TIMEOUT_S)

    def _abandon_jobs_in_former_site(self, watched: _WatchedStore) -> None:
        """Clean up locally after the jobs that are stored in an unreachable site, if their group has moved to the other site.

        That site's coordinator may never respond again. If it does, the jobs are marked as ended there.
        """
        if watched.last_read_at is not None and observer_elapsed_s(watched.last_read_at, self._host.clock.now()) >= rules.ORPHANED_AFTER_S:
            abandoned = (
                job_subject
                for job_subject, entry in watched.open.items()
                if self._stores.moved_to_site(entry.job, watched.store) and not entry.job.is_past_point_of_no_return
            )
            for subject in tuple(abandoned):
                self._clean_up(watched.open.pop(subject).job.identity)

    def _has_sentinel_drills(self) -> bool:
        groups = self._host.configuration.groups.items()
        return any(
            group.has_external_failover and (group.drills or group.client) and self._host.groups.has_group(name) for name, group in groups
        )

    async def _apply_snapshot(self, watched: _WatchedStore, snapshot: Snapshot) -> None:
        host = self._host
        now = self._host.clock.now()
        # A long gap between two reads may be a pause of this process or of the coordinator, during which no runner could write.
        elapsed_s = min(2 * WATCH_TIMEOUT_S, math.inf if watched.last_read_at is None else observer_elapsed_s(watched.last_read_at, now))
        open_jobs = {
            subject: entry
            for subject, entry in open_jobs_in(snapshot).items()
            if host.has_subject(subject) or not host.is_configured(subject)
        }
        identities = {entry.job.identity for entry in open_jobs.values()}
        observations = {}
        for entry in open_jobs.values():
            previous = watched.observations.get(entry.job.identity)
            is_unchanged = previous is not None and previous.index == entry.index
            observations[entry.job.identity] = _JobObservation(
                entry.index, previous.unchanged_s + elapsed_s if previous and is_unchanged else 0.0
            )
        watched.observations = observations
        watched.last_read_at = now
        if not open_jobs or identities != {entry.job.identity for entry in watched.open.values()}:
            watched.summaries = await watched.store.summaries()
        watched.open = open_jobs
        watched.has_been_read = True
        if all(entry.has_been_read for entry in self._watched if entry.store in self._stores.reachable()):
            still_open = {entry.job.identity for other in self._watched for entry in other.open.values()}
            for identity in (self._workspaces.keys() | self._pending_reports.keys()) - still_open:
                self._clean_up(identity)
        for entry in open_jobs.values():
            await self._advance_job(watched, entry)

    def _clean_up(self, identity: str) -> None:
        async def remove(task: asyncio.Task[None] | None, workspace: Workspace) -> None:
            await cancel_and_wait(task)
            await workspace.remove()

        if (report := self._pending_reports.pop(identity, None)) is not None:
            log_job_end(self._host.audit, report)
        _, task = self._executions.pop(identity, (None, None))
        if (workspace := self._workspaces.pop(identity, None)) is not None:
            self._spawn(remove(task, workspace))

    async def _advance_job(self, watched: _WatchedStore, open_job: OpenJob) -> None:
        job = open_job.job
        host = self._host
        if (moved := rules.after_move(job, self._stores.moved_to_site(job, watched.store))) != job:
            await watched.store.write(moved, open_job.index)
            return
        execution, task = self._executions.get(job.identity, (None, None))
        if execution is not None and task is not None and not task.done():
            execution.merge_operator_input(job)
            if job.runner is not None or job.current_step is None:
                return
            await asyncio.wait(
                {task}, timeout=WATCH_TIMEOUT_S / 10
            )  # its last write may be visible here before it has received the response
            if not task.done():
                return
        kind = await self._kind_for(job)
        group = host.configuration.groups.get(job.subject)
        observer = rules.Observer(
            Runner(host.node, host.incarnation),
            host.clock.wall_s(),
            watched.observations[job.identity].unchanged_s,
            is_member=group is not None and host.node in group.members,
            is_leader=host.groups.is_primary_here(job.subject),
            knows_step=kind is not None,
            knows_subject=host.is_configured(job.subject),
        )
        changed = rules.next_record(job, observer)
        if changed is None:
            return
        if changed.ended_wall_s is not None:
            self._pending_reports[job.identity] = changed
            if not await watched.store.close(changed, open_job.index):
                del self._pending_reports[job.identity]
        elif kind is not None and changed.runner == observer.runner:
            workspace = self._workspaces.setdefault(job.identity, Workspace(host.directory / "jobs" / f"{job.identity}.json"))
            execution = Execution(kind, watched.store, workspace, changed, open_job.index)
            self._executions[job.identity] = execution, self._spawn(execution.run())
        else:
            await watched.store.write(changed, open_job.index)

    async def _kind_for(self, job: Job) -> JobKind[Any, Any] | None:
        """Return the implementation of the job's kind, or None if this agent cannot claim the job's current step.

        It cannot if the step is already claimed, is assigned to another node, or is unknown to this agent. The kind's module is not
        imported for a step that is claimed or assigned elsewhere.
        """
        step = job.current_step
        if step is None or job.runner is not None or (step.place in self._host.configuration.nodes and step.place != self._host.node):
            return None
        with contextlib.suppress(JobRefused):
            kind = await load_kind(self._host, job.subject, job.kind, job.parameters)
            return kind if step.name in kind.step_names else None
        return None
