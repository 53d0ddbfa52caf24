"""Backups of a Redis group with restic, from the point of view of one member."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from actions.base import ActionError
from actions.redis.catalog import Catalog
from actions.redis.programs import find_tool
from actions.redis.restic import Restic
from actions.redis.snapshots import DAY_S, Entry, MissingData, member_tag
from agent.configuration.engine_section import redis_of
from agent.configuration.model import Configuration
from agent.configuration.sections.backups import Restic as ResticSection
from agent.engines.backup_tool import BackupTool, Requirement, incomplete_warning
from agent.engines.redis.builder import redis_instance
from agent.reporting.backup_status import BackupEntry, RepositoryStatus, TimeRange
from agent.toolkit.threads import in_thread

NOT_PRUNED = "expired snapshots have not been deleted; `quorate job show` of the last backup gives the cause"
FOREIGN = "another group with the same name took it"
INCOMPLETE = "some of its data is missing"
UNVERIFIED = "it may need data files that are missing"
STALE_INDEX = (
    "data files are missing. Turn off whatever deletes them, such as a lifecycle rule. The next backup finds the snapshots that need them"
)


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
    servers = {name: (configuration.nodes[name].address, redis_of(group_section, name).port) for name in group_section.members}
    members = frozenset(member_tag(name, *server) for name, server in servers.items())
    return Restic(
        redis_instance(configuration, group, node), group, section.repositories, section.env_file, members, frozenset(servers.values())
    )


class RedisBackups(BackupTool):
    """The backup tool of a Redis group."""

    name = "restic"

    def __init__(self, configuration: Configuration, group: str, node: str) -> None:
        super().__init__(configuration, group, node)
        self._restic = restic_of(configuration, group, node)
        self._last_checks: dict[int, tuple[object, MissingData]] = {}

    async def unmet_requirements(self) -> tuple[Requirement, ...]:
        restic = self._restic
        unmet = []
        checks: list[Callable[[], object]] = [restic.program, restic.variables]
        for check in checks + [partial(find_tool, restic.instance, name) for name in ("cli", "check-rdb")]:
            try:
                await in_thread(check)
            except ActionError as error:
                unmet.append(Requirement(str(error)))
        return tuple(unmet)

    async def prepare(self) -> bool:
        failures = []
        for number in self._restic.numbers():
            try:
                await self._restic.initialise(number)
                await self._restic.verify_write_access(number)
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
        try:
            missing = MissingData() if lineage is None else await self._missing_data(number, catalog)
            data_warning = _data_warning(catalog.restorable(lineage), missing)
        except ActionError as error:
            missing = MissingData()
            data_warning = f"cannot verify that the snapshots have their data: {error}"
        problems = {entry: _data_problem(entry, missing) for entry in catalog.restorable(lineage)}
        keep_s = restic_section(self.configuration, self.group).keep
        return RepositoryStatus(
            number,
            backups=tuple(_entry(entry, problems.get(entry, FOREIGN)) for entry in catalog.snapshots),
            restorable=tuple(TimeRange(entry.snapshot.wall_s, entry.snapshot.wall_s) for entry in problems if not problems[entry]),
            problem=problem,
            warning="" if lineage is None else _warning(catalog, lineage, keep_s, data_warning),
        )

    async def _missing_data(self, number: int, catalog: Catalog) -> MissingData:
        """Return what the repository lacks. `restic check` loads the whole index, so it runs only when the set of files has changed."""
        files = (catalog, await self._restic.files_digest(number))
        if number not in self._last_checks or self._last_checks[number][0] != files:
            self._last_checks[number] = (files, await self._restic.missing_data(number))
        return self._last_checks[number][1]


def _data_problem(entry: Entry, missing: MissingData) -> str:
    if not missing.may_affect(entry):
        return ""
    return UNVERIFIED if missing.is_index_stale else INCOMPLETE


def _data_warning(entries: Sequence[Entry], missing: MissingData) -> str:
    if missing.is_index_stale:
        return STALE_INDEX
    labels = [entry.snapshot.label for entry in entries if missing.may_affect(entry)]
    return incomplete_warning(labels, "restic forget") if labels else ""


def _entry(entry: Entry, problem: str) -> BackupEntry:
    snapshot = entry.snapshot
    return BackupEntry(snapshot.label, "full", snapshot.wall_s, snapshot.wall_s, snapshot.size_bytes, problem, is_usable=not problem)


def _warning(catalog: Catalog, lineage: str, keep_s: float, data_warning: str) -> str:
    if catalog.unreadable:
        return f"snapshot {catalog.unreadable[0]} is damaged; run `restic check`"
    if data_warning:
        return data_warning
    if (rival := catalog.competing_snapshot(lineage)) is not None:
        advice = "Give that group repositories of its own, and delete its snapshots with `restic forget`"
        return f"another group with the same name has stored snapshot {rival.snapshot.label}. {advice}"
    restorable = catalog.restorable(lineage)
    return NOT_PRUNED if restorable and catalog.expired(lineage, keep_s, restorable[-1].snapshot.wall_s - DAY_S) else ""
