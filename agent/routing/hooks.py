"""Hooks: the operator's commands that run when a node gains or loses the lease."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from agent.decision.command import HookRole
from agent.decision.view import LastHookRun


@dataclass(frozen=True, slots=True)
class HookSpec:
    """One hook command and the event that triggers it."""

    role: HookRole
    command: tuple[str, ...]
    timeout_s: float


class HookRunStore(Protocol):
    """Persistent record of the last event for which the hooks ran."""

    @property
    def last_hook_run(self) -> LastHookRun | None:
        """The last event for which the hooks ran."""
        ...

    async def note_hook_run(self, epoch: int, role: HookRole) -> None:
        """Record that the hooks ran successfully."""
        ...
