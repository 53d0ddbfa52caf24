"""Weights that follow the health or the capacity of two sides. Every node computes them from the shared check results. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

RECOVERY_STEPS = 3
MIN_CHANGE = 10
"""Smaller changes of capacity, in percentage points, are ignored."""


@dataclass(frozen=True, slots=True)
class SideState:
    """A side's health, and how long that has been unchanged. None means unknown."""

    is_healthy: bool | None
    duration_s: float = 0.0
    capacity: int | None = 1


def balanced_weights(
    sides: Mapping[str, SideState], previous: Mapping[str, int], recovering: frozenset[str], hold_s: float
) -> tuple[Mapping[str, int], frozenset[str]]:
    """Return the new weights of the sides, and the set of sides that are still recovering.

    A side is recovering from when it is unhealthy until it has its full share again. It regains a third of its capacity for each `hold_s`
    that it has been healthy, so a side that flaps stays at 0.
    """
    steps = {name: _steps(side, hold_s, is_recovering=name in recovering) for name, side in sides.items()}
    still_recovering = frozenset(
        name for name, side in sides.items() if side.is_healthy is False or (name in recovering and steps[name] < RECOVERY_STEPS)
    )
    previous = previous or _percentages(dict.fromkeys(sides, 1))
    healthy = [name for name, side in sides.items() if side.is_healthy]
    if not healthy or any(side.is_healthy is None for side in sides.values()):
        return previous, still_recovering
    if len(healthy) == 1:
        return _percentages({name: int(name in healthy) for name in sides}), still_recovering
    is_measured = all(side.capacity is not None for side in sides.values())
    shares = {name: steps[name] * ((side.capacity or 0) if is_measured else 1) for name, side in sides.items()}
    if not any(shares.values()):
        return previous, still_recovering
    weights = _percentages(shares)
    is_small_change = all(abs(weights[name] - previous[name]) < MIN_CHANGE and weights[name] and previous[name] for name in sides)
    keeps_weights = not recovering and (is_small_change or not is_measured)
    return (previous if keeps_weights else weights), still_recovering


def _steps(side: SideState, hold_s: float, *, is_recovering: bool) -> int:
    if not side.is_healthy:
        return 0
    return min(RECOVERY_STEPS, int(side.duration_s / hold_s)) if is_recovering else RECOVERY_STEPS


def _percentages(shares: Mapping[str, int]) -> Mapping[str, int]:
    """Convert the two sides' shares to percentages. A side with any share gets at least 1."""
    (first, first_share), (second, second_share) = shares.items()
    percent = min(100 - bool(second_share), max(int(bool(first_share)), round(100 * first_share / (first_share + second_share))))
    return {first: percent, second: 100 - percent}
