"""What the entries of a group's history mean, for the command line and the web UI alike. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from agent.coordination.history import PAUSES, WITHOUT_DOWNTIME, HistoryEntry, HistoryReason
from agent.reporting.job_status import DRILL_NOTE

EVENTS = {
    HistoryReason.FORMED: "bootstrap",
    HistoryReason.SWITCHOVER: "switchover",
    HistoryReason.PAUSED: "paused",
    HistoryReason.UNPAUSED: "resumed",
    HistoryReason.BACK: "write stall",
    HistoryReason.FAILOVER: "forced failover",
    HistoryReason.RECOVERED: "recovery",
    HistoryReason.LEASE_REWRITTEN: "recovery",
    HistoryReason.REINIT: "reinit",
}


def event_of(entry: HistoryEntry) -> str:
    """Return the conventional term for the entry's reason. The entry's message distinguishes the kinds of failover."""
    if DRILL_NOTE.search(entry.sentence):
        return "drill"
    return EVENTS.get(entry.reason, "re-elected" if entry.leader == entry.previous_leader else "failover")


def has_new_leader(entry: HistoryEntry) -> bool:
    return entry.previous_leader not in (None, entry.leader)


def is_unplanned_failover(entry: HistoryEntry) -> bool:
    return has_new_leader(entry) and event_of(entry) not in ("bootstrap", "switchover", "drill")


def downtime_text(entry: HistoryEntry) -> str:
    """Return the downtime, or an empty string for an event that has none. The time before a group's first leader is not downtime."""
    return "" if entry.reason in WITHOUT_DOWNTIME or entry.reason is HistoryReason.FORMED else f"{entry.duration_s:.2f} s"


def open_pause(entries: Sequence[HistoryEntry]) -> HistoryEntry | None:
    """Return the entry that says who has paused the group and why, or None if the history has none."""
    last = next((entry for entry in reversed(entries) if entry.reason in PAUSES), None)
    return last if last is not None and last.reason is HistoryReason.PAUSED else None
