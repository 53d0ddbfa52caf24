"""The highest version of a group's lease record that a node has seen."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class HighWaterMark:
    """The highest (epoch, sequence) of the lease record that this node has seen or written."""

    epoch: int = 0
    sequence: int = 0


INITIAL_MARK = HighWaterMark()
"""The mark of a node that has never seen a record."""


@dataclass(frozen=True, slots=True)
class TimedMark:
    """A high-water mark with the last time at which it was new or clients were served under it, by this host's wall clock."""

    mark: HighWaterMark
    wall_s: float
