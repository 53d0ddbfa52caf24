from dataclasses import replace
from datetime import datetime

import pytest

from agent.decision.event_kind import ConditionKind
from agent.jobs.backups.verdict import Evidence, abridged, assess, in_effect_since, overdue_before_wall_s, with_overdue
from agent.jobs.schedules import Schedule
from agent.notifications.conditions import alert_conditions
from agent.reporting.backup_status import BackupEntry, BackupStatus, RepositoryStatus, TimeRange
from agent.reporting.check_verdicts import check_verdicts
from agent.reporting.job_status import JobStatus
from agent.reporting.status import Level
from tests.unit.agent.reporting.samples import document

GOOD = BackupEntry("good", "full", 10, 20)
UNUSABLE = BackupEntry("unusable", "full", 30, 40, problem="its WAL is missing", is_usable=False)
HEALTHY = RepositoryStatus(1, (GOOD,), (TimeRange(20, 90),))
BACKUP_JOB = JobStatus("3f9a71c0", "main", "backup", "the schedule", "", 0.0, "copying")
EVERY_MINUTE = Schedule("main", "backup", "* * * * *", "UTC")


@pytest.mark.parametrize(
    ("repository", "evidence", "expected"),
    [
        ({}, {}, "healthy"),
        ({"holes": (TimeRange(1, 2),), "backups": (GOOD, UNUSABLE)}, {"archive_lag_s": 300}, "healthy"),
        ({}, {"archive_lag_s": 301}, "unhealthy"),
        ({}, {"unread": (2,)}, "unknown"),
        ({}, {"unread": (2,), "member_problems": {"pg2": "no archive_command"}}, "degraded"),
        ({}, {"problem": "no configuration file"}, "unhealthy"),
        ({"backups": (UNUSABLE,)}, {}, "unhealthy"),
        ({"backups": (replace(GOOD, problem="damaged"),)}, {}, "degraded"),
        ({"is_overdue": True}, {}, "unhealthy"),
        ({"is_broken": True}, {}, "unhealthy"),
        ({"is_broken": True}, {"repairing": frozenset({1})}, "degraded"),
        ({"is_broken": True, "problem": "another cluster"}, {"repairing": frozenset({1})}, "unhealthy"),
        ({"problem": "unreachable"}, {}, "degraded"),
        ({"problem": "unreachable", "is_overdue": True}, {}, "unhealthy"),
        ({"problem": "unreachable", "backups": ()}, {}, "unhealthy"),
        ({"problem": "no stanza", "backups": ()}, {"new_for_s": {1: 3599}, "archive_lag_s": 301}, "degraded"),
        ({"problem": "no stanza", "backups": ()}, {"new_for_s": {1: 3600}}, "unhealthy"),
        ({"problem": "another cluster", "is_broken": True, "backups": ()}, {"new_for_s": {1: 0}}, "unhealthy"),
        ({"backups": ()}, {"new_for_s": {1: 0}}, "degraded"),
        ({"backups": ()}, {"new_for_s": {1: 0}, "archive_lag_s": 301}, "unhealthy"),
        ({"backups": ()}, {"new_for_s": {1: 3600}}, "unhealthy"),
        ({"backups": ()}, {"new_for_s": {1: 3600}, "job": BACKUP_JOB}, "degraded"),
        ({"backups": ()}, {"new_for_s": {1: 86400}, "job": BACKUP_JOB}, "unhealthy"),
        ({"warning": "a foreign timeline"}, {}, "degraded"),
    ],
)
def test_backup_check_status_follows_from_repositories_and_archiving(repository, evidence, expected):
    assert assess(Evidence("main", "pg1", 300, (replace(HEALTHY, **repository),), **evidence))[0] == expected


@pytest.mark.parametrize(
    ("crons", "now", "expected"),
    [
        (("0 1 * * 0", "0 1 * * 1-6"), "2027-01-04T00:59Z", "2027-01-02T01:00Z"),
        (("0 1 * * 0", "0 1 * * 1-6"), "2027-01-04T01:00Z", "2027-01-03T01:00Z"),
        (("0 1 * * *", "0 1 * * 1"), "2027-01-04T02:00Z", "2027-01-03T01:00Z"),
        ((), "2027-01-04T02:00Z", "1970-01-01T00:00Z"),
    ],
)
def test_backup_is_overdue_after_two_scheduled_times_without_a_newer_one(crons, now, expected):
    schedules = [Schedule("main", "backup", cron, "UTC") for cron in crons]
    assert overdue_before_wall_s(schedules, datetime.fromisoformat(now).timestamp(), {}) == datetime.fromisoformat(expected).timestamp()


def test_repository_summary_keeps_the_newest_usable_backup_and_the_earliest_restorable_time():
    summary = abridged(RepositoryStatus(1, (GOOD, *[UNUSABLE] * 50), tuple(TimeRange(n, n) for n in range(700))))
    assert (len(summary.backups), summary.newest) == (6, GOOD)
    assert [period.from_wall_s for period in summary.restorable] == [0, *range(691, 700)]


@pytest.mark.parametrize(
    ("status", "levels", "is_unhealthy"),
    [("healthy", [], False), ("degraded", [Level.FAIR], True), ("unhealthy", [Level.BAD], True), ("unknown", [Level.UNKNOWN], None)],
)
def test_backup_status_appears_in_verdicts_and_notifications(status, levels, is_unhealthy):
    status_document = replace(
        document(), checks=(), gates=(), others=(), backups=(BackupStatus("main", "pgBackRest", "pg1", 0, status, "why"),)
    )
    assert [verdict.level for verdict in check_verdicts(status_document)] == levels
    assert [
        (condition.subject, condition.is_failing)
        for condition in alert_conditions(status_document, {})
        if condition.event is ConditionKind.CHECK
    ] == [("main-backup", is_unhealthy)]


@pytest.mark.parametrize(
    ("backups", "now_s", "changed_s", "was_overdue", "expected"),
    [
        ((GOOD,), 119, 0, False, False),
        ((GOOD,), 120, 0, False, True),
        ((GOOD, replace(UNUSABLE, ended_wall_s=100)), 120, 0, False, True),
        ((), 120, 0, False, False),
        pytest.param((GOOD,), 719, 601, False, False, id="one time since the change"),
        pytest.param((GOOD,), 720, 601, False, True, id="two times since the change"),
        pytest.param((GOOD,), 601, 601, True, True, id="overdue before the change"),
    ],
)
def test_repository_is_overdue_if_two_times_of_the_schedule_in_effect_have_passed(backups, now_s, changed_s, was_overdue, expected):
    since = {EVERY_MINUTE.name: changed_s}
    assert with_overdue(replace(HEALTHY, backups=backups), [EVERY_MINUTE], now_s, since, was_overdue=was_overdue).is_overdue is expected


def test_a_new_repository_does_not_excuse_archiving_that_has_worked():
    repositories = (HEALTHY, RepositoryStatus(2, problem="no stanza"))
    assert [assess(Evidence("main", "pg1", 300, repositories, archive_lag_s=lag_s, new_for_s={2: 0}))[0] for lag_s in (0, 301)] == [
        "degraded",
        "unhealthy",
    ]


def test_a_repository_that_has_had_a_backup_is_never_new_again():
    empty = RepositoryStatus(1)
    since = in_effect_since({"a former schedule": 5}, [EVERY_MINUTE], [empty], 10)
    assert in_effect_since(since, [EVERY_MINUTE], [empty], 20) == {"1": 10, EVERY_MINUTE.name: 10}
    for repositories in ([HEALTHY], [], [empty]):
        since = in_effect_since(since, [], repositories, 30)
    assert since == {"1": 0}


def test_advice_names_the_open_job_instead_of_a_command_that_it_would_refuse():
    _, sentence = assess(Evidence("main", "pg1", 300, (replace(HEALTHY, is_overdue=True),), job=BACKUP_JOB))
    assert sentence.endswith("missing; backup 3f9a71c0 is still running, see: quorate job show 3f9a71c0")
