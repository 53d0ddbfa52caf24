"""The base of all actions. An action changes one monitored system and is idempotent.

An action knows its own system and nothing about leases, rules or the agent. The caller journals its steps and reads the system's state
again. An action raises ActionError, and never leaves a partial change that a retry would not complete. To add a system, add a module or a
package to this directory.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from agent.toolkit.security.masking import mask

Lifetime = Callable[[], float | None]
"""Returns how many more seconds a VIP may stay assigned, or None for no limit.

It is called at the last possible moment, and raises ActionTooLate if no time is left.
"""


class ActionError(Exception):
    """The action failed. The text is a one-line message for the operator, without secrets. It is safe to retry."""

    def __str__(self) -> str:
        return mask(super().__str__())


class ActionTimeout(ActionError):
    """The deadline passed, and any programs that were started were killed. The message states what the service is still doing."""


class ActionTooLate(ActionError):
    """The permission expired before the irreversible step, so that step was not performed."""


class ReinitRequired(ActionError):
    """The upstream no longer has the WAL that this instance needs next. It must be reinitialised from a new base backup."""


class ActionAbandoned(ActionError):
    """The action's wait was cancelled because its result is no longer needed. Changes already made remain."""


class CancellableWait:
    """A cancellable wait for another host, after the action's own part is done. It lasts until `cancel` or the action's deadline."""

    def __init__(self) -> None:
        self._cancel_reason = ""
        self._timeout: asyncio.Timeout | None = None

    def cancel(self, reason: str) -> None:
        """Cancel the action's wait inside `scope`, either now or as soon as the action enters it.

        Steps that change the system are never interrupted.
        """
        if self._cancel_reason:
            return
        self._cancel_reason = reason
        if self._timeout is not None:
            self._timeout.reschedule(0.0)  # a deadline in the past expires immediately

    @asynccontextmanager
    async def scope(self) -> AsyncIterator[None]:
        """Enclose code that only waits and can safely be cancelled at any await. Raises ActionAbandoned if the wait is cancelled."""
        if self._cancel_reason:
            raise ActionAbandoned(self._cancel_reason)
        try:
            async with asyncio.timeout(None) as self._timeout:
                yield
        except TimeoutError:
            if self._cancel_reason:
                raise ActionAbandoned(self._cancel_reason) from None
            raise
        finally:
            self._timeout = None


async def _ignore_step(_: str) -> None:
    """Do not record the step. This is the default of `Guard.step`."""


@dataclass(frozen=True, slots=True)
class Guard:
    """The context that the caller gives an action: permission for irreversible steps, a journal for its steps, and a cancellable wait.

    `permit` raises ActionTooLate once the permission has expired; an action calls it immediately before and after an irreversible step.
    `step` makes a step's name durable before the step is performed; a crash between any two steps must be harmless. By default, everything
    is permitted and nothing is recorded.
    """

    permit: Callable[[], None] = lambda: None
    step: Callable[[str], Awaitable[None]] = _ignore_step
    wait: CancellableWait = field(default_factory=CancellableWait)
