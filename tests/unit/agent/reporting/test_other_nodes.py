from __future__ import annotations

from agent.coordination.health_report import NodeHealthReport, ReceivedHealthReport, ReportedCheck
from agent.reporting.other_nodes import other_nodes
from agent.reporting.status import OtherCheck, OtherNode
from checks.base import Status
from tests.unit.agent.reporting.samples import NOW


def test_each_other_node_is_named_heard_or_not() -> None:
    said = NodeHealthReport(
        7, "life", ill={"disk": ReportedCheck(Status.UNHEALTHY, 90.0, "it is full")}, healthy_checks=11, version="0.2.0"
    )
    heard = {
        "pg2": ReceivedHealthReport(said, NOW.after(-3.0)),
        "pg3": ReceivedHealthReport(said, None),
        "stranger": ReceivedHealthReport(said, NOW),
    }
    pages = {name: f"http://{name}:8480/" for name in ("pg3", "pg2", "pg4")}
    assert other_nodes(pages, heard, NOW) == (
        OtherNode("pg2", 3.0, "0.2.0", 11, (OtherCheck("disk", "unhealthy", 90.0, "it is full"),), "http://pg2:8480/"),
        OtherNode("pg3", page="http://pg3:8480/"),
        OtherNode("pg4", page="http://pg4:8480/"),
    )
