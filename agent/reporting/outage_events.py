"""Words what a history entry says about downtime and lost writes, for the events that are notified."""

from __future__ import annotations

from agent.coordination.history import HistoryEntry, HistoryReason
from agent.decision.event_kind import EventKind
from agent.reporting.events import EventLog, Scalar
from agent.toolkit.text import size_text
from agent.toolkit.units import format_elapsed


def describe_loss(lost_bytes: int | None, *, is_possible: bool) -> tuple[str, dict[str, Scalar]]:
    """Return the clause and the event's fields for a loss. `is_possible` says that writes may be lost although none were measured."""
    if lost_bytes:
        return f", with a loss of at least {size_text(lost_bytes)}", {"lost_bytes": lost_bytes}
    return (", and the last acknowledged writes may be lost", {"is_loss_possible": True}) if is_possible else ("", {})


def downtime_bound(entry: HistoryEntry) -> str:
    """Return "up to " for the downtime after a leader that was unreachable. It may have served clients for longer, and says so later."""
    return "up to " if entry.reason is HistoryReason.EXPIRED else ""


def note_outage(audit: EventLog, group: str, entry: HistoryEntry, *, is_loss_possible: bool = False) -> None:
    """Report the end of an outage. It names a loss only if the leader is the same, because `leader.changed` does so otherwise."""
    is_same_leader = entry.previous_leader == entry.leader
    loss, fields = describe_loss(entry.lost_bytes, is_possible=is_loss_possible) if is_same_leader else ("", {})
    downtime = f"{downtime_bound(entry)}{format_elapsed(entry.duration_s)} of downtime"
    sentence = f"{entry.leader} serves clients after {downtime}{loss} ({entry.sentence})"
    audit.note(EventKind.OUTAGE_ENDED, group, entry.epoch, sentence, downtime_s=round(entry.duration_s, 3), **fields)
