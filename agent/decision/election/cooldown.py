"""Limits the rate of forced takeovers, in which a quorum replaces a leader that still renews. Pure.

It never delays taking an expired or released lease. The record lists the epochs that were ended by force, and each node dates them by its
own clocks, from when it first saw them. A node that has just started dates them all to now, which only lengthens the cooldown. No wall
clock is read, and no two clocks are compared.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.group import GroupSpec
from agent.toolkit.instant import Instant, observer_elapsed_s

WINDOW_S = 3600.0
"""The window in which forced takeovers are counted. It is also the longest cooldown that ends by itself."""

ForcedEpochs = tuple[tuple[int, Instant], ...]
"""The epochs that were ended by force, each with the time at which this node first saw it in the record."""


@dataclass(frozen=True, slots=True)
class Cooldown:
    """A suspension of forced takeovers. It lasts until `until` or, if that is None, until an operator resumes the group."""

    until: Instant | None
    sentence: str


def within_window(forced: ForcedEpochs, now: Instant) -> ForcedEpochs:
    """Return the forced takeovers of the last hour."""
    return tuple(entry for entry in forced if observer_elapsed_s(entry[1], now) < WINDOW_S)


def is_limit_reached(group: GroupSpec, forced: ForcedEpochs) -> bool:
    """Return whether the number of forced takeovers reached its limit within any one-hour window, however long ago.

    An operator must then intervene.
    """
    limit = group.forced_takeovers
    times = sorted((moment for _, moment in forced), key=lambda moment: moment.boot_ns)
    return any(observer_elapsed_s(times[i], times[i + limit - 1]) < WINDOW_S for i in range(len(times) - limit + 1))


def cooldown_end(group: GroupSpec, forced: ForcedEpochs, now: Instant) -> Instant | None:
    """Return when the cooldown after the last forced takeover ends, or None if there was none in the last hour.

    The cooldown doubles with each further forced takeover in that hour.
    """
    recent = within_window(forced, now)
    if not recent:
        return None
    newest = max((moment for _, moment in recent), key=lambda moment: moment.boot_ns)
    return newest.after(min(WINDOW_S, group.cooldown_s * 2 ** (len(recent) - 1)))


def active_cooldown(group: GroupSpec, forced: ForcedEpochs, now: Instant) -> Cooldown | None:
    """Return the cooldown that forbids a forced takeover now, or None.

    Without it, two unusable members would pass the lease back and forth.
    """
    if not forced:
        return None
    if is_limit_reached(group, forced):
        return Cooldown(
            None, f"{group.forced_takeovers} forced takeovers within an hour. Investigate, then run `quorate resume {group.name}`"
        )
    until = cooldown_end(group, forced, now)
    if until is None or observer_elapsed_s(until, now) >= 0:
        return None
    return Cooldown(until, "the cooldown after the last forced takeover has not ended")


def epochs_to_keep(group: GroupSpec, epochs: tuple[int, ...], forced: ForcedEpochs, now: Instant) -> tuple[int, ...]:
    """Return the epochs of the forced takeovers that must stay in the lease record.

    Once the limit of forced takeovers is reached, these are all of `epochs`. Otherwise they are those of the last hour.
    """
    if not epochs or is_limit_reached(group, forced):
        return epochs
    old = {epoch for epoch, _ in forced} - {epoch for epoch, _ in within_window(forced, now)}
    return tuple(epoch for epoch in epochs if epoch not in old)
