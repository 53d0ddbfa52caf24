"""Converts stored jobs to their API representation. No I/O is done."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace

from agent.jobs import rules
from agent.jobs.record import Job, Summary
from agent.reporting.job_status import JobKindStatus, JobStatus

OVERDUE_AFTER_MISSED = 2

_COPIED_FIELDS = tuple(name for name in JobStatus.__slots__ if name in Job.__slots__ and name not in ("step", "progress"))
"""A status has these from the job's record. Only an open job shows its step and progress."""


def job_status(job: Job) -> JobStatus:
    status = JobStatus(**{name: getattr(job, name) for name in _COPIED_FIELDS})
    if job.ended_wall_s is not None:
        return status
    step = job.current_step
    steps = job.steps if job.outcome is None else job.undo
    return replace(
        status,
        outcome=None,
        sentence=_activity(job),
        step="" if step is None else step.title,
        progress=job.progress if _is_working(job) else "",
        step_number=min(job.step + 1, len(steps)),
        step_count=len(steps),
        node=None if job.runner is None else job.runner.node,
        question="" if job.confirmed_by or job.aborted_by else job.question,
        can_abort=not rules.abort_refusal(job, is_forced=False),
        way_back=step.way_back if step is not None and job.runner is None else "",
    )


def _is_working(job: Job) -> bool:
    """Return whether a step is running, rather than waiting for a node or an operator."""
    awaits_confirmation = bool(job.question) and not job.confirmed_by
    return job.current_step is not None and job.runner is not None and not job.is_aborting and not awaits_confirmation


def _activity(job: Job) -> str:
    step = job.current_step
    if step is None:
        return "finishing"
    if job.is_aborting:
        return "aborting"
    if job.runner is None:
        return f"{step.title}: waiting for {rules.awaited_runner_text(step)}"
    if job.question and not job.confirmed_by:
        return "waiting for confirmation"
    return f"{step.title}: {job.progress}" if job.progress else step.title


def kind_statuses(summaries: Mapping[tuple[str, str], Summary], next_times: Mapping[tuple[str, str], float]) -> tuple[JobKindStatus, ...]:
    """Return a status for each kind of job that has run or is scheduled."""
    statuses = []
    for key in sorted({*next_times, *(key for key, summary in summaries.items() if summary.last is not None)}):
        summary = summaries.get(key, Summary())
        next_wall_s = next_times.get(key, math.inf)
        status = JobKindStatus(
            *key,
            last=None if summary.last is None else job_status(summary.last),
            last_success_wall_s=summary.success_wall_s,
            next_wall_s=next_wall_s if math.isfinite(next_wall_s) else None,
            is_overdue=key in next_times and summary.missed >= OVERDUE_AFTER_MISSED,
            has_failed=summary.has_failed,
        )
        statuses.append(status)
    return tuple(statuses)
