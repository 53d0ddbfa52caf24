from dataclasses import replace

import pytest

from agent.decision.severity import SKIPPED
from agent.reporting.check_verdicts import check_verdicts
from agent.reporting.status import Level, OtherCheck, OtherNode
from tests.unit.agent.reporting.samples import check_status, document, gate_closed


def check(name="web", status="healthy", severity="critical", kind="http", **changes):
    return replace(check_status(name, kind, status), severity=severity, **changes)


def verdicts(*checks, others=(), gates=()):
    return check_verdicts(replace(document(), groups=(), checks=checks, others=others, gates=gates))


def levels(*checks, **kwargs):
    return [verdict.level for verdict in verdicts(*checks, **kwargs)]


@pytest.mark.parametrize(
    ("severity", "expected"),
    [
        ("critical", (Level.BAD, Level.FAIR, Level.UNKNOWN)),
        ("warning", (Level.FAIR, Level.FAIR, Level.UNKNOWN)),
        ("", (Level.FAIR, Level.FAIR, Level.UNKNOWN)),
        ("info", (Level.GOOD, Level.GOOD, Level.GOOD)),
    ],
)
def test_the_level_follows_status_and_severity(severity, expected) -> None:
    assert tuple(verdicts(check(status=status, severity=severity))[0].level for status in ("unhealthy", "degraded", "unknown")) == expected


def test_problems_are_listed_most_urgent_first() -> None:
    skipped = check("d", "unknown", causes=(SKIPPED,))
    result = verdicts(check("a", "degraded"), check("b"), check("c", "unhealthy"), skipped, gates=(gate_closed(),))
    assert [(verdict.level, verdict.step.command) for verdict in result] == [
        (Level.BAD, "quorate check c"),
        (Level.FAIR, "quorate check a"),
        (Level.FAIR, f"quorate gate {gate_closed().name}"),
    ]


def test_a_check_has_its_worst_status_on_any_node_that_still_reports() -> None:
    other = OtherNode("pg2", 1.0, checks=(OtherCheck("web", "unhealthy", 9.0, "refused", "critical"),), configured_checks=1)
    (result,) = verdicts(check(status="degraded"), others=(other,))
    assert (result.level, result.why) == (Level.BAD, "refused")
    (result,) = verdicts(check(), others=(replace(other, silent_s=20.0),))
    assert (result.level, result.step.command) == (Level.FAIR, "systemctl start quorate-agent")
    assert levels(check(), others=(replace(other, silent_s=20.0, configured_checks=0),)) == [Level.GOOD]


def test_checks_that_have_not_run_are_not_reported_as_healthy() -> None:
    new = check("new", "unknown", last_run_wall_s=None)
    assert (levels(), levels(new), levels(new, check())) == ([], [Level.UNKNOWN], [Level.GOOD])


def test_losing_every_cloudspace_is_critical() -> None:
    east, west = (check(name, "unhealthy", "warning", "cloudspace") for name in ("east", "west"))
    assert levels(east, replace(west, status="healthy")) == [Level.FAIR]
    assert levels(east, west) == [Level.BAD, Level.BAD]
