"""Backups of a Redis group with restic, as one member sees them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from actions.base import ActionError
from actions.redis.programs import companion
from actions.redis.restic import Restic
from actions.redis.snapshots import DAY_S, expired
from agent.configuration.backups import Restic as ResticSection
from agent.configuration.model import Configuration
from agent.engines.backup_tool import BackupTool, Requirement
from agent.engines.redis.adapter import redis_instance
from agent.reporting.backup_status import BackupEntry, RepositoryStatus, TimeRange

NOT_PRUNED = "expired snapshots have not been deleted; `quorate job show` of the last backup gives the cause"


def restic_section(configuration: Configuration, group: str) -> ResticSection:
    """Raises ActionError."""
    backups = configuration.groups[group].backups
    if backups is None or backups.restic is None:
        raise ActionError(f"{group} has no backups. Set groups.{group}.backups.restic, and run: quorate backup setup {group}")
    return backups.restic


def restic_of(configuration: Configuration, group: str, node: str) -> Restic:
    """For a member. Raises ActionError."""
    section = restic_section(configuration, group)
    return Restic(redis_instance(configuration, group, node), group, section.repositories, section.env_file)


class RedisBackups(BackupTool):
    """restic."""

    name = "restic"

    def __init__(self, configuration: Configuration, group: str, node: str) -> None:
        super().__init__(configuration, group, node)
        self._restic = restic_of(configuration, group, node)

    async def unmet_requirements(self) -> tuple[Requirement, ...]:
        restic, unmet = self._restic, []
        checks: list[Callable[[], object]] = [restic.program, restic.variables]
        for check in checks + [partial(companion, restic.instance, name) for name in ("cli", "check-rdb")]:
            try:
                await asyncio.to_thread(check)
            except ActionError as error:
                unmet.append(Requirement(str(error)))
        return tuple(unmet)

    async def prepare(self) -> bool:
        failures = []
        for number in self._restic.numbers():
            try:
                await self._restic.initialise(number)
            except ActionError as error:
                failures.append(f"repository {number}: {error}")
        if failures:
            raise ActionError(". ".join(failures))
        return True

    async def repository_numbers(self) -> tuple[int, ...]:
        return self._restic.numbers()

    async def read(self, number: int) -> RepositoryStatus:
        snapshots, keep_s = await self._restic.snapshots(number), restic_section(self.configuration, self.group).keep
        return RepositoryStatus(
            number,
            backups=tuple(BackupEntry(each.label, "full", each.wall_s, each.wall_s, each.size_bytes) for each in snapshots),
            restorable=tuple(TimeRange(each.wall_s, each.wall_s) for each in snapshots),
            warning=NOT_PRUNED if snapshots and expired(snapshots, keep_s + DAY_S, snapshots[-1].wall_s) else "",
        )
