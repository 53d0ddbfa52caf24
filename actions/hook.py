"""Run hooks: the operator's commands for when this node is elected, is defeated or fails."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from actions.base import Guard
from actions.command import inherited_environment, run_checked
from agent.toolkit.waiting import cancel_and_wait

PERMIT_INTERVAL_S = 0.2


class Role(StrEnum):
    """The node's new role, as passed in QUORATE_ROLE."""

    ELECTED = "elected"
    DEFEATED = "defeated"
    ERROR = "error"


@dataclass(frozen=True, slots=True)
class HookEvent:
    """The event passed to a hook: the group, the epoch, this node's new role and its name."""

    group: str
    epoch: int
    role: Role
    node: str

    @property
    def environment(self) -> Mapping[str, str]:
        """The complete environment of the hook."""
        variables = {
            "QUORATE_GROUP": self.group,
            "QUORATE_EPOCH": str(self.epoch),
            "QUORATE_ROLE": self.role.value,
            "QUORATE_NODE": self.node,
        }
        return {**inherited_environment(), **variables}


async def run_hook(command: tuple[str, ...], timeout_s: float, event: HookEvent, guard: Guard) -> str:
    """Run a hook and return its last line of output.

    The hook is killed if `guard` stops permitting it to run. Undoing its effects is left to the `on_defeated` hook. Raises ActionTimeout
    and ActionError like `run_checked`, and ActionTooLate.
    """
    guard.permit()
    task = asyncio.create_task(run_checked(f"hook {command[0]}", command, event.environment, timeout_s))
    try:
        while not (await asyncio.wait({task}, timeout=PERMIT_INTERVAL_S))[0]:
            guard.permit()
    finally:
        await cancel_and_wait(task)
    return await task
