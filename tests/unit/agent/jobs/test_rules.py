from dataclasses import replace

import pytest

from agent.jobs import rules
from agent.jobs.record import Job, Placement, Runner, Step, Summary
from agent.reporting.job_status import JobOutcome

LOCAL_RUNNER = Runner("a", "2")
OTHER_RUNNER = Runner("b", "1")
UNDO = Step("undo", "undo", Placement.ANY, 10)


def job(place: str = Placement.ANY, *, once: bool = False, no_return: bool = False, **fields: object) -> Job:
    steps = (Step("first", "first", Placement.ANY, 10), Step("second", "second", place, 10, once=once, no_return=no_return))
    return replace(Job("1", "g", "trial", "ann", "", 0.0, steps=steps, undo=(UNDO,), step=1), **fields)


@pytest.mark.parametrize(
    ("before", "observed", "after"),
    [
        (job(), {}, (LOCAL_RUNNER, "second", None)),
        (job(), {"knows_step": False}, None),
        (job(Placement.MEMBER), {}, None),
        (job(Placement.MEMBER), {"is_member": True}, (LOCAL_RUNNER, "second", None)),
        (job(Placement.LEADER), {"is_member": True}, None),
        (job(Placement.LEADER), {"is_leader": True}, (LOCAL_RUNNER, "second", None)),
        (job("a"), {}, (LOCAL_RUNNER, "second", None)),
        (job("b"), {"unchanged_s": 14.9}, None),
        (job("b"), {"unchanged_s": 15}, (None, "undo", "failed")),
        (job("b", no_return=True), {"unchanged_s": 15}, (None, "undo", "failed")),
        (job("b", no_return=True, attempt=1), {"unchanged_s": 15}, (None, None, "failed")),
        (job(runner=OTHER_RUNNER, attempt=1), {"unchanged_s": 9.9}, None),
        (job(runner=OTHER_RUNNER, attempt=2), {"unchanged_s": 10}, (None, "second", None)),
        (job(runner=OTHER_RUNNER, attempt=3), {"unchanged_s": 10}, (None, "undo", "failed")),
        (job(runner=OTHER_RUNNER, attempt=1, once=True), {"unchanged_s": 10}, (None, "undo", "undecided")),
        (job(runner=Runner("a", "1"), attempt=1), {}, (None, "second", None)),
        (job(aborted_by="bob", runner=OTHER_RUNNER), {}, None),
        (job(aborted_by="bob", no_return=True), {}, (None, "undo", "aborted")),
        (job(aborted_by="bob", step=0), {}, (None, None, "aborted")),
        (job(aborted_by="bob", step=0, outcome=JobOutcome.ABORTED), {}, (LOCAL_RUNNER, "undo", "aborted")),
        (job(aborted_by="bob", step=2), {}, (None, None, "succeeded")),
        (job(), {"knows_subject": False, "unchanged_s": 59}, None),
        (job(), {"knows_subject": False, "unchanged_s": 60}, (None, None, "aborted")),
    ],
)
def test_agent_advances_the_job_record_according_to_what_it_observes(before: Job, observed: dict, after: tuple | None) -> None:
    changed = rules.next_record(before, rules.Observer(LOCAL_RUNNER, 5.0, **{"unchanged_s": 0.0, "knows_step": True, **observed}))
    assert (changed and (changed.runner, changed.current_step and changed.current_step.name, changed.outcome)) == after


def test_failed_undo_keeps_the_jobs_original_outcome_and_reports_both_errors() -> None:
    refused = rules.failed(job(schedule="daily"), JobOutcome.REFUSED, "one", "a", 0)
    changed = rules.failed(refused, JobOutcome.FAILED, "two", "a", 0)
    assert (changed.outcome, changed.current_step, "one" in changed.sentence, "two" in changed.sentence) == ("skipped", None, True, True)


def test_newest_success_is_kept_when_old_reports_are_pruned() -> None:
    summary, deleted = rules.with_report(Summary(), job(identity="good", outcome=JobOutcome.SUCCEEDED, ended_wall_s=7.0))
    for number in range(102):
        outcome = JobOutcome.SKIPPED if number else JobOutcome.FAILED
        summary, surplus = rules.with_report(summary, job(identity=str(number), outcome=outcome, schedule="daily"))
        deleted += surplus
    assert (deleted, summary.reports[:2], len(summary.reports)) == (("0", "1"), ("good", "2"), 101)
    assert (summary.last.identity, summary.success_wall_s, summary.missed, summary.has_failed) == ("0", 7.0, 102, True)
    summary, deleted = rules.with_report(summary, job(identity="new", outcome=JobOutcome.SUCCEEDED))
    assert (deleted, summary.missed, summary.has_failed) == (("good", "2"), 0, False)


@pytest.mark.parametrize(
    ("before", "site", "aborted_by"),
    [
        (job(), "west", "the move to site west"),
        (job(), "", ""),
        (job(moves_group=True), "west", ""),
        (job(no_return=True, attempt=1), "west", ""),
        (job(aborted_by="bob"), "west", "bob"),
        (job(outcome=JobOutcome.FAILED, step=0), "west", ""),
    ],
)
def test_a_move_to_the_other_site_aborts_a_job_that_can_be_undone(before: Job, site: str, aborted_by: str) -> None:
    assert rules.after_move(before, site) == replace(before, aborted_by=aborted_by)


@pytest.mark.parametrize(("success_wall_s", "has_failed", "missed"), [(150.0, True, 2), (250.0, True, 1), (350.0, False, 0)])
def test_successful_job_in_one_site_clears_only_earlier_failures_in_the_other_site(
    success_wall_s: float, missed: int, *, has_failed: bool
) -> None:
    failure = job(identity="e", ended_wall_s=310.0)
    success = job(identity="w", ended_wall_s=success_wall_s)
    east = Summary(failure, "old", 110.0, has_failed=True, missed=2, slots={"hourly": (100, 200, 300)})
    west = Summary(success, "w", success_wall_s, slots={"hourly": (140,)})
    for summaries in ([east, west], [west, east]):
        merged = rules.merge_summaries(summaries)
        assert (merged.success_identity, merged.has_failed, merged.missed) == ("w", has_failed, missed)
        assert (merged.last, sorted(merged.slots["hourly"])) == (failure if has_failed else success, [100, 140, 200, 300])
