"""Watches the open jobs of this node's groups, applies rules.py to each, and cleans up after those that have ended."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any

import structlog

from agent.coordination.coordinator import Snapshot
from agent.jobs import rules
from agent.jobs.contract import JobRefused, Kind
from agent.jobs.control import JobControl, kind_of, note_end
from agent.jobs.execution import Execution
from agent.jobs.host import Host
from agent.jobs.record import Job, Runner, Summary
from agent.jobs.scheduler import JobScheduler
from agent.jobs.status import job_status, kind_statuses
from agent.jobs.store import OPEN, TIMEOUT_S, JobStore, OpenJob, open_jobs_in
from agent.jobs.workspace import Workspace, earlier_workspaces
from agent.reporting.job_status import JobsStatus
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.waiting import wait_for_event

log = structlog.get_logger()

WATCH_S = 1.0
"""The longest wait for a change while a job is open."""
REFRESH_S = 60.0
SENTINEL_POLL_S = 3.0
"""A Sentinel group has no keys that the agents read anyway, so no marker announces its drills."""
STOP_S = 1.0


@dataclass(slots=True)
class _Sighting:
    index: int
    unchanged_s: float = 0.0


class JobRunner:
    """The jobs of one node."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.store = JobStore(host.coordinator)
        self._bell, self._schedules_bell = asyncio.Event(), asyncio.Event()
        self.control = JobControl(host, self.store, self._bell.set)
        self._scheduler = JobScheduler(host, self.store, self.control)
        self._open: dict[str, OpenJob] = {}
        self._summaries: Mapping[tuple[str, str], Summary] = {}
        self._sightings: dict[str, _Sighting] = {}
        self._answered: Instant | None = None
        self._executions: dict[str, tuple[Execution, asyncio.Task[None]]] = {}
        self._workspaces: dict[str, Workspace] = {}
        self._perhaps_closed: dict[str, Job] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._spawn(self._start())

    def wake(self) -> None:
        self._bell.set()

    def reconfigure(self) -> None:
        self._bell.set()
        self._schedules_bell.set()

    def status(self) -> JobsStatus:
        mine = {key: summary for key, summary in self._summaries.items() if self._host.groups.has(key[0])}
        open_jobs = tuple(job_status(each.job) for subject, each in sorted(self._open.items()) if self._host.groups.has(subject))
        return JobsStatus(open_jobs, kind_statuses(mine, self.control.next_times))

    async def stop(self) -> None:
        """The records stay as they are, so the next agent process or another node continues."""
        tasks = set(self._tasks)
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=STOP_S)
        await asyncio.gather(*(workspace.stop(STOP_S) for workspace in self._workspaces.values()))

    def _spawn(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        def done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and task.exception() is not None:
                log.error("jobs.internal_error", exc_info=task.exception())

        task = asyncio.create_task(work, name="jobs")
        self._tasks.add(task)
        task.add_done_callback(done)
        return task

    async def _start(self) -> None:
        async def keep_running(loop: Callable[[], Coroutine[None, None, None]]) -> None:
            while True:  # a bug in a job must stop neither the agent nor later backups
                await asyncio.wait({self._spawn(loop())})
                await asyncio.sleep(REFRESH_S)

        self._workspaces = await asyncio.to_thread(earlier_workspaces, self._host.directory / "jobs")
        await asyncio.gather(keep_running(self._watch), keep_running(self._schedule))

    async def _schedule(self) -> None:
        while True:
            await wait_for_event(self._schedules_bell, min(REFRESH_S, max(0.05, await self._scheduler.start_due())))
            self._schedules_bell.clear()
            if self.control.next_times:  # another agent may have skipped a time
                self._bell.set()

    async def _watch(self) -> None:
        coordinator, index = self._host.coordinator, 0
        while True:
            self._bell.clear()
            try:
                snapshot = await (coordinator.wait(OPEN, index, WATCH_S) if self._open else coordinator.read(OPEN, TIMEOUT_S))
                index = snapshot.index
                await self._take(snapshot)
            except CoordinationError:
                self._sightings.clear()
                await asyncio.sleep(WATCH_S)
                continue
            if not self._open:
                await (wait_for_event(self._bell, SENTINEL_POLL_S) if self._has_sentinel_drills() else self._bell.wait())

    def _has_sentinel_drills(self) -> bool:
        groups = self._host.configuration.groups.items()
        return any(group.is_led_elsewhere and group.drills is not None and self._host.groups.has(name) for name, group in groups)

    async def _take(self, snapshot: Snapshot) -> None:
        host, now = self._host, self._host.clock.now()
        # A long gap between two answers may be a pause of this process or of the coordinator, in which no runner could write.
        elapsed_s = min(2 * WATCH_S, math.inf if self._answered is None else observer_elapsed_s(self._answered, now))
        found = {s: each for s, each in open_jobs_in(snapshot).items() if host.groups.has(s) or s not in host.configuration.groups}
        identities = {each.job.identity for each in found.values()}
        sightings = {}
        for each in found.values():
            seen = self._sightings.get(each.job.identity)
            is_unchanged = seen is not None and seen.index == each.index
            sightings[each.job.identity] = _Sighting(each.index, seen.unchanged_s + elapsed_s if seen and is_unchanged else 0.0)
        self._sightings, self._answered = sightings, now
        if not found or identities != {each.job.identity for each in self._open.values()}:
            self._summaries = await self.store.summaries()
        self._open = found
        for identity in (self._workspaces.keys() | self._perhaps_closed.keys()) - identities:
            self._clean_up(identity)
        for each in found.values():
            await self._look_at(each)

    def _clean_up(self, identity: str) -> None:
        async def remove(task: asyncio.Task[None] | None, workspace: Workspace) -> None:
            if task is not None and task.cancel():
                await asyncio.wait({task})
            await workspace.remove()

        if (report := self._perhaps_closed.pop(identity, None)) is not None:
            note_end(self._host.audit, report)
        _, task = self._executions.pop(identity, (None, None))
        if (workspace := self._workspaces.pop(identity, None)) is not None:
            self._spawn(remove(task, workspace))

    async def _look_at(self, found: OpenJob) -> None:
        job, host = found.job, self._host
        execution, task = self._executions.get(job.identity, (None, None))
        if execution is not None and task is not None and not task.done():
            execution.hear(job)
            if job.runner is not None or job.current is None:
                return
            await asyncio.wait({task}, timeout=WATCH_S / 10)  # its last write may have been seen before its response
            if not task.done():
                return
        kind = await self._kind_for(job)
        group = host.configuration.groups.get(job.subject)
        observer = rules.Observer(
            Runner(host.node, host.incarnation),
            host.clock.wall_s(),
            self._sightings[job.identity].unchanged_s,
            is_member=group is not None and host.node in group.members,
            is_leader=host.groups.is_primary_here(job.subject),
            knows_step=kind is not None,
            knows_subject=group is not None,
        )
        changed = rules.next_record(job, observer)
        if changed is None:
            return
        if changed.ended_wall_s is not None:
            self._perhaps_closed[job.identity] = changed
            if not await self.store.close(changed, found.index):
                del self._perhaps_closed[job.identity]
        elif kind is not None and changed.runner == observer.runner:
            workspace = self._workspaces.setdefault(job.identity, Workspace(host.directory / "jobs" / f"{job.identity}.json"))
            execution = Execution(kind, self.store, workspace, changed, found.index)
            self._executions[job.identity] = execution, self._spawn(execution.run())
        else:
            await self.store.write(changed, found.index)

    async def _kind_for(self, job: Job) -> Kind[Any, Any] | None:
        """None unless the current step is free and this agent knows it. A node that cannot run it imports nothing."""
        step = job.current
        if step is None or job.runner is not None or (step.place in self._host.configuration.nodes and step.place != self._host.node):
            return None
        with contextlib.suppress(JobRefused):
            kind = await kind_of(self._host, job.subject, job.kind, job.parameters)
            return kind if not step.name.startswith("_") and hasattr(kind, step.name) else None
        return None
