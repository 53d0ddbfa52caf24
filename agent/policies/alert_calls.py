"""Matches firing alerts to remediations and their target nodes. Pure.

If a label matches no node, or more than one, nothing is done: a guess could restart a healthy service.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_address

from agent.policies.matchers import match_all
from agent.policies.remediation import RemediationSpec
from agent.toolkit.words import clean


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


def calls_of(specs: Iterable[RemediationSpec], places: Mapping[str, frozenset[str]], alerts: Iterable[Mapping[str, str]]) -> MatchedAlerts:
    """Match the labels of firing alerts to remediations. `node_aliases` has the names and addresses of each node."""
    wanted: dict[tuple[str, str], str] = {}
    lost: dict[str, None] = {}
    remediations = tuple(specs)
    for labels in alerts:
        alert = shown(labels)
        for spec in remediations:
            if not match_all(spec.matchers, labels):
                continue
            nodes = _nodes(spec.node, places, labels)
            if len(nodes) == 1:
                wanted.setdefault((spec.name, nodes[0]), alert)
            else:
                lost[_why_lost(alert, spec, labels, nodes)] = None
    return MatchedAlerts(wanted, tuple(lost))


def _nodes(given: str, places: Mapping[str, frozenset[str]], labels: Mapping[str, str]) -> tuple[str, ...]:
    if not given.startswith("{"):
        return (given,)
    host = _host(labels.get(given[1:-1], ""))
    return tuple(node for node, names in sorted(places.items()) if host in {_plain(name) for name in names})


def _why_lost(alert: str, spec: RemediationSpec, labels: Mapping[str, str], nodes: tuple[str, ...]) -> str:
    label = spec.node[1:-1]
    meant = f"matches both {' and '.join(nodes)}" if nodes else "matches no node name or address"
    return f"{spec.name} was not started for {alert} because its label {label} ({clean(labels.get(label, '')) or 'empty'}) {meant}"


def shown(labels: Mapping[str, str]) -> str:
    """Return the alert's name, cleaned for display."""
    return clean(labels.get("alertname", "an alert"))


def _host(value: str) -> str:
    """Return the normalised host, without the port that Prometheus adds."""
    if value.startswith("["):
        return _plain(value[1:].partition("]")[0])
    return _plain(value.partition(":")[0] if value.count(":") == 1 else value)


def _plain(name: str) -> str:
    """Return the canonical spelling of an IP address or a host name."""
    try:
        return ip_address(name).compressed
    except ValueError:
        return name.lower().rstrip(".")
