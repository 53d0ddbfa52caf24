"""The view of a group's history: its newest events, who has paused it, and the failovers that still need investigating."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from agent.coordination.history import PAUSES, HistoryEntry, HistoryReason, HistoryStep
from agent.reporting.history_text import downtime_text, event_of, has_new_leader, is_unplanned_failover, open_pause
from agent.toolkit.text import enumeration, pluralise, size_text
from agent.web.views.parts import View, ago, measured

MAX_EXPANDED = 2
MAX_LISTED = 20
RECENT_S = 86400.0
STEP_NAMES = {"vacated": "lease released"}


def history_view(group: str, entries: Sequence[HistoryEntry], wall_s: float) -> View:
    events = [_event(entry, wall_s) for entry in reversed(entries[-MAX_LISTED:])]
    omitted = len(entries) - len(events)
    pause = open_pause(entries)
    return {
        "latest": events[:MAX_EXPANDED],
        "earlier": events[MAX_EXPANDED:],
        "earlier_title": pluralise(len(entries) - MAX_EXPANDED, "earlier event"),
        "omitted": {"words": f"To list the {pluralise(omitted, 'older event')} too", "command": f"quorate history {group}"}
        if omitted
        else None,
        "pause": [] if pause is None else ["Paused ", ago(pause.ended_wall_s, wall_s), f" by {pause.sentence}"],
        "failovers": _failovers(group, entries, wall_s),
    }


def _failovers(group: str, entries: Sequence[HistoryEntry], wall_s: float) -> View | None:
    recent = [entry for entry in entries if wall_s - entry.ended_wall_s < RECENT_S and is_unplanned_failover(entry)]
    if not recent:
        return None
    last = recent[-1]
    loss = f" and {size_text(last.lost_bytes)} of data lost" if last.lost_bytes else ""
    nodes = enumeration(list(dict.fromkeys(str(entry.previous_leader) for entry in recent)))
    return {
        "headline": f"{group}: {pluralise(len(recent), 'failover')} in the last 24 hours",
        "account": [
            f"{last.leader} replaced {last.previous_leader} as the leader ",
            ago(last.ended_wall_s, wall_s),
            f", with {downtime_text(last)} of downtime{loss}: {last.sentence}. ",
            f"Look for the cause in the logs of the server and the agent on {nodes}.",
        ],
    }


def _event(entry: HistoryEntry, wall_s: float) -> View:
    preposition = "from" if entry.reason is HistoryReason.REINIT else "to" if has_new_leader(entry) else "on"
    downtime = downtime_text(entry)
    return {
        "title": event_of(entry) if entry.reason in PAUSES else f"{event_of(entry)} {preposition} {entry.leader}",
        "downtime": downtime and f"{downtime} of downtime",
        "ended": ago(entry.ended_wall_s, wall_s),
        "sentence": entry.sentence,
        "steps": _steps(entry.steps) if has_new_leader(entry) and len(entry.steps) > 1 else [],
    }


def _steps(steps: Sequence[HistoryStep]) -> list[View]:
    """Return the segments of a bar that is drawn to scale. Each ends with a step."""
    views: list[View] = []
    for previous, step in pairwise((HistoryStep("", 0.0), *steps)):
        name = STEP_NAMES.get(step.name, step.name)
        duration_s = max(0.0, step.at_s - previous.at_s)
        texts = {"text": f"{name} {measured(step.at_s)}", "help": f"{measured(duration_s)} until {name}"}
        views.append({"name": step.name, "ratio": duration_s / (steps[-1].at_s or 1), **texts})
    return views
