from __future__ import annotations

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


def bulletin(beat: int, life: str = "life-1") -> NodeHealthReport:
    cloudspace = ReportedCloudspace("runners", "dfw-1", 4, (ReportedPool("main", {"bid": "0.04"}),))
    return NodeHealthReport(beat, life, {"east/main": ReportedCheck(Status.HEALTHY, 7.5, "it is ready")}, {"east": cloudspace})


def snapshot(**by_node: NodeHealthReport | bytes) -> Snapshot:
    values = {node: value if isinstance(value, bytes) else encode(value) for node, value in by_node.items()}
    return Snapshot(9, {health_report_key(node): Entry(value, 9) for node, value in values.items()})


def test_a_bulletin_is_read_as_it_was_written() -> None:
    assert decode(NodeHealthReport, encode(bulletin(3))) == bulletin(3)


def test_only_who_speaks_while_it_is_listened_to_is_heard() -> None:
    first = merge_reports(None, snapshot(n1=bulletin(3)), at(1))
    assert first == {"n1": ReceivedHealthReport(bulletin(3), None)}, "a report found by the first read may be arbitrarily old"
    assert merge_reports(first, snapshot(n1=bulletin(3)), at(2)) == first
    later = merge_reports(first, snapshot(n1=bulletin(4), n2=bulletin(1)), at(3))
    assert later == {"n1": ReceivedHealthReport(bulletin(4), at(3)), "n2": ReceivedHealthReport(bulletin(1), at(3))}
    assert later["n1"].age_s(at(8)) == 5


def test_what_comes_late_says_nothing() -> None:
    before = merge_reports({}, snapshot(n1=bulletin(4)), at(3))
    assert merge_reports(before, snapshot(n1=bulletin(2)), at(9)) == before, "the store was restored to an earlier state"
    assert merge_reports(before, snapshot(n1=bulletin(1, "life-2")), at(9))["n1"].received_at == at(9), "the agent restarted"
    assert merge_reports(before, snapshot(n1=b"{}"), at(9)) == {}, "the format is unreadable"
