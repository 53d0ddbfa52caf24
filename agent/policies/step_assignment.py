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


LOCAL_STEPS = frozenset({StepKind.RESTART, StepKind.COMMAND})


@dataclass(frozen=True, slots=True)
class StepAssignment:
    """The node that advances the run, or None if no node is reachable."""

    node: str | None
    is_skipped: bool = False
    """Whether the target is unreachable, so that this node only records that the step was skipped."""
    has_no_capable_node: bool = False
    """Whether no reachable node can take the step. This one then evaluates the run, and skips the step when it is due."""


def assign_step(step_kind: StepKind | None, target: str, reachable: AbstractSet[str], group_nodes: AbstractSet[str]) -> StepAssignment:
    """Choose the node for the next step.

    `step_kind` is None after the last step. `group_nodes` are the nodes that can request the step's switchover.
    """
    first = min(reachable, default=None)
    if step_kind is None:
        return StepAssignment(first)
    if step_kind in LOCAL_STEPS:
        return StepAssignment(target) if target in reachable else StepAssignment(first, is_skipped=True)
    capable = reachable - {target} if step_kind is StepKind.WEBHOOK else reachable & group_nodes
    return StepAssignment(min(capable)) if capable else StepAssignment(first, has_no_capable_node=True)
