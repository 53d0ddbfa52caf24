"""Builds the responses of /health and /health/PART from the status document. No I/O is done."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from agent.decision.situation import SentinelSituation, Situation
from agent.reporting.status import CheckStatus, GroupStatus, StatusDocument
from checks.base import Status

ALL = "all"
LEADERSHIP_PART = "leadership"
"""The two parts that include groups. Any other part is a check type, or the component that a type declares (`Check.part`)."""

_SEVERITY = {Status.HEALTHY: 0, Status.UNKNOWN: 1, Status.DEGRADED: 1, Status.UNHEALTHY: 2}

SITUATIONS_BY_STATUS: Mapping[Status, tuple[Situation | SentinelSituation, ...]] = {
    Status.HEALTHY: (Situation.LEADING, Situation.FOLLOWING, Situation.WITNESSING, SentinelSituation.AGREED),
    Status.DEGRADED: (
        Situation.UNFORMED,
        Situation.FAILSAFE,
        Situation.WAITING,
        Situation.PROMOTING,
        Situation.STEPPING_DOWN,
        Situation.REJOINING,
        Situation.RECOVERING,
        Situation.SILENT,
        Situation.VACANT,
        Situation.PAUSED,
        Situation.UNFENCED,
        SentinelSituation.SWITCHING,
        SentinelSituation.NO_QUORUM,
        SentinelSituation.TILTED,
        SentinelSituation.EVEN,
        SentinelSituation.UNLISTED,
    ),
    Status.UNHEALTHY: (
        Situation.DIVERGED,
        Situation.CALLED_UNUSABLE,
        Situation.FORCE_HELD,
        Situation.VETOED,
        Situation.NOT_ADMITTED,
        Situation.BLIND,
        Situation.WENT_BACK,
        Situation.UNREADABLE,
        Situation.KEY_LOST,
        Situation.AWAITING_SITE,
        Situation.STRAY_PRIMARY,
        Situation.LATE,
        Situation.SUSPENDED,
        Situation.CRASHED,
        Situation.HUNG,
        Situation.EXPIRED,
        SentinelSituation.UNHEARD,
        SentinelSituation.DISAGREED,
        SentinelSituation.UNKNOWN_MASTER,
    ),
}
"""The health of a group's leadership, by this node's state in the group."""
_STATUS_BY_SITUATION = {situation.value: status for status, situations in SITUATIONS_BY_STATUS.items() for situation in situations}


@dataclass(frozen=True, slots=True)
class HealthItem:
    """The status and message of one check or one group."""

    name: str
    kind: str
    status: Status
    sentence: str


@dataclass(frozen=True, slots=True)
class Health:
    """`status` is the worst of the items; an unknown item makes it degraded, never unhealthy. `timestamp` is Unix time."""

    status: Status
    version: str
    node: str
    timestamp: float
    checks: tuple[HealthItem, ...]


def health_of(document: StatusDocument, part: str) -> Health | None:
    """Return the combined health of the checks and groups that `part` selects, or None if it selects nothing on this node.

    `part` is ALL, LEADERSHIP_PART (the groups), a check type, or the component that a check type belongs to (its `part` attribute).
    """
    items = _items(document, part)
    if not items and part != ALL:
        return None
    worst = max((_SEVERITY[item.status] for item in items), default=0)
    status = (Status.HEALTHY, Status.DEGRADED, Status.UNHEALTHY)[worst]
    return Health(status, document.version, document.node, document.wall_s, items)


def _items(document: StatusDocument, part: str) -> tuple[HealthItem, ...]:
    checks = tuple(_check_item(check) for check in document.checks if part in {ALL, check.part, check.kind})
    groups = tuple(_group_item(group) for group in document.groups) if part in {ALL, LEADERSHIP_PART} else ()
    return (*checks, *groups)


def _check_item(check: CheckStatus) -> HealthItem:
    status = Status(check.status) if check.status in set(Status) else Status.UNKNOWN
    return HealthItem(check.name, check.kind, status, check.sentence)


def _group_item(group: GroupStatus) -> HealthItem:
    """Return the health of a group. An otherwise healthy group is reported as degraded if a failover is not possible now."""
    status = _STATUS_BY_SITUATION.get(group.situation, Status.UNKNOWN)
    sentence = f"{group.sentence} (state: {group.situation})"
    if status is Status.HEALTHY and not group.failover_possible:
        return HealthItem(group.name, "group", Status.DEGRADED, f"{sentence}. Failover is not possible: {'; '.join(group.blocking)}")
    return HealthItem(group.name, "group", status, sentence)
