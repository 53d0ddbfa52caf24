"""The part of a timeline history that a heartbeat carries, whose size must not grow with each promotion. Pure.

The oldest timeline in that part seems to have branched from OMITTED, which matches no real history. So a member that has been away for
longer is not known to share any history with the sender. Rules about the local data always have its whole history.
"""

from __future__ import annotations

from collections.abc import Iterable

from agent.decision.view import Branch

MAX_BRANCHES = 32
OMITTED = Branch(0, 0)


def recent_history(history: tuple[Branch, ...], max_branches: int, needed: Iterable[int]) -> tuple[Branch, ...]:
    """Return what to publish for the other members, which is the whole history if one of them needs an older timeline."""
    if len(history) <= max_branches + 1:
        return history
    recent = history[-max_branches:]
    return history if any(timeline <= recent[0].timeline for timeline in needed) else (OMITTED, *recent)


def is_same_history(whole: tuple[Branch, ...], published: tuple[Branch, ...]) -> bool:
    return whole[1 - len(published) :] == published[1:] if published[0] == OMITTED else whole == published


def is_omitted(timeline: int, published: tuple[Branch, ...]) -> bool:
    """Return whether the timeline is older than those in a published part of a history."""
    return len(published) > 1 and published[0] == OMITTED and timeline < published[1].timeline
