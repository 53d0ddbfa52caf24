from __future__ import annotations

import pytest

from agent.coordination.health_report import ReportedCheck, ReportedCloudspace, ReportedPool
from agent.policies.gates import Component, ComponentHealth, GateSpec, Requirement, decide_gate
from agent.reporting.gate_status import gate_status, ha_status
from agent.reporting.status import CloudspacePlace, GateStatus, NeedStatus, format_elapsed
from checks.base import Status
from tests.unit.agent.reporting.samples import NOW, WALL_S

NODES = ("n1", "n2", "n3")
GATE = GateSpec("ha", Requirement(2, (Component("east", ("n1",)), Component("west/main", NODES))), 60.0)
WELL = ReportedCheck(Status.HEALTHY, 90, "it is ready")
DOWN = ReportedCheck(Status.UNHEALTHY, 30, "nobody answers")
JUDGED = {Status.HEALTHY: True, Status.UNHEALTHY: False}


def status(**west: ReportedCheck) -> GateStatus:
    checks = {"east": {"n1": WELL}, "west/main": west}
    said = {
        need: {node: ComponentHealth(JUDGED.get(check.status), check.for_s) for node, check in of.items()} for need, of in checks.items()
    }
    return gate_status(GATE, decide_gate(GATE, said, None, NOW), checks, NOW, WALL_S)


def test_what_blocks_stands_first_with_since_when_and_what_to_do() -> None:
    closed = status(n1=DOWN, n2=DOWN, n3=WELL)
    assert (closed.state, closed.since_wall_s, closed.sentence) == ("closed", WALL_S - 30, "west/main is unhealthy")
    assert closed.needs == (
        NeedStatus(
            "west/main",
            "not well",
            blocks=True,
            since_wall_s=WALL_S - 30,
            sentence="n1 reports unhealthy: nobody answers; n2 reports unhealthy: nobody answers",
            todo="To re-run the check on n1: quorate check west",
            suggests_rerun=True,
        ),
        NeedStatus("east", "well", blocks=False, since_wall_s=WALL_S - 90),
    )


def test_who_is_silent_is_named() -> None:
    unknown = status(n2=WELL)
    assert (unknown.state, unknown.is_open, unknown.needs[0].sentence) == ("unknown", False, "n1 is unreachable; n3 is unreachable")
    assert "n1 and n3" in unknown.needs[0].todo


def test_the_hold_is_told() -> None:
    young = ReportedCheck(Status.HEALTHY, 18, "")
    holds = status(n1=WELL, n2=young)
    assert (holds.state, holds.opens_in_s) == ("closed", 42)
    assert "opens in 42 s" in holds.sentence
    opened = status(n1=WELL, n2=WELL)
    assert (opened.is_open, opened.since_wall_s, opened.sentence) == (True, WALL_S - 30, "all required checks are healthy")


@pytest.mark.parametrize(("seconds", "said"), [(0.4, "0 s"), (119, "119 s"), (120, "2 min"), (7199, "120 min"), (7200, "2 h")])
def test_a_time_as_people_say_it(seconds: float, said: str) -> None:
    assert format_elapsed(seconds) == said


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
def test_two_cloudspaces_beside_each_other(secondary: ReportedCloudspace | None, nodes: int | None, differences: tuple[str, ...]) -> None:
    ha = ha_status(EAST, secondary, ("main", "second"), enabled=True, gate_passed=True)
    assert (ha.effective_nodes_per_cloudspace, ha.differences) == (nodes, differences)
    assert ha.primary == CloudspacePlace("runners", "dfw-1", "main")
    pool = "second" if secondary is not None and secondary.pools else None
    assert ha.secondary == (CloudspacePlace() if secondary is None else CloudspacePlace("r2", "ord-1", pool))


def test_without_ha_there_is_one() -> None:
    ha = ha_status(EAST, EAST, (), enabled=False, gate_passed=True)
    assert (ha.secondary, ha.effective_nodes_per_cloudspace, ha.differences) == (None, 7, ())
    assert ha.summary == {"enabled": False, "primary": CloudspacePlace("runners", "dfw-1", "spare"), "secondary": None, "gate_passed": True}
