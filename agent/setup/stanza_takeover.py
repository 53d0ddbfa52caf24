"""Takes over a stanza for `create --from-backup`, after verifying that the group which used it is really lost."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

from actions.base import ActionError
from actions.postgres.pgbackrest import Repository, Stanza
from actions.postgres.stanza_owner import OWNER_TIMEOUT_S, Claim, last_write_wall_s, other_owner, readable_repositories, write_claim
from agent.toolkit.clock import SystemClock
from agent.toolkit.time_text import format_time

POLL_S = 5.0


class Takeover:
    """Call `begin` before the restore, `confirm` before the data is installed, and `complete` afterwards. They raise ActionError."""

    def __init__(self, stanza: Stanza, claim: Claim, report: Callable[[str], None]) -> None:
        self._stanza = stanza
        self._claim = claim
        self._report = report
        self._clock = SystemClock()
        self._repositories: list[Repository] = []
        self._written_wall_s = 0.0

    async def begin(self, *, is_known_lost: bool) -> None:
        """Wait until the pgBackRest stanza has had no writes for OWNER_TIMEOUT_S, which shows that the group that used it has stopped.

        There is no wait if the coordinator already shows that this group is lost (`is_known_lost`) and no other group owns the stanza.
        """
        self._repositories = await readable_repositories(self._stanza)
        self._written_wall_s = await last_write_wall_s(self._stanza, self._repositories)
        if is_known_lost and await self._other_owner() is None:
            return
        wait_s = min(OWNER_TIMEOUT_S, self._written_wall_s + OWNER_TIMEOUT_S - self._clock.wall_s())
        if wait_s > 0:
            last = format_time(int(self._written_wall_s))
            self._report(f"the stanza was last written at {last}; waiting {wait_s:.0f} s to see whether its group is still running")
        while wait_s > 0:
            await asyncio.sleep(min(POLL_S, wait_s))
            wait_s -= POLL_S
            await self.confirm()

    async def confirm(self) -> None:
        """Raise ActionError if the stanza has been written to since `begin`."""
        if await last_write_wall_s(self._stanza, self._repositories) > self._written_wall_s:
            owner = await self._other_owner()
            raise ActionError(
                f"the stanza {self._stanza.name} is in use: {'another server' if owner is None else owner.text} is still archiving into it."
                " For staging or a rehearsal, add --copy. To replace that group, stop its agents and servers first"
            )

    async def complete(self) -> None:
        """Write this group's claim to each repository. A failure is only a warning, because it must not fail the recovery."""
        for repository in self._repositories:
            try:
                await write_claim(self._stanza, repository.number, replace(self._claim, wall_s=self._clock.wall_s()))
            except ActionError as error:
                setup = f"When the group has formed, run: quorate backup setup {self._claim.group}"
                self._report(f"WARNING: cannot take over the stanza in repository {repository.number}: {error}. {setup}")

    async def _other_owner(self) -> Claim | None:
        owners = [await other_owner(self._stanza, repository, self._claim) for repository in self._repositories]
        return next(filter(None, owners), None)
