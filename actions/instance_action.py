"""The base of all actions on a database instance: one overall deadline, and every failure as an ActionError with a one-line message.

Only a promotion makes a service writable, so only a promotion undoes itself when it fails. The others leave the service read-only.
"""

from __future__ import annotations

import abc
import asyncio
import contextlib
import re

from actions.base import ActionError, ActionTimeout, Guard
from actions.instance import Instance
from actions.instance_process import identify_process, is_exiting
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.watchdog.process import KILL_INTERVAL_S, is_killed_but_blocked, kill_tree
from agent.watchdog.process_access import NoProcessAccess, require_access


class InstanceAction[ResultT](abc.ABC):
    """One change to one instance, with its result. Subclasses implement `_apply`; this class handles the deadline and errors."""

    instance: Instance
    ignores_blocked = False
    """Whether a kill is complete although killed processes are still waiting for a disk."""
    _timeout: asyncio.Timeout | None = None
    _timer: asyncio.TimerHandle | None = None

    def __init__(self, instance: Instance) -> None:
        self.instance = instance
        self.timeout_s = instance.query_timeout_s

    @property
    def name(self) -> str:
        """The action's name in messages, such as `stop_receiving`."""
        return re.sub(r"(?<!^)(?=[A-Z])", "_", type(self).__name__).lower()

    def extend_deadline(self) -> None:
        """Restart the timeout, because the action has made progress."""
        if self._timeout is not None:
            self._cancel_timer()
            # A deadline in the past expires immediately.
            self._timer = asyncio.get_running_loop().call_later(self.timeout_s, self._timeout.reschedule, 0.0)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    @abc.abstractmethod
    async def _apply(self, guard: Guard) -> ResultT:
        """Perform the action. Any await may be cancelled; a retry completes the work."""

    @abc.abstractmethod
    def _processes(self) -> tuple[int, ...]:
        """Return the pids of all processes of the instance. Blocks, and raises NoProcessAccess if one may be hidden."""

    def _remaining(self) -> tuple[int, ...]:
        require_access(self.instance.owner_uid)
        return self._processes()

    def _kill_processes(self, budget_s: float) -> None:
        """Kill every process of the instance as the watchdog does, without querying the server or running a program. Blocks."""
        kill_tree(str(self.instance.data_dir), self.instance.owner_uid, budget_s, ignores_blocked=self.ignores_blocked)

    async def _is_stopped(self) -> bool:
        """Return whether no process of the instance is left."""
        return not await in_thread(self._remaining)

    async def _kill(self, budget_s: float) -> None:
        """Kill the instance and verify that no process is left. Raises ActionError if any remains after `budget_s`."""

        def kill_and_look() -> tuple[int, ...]:
            polling = Polling(budget_s, KILL_INTERVAL_S)
            self._kill_processes(budget_s)
            for _ in polling:  # the kill waits only for the main thread of each process
                pids = self._remaining()
                if self.ignores_blocked:
                    pids = tuple(pid for pid in pids if not is_killed_but_blocked(pid) and identify_process(pid) is not None)
                if not pids or not all(map(is_exiting, pids)):
                    break
            return pids

        try:
            remaining = await in_thread(kill_and_look)
        except NoProcessAccess:
            await asyncio.sleep(budget_s)  # as for a process that survives, because a failed fence is retried at once
            raise
        if remaining:
            raise ActionError(f"processes are still running after SIGKILL: {', '.join(map(str, remaining))}")

    def timeout_reason(self) -> str:
        """Return the likely reason for a timeout, or an empty string if it is unknown. It may block."""
        return ""

    async def apply(self, guard: Guard) -> ResultT:
        """Reach the desired state within `timeout_s`. Raises ActionError."""
        try:
            async with asyncio.timeout(None) as self._timeout:
                self.extend_deadline()
                return await self._apply(guard)
        except TimeoutError:
            reason = ""
            with contextlib.suppress(TimeoutError):
                reason = await asyncio.wait_for(in_thread(self.timeout_reason), self.instance.query_timeout_s)
            raise ActionTimeout(f"{self.name} timed out after {self.timeout_s:g} s{': ' if reason else ''}{reason}") from None
        except NoProcessAccess as error:
            raise ActionError(str(error)) from None
        except OSError as error:
            raise ActionError(f"{self.name} failed: {error.strerror or error} ({error.filename})") from None
        finally:
            self._cancel_timer()
