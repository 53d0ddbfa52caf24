from agent.coordination.coordinator import Snapshot
from agent.coordination.health_report import (
    NodeHealthReport,
    ReceivedHealthReport,
    ReportedCheck,
    ReportedCloudspace,
    ReportedPool,
    health_report_key,
    merge_reports,
)
from agent.coordination.values import decode, encode
from agent.decision.transaction import Entry
from agent.toolkit.instant import NANOSECONDS, Instant
from checks.base import Status


def at(second: int) -> Instant:
    return Instant(second * NANOSECONDS, second * NANOSECONDS)


def health_report(beat: int, incarnation: str = "life-1") -> NodeHealthReport:
    cloudspace = ReportedCloudspace("runners", "dfw-1", 4, (ReportedPool("main", {"bid": "0.04"}),))
    return NodeHealthReport(beat, incarnation, {"east/main": ReportedCheck(Status.HEALTHY, 7.5, "it is ready")}, {"east": cloudspace})


def snapshot(**by_node: NodeHealthReport | bytes) -> Snapshot:
    values = {node: value if isinstance(value, bytes) else encode(value) for node, value in by_node.items()}
    return Snapshot(9, {health_report_key(node): Entry(value, 9) for node, value in values.items()})


def test_health_report_round_trips() -> None:
    assert decode(NodeHealthReport, encode(health_report(3))) == health_report(3)


def test_report_has_a_receive_time_only_if_it_changed_while_being_watched() -> None:
    first = merge_reports(None, snapshot(n1=health_report(3)), at(1))
    assert first == {"n1": ReceivedHealthReport(health_report(3), None)}, "a report found by the first read may be arbitrarily old"
    assert merge_reports(first, snapshot(n1=health_report(3)), at(2)) == first
    later = merge_reports(first, snapshot(n1=health_report(4), n2=health_report(1)), at(3))
    assert later == {"n1": ReceivedHealthReport(health_report(4), at(3)), "n2": ReceivedHealthReport(health_report(1), at(3))}
    assert later["n1"].age_s(at(8)) == 5


def test_outdated_and_unreadable_reports_are_ignored_but_one_from_a_restarted_agent_is_accepted() -> None:
    before = merge_reports({}, snapshot(n1=health_report(4)), at(3))
    assert merge_reports(before, snapshot(n1=health_report(2)), at(9)) == before, "the store was restored to an earlier state"
    assert merge_reports(before, snapshot(n1=health_report(1, "life-2")), at(9))["n1"].received_at == at(9), "the agent restarted"
    assert merge_reports(before, snapshot(n1=b"{}"), at(9)) == {}, "the format is unreadable"
