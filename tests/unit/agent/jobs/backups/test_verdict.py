from __future__ import annotations

from dataclasses import replace
from datetime import datetime

import pytest

from agent.decision.event_kind import ConditionKind
from agent.jobs.backups.verdict import Evidence, abridged, assess, overdue_before_wall_s, with_overdue
from agent.jobs.schedules import Schedule
from agent.notifications.conditions import alert_conditions
from agent.reporting.backup_status import BackupEntry, BackupStatus, RepositoryStatus, TimeRange
from agent.reporting.check_verdicts import check_verdicts
from agent.reporting.status import Level
from tests.unit.agent.reporting.samples import document

GOOD = BackupEntry("good", "full", 10, 20)
UNUSABLE = BackupEntry("unusable", "full", 30, 40, problem="its WAL is missing", is_usable=False)
HEALTHY = RepositoryStatus(1, (GOOD,), (TimeRange(20, 90),))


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
    assert overdue_before_wall_s(schedules, datetime.fromisoformat(now).timestamp()) == datetime.fromisoformat(expected).timestamp()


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
    ("backups", "due_wall_s", "expected"), [((GOOD,), 20, False), ((GOOD,), 21, True), ((GOOD, UNUSABLE), 21, True), ((), 21, False)]
)
def test_repository_is_overdue_if_its_newest_usable_backup_ended_before_the_due_time(backups, due_wall_s, expected):
    assert with_overdue(replace(HEALTHY, backups=backups), due_wall_s).is_overdue is expected
