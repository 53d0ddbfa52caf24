"""Selects the node that takes a remediation's next step. Pure.

A step on the target host is run only by that host's agent. If the agent is unreachable, the step is skipped rather than run remotely or
late. Any other step is run by the first reachable node.
"""

from __future__ import annotations

from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from enum import StrEnum


class StepKind(StrEnum):
    """The type of a step, named as in the configuration."""

    RESTART = "restart"
    COMMAND = "command"
    SWITCHOVER = "switchover"
    WEBHOOK = "webhook"


LOCAL = frozenset({StepKind.RESTART, StepKind.COMMAND})


@dataclass(frozen=True, slots=True)
class Turn:
    """The node that takes the step; None if no reachable node can."""

    node: str | None
    is_passed_over: bool = False
    """This node only writes that the step was not taken."""


def turn_of(way: StepKind | None, patient: str, living: AbstractSet[str]) -> Turn:
    """`way`: of the next step; None: there is none, and the run only has to be ended. `living`: nodes whose agents are heard."""
    first = min(living, default=None)
    if way in LOCAL:
        return Turn(patient) if patient in living else Turn(first, is_passed_over=True)
    if way is StepKind.WEBHOOK:
        return Turn(min(living - {patient}, default=None))
    return Turn(first)
