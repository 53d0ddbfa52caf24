"""The key that shows that a group or traffic split has an open job. Agents read its other keys anyway, so idle jobs cost no request."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from agent.coordination.values import decode
from agent.decision.lease import group_prefix
from agent.decision.transaction import Entry

TRAFFIC_PREFIX = "_traffic/"


@dataclass(frozen=True, slots=True)
class JobMarker:
    """Written and deleted together with the job's record."""

    identity: str
    kind: str
    is_disruptive: bool


def marker_key(subject: str, kind: str = "") -> str:
    return f"{TRAFFIC_PREFIX}{subject}/job" if kind == "rollout" else f"{group_prefix(subject)}jobs/open"


def find_marker(group: str, entries: Mapping[str, Entry]) -> JobMarker | None:
    entry = entries.get(marker_key(group))
    return None if entry is None else decode(JobMarker, entry.value)
