"""Takes over a stanza for `create --from-backup`, after verifying that the group which used it is really lost."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from actions.base import ActionError
from actions.postgres.pgbackrest import Repository, Stanza
from actions.postgres.stanza_owner import OWNER_TIMEOUT_S, Claim, last_write_wall_s, other_owner, write_claim
from agent.toolkit.clock import SystemClock
from agent.toolkit.polling import Polling
from agent.toolkit.time_text import format_time

POLL_S = 5.0


class Takeover:
    """Call `begin`, `confirm` before the restore and again before the installation, and then `complete`. They raise ActionError."""

    def __init__(self, stanza: Stanza, claim: Claim, report: Callable[[str], None]) -> None:
        self._stanza = stanza
        self._claim = claim
        self._report = report
        self._clock = SystemClock()
        self._is_known_lost = False
        self._watched: list[tuple[Repository, float]] = []
        """Each repository that could be read, with the time of its last write when it was first read."""

    async def begin(self, *, is_known_lost: bool) -> None:
        """Watch the repositories that can be read. The others may have been lost together with the group."""
        self._is_known_lost = is_known_lost
        repositories = await self._stanza.repositories()
        for repository in repositories:
            if repository.problem and repository.has_stanza:
                self._report(f"WARNING: cannot see whether a group still writes to repository {repository.number}: {repository.problem}")
        await self._watch([repository for repository in repositories if not repository.problem])

    async def confirm(self, source_number: int) -> None:
        """Raise ActionError if the stanza has been written to. The repository that is restored from is watched now, if it was not yet."""
        if all(repository.number != source_number for repository, _ in self._watched):
            try:
                source = await self._stanza.readable(source_number)
            except ActionError as error:
                raise ActionError(f"cannot see whether a group still writes to repository {source_number}: {error}. Try again") from None
            await self._watch([source])
        await self._require_silence()

    async def complete(self) -> None:
        """Write this group's claim to each watched repository. A failure is only a warning, because it must not fail the recovery."""
        for repository, _ in self._watched:
            try:
                await write_claim(self._stanza, repository.number, replace(self._claim, wall_s=self._clock.wall_s()))
            except ActionError as error:
                setup = f"When the group has formed, run: quorate backup setup {self._claim.group}"
                self._report(f"WARNING: cannot take over the stanza in repository {repository.number}: {error}. {setup}")

    async def _watch(self, repositories: Sequence[Repository]) -> None:
        """Wait until these repositories have had no writes for OWNER_TIMEOUT_S, which shows that the group that used them has stopped.

        There is no wait if the coordinator already shows that this group is lost, and no other group owns the stanza.
        """
        times = [await last_write_wall_s(self._stanza, repository) for repository in repositories]
        self._watched += zip(repositories, times, strict=True)
        if self._is_known_lost and await self._other_owner() is None:
            return
        written_wall_s = max(times, default=0.0)
        wait_s = min(OWNER_TIMEOUT_S, written_wall_s + OWNER_TIMEOUT_S - self._clock.wall_s())
        if wait_s > 0:
            last = format_time(int(written_wall_s))
            self._report(f"the stanza was last written at {last}; waiting {wait_s:.0f} s to see whether its group is still running")
            async for _ in Polling(wait_s, POLL_S):
                await self._require_silence()

    async def _require_silence(self) -> None:
        for repository, written_wall_s in self._watched:
            if await last_write_wall_s(self._stanza, repository) > written_wall_s:
                owner = await self._other_owner()
                raise ActionError(
                    f"the stanza {self._stanza.name} is in use: {'another server' if owner is None else owner.text} is still archiving into"
                    " it. For staging or a rehearsal, add --copy. To replace that group, stop its agents and servers first"
                )

    async def _other_owner(self) -> Claim | None:
        owners = [await other_owner(self._stanza, repository, self._claim) for repository, _ in self._watched]
        return next(filter(None, owners), None)
