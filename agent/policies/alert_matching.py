"""Matches firing alerts to remediations and their target nodes. Pure.

If a label matches no node, or more than one, nothing is done: a guess could restart a healthy service.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_address

from agent.policies.matchers import match_all
from agent.policies.remediation import RemediationSpec
from agent.toolkit.text import single_line


@dataclass(frozen=True, slots=True)
class MatchedAlerts:
    """The result of matching alerts.

    `triggers` has the name of the triggering alert for each (remediation, node). `problems` explains why some alerts trigger nothing.
    """

    wanted: Mapping[tuple[str, str], str]
    lost: tuple[str, ...] = ()

    @property
    def nodes(self) -> frozenset[str]:
        """Return all nodes for which a remediation is triggered."""
        return frozenset(node for _, node in self.wanted)


def match_alerts(
    specs: Iterable[RemediationSpec], node_aliases: Mapping[str, frozenset[str]], alerts: Iterable[Mapping[str, str]]
) -> MatchedAlerts:
    """Match the labels of firing alerts to remediations. `node_aliases` has the names and addresses of each node."""
    triggers: dict[tuple[str, str], str] = {}
    problems: dict[str, None] = {}
    remediations = tuple(specs)
    for labels in alerts:
        alert = alert_name(labels)
        for spec in remediations:
            if not match_all(spec.matchers, labels):
                continue
            nodes = _target_nodes(spec.node, node_aliases, labels)
            if len(nodes) == 1:
                triggers.setdefault((spec.name, nodes[0]), alert)
            else:
                problems[_no_target_text(alert, spec, labels, nodes)] = None
    return MatchedAlerts(triggers, tuple(problems))


def _target_nodes(node_setting: str, node_aliases: Mapping[str, frozenset[str]], labels: Mapping[str, str]) -> tuple[str, ...]:
    if not node_setting.startswith("{"):
        return (node_setting,)
    host = _host(labels.get(node_setting[1:-1], ""))
    return tuple(node for node, names in sorted(node_aliases.items()) if host in {_normalise(name) for name in names})


def _no_target_text(alert: str, spec: RemediationSpec, labels: Mapping[str, str], nodes: tuple[str, ...]) -> str:
    label = spec.node[1:-1]
    problem = f"matches both {' and '.join(nodes)}" if nodes else "matches no node name or address"
    return f"{spec.name} was not started for {alert} because its label {label} ({single_line(labels.get(label, '')) or 'empty'}) {problem}"


def alert_name(labels: Mapping[str, str]) -> str:
    """Return the alert's name, cleaned for display."""
    return single_line(labels.get("alertname", "an alert"))


def _host(value: str) -> str:
    """Return the normalised host, without the port that Prometheus adds."""
    if value.startswith("["):
        return _normalise(value[1:].partition("]")[0])
    return _normalise(value.partition(":")[0] if value.count(":") == 1 else value)


def _normalise(name: str) -> str:
    """Return the canonical spelling of an IP address or a host name."""
    try:
        return ip_address(name).compressed
    except ValueError:
        return name.lower().rstrip(".")
