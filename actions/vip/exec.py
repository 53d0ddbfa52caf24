"""A VIP that the operator's commands move, such as a cloud address or one on a router.

The commands run like hooks (actions/command.py): as argument lists, without a shell, with a minimal environment and a timeout.
"""

from __future__ import annotations

import asyncio

from actions.base import ActionError
from actions.command import ended_badly, kept_environment, run_command, run_well
from actions.vip.address import Vip
from actions.vip.external import ExternalVip
from actions.vip.options import ExecVipOptions

HERE = 0
ELSEWHERE = 1
"""The exit codes of `check`."""
LOOK_S = 0.1
"""How long a poll waits for `check`. The result of a slower run is used from the next poll on."""


class ExecVip(ExternalVip):
    """Manages one VIP with commands. They run separately for each address."""

    def __init__(self, vip: Vip, options: ExecVipOptions, group: str, node: str) -> None:
        super().__init__(vip)
        self._options = options
        where = {} if vip.interface is None else {"QUORATE_INTERFACE": vip.interface}
        told = {"QUORATE_GROUP": group, "QUORATE_NODE": node, "QUORATE_ADDRESS": self.address, **where}
        self._environment = {**kept_environment(), **told}
        self._looking: asyncio.Task[bool] | None = None
        self._seen: bool | None = None

    async def is_here(self) -> bool:
        """Return the result of `check`, or its previous result while it is still running."""
        if self._looking is None:
            self._looking = asyncio.create_task(self._look(), name=f"look at {self.name}")
        looking = self._looking
        await asyncio.wait({looking}, timeout=LOOK_S)
        if looking.done() and self._looking is looking:  # otherwise a change has superseded this run
            self._looking = self._seen = None
            self._seen = looking.result()
        if self._seen is None:
            raise ActionError(f"{self.name}: check {self._options.check[0]} has not finished yet")
        return self._seen

    async def bring(self) -> None:
        await self._run("up", self._options.up)
        await self._want(here=True, after=f"up {self._options.up[0]}")

    async def send_away(self) -> None:
        await self._run("down", self._options.down)
        await self._want(here=False, after=f"down {self._options.down[0]}")

    async def _want(self, *, here: bool, after: str) -> None:
        """Run `check` again, and raise ActionError unless it confirms the change. A run in progress may predate the change."""
        if self._looking is not None:
            self._looking.cancel()
            self._looking = None
        self._seen = await self._look()
        if self._seen is not here:
            raise ActionError(
                f"{self.name}: {after} succeeded, but check {self._options.check[0]} reports that the address is "
                f"{'not' if here else 'still'} assigned here"
            )

    async def _look(self) -> bool:
        check = f"{self.name}: check {self._options.check[0]}"
        options = self._options
        ended = await run_command(check, options.check, self._environment, options.timeout)
        if ended.code not in (HERE, ELSEWHERE):
            raise ended_badly(check, ended)
        return ended.code == HERE

    async def _run(self, which: str, command: tuple[str, ...]) -> None:
        await run_well(f"{self.name}: {which} {command[0]}", command, self._environment, self._options.timeout)
