import pytest

from agent.policies.alert_matching import match_alerts
from agent.policies.matchers import parse_matcher
from agent.policies.remediation import RemediationSpec

NODE_ADDRESSES = {
    "pg1": frozenset({"pg1", "192.0.2.11"}),
    "pg2": frozenset({"pg2", "2001:db8::2", "db.example.test"}),
    "edge1": frozenset({"edge1", "db.example.test"}),
}
FIXED_NODE = RemediationSpec("shop-hangs", (parse_matcher("alertname=ShopDown"),), 1, node="edge1")
NODE_FROM_LABEL = RemediationSpec("disk-full", (parse_matcher("alertname=DiskFull"),), 1, node="{instance}")


def test_fixed_node_is_targeted_once_however_many_alerts_match() -> None:
    calls = match_alerts(
        [FIXED_NODE, NODE_FROM_LABEL],
        NODE_ADDRESSES,
        [{"alertname": "ShopDown", "replica": "a"}, {"alertname": "ShopDown"}, {"alertname": "Other"}],
    )
    assert (dict(calls.wanted), calls.lost, calls.nodes) == ({("shop-hangs", "edge1"): "ShopDown"}, (), {"edge1"})


@pytest.mark.parametrize(
    ("instance", "node"),
    [
        ("pg1", "pg1"),
        ("PG1:9100", "pg1"),
        ("192.0.2.11:9100", "pg1"),
        ("192.0.2.11", "pg1"),
        ("[2001:DB8:0::2]:9100", "pg2"),
        ("2001:db8::2", "pg2"),
    ],
)
def test_label_identifies_a_node_by_name_or_address(instance: str, node: str) -> None:
    calls = match_alerts([NODE_FROM_LABEL], NODE_ADDRESSES, [{"alertname": "DiskFull", "instance": instance}])
    assert calls.nodes == {node}


@pytest.mark.parametrize(
    ("labels", "fragment"),
    [
        ({}, "(empty) matches no node"),
        ({"instance": "pg1.example.test:9100"}, "matches no node"),
        ({"instance": "db.example.test:9100"}, "both edge1 and pg2"),
    ],
)
def test_label_that_matches_no_node_or_two_triggers_nothing(labels: dict[str, str], fragment: str) -> None:
    calls = match_alerts([NODE_FROM_LABEL], NODE_ADDRESSES, [{"alertname": "DiskFull", **labels}])
    assert not calls.wanted
    assert fragment in calls.lost[0]


def test_alert_text_is_reduced_to_one_printable_line() -> None:
    hostile = "Shop\x1b[2J\nDown"
    calls = match_alerts([RemediationSpec("any", (), 1, node="edge1"), NODE_FROM_LABEL], NODE_ADDRESSES, [{"alertname": hostile}])
    assert calls.wanted["any", "edge1"] == "Shop [2J Down"
    unmatched = match_alerts(
        [RemediationSpec("any", (), 1, node="{instance}")], NODE_ADDRESSES, [{"alertname": "A", "instance": "\x1b]0;x\x07"}]
    ).lost
    assert all(sentence.isprintable() for sentence in unmatched)
