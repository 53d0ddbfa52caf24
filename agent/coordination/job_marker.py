"""The key that shows that a group or traffic split has an open job. Agents read its other keys anyway, so idle jobs cost no request."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar

from agent.coordination.values import decode
from agent.decision.lease import group_folder
from agent.decision.transaction import Entry

TRAFFIC_FOLDER = "_traffic/"


@dataclass(frozen=True, slots=True)
class JobMarker:
    """Written and deleted together with the job's record."""

    may_grow: ClassVar[bool] = True
    identity: str
    kind: str
    is_disruptive: bool


def marker_key(subject: str, kind: str = "") -> str:
    return f"{TRAFFIC_FOLDER}{subject}/job" if kind == "rollout" else f"{group_folder(subject)}jobs/open"


def marker_in(group: str, entries: Mapping[str, Entry]) -> JobMarker | None:
    entry = entries.get(marker_key(group))
    return None if entry is None else decode(JobMarker, entry.value)
