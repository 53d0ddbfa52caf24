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
    """The matches. `wanted`: the triggering alert's name, by remediation and node. `lost`: why some alerts trigger nothing."""

    wanted: Mapping[tuple[str, str], str]
    lost: tuple[str, ...] = ()

    @property
    def nodes(self) -> frozenset[str]:
        """All that are in question."""
        return frozenset(node for _, node in self.wanted)


def calls_of(specs: Iterable[RemediationSpec], places: Mapping[str, frozenset[str]], alerts: Iterable[Mapping[str, str]]) -> MatchedAlerts:
    """What the labels of open alerts call for. `places`: by node, the names and addresses that mean it."""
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
    """What the alert calls itself."""
    return clean(labels.get("alertname", "an alert"))


def _host(value: str) -> str:
    """Without the port that Prometheus adds."""
    if value.startswith("["):
        return _plain(value[1:].partition("]")[0])
    return _plain(value.partition(":")[0] if value.count(":") == 1 else value)


def _plain(name: str) -> str:
    """One spelling for one thing."""
    try:
        return ip_address(name).compressed
    except ValueError:
        return name.lower().rstrip(".")
