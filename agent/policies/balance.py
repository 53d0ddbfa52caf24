"""Weights that follow the health or the capacity of two sides. Every node computes them from the shared check results. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

RETURN_STEPS = 3
MIN_CHANGE = 10
"""Smaller changes of capacity, in percentage points, are ignored."""


@dataclass(frozen=True, slots=True)
class SideState:
    """A side's health, and how long that has been unchanged. None means unknown."""

    is_healthy: bool | None
    for_s: float = 0.0
    capacity: int | None = 1


def balanced(
    sides: Mapping[str, SideState], before: Mapping[str, int], recovering: frozenset[str], hold_s: float
) -> tuple[Mapping[str, int], frozenset[str]]:
    """Return the new weights, and the sides that were unhealthy and do not have their full share again yet.

    Such a side gets a third of its capacity for each `hold_s` that it has been healthy, so one that flaps stays at 0.
    """
    steps = {name: _steps(side, hold_s, is_recovering=name in recovering) for name, side in sides.items()}
    still = frozenset(
        name for name, side in sides.items() if side.is_healthy is False or (name in recovering and steps[name] < RETURN_STEPS)
    )
    before = before or _percentages(dict.fromkeys(sides, 1))
    healthy = [name for name, side in sides.items() if side.is_healthy]
    if not healthy or any(side.is_healthy is None for side in sides.values()):
        return before, still
    if len(healthy) == 1:
        return _percentages({name: int(name in healthy) for name in sides}), still
    is_measured = all(side.capacity is not None for side in sides.values())
    shares = {name: steps[name] * ((side.capacity or 0) if is_measured else 1) for name, side in sides.items()}
    if not any(shares.values()):
        return before, still
    weights = _percentages(shares)
    is_small = all(abs(weights[name] - before[name]) < MIN_CHANGE and weights[name] and before[name] for name in sides)
    keeps_weights = not recovering and (is_small or not is_measured)
    return (before if keeps_weights else weights), still


def _steps(side: SideState, hold_s: float, *, is_recovering: bool) -> int:
    if not side.is_healthy:
        return 0
    return min(RETURN_STEPS, int(side.for_s / hold_s)) if is_recovering else RETURN_STEPS


def _percentages(shares: Mapping[str, int]) -> Mapping[str, int]:
    """Convert the two sides' shares to percentages. A side with any share gets at least 1."""
    (first, one), (second, other) = shares.items()
    percent = min(100 - bool(other), max(int(bool(one)), round(100 * one / (one + other))))
    return {first: percent, second: 100 - percent}
