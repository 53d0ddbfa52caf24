"""Recovers facts that agents up to version 0.2.0 report only in a message. The CLI may talk to such an agent during an upgrade.

The texts here are those of the released versions, so they never change.
"""

from __future__ import annotations

_UNREACHABLE = ("agent has never been seen", "agent is unreachable")


def with_reachability(member: object) -> object:
    """Add `is_reachable` to the JSON of a MemberStatus that lacks it."""
    if isinstance(member, dict) and "is_reachable" not in member:
        return member | {"is_reachable": member.get("problem") not in _UNREACHABLE}
    return member


def was_cancelled(order_sentence: str) -> bool:
    return order_sentence.startswith("cancelled by ")
