"""Requests about jobs: plan, start, read, abort and confirm. Any member or witness of the subject can serve them.

The methods raise `JobRefused`, and `CoordinationError` if the outcome is unknown.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any, cast

from pydantic import ValidationError

from actions.base import ActionError
from agent.decision.event_kind import EventKind
from agent.jobs import rules
from agent.jobs.contract import JobKind, JobRefused, Plan
from agent.jobs.host import Host
from agent.jobs.kinds import KINDS, TRAFFIC
from agent.jobs.record import Job
from agent.jobs.status import job_status, kind_statuses
from agent.jobs.store import JobStore, Slot
from agent.jobs.stores import JobStores
from agent.reporting.events import EventLog
from agent.reporting.job_status import JobList, JobOutcome, JobPlanStatus, JobRequest, JobStatus
from agent.toolkit.codec import to_json
from agent.toolkit.errors import CoordinationError, QuorateError
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

PLAN_TIMEOUT_S = 6.0
WRITE_ATTEMPTS = 8
OfferReader = Callable[[str, int, int], Awaitable[bytes | None]]


async def load_kind(host: Host, subject: str, name: str, parameters: Mapping[str, object]) -> JobKind[Any, Any]:
    """Return the job kind with its validated parameters. Raise JobRefused if this agent does not know the kind or its parameters."""
    if not host.has_subject(subject):
        raise JobRefused(f"{host.node} is neither a member nor a witness of {subject}")
    engine = TRAFFIC if subject in host.splits else host.configuration.groups[subject].engine
    if (name, engine) not in KINDS:
        description = "a traffic split" if engine == TRAFFIC else f"a group with the engine {engine}"
        raise JobRefused(f"{description} has no job of the kind {name}")
    kind = await in_thread(KINDS[name, engine])
    try:
        return kind(host, subject, kind.parameters_type.model_validate(dict(parameters)))
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False)[0]
        raise JobRefused(clean(f"{'.'.join(map(str, ('parameters', *first['loc'])))}: {first['msg']}")) from None


def log_job_end(audit: EventLog, report: Job) -> None:
    assert report.outcome is not None
    sentence = f"{report.kind} {report.identity} {report.outcome.value}: {report.sentence}".removesuffix(": ")
    audit.note(EventKind.JOB_ENDED, report.subject, None, sentence, job=report.identity, outcome=report.outcome.value)
    if report.outcome in (JobOutcome.FAILED, JobOutcome.UNDECIDED, JobOutcome.SKIPPED):
        audit.warn(EventKind.JOB_FAILED, report.subject, None, sentence, job=report.identity, outcome=report.outcome.value)


class JobControl:
    """Requests about jobs. They raise `RequestRefused` or `CoordinationError`, and return None for an unknown ID.

    `on_change` makes this node's runner read the open jobs again.
    """

    def __init__(self, host: Host, stores: JobStores, on_change: Callable[[], None], read_offered: OfferReader) -> None:
        self._host = host
        self._stores = stores
        self._on_change = on_change
        self._read_offered = read_offered
        self.next_times: Mapping[tuple[str, str], float] = {}
        """The next scheduled time, by subject and kind."""

    async def plan(self, subject: str, kind: str, parameters: Mapping[str, object]) -> JobPlanStatus:
        try:
            _, plan = await self._plan(JobRequest("", subject, kind, parameters, ""), None)
        except JobRefused as refusal:
            return JobPlanStatus(subject, kind, refusal.lines, str(refusal))
        return JobPlanStatus(subject, kind, plan.lines or tuple(step.title for step in plan.steps))

    async def _plan(self, request: JobRequest, slot: Slot | None) -> tuple[JobKind[Any, Any], Plan[Any]]:
        kind = await load_kind(self._host, request.subject, request.kind, request.parameters)
        others = await self._stores.open_jobs()
        if others:
            self._on_change()
        _refuse_if_any_open(job for job in others if job.subject == request.subject)
        try:
            async with asyncio.timeout(PLAN_TIMEOUT_S):
                plan = await kind.plan(is_scheduled=slot is not None)
        except JobRefused, CoordinationError:
            raise
        except (QuorateError, ActionError, OSError) as error:
            raise JobRefused(str(error) or f"planning took more than {PLAN_TIMEOUT_S:.0f} s") from error
        assert all(step.name in kind.step_names for step in (*plan.steps, *plan.undo)), f"{request.kind} plans a step that it does not list"
        _refuse_if_any_open(job for job in others if plan.turn and job.turn == plan.turn)
        return kind, plan

    async def start(self, request: JobRequest, slot: Slot | None = None) -> JobStatus:
        store = self._stores.for_subject(request.subject) if slot is None else slot.store
        loop = self._host.loops.get(request.subject)
        epoch = 0 if loop is None else loop.context.runtime_state.highest_seen.epoch
        if (existing := await _find_same_request(store, request)) is not None:
            return job_status(existing)
        kind, plan = await self._plan(request, slot)
        if store is not self._stores.for_subject(request.subject):
            raise JobRefused(f"{request.subject} has just moved to the other site. Try again")
        job = Job(
            *(request.identity, request.subject, request.kind, request.who, request.why, self._host.clock.wall_s()),
            parameters=kind.parameters.model_dump(mode="json", exclude_unset=True),
            schedule="" if slot is None else slot.schedule,
            steps=plan.steps,
            undo=plan.undo,
            turn=plan.turn,
            is_disruptive=plan.is_disruptive,
            moves_group=plan.moves_group,
            epoch=epoch,
            confirmed_by=request.who if request.is_confirmed else "",
            results=cast("dict[str, object]", to_json(plan.results)),
        )
        try:
            is_stored = await store.open(job, slot)
        finally:
            self._on_change()
        if not is_stored and await _find_same_request(store, request) is None:
            raise JobRefused("another job has just started. See: quorate job list")
        sentence = f"{job.kind} {job.identity} started by {job.who}{f': {job.why}' if job.why else ''}"
        self._host.audit.note(EventKind.JOB_STARTED, job.subject, None, sentence, job=job.identity)
        return job_status(job)

    async def abort(self, identity: str, who: str, why: str, *, is_forced: bool) -> JobStatus | None:
        def change(job: Job) -> Job:
            if not job.aborted_by and (refusal := rules.abort_refusal(job, is_forced=is_forced)):
                raise JobRefused(refusal)
            return replace(job, aborted_by=job.aborted_by or f"{who}{f': {why}' if why else ''}")

        return await self._change(identity, change)

    async def confirm(self, identity: str, who: str) -> JobStatus | None:
        def change(job: Job) -> Job:
            if not job.question and not job.confirmed_by:
                raise JobRefused(f"job {identity} is not waiting for a confirmation")
            return replace(job, confirmed_by=job.confirmed_by or who)

        return await self._change(identity, change)

    async def _change(self, identity: str, change: Callable[[Job], Job]) -> JobStatus | None:
        """Apply `change` to an open job, retrying on a write conflict. Return the new status, or None if the job is unknown."""
        if (existing := await self._stores.find(identity)) is None:
            return None
        store, _ = existing
        for _attempt in range(WRITE_ATTEMPTS):
            stored = next((entry for entry in (await store.open_jobs()).values() if entry.job.identity == identity), None)
            if stored is None:
                raise JobRefused(f"job {identity} has already ended")
            changed = change(stored.job)
            if changed == stored.job or await store.write(changed, stored.index) is not None:
                self._on_change()
                return job_status(changed)
        raise JobRefused("the job was changed concurrently. Try again")

    async def find(self, identity: str) -> JobStatus | None:
        found = await self._stores.find(identity)
        return None if found is None else job_status(found[1])

    async def read_file(self, identity: str, offset: int, max_bytes: int) -> bytes | None:
        """Return a part of the file that the job offers for download on this node."""
        return await self._read_offered(identity, offset, max_bytes)

    async def list_jobs(self, subject: str, kind: str, limit: int) -> JobList:
        """List the open jobs and recent reports. An empty `subject` or `kind` selects all, and the kind `drill` selects all drills."""

        def is_selected(job_subject: str, job_kind: str) -> bool:
            return subject in ("", job_subject) and (kind in ("", job_kind) or (kind == "drill" and job_kind.endswith("-drill")))

        async def reports_in(store: JobStore) -> list[Job]:
            return [job for key in (summaries if limit else ()) for job in await store.reports(*key)]

        open_jobs = await self._stores.open_jobs()
        summaries = {key: summary for key, summary in (await self._stores.summaries()).items() if is_selected(*key)}
        reports = [job for site_reports in await self._stores.read(reports_in) for job in site_reports]
        reports.sort(key=lambda job: -(job.ended_wall_s or 0))
        return JobList(
            tuple(job_status(job) for job in open_jobs if is_selected(job.subject, job.kind)),
            kind_statuses(summaries, {key: wall_s for key, wall_s in self.next_times.items() if is_selected(*key)}),
            tuple(job_status(replace(job, events=())) for job in reports[:limit]),
        )


async def _find_same_request(store: JobStore, request: JobRequest) -> Job | None:
    existing = await store.find(request.identity)
    if existing is not None and (existing.subject, existing.kind) != (request.subject, request.kind):
        raise JobRefused(f"another job has the ID {request.identity}")
    return existing


def _refuse_if_any_open(others: Iterable[Job]) -> None:
    for job in others:
        state = "is waiting for confirmation" if job.question else "is still running"
        raise JobRefused(f"the {job.kind} {job.identity} of {job.subject} {state}. See: quorate job show {job.identity}")
