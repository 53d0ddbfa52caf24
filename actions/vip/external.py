"""The base for a VIP that keepalived moves, or that the operator's command removes. Both can be slow.

Polling, assigning and removing must not wait for them, because lease renewals queue behind these calls. Work that takes longer than WAIT_S
continues in the background, one task at a time, and the next poll sees the result. An address that was just requested counts as present
while it is being assigned; after any failure, it counts as present only once it is observed here.
"""

from __future__ import annotations

import abc
import asyncio
from collections.abc import Callable, Coroutine

from actions.base import ActionError, Guard, Lifetime
from actions.vip.address import Vip
from agent.toolkit.waiting import cancel_and_wait

WAIT_S = 0.25
"""A program that only changes an address takes tens of milliseconds, and so does keepalived to release one."""

Work = Callable[[], Coroutine[object, object, None]]


class ExternalVip(abc.ABC):
    """One externally managed VIP. `problem` is the error of the last task or of a later poll, or empty."""

    def __init__(self, vip: Vip) -> None:
        self.vip = vip
        self.name = f"vip {vip.text}"
        self.address = str(vip.address)  # The watchdog removes this address, but the external manager may assign it again.
        self.problem = ""
        self._work: Work | None = None
        self._task: asyncio.Task[None] | None = None

    @abc.abstractmethod
    async def is_assigned(self) -> bool:
        """Return whether the address is on this host. Raises ActionError if that is unknown, or if the state is wrong for any node."""

    @abc.abstractmethod
    async def assign_address(self) -> None:
        """Assign the address to this host and verify it. Raises ActionError."""

    @abc.abstractmethod
    async def remove_address(self) -> None:
        """Remove the address from this host and verify it. Raises ActionError."""

    async def is_present(self) -> bool:
        if self._task is not None and self._work == self.assign_address and not self.problem:
            return True
        try:
            return await self.is_assigned()
        except ActionError as error:
            self.problem = str(error)
            raise

    async def probe_conflict(self) -> str | None:
        """Return None. No probe is needed, because the external manager decides which host has the address."""
        return None

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        """Assign the address. It has no lifetime, and stays until it is removed."""
        lifetime()
        guard.permit()
        await self._start_and_wait(self.assign_address)
        if self.problem:
            raise ActionError(self.problem)

    async def renew(self, lifetime: Lifetime) -> bool:  # noqa: ARG002 - the address has no lifetime
        return True

    async def remove(self) -> None:
        await self._start_and_wait(self.remove_address)
        if self.problem:
            raise ActionError(self.problem)
        if self._task is not None:
            raise ActionError(f"{self.name} is still being removed")

    async def announce(self) -> None:  # noqa: B027 - deliberately empty
        """Do nothing, because the external manager announces the address."""

    async def _start_and_wait(self, work: Work) -> None:
        """Start the work unless it is already running, and wait briefly for it. Any other running work is cancelled first."""
        if self._task is not None and self._work != work:
            await cancel_and_wait(self._task)
        if self._task is None:
            self._work = work
            self._task = asyncio.create_task(work(), name=f"{work.__name__} {self.name}")
            self._task.add_done_callback(self._on_task_done)
        await asyncio.wait({self._task}, timeout=WAIT_S)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if task.cancelled():
            return
        error = task.exception()
        self.problem = "" if error is None else str(error)
        if error is not None and not isinstance(error, ActionError):
            raise error
