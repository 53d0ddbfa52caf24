"""Turns a message into the requests for a service that keeps incidents, such as PagerDuty. Pure.

Each problem has its own incident. Its key is the same on every node, so any of them can close it, and duplicates page only once.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace

from agent.notifications.notices import Message, Notice, Stage

MAX_INCIDENTS = 20
"""The most problems in one delivery. The rest follows later."""
INCIDENT_INTERVAL_S = 0.6
"""The pause after a delivery, for each of its problems. PagerDuty accepts 120 events a minute, and some must remain for an outage."""


@dataclass(frozen=True, slots=True)
class Incident:
    """The news of one problem: it opens or updates the incident with the one key, or closes those with all the keys."""

    problem: str
    keys: tuple[str, ...]
    is_over: bool
    message: Message


def incidents_of(message: Message) -> list[Incident]:
    """Return the most urgent problems of the message.

    A problem that escalates opens a second incident, because an update to an open one sends no page.
    """
    by_problem: dict[str, list[Notice]] = {}
    for notice in message.all_notices:
        by_problem.setdefault(notice.problem, []).append(notice)
    empty = replace(message, notices=(), omitted=(), more=0, remark="")
    incidents = []
    for problem, notices in list(by_problem.items())[:MAX_INCIDENTS]:
        is_over = all(notice.stage is Stage.OVER for notice in notices)
        digest = hashlib.sha256(f"{message.installation}/{problem}".encode()).hexdigest()[:32]
        keys = (f"quorate-{digest}", f"quorate-{digest}-2")[: 1 + any(notice.has_escalated for notice in notices)]
        incidents.append(Incident(problem, keys if is_over else keys[-1:], is_over, empty.with_notices(notices)))
    return incidents
