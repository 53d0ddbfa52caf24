"""The job `restore-drill` for Postgres: restore the newest backup up to a fresh restore point, verify the copy, and delete it."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated

from msgspec import Meta

from actions.base import ActionError
from actions.disk_space import OutOfSpace, require_space
from actions.postgres.pgbackrest import Stanza
from actions.postgres.restore_choice import Source
from actions.postgres.restore_source import Search, find_source
from actions.postgres.restore_target import Target
from actions.postgres.stage import Stage, staged_bytes
from actions.postgres.stage_integrity import check_integrity
from agent.configuration.sections.drills import Drills, RestoreDrill
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, JobUndecided, Plan
from agent.jobs.record import Placement, Step
from agent.jobs.restores import drill_rules
from agent.jobs.restores.drill_rules import Parameters
from agent.jobs.restores.postgres_staging import history_of, job_stage, local_stanza, query, require_backups, wait_until_archived
from agent.jobs.restores.scratch import file_system_bytes
from agent.reporting.job_status import JobOutcome
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.text import clean, pluralise, size_text
from agent.toolkit.threads import in_thread

ARCHIVE_WAIT_S = 300.0
STALL_S = 3600.0
NOT_READ = "the tables were not read, because there are neither data checksums nor pg_amcheck with its extension"
RESTORE_POINT = "SELECT pg_walfile_name(pg_create_restore_point(%s)), (SELECT system_identifier::text FROM pg_control_system())"
DATABASES = "SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1"
"""-2 marks a database whose DROP was interrupted."""


@dataclass(frozen=True, slots=True)
class Results:
    """The settings of the drill, and its measurements, which are None until they have been made."""

    rto_objective_s: float
    rpo_objective_s: float
    node: str
    epoch: int | None
    directory: str | None
    database: str
    sql: str | None
    """`directory`, `database` and `sql` are for the report. A step reads them from its own node's configuration."""
    after_repo: int = 0
    """A scheduled drill tests the repository after the one that was tested last."""
    repo: int | None = None
    backup: str = ""
    size_bytes: int | None = None
    restore_point: Annotated[str, Meta(pattern=r"^[a-z0-9-]*\Z")] = ""
    system_identifier: str = ""
    databases: int | None = None
    rto_s: float | None = None
    rpo_s: float | None = None


Context = JobContext[Results]


class PostgresRestoreDrill(JobKind[Parameters, Results]):
    """Test a Postgres restore on a standby's host, or on the only member if there is no standby."""

    parameters_type = Parameters
    results_type = Results
    step_names = ("mark", "restore")

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        require_backups(self.host, self.subject)
        section = self.host.configuration.groups[self.subject]
        document = self.host.status()
        status = self.host.group(self.subject)
        drills = section.drills or Drills()
        node = drill_rules.choose_node(self.subject, status, section.members, document.gates, drills.only_while, is_scheduled)
        assert status is not None
        settings = drills.restore
        objectives = section.objectives.restore
        directory = drill_rules.directory_text(settings)
        results = Results(objectives.rto, objectives.rpo, node, status.epoch, directory, settings.database, settings.sql)
        if is_scheduled:
            results = replace(results, after_repo=drill_rules.last_tested(document.jobs, self.subject))
        archive_timeout_s = 2 * objectives.rpo + 2 * ARCHIVE_WAIT_S
        if_unclaimed = JobOutcome.UNDECIDED
        steps = (
            Step(
                "mark",
                "create a restore point, and wait until it is archived",
                Placement.LEADER,
                archive_timeout_s,
                if_unclaimed=if_unclaimed,
            ),
            Step(
                "restore", f"restore the newest backup on {node}, and verify it", node, STALL_S + objectives.rto, if_unclaimed=if_unclaimed
            ),
        )
        return Plan(steps, results)

    @property
    def _stanza(self) -> Stanza:
        return local_stanza(self.host, self.subject)

    async def mark(self, context: Context) -> None:
        """Create a restore point and measure how long it takes to be archived.

        No WAL switch is forced at first, so the delay is the same as for an application's write.
        """
        instance = self._stanza.instance
        name = f"quorate-{context.job.identity}-{context.job.attempt}"
        started = self.host.clock.now()
        segment, system_identifier = await query(instance, RESTORE_POINT, (name,))
        context.progress(f"waiting for WAL segment {segment} to be archived")
        is_archived = await wait_until_archived(self._stanza, segment, 2 * context.results.rpo_objective_s)
        if not is_archived:
            context.event(f"WAL segment {segment} was not archived within twice the objective, so it is switched now")
            await query(instance, "SELECT pg_switch_wal()")
            is_archived = await wait_until_archived(self._stanza, segment, ARCHIVE_WAIT_S)
        rpo_s = round(observer_elapsed_s(started, self.host.clock.now()), 2)
        context.record(replace(context.results, restore_point=name, system_identifier=system_identifier, rpo_s=rpo_s))
        if not is_archived:
            raise JobFailed(f"WAL segment {segment} was not archived within {rpo_s:.0f} s. Check archive_command in the server's log")

    async def restore(self, context: Context) -> None:
        stanza = self._stanza
        started = self.host.clock.now()
        settings = drill_rules.settings_of(self.host.configuration.groups[self.subject])
        directory = drill_rules.directory_text(settings)
        context.record(replace(context.results, directory=directory, database=settings.database, sql=settings.sql))
        try:
            source = await self._source(context, stanza)
            stage = await self._stage(context, stanza, source, settings.dir or stanza.instance.data_dir.parent)
            try:
                await stage.restore(source, Target(restore_point=context.results.restore_point))
                await stage.promote(source.highest_timeline)
                await self._verify(context, stage, settings)
                context.record(replace(context.results, rto_s=round(observer_elapsed_s(started, self.host.clock.now()), 2)))
                tools = await check_integrity(stage, context.progress)
            finally:
                await stage.discard()
        except OutOfSpace as error:
            raise JobUndecided(f"the drill was ended: {error}") from error
        except ActionError as error:
            status = self.host.group(self.subject)
            if status is not None and status.epoch != context.results.epoch:
                raise JobUndecided(f"the leader changed during the drill, which may explain this: {error}") from error
            raise
        results = context.results
        assert results.rto_s is not None
        assert results.rpo_s is not None
        missed, lines = drill_rules.verdict(results.rto_s, results.rto_objective_s, results.rpo_s, results.rpo_objective_s)
        restored = f"backup {results.backup} ({size_text(results.size_bytes or 0)}) from repository {results.repo} was restored"
        checked = pluralise(results.databases or 0, "database") + (", and the query" if settings.sql else "")
        integrity_line = f"all data was read with {' and '.join(tools)}" if tools else NOT_READ
        context.conclude(f"{restored} on {results.node}; verified: {checked}", (*lines, integrity_line))
        if missed:
            raise JobFailed(f"{restored}, but {missed}")

    async def _source(self, context: Context, stanza: Stanza) -> Source:
        numbers = await stanza.repository_numbers()
        number = self.parameters.repo or next((candidate for candidate in numbers if candidate > context.results.after_repo), numbers[0])
        if number not in numbers:
            raise JobRefused(f"pgBackRest has no repository {number}; repositories: {', '.join(map(str, numbers))}")
        context.record(replace(context.results, repo=number))
        context.progress(f"reading repository {number}")
        history = await history_of(stanza.instance)
        system_identifier = context.results.system_identifier
        backups = [backup for backup in (await stanza.info(number)).backups if history.includes(backup)]
        if backups and backups[-1].has_damaged_pages:
            raise JobFailed(f"the newest backup, {backups[-1].label}, has pages with invalid checksums. Back up an intact member")
        skipped: list[str] = []
        source = await find_source(stanza, Search(repository=number, timeline=history, system_identifier=system_identifier), skipped.append)
        if skipped:
            raise JobFailed(f"{skipped[0]}. Take a new backup: quorate backup run {self.subject}")
        context.record(replace(context.results, backup=source.backup.label, size_bytes=source.backup.size_bytes))
        return source

    async def _stage(self, context: Context, stanza: Stanza, source: Source, parent: Path) -> Stage:
        """Return an empty staging area into which the drill restores the backup.

        The drill starts only if 10% of the disk will stay free after the restore, and is ended if less than 5% is free.
        """
        has_standbys = len(self.host.configuration.groups[self.subject].members) > 1

        def require_standby() -> None:
            if has_standbys and self.subject in self.host.groups.led_by(self.host.node):
                raise JobUndecided(f"the drill was ended because {self.host.node} has become the leader")

        total_bytes = await file_system_bytes(parent, self.host.node)
        stage = await job_stage(context, stanza, parent, require_standby, total_bytes // 20)
        await stage.discard()  # left by an earlier attempt
        try:
            needed_bytes = staged_bytes(source.backup.size_bytes) + total_bytes // 10
            await in_thread(require_space, parent, needed_bytes, "the restored copy and a tenth of the disk")
        except OutOfSpace as error:
            raise JobRefused(f"on {self.host.node}, {error}") from error
        return stage

    async def _verify(self, context: Context, stage: Stage, settings: RestoreDrill) -> None:
        results = context.results
        context.progress("verifying the restored copy")
        ((system_identifier,),) = await stage.rows("SELECT system_identifier::text FROM pg_control_system()")
        if system_identifier != results.system_identifier:
            raise JobFailed(
                f"the restored copy has the system identifier {system_identifier}, and the group has {results.system_identifier}"
            )
        databases = await stage.rows(DATABASES)
        for (database,) in databases:
            await stage.rows("SELECT count(*) FROM pg_class", database=database)
        context.record(replace(context.results, databases=len(databases)))
        if settings.sql is not None:
            rows = await stage.rows(settings.sql, database=settings.database, timeout_s=max(60.0, results.rto_objective_s))
            if len(rows) != 1 or len(rows[0]) != 1 or rows[0][0] is not True:
                actual = clean(", ".join(map(str, rows[0])), 100) if len(rows) == 1 else pluralise(len(rows), "row")
                raise JobFailed(f"the query in drills.restore.sql returned {actual} on the restored copy; expected true")
