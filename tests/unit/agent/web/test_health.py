from dataclasses import replace

import pytest

from agent.decision.situation import SentinelSituation, Situation
from agent.reporting.status import StatusDocument
from agent.web.health import ALL, LEADERSHIP_PART, SITUATIONS_BY_STATUS, health_of
from checks.base import Status
from tests.unit.agent.reporting.samples import check_status, document


def with_checks(*statuses: str) -> StatusDocument:
    return replace(document(), groups=(), checks=tuple(check_status(f"c{n}", status=s) for n, s in enumerate(statuses)))


def with_situation(situation: str, *blocking: str) -> StatusDocument:
    group = replace(document().groups[0], situation=situation, failover_possible=not blocking, blocking=blocking)
    return replace(document(), checks=(), groups=(group,))


def status_of(document: StatusDocument, part: str = ALL) -> Status:
    health = health_of(document, part)
    assert health is not None
    return health.status


@pytest.mark.parametrize(
    ("statuses", "expected"),
    [
        ([], Status.HEALTHY),
        (["healthy", "healthy"], Status.HEALTHY),
        (["healthy", "unknown"], Status.DEGRADED),
        (["degraded", "unknown"], Status.DEGRADED),
        (["unknown", "unhealthy"], Status.UNHEALTHY),
        (["what a newer agent says"], Status.DEGRADED),
    ],
)
def test_health_is_the_worst_status_and_unknown_counts_as_degraded(statuses: list[str], expected: Status) -> None:
    assert status_of(with_checks(*statuses)) is expected


def test_every_state_maps_to_a_health_status() -> None:
    pairs = [(situation, status) for status, situations in SITUATIONS_BY_STATUS.items() for situation in situations]
    assert sorted(situation.value for situation, _ in pairs) == sorted([*Situation, *SentinelSituation])
    for situation, status in pairs:
        assert status_of(with_situation(situation.value), LEADERSHIP_PART) is status


def test_impossible_failover_is_degraded_with_its_reason() -> None:
    health = health_of(with_situation("leading", "the group is paused"), LEADERSHIP_PART)
    assert health is not None
    assert health.status is Status.DEGRADED
    assert "not possible: the group is paused" in health.checks[0].sentence
    assert status_of(with_situation("crashed", "nobody"), LEADERSHIP_PART) is Status.UNHEALTHY


def test_component_health_includes_only_its_own_checks() -> None:
    database = health_of(document(), "database")
    leadership = health_of(document(), LEADERSHIP_PART)
    assert database is not None
    assert leadership is not None
    assert [item.name for item in database.checks] == ["pg-alive"]
    assert [item.name for item in leadership.checks] == ["pg-main"]


def test_check_belongs_to_the_component_that_its_type_declares() -> None:
    checks = tuple(check_status(part, status="unhealthy", part=part) for part in ("storage", "redis"))
    health = health_of(replace(document(), groups=(), checks=checks), "storage")
    assert health is not None
    assert ([item.name for item in health.checks], health.status) == (["storage"], Status.UNHEALTHY)


def test_unconfigured_component_has_no_health_but_the_overall_health_exists() -> None:
    empty = replace(document(), checks=(), groups=())
    assert health_of(empty, "database") is None
    assert health_of(empty, LEADERSHIP_PART) is None
    assert status_of(empty) is Status.HEALTHY


def test_health_can_be_filtered_by_check_type() -> None:
    checks = (check_status("db", kind="postgres", part="database"), check_status("shop", kind="http", part=""))
    by_type = {part: health_of(replace(document(), checks=checks), part) for part in ("postgres", "http", "tcp")}
    assert {part: health and [item.name for item in health.checks] for part, health in by_type.items()} == {
        "postgres": ["db"],
        "http": ["shop"],
        "tcp": None,
    }
