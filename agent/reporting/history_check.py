"""Checks a group's history for inconsistencies, for `quorate history --verify`. No I/O is done."""

from __future__ import annotations

from itertools import pairwise

from agent.coordination.history import LED_ANEW, HistoryEntry, HistoryReason


def contradictions(entries: tuple[HistoryEntry, ...]) -> tuple[str, ...]:
    """Return a message for each inconsistency in `entries`, which are ordered oldest first.

    Epochs must increase, each must name its predecessor, and each promotion must have a higher timeline than the one before. A missing
    epoch is also reported; its leader may have died before it could write the entry.
    """
    entries = tuple(entry for entry in entries if entry.reason in LED_ANEW)
    alone = tuple(sentence for entry in entries for sentence in _of_one(entry))
    return alone + tuple(sentence for before, after in pairwise(entries) for sentence in _of_two(before, after))


def _of_one(entry: HistoryEntry) -> tuple[str, ...]:
    first = entry.reason is HistoryReason.FORMED
    found = (
        (entry.epoch < 1, f"epoch {entry.epoch} is invalid; epochs start at 1"),
        (first and entry.previous_leader is not None, f"epoch {entry.epoch} bootstrapped the group but names a previous leader"),
        (entry.duration_s < 0, f"epoch {entry.epoch} has a negative duration ({entry.duration_s} s)"),
    )
    return tuple(sentence for wrong, sentence in found if wrong)


def _of_two(before: HistoryEntry, after: HistoryEntry) -> tuple[str, ...]:
    if after.epoch <= before.epoch:
        return (f"epoch {after.epoch} follows epoch {before.epoch}, but epochs must increase",)
    if after.reason is HistoryReason.RECOVERED or after.moved_to:  # the coordinator may have lost any entry before it
        return ()
    if after.epoch > before.epoch + 1 and after.reason is not HistoryReason.SENTINEL:
        return (f"entries are missing between epoch {before.epoch} and epoch {after.epoch}",)
    found = [
        (after.reason is HistoryReason.FORMED, f"epoch {after.epoch} bootstrapped a group that already existed"),
        (
            after.previous_leader != before.leader,
            f"epoch {after.epoch} names {after.previous_leader} as the previous leader, but {before.leader} led epoch {before.epoch}",
        ),
    ]
    if before.timeline is not None and after.timeline is not None:
        found.append(
            (
                after.timeline <= before.timeline,
                f"epoch {after.epoch} promoted to timeline {after.timeline} after timeline {before.timeline}, but timelines must increase",
            )
        )
    return tuple(sentence for wrong, sentence in found if wrong)
