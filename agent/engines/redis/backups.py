"""Backups of a Redis group with restic, from the point of view of one member."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from actions.base import ActionError
from actions.redis.catalog import Catalog
from actions.redis.programs import find_tool
from actions.redis.restic import Restic
from actions.redis.snapshots import DAY_S, Snapshot, member_tag
from agent.configuration.backups import Restic as ResticSection
from agent.configuration.engine_section import redis_of
from agent.configuration.model import Configuration
from agent.engines.backup_tool import BackupTool, Requirement
from agent.engines.redis.adapter import redis_instance
from agent.reporting.backup_status import BackupEntry, RepositoryStatus, TimeRange

NOT_PRUNED = "expired snapshots have not been deleted; `quorate job show` of the last backup gives the cause"
FOREIGN = "another group with the same name took it"


def restic_section(configuration: Configuration, group: str) -> ResticSection:
    """Return the group's `backups.restic` section. Raises ActionError if it has none."""
    backups = configuration.groups[group].backups
    if backups is None or backups.restic is None:
        raise ActionError(f"{group} has no backups. Set groups.{group}.backups.restic, and run: quorate backup setup {group}")
    return backups.restic


def restic_of(configuration: Configuration, group: str, node: str) -> Restic:
    """Return the restic wrapper for a member of the group. Raises ActionError if the group has no backups."""
    section = restic_section(configuration, group)
    group_section = configuration.groups[group]
    members = frozenset(
        member_tag(name, configuration.nodes[name].address, redis_of(group_section, name).port) for name in group_section.members
    )
    return Restic(redis_instance(configuration, group, node), group, section.repositories, section.env_file, members)


class RedisBackups(BackupTool):
    """The backup tool of a Redis group."""

    name = "restic"

    def __init__(self, configuration: Configuration, group: str, node: str) -> None:
        super().__init__(configuration, group, node)
        self._restic = restic_of(configuration, group, node)

    async def unmet_requirements(self) -> tuple[Requirement, ...]:
        restic = self._restic
        unmet = []
        checks: list[Callable[[], object]] = [restic.program, restic.variables]
        for check in checks + [partial(find_tool, restic.instance, name) for name in ("cli", "check-rdb")]:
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
        catalog = await self._restic.catalog(number)
        try:
            lineage = self._restic.require_lineage(catalog)
            problem = ""
        except ActionError as error:
            lineage = None
            problem = str(error)
        usable = dict.fromkeys(entry.snapshot for entry in catalog.restorable(lineage))
        return RepositoryStatus(
            number,
            backups=tuple(_entry(entry.snapshot, is_usable=entry.snapshot in usable) for entry in catalog.snapshots),
            restorable=tuple(TimeRange(snapshot.wall_s, snapshot.wall_s) for snapshot in usable),
            problem=problem,
            warning="" if lineage is None else _warning(catalog, lineage, restic_section(self.configuration, self.group).keep),
        )


def _entry(snapshot: Snapshot, *, is_usable: bool) -> BackupEntry:
    problem = "" if is_usable else FOREIGN
    return BackupEntry(snapshot.label, "full", snapshot.wall_s, snapshot.wall_s, snapshot.size_bytes, problem, is_usable)


def _warning(catalog: Catalog, lineage: str, keep_s: float) -> str:
    if catalog.unreadable:
        return f"snapshot {catalog.unreadable[0]} is damaged; run `restic check`"
    if (rival := catalog.competing_snapshot(lineage)) is not None:
        advice = "Give that group repositories of its own, and delete its snapshots with `restic forget`"
        return f"another group with the same name has stored snapshot {rival.snapshot.label}. {advice}"
    restorable = catalog.restorable(lineage)
    return NOT_PRUNED if restorable and catalog.expired(lineage, keep_s, restorable[-1].snapshot.wall_s - DAY_S) else ""
