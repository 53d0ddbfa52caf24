"""A VIP that the operator's commands move, such as a cloud address or one on a router.

The commands run like hooks (actions/command.py): as argument lists, without a shell, with a minimal environment and a timeout.
"""

from __future__ import annotations

import asyncio

from actions.base import ActionError
from actions.command import exit_error, inherited_environment, run_checked, run_command
from actions.vip.address import Vip
from actions.vip.external import ExternalVip
from actions.vip.options import ExecVipOptions

EXIT_ASSIGNED = 0
EXIT_NOT_ASSIGNED = 1
"""The exit codes of `check`."""
CHECK_WAIT_S = 0.1
"""How long a poll waits for `check`. The result of a slower run is used from the next poll on."""


class ExecVip(ExternalVip):
    """Manages one VIP with commands. They run separately for each address."""

    def __init__(self, vip: Vip, options: ExecVipOptions, group: str, node: str) -> None:
        super().__init__(vip)
        self._options = options
        interface_variable = {} if vip.interface is None else {"QUORATE_INTERFACE": vip.interface}
        variables = {"QUORATE_GROUP": group, "QUORATE_NODE": node, "QUORATE_ADDRESS": self.address, **interface_variable}
        self._environment = {**inherited_environment(), **variables}
        self._check_task: asyncio.Task[bool] | None = None
        self._last_result: bool | None = None

    async def is_assigned(self) -> bool:
        """Return the result of `check`, or its previous result while it is still running."""
        if self._check_task is None:
            self._check_task = asyncio.create_task(self._run_check(), name=f"poll {self.name}")
        task = self._check_task
        await asyncio.wait({task}, timeout=CHECK_WAIT_S)
        if task.done() and self._check_task is task:  # otherwise a change has superseded this run
            self._check_task = self._last_result = None
            self._last_result = task.result()
        if self._last_result is None:
            raise ActionError(f"{self.name}: check {self._options.check[0]} has not finished yet")
        return self._last_result

    async def assign_address(self) -> None:
        await self._run("up", self._options.up)
        await self._verify(is_assigned=True, command_label=f"up {self._options.up[0]}")

    async def remove_address(self) -> None:
        await self._run("down", self._options.down)
        await self._verify(is_assigned=False, command_label=f"down {self._options.down[0]}")

    async def _verify(self, *, is_assigned: bool, command_label: str) -> None:
        """Run `check` again, and raise ActionError unless it confirms the change. A run in progress may predate the change."""
        if self._check_task is not None:
            self._check_task.cancel()
            self._check_task = None
        self._last_result = await self._run_check()
        if self._last_result is not is_assigned:
            raise ActionError(
                f"{self.name}: {command_label} succeeded, but check {self._options.check[0]} reports that the address is "
                f"{'not' if is_assigned else 'still'} assigned here"
            )

    async def _run_check(self) -> bool:
        label = f"{self.name}: check {self._options.check[0]}"
        options = self._options
        result = await run_command(label, options.check, self._environment, options.timeout)
        if result.code not in (EXIT_ASSIGNED, EXIT_NOT_ASSIGNED):
            raise exit_error(label, result)
        return result.code == EXIT_ASSIGNED

    async def _run(self, option: str, command: tuple[str, ...]) -> None:
        await run_checked(f"{self.name}: {option} {command[0]}", command, self._environment, self._options.timeout)
