"""The job `restore` for Postgres: a point-in-time restore of a running group."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import cast

from actions.base import ActionError, Guard
from actions.postgres import external_directories, install, replaced_data
from actions.postgres.lifecycle import Stop, flush
from actions.postgres.pgbackrest import Stanza
from actions.postgres.restore_choice import Source
from actions.postgres.restore_source import Search
from actions.postgres.session import PostgresSession
from actions.postgres.stage import Stage
from actions.postgres.stage_repair import missing_roles, set_logins
from agent.engines.postgres.adapter import CHECKPOINT_TIMEOUT_S
from agent.engines.postgres.backups import group_logins
from agent.jobs.backups.parameters import BackupParameters
from agent.jobs.backups.postgres import LEADER_WAIT_S, STALL_TIMEOUT_S, BackupResults, PostgresBackup
from agent.jobs.contract import JobContext, JobFailed, JobRefused, Plan
from agent.jobs.record import Placement, Step
from agent.jobs.restores.installation import (
    HOUR_S,
    MINUTE_S,
    SHARED_STEPS,
    GroupRestore,
    InstallationParameters,
    RestoreResults,
    refuse_on_error,
)
from agent.jobs.restores.postgres_source import SourceParameters, archive_newest_wal, locate_source, plan_source, search_of, stage_copy
from agent.jobs.restores.postgres_staging import history_of, job_stage, local_stanza, query, require_backups
from agent.toolkit.threads import in_thread

IS_INVALID = "SELECT EXISTS (SELECT FROM pg_database WHERE datname = %s AND datconnlimit = -2)"


class Parameters(SourceParameters, InstallationParameters):
    """The options of `quorate restore`."""


@dataclass(frozen=True, slots=True)
class Results(RestoreResults):
    """The results of a Postgres restore. `source` is set once the repository has been read."""

    source: Source | None = None
    staged_s: float | None = None
    is_stage_only: bool = False
    obstacle: str = ""
    """Why a copy that was staged with `--stage-only` could not replace the group's data."""
    backup: BackupResults = field(default_factory=BackupResults)


Context = JobContext[Results]


class PostgresRestore(GroupRestore[Parameters, Results]):
    """Restore a Postgres group. The data is staged on the member that is the leader when the job starts."""

    parameters_type = Parameters
    results_type = Results
    step_names = ("archive", "locate", "check_space", "stage", *SHARED_STEPS, "back_up")

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        del is_scheduled
        require_backups(self.host, self.subject)
        source = plan_source(self.host, self.subject, self.parameters)
        node = self.staging_node()
        staging = (
            Step("archive", "archive the newest WAL", Placement.LEADER, 5 * MINUTE_S),
            Step("locate", "choose a backup", node, 30 * MINUTE_S, wait_s=MINUTE_S),
            *(Step("check_space", f"check the disk space on {name}", name, 10 * MINUTE_S, wait_s=MINUTE_S) for name in self.members),
            Step("stage", f"restore a copy on {node}, while the group keeps running", node, HOUR_S, wait_s=10 * MINUTE_S),
        )
        way_back = f"The restore is complete. Take a full backup: quorate backup run {self.subject} --type full"
        backup = Step("back_up", "take a full backup", Placement.LEADER, 2 * STALL_TIMEOUT_S, wait_s=LEADER_WAIT_S, way_back=way_back)
        return self.build_plan(Results(node, is_stage_only=self.parameters.stage_only), staging, (backup,), source)

    @property
    def assumed_down(self) -> tuple[str, ...]:
        return self.parameters.assume_down

    @property
    def _stanza(self) -> Stanza:
        return local_stanza(self.host, self.subject)

    async def _stage(self, context: Context) -> Stage:
        stanza = self._stanza
        return await job_stage(context, stanza, stanza.instance.data_dir.parent)

    async def _search(self, context: Context) -> Search:
        await self.wait_for_group_state(context)
        return await search_of(self._stanza, self.parameters, self.record.system_identifier)

    async def archive(self, context: Context) -> None:
        with refuse_on_error():
            await archive_newest_wal(context, self._stanza)

    async def locate(self, context: Context) -> None:
        with refuse_on_error():
            source = await locate_source(context, self._stanza, await self._search(context))
        context.record(replace(context.results, source=source))

    async def check_space(self, context: Context) -> None:
        try:
            await self._require_space(context)
        except JobRefused as refusal:
            self._refuse_installation(context, str(refusal))

    def _refuse_installation(self, context: Context, refusal: str) -> None:
        if not context.results.is_stage_only:
            raise JobRefused(refusal)
        context.record(replace(context.results, obstacle=context.results.obstacle or refusal))

    async def _require_space(self, context: Context) -> None:
        source = context.results.source
        node = self.host.node
        assert source is not None
        try:
            is_staging_here = node == context.results.node
            await in_thread(install.require_disk_space, self._stanza.instance, source.backup.size_bytes, is_staging_here=is_staging_here)
        except ActionError as error:
            raise JobRefused(f"nothing was changed: on {node}, {error}") from error

    async def stage(self, context: Context) -> None:
        source = context.results.source
        stage = await self._stage(context)
        assert source is not None
        with refuse_on_error():
            search = await self._search(context)
            staged, staged_s = await stage_copy(context, self.host, stage, search, source, self._highest_timeline())
            await self._require_databases(context, staged.unreadable)
        try:
            with refuse_on_error():
                if await in_thread(external_directories.has_tablespaces, stage.instance.data_dir):
                    raise ActionError(install.TABLESPACES_MESSAGE)
                await self._set_logins(context, stage)
        except JobRefused as refusal:
            self._refuse_installation(context, str(refusal))
        context.record(replace(context.results, source=staged.source, restored_wall_s=staged.restored_wall_s, staged_s=staged_s))

    async def _require_databases(self, context: Context, unreadable: Mapping[str, str]) -> None:
        """Raise ActionError if a database of the restored copy is unreadable.

        A database that an interrupted DROP has also left invalid in the running group does not block the restore of the others.
        """
        for database in unreadable:
            (is_invalid,) = await query(self._stanza.instance, IS_INVALID, (database,))
            if not is_invalid:
                raise ActionError(f"{unreadable[database]}. If that database was being dropped at the target, choose an earlier time")
            context.event(f"database {database} is not restored, because a DROP DATABASE was interrupted before the target")

    async def _set_logins(self, context: Context, stage: Stage) -> None:
        logins = group_logins(self.host.configuration, self.subject, self.host.node)
        if missing := await missing_roles(stage, logins):
            raise ActionError(f"the role {missing[0]} did not exist at the target, and quorate needs it. Choose a later time")
        for role in await set_logins(stage, logins):
            context.event(f"the role {role} got its present password in the restored copy")

    def _highest_timeline(self) -> int:
        timelines = (member.epoch_state.timeline for member in self.view.members.values())
        return max([0, *timelines, *(promotion.timeline for promotion in self.record.promotions)])

    async def _refresh_stage(self, context: Context) -> None:
        """Bring the staged copy of the database up to date before it is installed.

        While the job waited for confirmation, a password may have changed, or a failover may have taken the timeline ID that the copy uses.
        """
        await self.wait_for_group_state(context)
        stage = await self._stage(context)
        is_finished = await stage.is_finished()
        is_promoted = is_finished or (await stage.resume()).is_promoted
        if is_promoted and (await history_of(stage.instance)).timeline <= self._highest_timeline():
            context.event("the leader has changed since the copy was restored, so it is restored again")
            await self.stage(context)
        elif not is_finished:
            await stage.promote(self._highest_timeline())
            await self._set_logins(context, stage)

    async def describe_staged(self, context: Context) -> str:
        stage = await self._stage(context)
        await stage.resume()
        instance = stage.instance
        command = shlex.join(("psql", "-h", str(stage.socket_dir), "-p", str(instance.port), "-U", instance.admin.user, instance.database))
        return f"to read the restored copy, run on {instance.node} as the server's user: {command}"

    async def protect(self, context: Context) -> None:
        if context.results.obstacle:
            raise JobRefused(context.results.obstacle)
        if self.host.node == context.results.node:
            await self._refresh_stage(context)
        else:
            await self._require_space(context)
        await context.ensure_owner()
        await in_thread(replaced_data.protect, self._stanza.instance.data_dir, context.job.identity)

    async def release(self, context: Context) -> None:
        del context
        await in_thread(replaced_data.release, self._stanza.instance.data_dir)

    async def finish_staged(self, context: Context) -> None:
        await self.wait_for_group_state(context)
        context.event(f"the data that will be replaced is on timeline {(await history_of(self._stanza.instance)).timeline}")
        await self._refresh_stage(context)
        await (await self._stage(context)).finish(self._highest_timeline())

    async def replace_data(self, context: Context, on_stop: Callable[[], None]) -> None:
        instance = self._stanza.instance
        await in_thread(install.prepare, instance, (await self._stage(context)).instance.data_dir)
        if await in_thread(install.has_pending_copy, instance):
            await flush(PostgresSession(instance), CHECKPOINT_TIMEOUT_S)
            await context.ensure_owner()
            on_stop()
            await Stop(instance, PostgresSession(instance)).apply(Guard())
        await in_thread(install.swap, instance)

    async def keep_data(self, context: Context) -> str:
        return str(replaced_data.kept_directory(self._stanza.instance.data_dir, context.job.identity))

    async def back_up(self, context: Context) -> None:
        backup = PostgresBackup(self.host, self.subject, BackupParameters())
        backup.follows_restore = True
        try:
            await backup.back_up(cast("JobContext[BackupResults]", _BackupContextAdapter(context)))
        except JobFailed as error:
            raise JobFailed(f"{self.subject} was restored, but the backup that follows has failed: {error}") from error


class _BackupContextAdapter:
    """Presents the restore's context as the context that the step of a backup job expects."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def __getattr__(self, name: str) -> object:
        return getattr(self._context, name)

    @property
    def results(self) -> BackupResults:
        return self._context.results.backup

    def record(self, results: BackupResults) -> None:
        self._context.record(replace(self._context.results, backup=results))

    def conclude(self, _sentence: str, report: tuple[str, ...] = ()) -> None:
        job = self._context.job
        self._context.conclude(job.sentence, tuple(dict.fromkeys((*job.report, *report))))
