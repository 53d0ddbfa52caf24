"""How a job's record changes: which agent may claim a step, when a runner counts as lost, and how a job ends. No I/O is done.

Every change is written with compare-and-set, so of several agents that make the same decision, only one succeeds.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from agent.jobs.record import Job, Placement, Runner, Step, Summary
from agent.reporting.job_status import JobEvent, JobOutcome
from agent.toolkit.text import single_line

HEARTBEAT_INTERVAL_S = 2.0
"""Interval at which a runner rewrites the record."""
OWNERSHIP_VALID_S = 6.0
"""A runner starts no side effect if its last confirmed write was sent longer ago than this."""
RUNNER_LOST_AFTER_S = 10.0
"""A runner counts as lost once the record has been unchanged for this long while the coordinator was reachable."""
ORPHANED_AFTER_S = 60.0
MAX_ATTEMPTS = 3
MAX_EVENTS = 40
MAX_MESSAGE_LENGTH = 600
MAX_SLOTS = 20
MAX_SCHEDULES = 16
MAX_REPORTS = 100
NOT_RUN = frozenset({JobOutcome.REFUSED, JobOutcome.SKIPPED})


@dataclass(frozen=True, slots=True)
class Observer:
    """The view of an agent that evaluates a job which it is not running."""

    runner: Runner
    wall_s: float
    unchanged_s: float
    is_member: bool = False
    is_leader: bool = False
    knows_step: bool = False
    """Whether this agent can run the step. An older agent may know neither the kind nor the step."""
    knows_subject: bool = True

    def can_run(self, step: Step) -> bool:
        allowed = {Placement.ANY: True, Placement.MEMBER: self.is_member, Placement.LEADER: self.is_leader, self.runner.node: True}
        return self.knows_step and allowed.get(step.place, False)


def next_record(job: Job, observer: Observer) -> Job | None:
    """Return the updated job record that this agent should write, or None if it should write nothing.

    If the returned record names this agent as the runner, the agent has claimed the current step and must run it.
    """
    step = job.current_step
    node = observer.runner.node
    wall_s = observer.wall_s
    if step is None:
        return ended(job, wall_s)
    if not observer.knows_subject:
        orphaned = replace(job, outcome=JobOutcome.ABORTED, sentence=f"{job.subject} is no longer in the configuration")
        return ended(orphaned, wall_s) if observer.unchanged_s >= ORPHANED_AFTER_S else None
    if job.runner is not None:
        if job.runner.node == node:
            return interrupted(job, f"the agent on {node} was restarted", node, wall_s)
        return (
            interrupted(job, f"the agent on {job.runner.node} stopped responding", node, wall_s)
            if observer.unchanged_s >= RUNNER_LOST_AFTER_S
            else None
        )
    if job.is_aborting:
        return aborted(job, node, wall_s)
    if observer.can_run(step):
        return with_event(replace(job, runner=observer.runner, attempt=job.attempt + 1), step.title, node, wall_s)
    if observer.unchanged_s >= step.wait_s:
        return failed(
            job, step.if_unclaimed, f"cannot {step.title}: waited {step.wait_s:.0f} s for {awaited_runner_text(step)}", node, wall_s
        )
    return None


def awaited_runner_text(step: Step) -> str:
    """Describe what an unclaimed step is waiting for."""
    descriptions = {Placement.ANY: "an agent", Placement.MEMBER: "the agent of a member", Placement.LEADER: "the group to have a primary"}
    return next((text for placement, text in descriptions.items() if placement == step.place), f"the agent on {step.place}")


def with_event(job: Job, sentence: str, node: str, wall_s: float) -> Job:
    number = job.events[-1].number + 1 if job.events else 1
    return replace(
        job, events=(*job.events[1 - MAX_EVENTS :], JobEvent(number, wall_s, node, single_line(sentence, MAX_MESSAGE_LENGTH // 2)))
    )


def advanced(job: Job) -> Job:
    """Return the job record advanced to the next step."""
    return _at_step(job, job.step + 1)


def _at_step(job: Job, step: int) -> Job:
    return replace(job, step=step, attempt=0, runner=None, progress="", fraction=None, question="")


def interrupted(job: Job, cause: str, node: str, wall_s: float) -> Job:
    """Return the job record updated for a step that was interrupted at an unknown point.

    The step is released for another attempt, unless it must not be repeated or has no attempts left. In those cases the job ends without
    success.
    """
    step = job.current_step
    assert step is not None
    if step.once:
        return failed(job, JobOutcome.UNDECIDED, f'{cause} during the step "{step.title}", which is not repeated', node, wall_s)
    if job.attempt >= MAX_ATTEMPTS:
        return failed(job, JobOutcome.FAILED, f"cannot {step.title}: {cause}, in attempt {job.attempt} of {MAX_ATTEMPTS}", node, wall_s)
    return with_event(replace(job, runner=None, progress="", fraction=None, question=""), cause, node, wall_s)


def aborted(job: Job, node: str, wall_s: float) -> Job:
    return failed(job, JobOutcome.ABORTED, f"aborted by {job.aborted_by}", node, wall_s)


def failed(job: Job, outcome: JobOutcome, sentence: str, node: str, wall_s: float) -> Job:
    """Return the job record with this unsuccessful outcome, positioned at its first undo step.

    If the step that failed is itself an undo step, the remaining undo steps still run and the job keeps its original outcome.
    """
    step = job.current_step
    way_back = (step and step.way_back) or job.way_back
    if job.outcome is not None:
        combined = single_line(f"{job.sentence}. It was not fully undone: {sentence}", 2 * MAX_MESSAGE_LENGTH)
        return with_event(replace(advanced(job), sentence=combined, way_back=way_back, has_undo_failed=True), sentence, node, wall_s)
    if outcome is JobOutcome.REFUSED and job.schedule:
        outcome = JobOutcome.SKIPPED
    undo = () if job.is_past_point_of_no_return or (job.step, job.attempt) == (0, 0) else job.undo
    return replace(_at_step(job, 0), outcome=outcome, sentence=single_line(sentence, MAX_MESSAGE_LENGTH), undo=undo, way_back=way_back)


def ended(job: Job, wall_s: float) -> Job:
    """Return the final report of the job."""
    return replace(_at_step(job, 0), outcome=job.outcome or JobOutcome.SUCCEEDED, ended_wall_s=wall_s, steps=(), undo=())


def abort_refusal(job: Job, *, is_forced: bool) -> str:
    """Return why the job cannot be aborted, or an empty string if it can."""
    if job.outcome is not None or job.current_step is None:
        return f"job {job.identity} is already ending"
    if job.is_past_point_of_no_return and not is_forced:
        return f"job {job.identity} is past its point of no return. With --force it stops where it is, and nothing is undone"
    return ""


def after_move(job: Job, site: str) -> Job:
    """Return the job record with an abort requested, because the group has moved to `site`, which has a different coordinator.

    The record is returned unchanged if `site` is empty, if the job itself moves the group, or if the job cannot be aborted or is already
    being aborted.
    """
    if not site or job.moves_group or job.aborted_by or abort_refusal(job, is_forced=False):
        return job
    return replace(job, aborted_by=f"the move to site {site}")


def with_slot(summary: Summary, schedule: str, slot: int) -> Summary:
    """Return the summary with the scheduled time `slot` marked as used for this schedule."""
    others = [(name, slots) for name, slots in summary.slots.items() if name != schedule][1 - MAX_SCHEDULES :]
    return replace(summary, slots={**dict(others), schedule: (*summary.slots.get(schedule, ()), slot)[-MAX_SLOTS:]})


def with_report(summary: Summary, report: Job) -> tuple[Summary, tuple[str, ...]]:
    """Return the job summary updated with a finished job's report, and the IDs of the old reports that should be deleted.

    The report of the newest successful job is never deleted.
    """
    if report.outcome is JobOutcome.SUCCEEDED:
        summary = replace(summary, success_identity=report.identity, success_wall_s=report.ended_wall_s, missed=0, has_failed=False)
    else:
        has_failed = summary.has_failed or report.outcome is JobOutcome.FAILED
        summary = replace(summary, missed=summary.missed + bool(report.schedule), has_failed=has_failed)
    reports = (*summary.reports, report.identity)
    expired_ids = tuple(identity for identity in reports[:-MAX_REPORTS] if identity != summary.success_identity)
    last = summary.last if report.outcome in NOT_RUN else replace(report, events=())
    return replace(summary, last=last, reports=tuple(identity for identity in reports if identity not in expired_ids)), expired_ids


def merged_summaries(by_store: Sequence[Mapping[tuple[str, str], Summary]]) -> Mapping[tuple[str, str], Summary]:
    """Merge the summaries from the coordinators of two sites into one for each subject and kind. The result must not be stored."""
    return {
        key: merge_summaries([store_summaries[key] for store_summaries in by_store if key in store_summaries])
        for summaries in by_store
        for key in summaries
    }


def merge_summaries(summaries: Sequence[Summary]) -> Summary:
    """Merge the job summaries that the sites hold for the same subject and job kind.

    A successful job in one site clears the earlier failures and missed scheduled runs of the other site.
    """
    best, *others = sorted(summaries, key=lambda summary: -(summary.success_wall_s or 0))
    success_wall_s = best.success_wall_s or 0
    for other in others:
        later_slots = sum(slot > success_wall_s for slots in other.slots.values() for slot in slots)
        best = replace(
            best,
            last=max(best.last, other.last, key=_ended_wall_s),
            has_failed=best.has_failed or (other.has_failed and _ended_wall_s(other.last) > success_wall_s),
            missed=best.missed + min(other.missed, later_slots),
            reports=(*best.reports, *other.reports),
            slots={name: (*best.slots.get(name, ()), *other.slots.get(name, ())) for name in {*best.slots, *other.slots}},
        )
    return best


def _ended_wall_s(report: Job | None) -> float:
    return 0.0 if report is None else report.ended_wall_s or 0.0
