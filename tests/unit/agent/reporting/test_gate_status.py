import pytest

from agent.coordination.health_report import ReportedCheck, ReportedCloudspace, ReportedPool
from agent.policies.gates import Component, ComponentHealth, GateSpec, Requirement, decide_gate
from agent.reporting.gate_status import gate_status, ha_status
from agent.reporting.status import CloudspacePlace, GateStatus, NeedStatus
from agent.toolkit.units import format_elapsed
from checks.base import Status
from tests.unit.agent.reporting.samples import NOW, WALL_S

NODES = ("n1", "n2", "n3")
GATE = GateSpec("ha", Requirement(2, (Component("east", ("n1",)), Component("west/main", NODES))), 60.0)
HEALTHY = ReportedCheck(Status.HEALTHY, 90, "it is ready")
DOWN = ReportedCheck(Status.UNHEALTHY, 30, "nobody answers")
IS_HEALTHY = {Status.HEALTHY: True, Status.DEGRADED: False, Status.UNHEALTHY: False}


def status(**west: ReportedCheck) -> GateStatus:
    checks = {"east": {"n1": HEALTHY}, "west/main": west}
    health = {
        need: {node: ComponentHealth(IS_HEALTHY.get(check.status), check.for_s) for node, check in reports.items()}
        for need, reports in checks.items()
    }
    return gate_status(GATE, decide_gate(GATE, health, None, NOW), checks, NOW, WALL_S)


def test_blocking_need_is_listed_first_with_its_age_and_next_step() -> None:
    closed = status(n1=DOWN, n2=DOWN, n3=HEALTHY)
    assert (closed.state, closed.since_wall_s, closed.sentence) == ("closed", WALL_S - 30, "west/main is unhealthy")
    assert closed.needs == (
        NeedStatus(
            "west/main",
            "not well",
            blocks=True,
            since_wall_s=WALL_S - 30,
            sentence="n1 and n2 report unhealthy: nobody answers",
            todo="To re-run the check on n1: quorate check west",
            suggests_rerun=True,
        ),
        NeedStatus("east", "well", blocks=False, since_wall_s=WALL_S - 90),
    )


def test_degraded_check_is_not_called_unhealthy() -> None:
    slow = ReportedCheck(Status.DEGRADED, 30, "it is slow")
    assert status(n1=slow, n2=slow).sentence == "west/main is degraded"
    assert status(n1=slow, n2=DOWN).sentence == "west/main is unhealthy"


def test_unreachable_nodes_are_named_in_an_unknown_gate() -> None:
    unknown = status(n2=HEALTHY)
    assert (unknown.state, unknown.is_open, unknown.needs[0].sentence) == ("unknown", False, "n1 is unreachable; n3 is unreachable")
    assert "n1 and n3" in unknown.needs[0].todo


def test_gate_reports_the_remaining_hold_time() -> None:
    recently_healthy = ReportedCheck(Status.HEALTHY, 18, "")
    holding = status(n1=HEALTHY, n2=recently_healthy)
    assert (holding.state, holding.opens_in_s) == ("closed", 42)
    assert "opens in 42 s" in holding.sentence
    opened = status(n1=HEALTHY, n2=HEALTHY)
    assert (opened.is_open, opened.since_wall_s, opened.sentence) == (True, WALL_S - 30, "all required checks are healthy")


@pytest.mark.parametrize(("seconds", "expected"), [(0.4, "0 s"), (119, "119 s"), (120, "2 min"), (7199, "120 min"), (7200, "2 h")])
def test_elapsed_time_is_formatted_in_a_suitable_unit(seconds: float, expected: str) -> None:
    assert format_elapsed(seconds) == expected


# ---------------------------------------------------------------------------------------------------- ha

TERMS = {"min_nodes": "4", "max_nodes": "25", "server class": "large", "bid": "0.04"}
EAST = ReportedCloudspace("runners", "dfw-1", 7, (ReportedPool("spare"), ReportedPool("main", TERMS)))


@pytest.mark.parametrize(
    ("secondary", "nodes", "differences"),
    [
        (ReportedCloudspace("r2", "ord-1", 5, (ReportedPool("second", TERMS),)), 5, ()),
        (
            ReportedCloudspace("r2", "ord-1", 9, (ReportedPool("second", {"min_nodes": "3", "max_nodes": "25", "bid": "0.06"}),)),
            7,
            ("min_nodes is 4 in runners and 3 in r2", "bid is 0.04 in runners and 0.06 in r2"),
        ),
        (ReportedCloudspace("r2", "ord-1", None, ()), None, ()),
        (None, None, ()),
    ],
)
def test_ha_status_compares_the_two_cloudspaces(
    secondary: ReportedCloudspace | None, nodes: int | None, differences: tuple[str, ...]
) -> None:
    ha = ha_status(EAST, secondary, ("main", "second"), enabled=True, gate_passed=True)
    assert (ha.effective_nodes_per_cloudspace, ha.differences) == (nodes, differences)
    assert ha.primary == CloudspacePlace("runners", "dfw-1", "main")
    pool = "second" if secondary is not None and secondary.pools else None
    assert ha.secondary == (CloudspacePlace() if secondary is None else CloudspacePlace("r2", "ord-1", pool))


def test_disabled_ha_shows_only_the_primary_cloudspace() -> None:
    ha = ha_status(EAST, EAST, (), enabled=False, gate_passed=True)
    assert (ha.secondary, ha.effective_nodes_per_cloudspace, ha.differences) == (None, 7, ())
    assert ha.summary == {"enabled": False, "primary": CloudspacePlace("runners", "dfw-1", "spare"), "secondary": None, "gate_passed": True}
