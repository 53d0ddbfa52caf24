"""Selects the node that takes a remediation's next step. Pure.

A step on the target host is run only by that host's agent. If the agent is unreachable, the step is skipped rather than run remotely or
late. Any other step is run by the first reachable node that can run it, and skipped if there is none.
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
    """The node that advances the run, or None if no node is reachable."""

    node: str | None
    is_passed_over: bool = False
    """Whether the target is unreachable, so that this node only records that the step was skipped."""
    is_unable: bool = False
    """Whether no reachable node can take the step. This one then evaluates the run, and skips the step when it is due."""


def turn_of(way: StepKind | None, target: str, reachable: AbstractSet[str], in_groups: AbstractSet[str]) -> Turn:
    """Choose the node for the next step.

    `step_kind` is None after the last step. `group_nodes` are the nodes that can request the step's switchover.
    """
    first = min(reachable, default=None)
    if way is None:
        return Turn(first)
    if way in LOCAL:
        return Turn(target) if target in reachable else Turn(first, is_passed_over=True)
    able = reachable - {target} if way is StepKind.WEBHOOK else reachable & in_groups
    return Turn(min(able)) if able else Turn(first, is_unable=True)
