"""Tests how remediations become specs for the decision core, and which ones are rejected."""

import pytest

from agent.configuration.loader import parse
from agent.configuration.references.remediation_references import limits_of, node_aliases, remediation_specs
from agent.policies.matchers import Matcher
from agent.policies.remediation import TARGET_NODE, Budget, Limits, Mode
from agent.toolkit.errors import ConfigurationError

FILE = """\
coordination: {local: {path: /c}}
nodes: {pg1: {}, edge1: {api: "127.0.0.1:8481"}}
checks:
  shop: {type: tcp, address: "127.0.0.1:1"}
  spare: {type: tcp, address: "127.0.0.1:2"}
  exporter: {type: systemd, unit: node-exporter.service}
alerts: {alertmanagers: ["http://192.0.2.11:9093"], mode: ask}
remediations:
  shop-hangs:
    matchers: [alertname=ShopDown, severity=~critical|page]
    node: edge1
    confirm: {shop: 2}
    only_while: [spare]
    steps: [{restart: {container: shop}}, {webhook: {url: "http://192.0.2.9/{node}"}}]
    mode: act
  exporter-failed:
    matchers: [alertname=UnitFailed]
    node: "{instance}"
    confirm: {exporter: there}
    steps: [{restart: {unit: node-exporter.service}}, {command: {run: [/usr/local/bin/tidy]}}]
"""


def test_remediations_are_converted_to_specs() -> None:
    configuration = parse(FILE, "f", {})
    exporter, shop = remediation_specs(configuration)
    assert (shop.name, shop.steps, shop.confirm, shop.only_while, shop.mode) == ("shop-hangs", 2, {"shop": 2}, ("spare",), Mode.ACT)
    assert shop.matchers[1] == Matcher("severity", "=~", "critical|page")
    assert (exporter.confirm, exporter.mode, exporter.budget) == ({"exporter": TARGET_NODE}, Mode.ASK, Budget(3, 86400.0))
    assert (shop.node, exporter.node) == ("edge1", "{instance}")
    assert limits_of(configuration) == Limits(600.0, 1, 1, Budget(6, 86400.0))


def test_alert_may_identify_a_node_by_any_of_its_addresses() -> None:
    nodes = 'pg1: {address: 192.0.2.11, api: "198.51.100.11:8480"}, edge1: {}'
    configuration = parse(FILE.replace('pg1: {}, edge1: {api: "127.0.0.1:8481"}', nodes), "f", {})
    assert node_aliases(configuration) == {"pg1": {"pg1", "192.0.2.11", "198.51.100.11"}, "edge1": {"edge1"}}


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        ("alertname=ShopDown", "ShopDown", "expected a matcher as in Alertmanager's routes"),
        ("node: edge1", "node: edge2", r"unknown node edge2 \(did you mean edge1\?\)"),
        ("node: edge1", 'node: "edge 1"', "expected a node, or"),
        ("confirm: {shop: 2}", "confirm: {shpo: 2}", r"unknown check shpo \(did you mean shop\?\)"),
        ("confirm: {shop: 2}", "confirm: {shop: 3}", "only 2 nodes run this check"),
        ("confirm: {shop: 2}", "confirm: {agent: 2}", "expected `there`, because"),
        ("confirm: {shop: 2}", "confirm: {shop: here}", "expected `there`"),
        ("confirm: {shop: 2}", "confirm: {}", "requires confirmation"),
        ("{container: shop}}", "{container: shop}, switchover: main}", "expected exactly one of restart, command"),
        ("{container: shop}", "{}", "expected container or unit"),
        ("/usr/local/bin/tidy", "tidy", "expected an absolute path"),
        ("{restart: {container: shop}}", "{switchover: main}", "unknown group main"),
        ('["http://192.0.2.11:9093"]', "[]", "at least one Alertmanager"),
        ("http://192.0.2.11:9093", "192.0.2.11:9093", "expected a URL"),
    ],
)
def test_invalid_remediation_is_rejected(old: str, new: str, sentence: str) -> None:
    with pytest.raises(ConfigurationError, match=sentence):
        parse(FILE.replace(old, new, 1), "f", {})
