from agent.coordination.health_report import NodeHealthReport, ReceivedHealthReport, ReportedCheck
from agent.reporting.other_nodes import with_report
from agent.reporting.status import OtherCheck, OtherNode
from checks.base import Status
from tests.unit.agent.reporting.samples import NOW


def test_health_report_is_ignored_unless_it_arrived_after_this_agent_started() -> None:
    full = ReportedCheck(Status.UNHEALTHY, 90.0, "it is full", "warning", ("disk_full",))
    report = NodeHealthReport(7, "life", ill={"disk": full}, healthy_checks=11, version="0.2.0")
    node = OtherNode("pg2", page="http://pg2/")
    assert with_report(node, ReceivedHealthReport(report, NOW.after(-3.0)), NOW) == OtherNode(
        "pg2", 3.0, "0.2.0", 11, (OtherCheck("disk", "unhealthy", 90.0, "it is full", "warning", ("disk_full",)),), "http://pg2/"
    )
    assert with_report(node, ReceivedHealthReport(report, None), NOW) == with_report(node, None, NOW) == node
