"""Checks a group's history for inconsistencies, for `quorate history --verify`. No I/O is done."""

from __future__ import annotations

from itertools import pairwise

from agent.coordination.history import LEADER_CHANGES, HistoryEntry, HistoryReason


def contradictions(entries: tuple[HistoryEntry, ...]) -> tuple[str, ...]:
    """Return a message for each inconsistency in `entries`, which are ordered oldest first.

    Epochs must increase, each must name its predecessor, and each promotion must have a higher timeline than the one before. A missing
    epoch is also reported; its leader may have died before it could write the entry.
    """
    entries = tuple(entry for entry in entries if entry.reason in LEADER_CHANGES)
    entry_problems = tuple(sentence for entry in entries for sentence in _entry_problems(entry))
    return entry_problems + tuple(sentence for earlier, later in pairwise(entries) for sentence in _pair_problems(earlier, later))


def _entry_problems(entry: HistoryEntry) -> tuple[str, ...]:
    is_bootstrap = entry.reason is HistoryReason.FORMED
    findings = (
        (entry.epoch < 1, f"epoch {entry.epoch} is invalid; epochs start at 1"),
        (is_bootstrap and entry.previous_leader is not None, f"epoch {entry.epoch} bootstrapped the group but names a previous leader"),
        (entry.duration_s < 0, f"epoch {entry.epoch} has a negative duration ({entry.duration_s} s)"),
    )
    return tuple(sentence for is_violated, sentence in findings if is_violated)


def _pair_problems(earlier: HistoryEntry, later: HistoryEntry) -> tuple[str, ...]:
    if later.epoch <= earlier.epoch:
        return (f"epoch {later.epoch} follows epoch {earlier.epoch}, but epochs must increase",)
    if later.reason is HistoryReason.RECOVERED or later.moved_to:  # the coordinator may have lost any entry before it
        return ()
    if later.epoch > earlier.epoch + 1 and later.reason is not HistoryReason.SENTINEL:
        return (f"entries are missing between epoch {earlier.epoch} and epoch {later.epoch}",)
    findings = [
        (later.reason is HistoryReason.FORMED, f"epoch {later.epoch} bootstrapped a group that already existed"),
        (
            later.previous_leader != earlier.leader,
            f"epoch {later.epoch} names {later.previous_leader} as the previous leader, but {earlier.leader} led epoch {earlier.epoch}",
        ),
    ]
    if earlier.timeline is not None and later.timeline is not None:
        findings.append(
            (
                later.timeline <= earlier.timeline,
                f"epoch {later.epoch} promoted to timeline {later.timeline} after timeline {earlier.timeline}, but timelines must increase",
            )
        )
    return tuple(sentence for is_violated, sentence in findings if is_violated)
