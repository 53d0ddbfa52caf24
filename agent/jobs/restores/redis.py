"""The job `restore` for Redis: replace the data of a running group with a snapshot."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES, require_space
from actions.redis import replaced_data
from actions.redis.catalog import RETENTION_HOLD_S, Catalog
from actions.redis.dump import local_info
from actions.redis.instance import RedisInstance
from actions.redis.programs import find_tool
from actions.redis.restic import Restic
from actions.redis.restore_choice import Search, Source
from actions.redis.snapshots import Entry, Snapshot
from actions.redis.stage import FINISHED_COPIES, Stage
from actions.relocation import delete
from agent.engines.redis.backups import restic_of
from agent.engines.redis.builder import redis_instance
from agent.jobs.backups.redis import STEP_TIMEOUT_S, WAIT_S, take_snapshot
from agent.jobs.contract import JobContext, JobFailed, JobRefused, Plan
from agent.jobs.record import Placement, Step
from agent.jobs.restores.installation import MINUTE_S, SHARED_STEPS, GroupRestore, RestoreParameters, RestoreResults, refuse_on_error
from agent.jobs.restores.redis_source import fetch_intact, find_source, record_restore
from agent.jobs.restores.redis_staging import job_stage, require_backups
from agent.reporting.backup_status import RepositoryStatus
from agent.toolkit.text import pluralise
from agent.toolkit.threads import in_thread
from agent.toolkit.time_text import format_time, parse_time


@dataclass(frozen=True, slots=True)
class Results(RestoreResults):
    """The results of a Redis restore. `repo` and `snapshot` are set once the repositories have been read."""

    repo: int | None = None
    snapshot: Snapshot | None = None


Context = JobContext[Results]


class RedisRestore(GroupRestore[RestoreParameters, Results]):
    """Restore a Redis group. The data is staged on the member that is the leader when the job starts."""

    parameters_type = RestoreParameters
    results_type = Results
    step_names = ("locate", "stage", *SHARED_STEPS, "back_up")

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        del is_scheduled
        require_backups(self.host, self.subject, self.parameters.repo)
        if self.parameters.timeline is not None or self.parameters.assume_down:
            raise JobRefused("--timeline and --assume-down apply only to Postgres; leave them out")
        if self.parameters.backup is not None and self.parameters.to is not None:
            raise JobRefused("--backup and --to both choose the snapshot; leave one of them out")
        if (target := self._search.target_wall_s) is not None and target > self.host.clock.wall_s():
            raise JobRefused(f"{format_time(target)} is in the future; leave out --to for the newest snapshot")
        node = self.staging_node()
        staging = (
            Step("locate", "choose a snapshot", node, 10 * MINUTE_S, wait_s=MINUTE_S),
            Step("stage", f"load a copy on {node}, while the group keeps running", node, STEP_TIMEOUT_S, wait_s=10 * MINUTE_S),
        )
        way_back = f"The restore is complete. Take a backup: quorate backup run {self.subject}"
        afterwards = (Step("back_up", "take a backup", Placement.LEADER, STEP_TIMEOUT_S, wait_s=WAIT_S, way_back=way_back),)
        reported = self.host.repositories(self.subject)
        return self.build_plan(Results(node), staging, afterwards, source=expected_source(reported, self._search))

    @property
    def _search(self) -> Search:
        return Search(self.parameters.repo, None if self.parameters.to is None else parse_time(self.parameters.to), self.parameters.backup)

    @property
    def _restic(self) -> Restic:
        return restic_of(self.host.configuration, self.subject, self.host.node)

    @property
    def _instance(self) -> RedisInstance:
        return redis_instance(self.host.configuration, self.subject, self.host.node)

    async def _stage(self, context: Context) -> Stage:
        return await job_stage(context, self._restic, self._instance.data_dir)

    async def locate(self, context: Context) -> None:
        with refuse_on_error():
            source = await find_source(self.host.configuration, self._restic, self._search, context.event)
        _record_source(source, context)

    async def stage(self, context: Context) -> None:
        number = context.results.repo
        snapshot = _snapshot(context)
        stage = await self._stage(context)
        assert number is not None
        fetch = partial(stage.fetch, progress=context.progress, copies=FINISHED_COPIES)
        with refuse_on_error():
            source = await fetch_intact(self._restic, Source(number, Entry(snapshot)), self.parameters.repo, fetch, context.event)
            if source.repository != number:
                _record_source(source, context)
            expired = await stage.load(source.snapshot, context.progress)
        context.event(f"loaded {pluralise(snapshot.keys - expired, 'key')}" + (f"; {expired} more have expired" if expired else ""))

    async def describe_staged(self, context: Context) -> str:
        stage = await self._stage(context)
        with refuse_on_error():
            await stage.load(_snapshot(context), context.progress)
            command = shlex.join((await in_thread(find_tool, self._instance, "cli"), "-s", str(stage.socket)))
        return f"to read the restored copy, run on {self.host.node} as the server's user: {command}"

    async def protect(self, context: Context) -> None:
        """Save this member's data now, so that a member that cannot save is detected while the restore can still be refused."""
        instance = self._instance
        with refuse_on_error(f"on {instance.node}, "):
            needed_bytes = int((await local_info(instance))["used_memory"]) + 2 * _snapshot(context).size_bytes + RESERVE_BYTES
            await in_thread(require_space, instance.data_dir, needed_bytes, "the replaced and the restored data")
            await context.ensure_owner()
            await replaced_data.keep(instance, replaced_data.kept_directory(instance, context.job.identity))
        if self.host.node == context.results.node:
            await self._suspend_retention(context)

    async def _suspend_retention(self, context: Context) -> None:
        """Record the restore in the repositories, which suspends the expiry of snapshots.

        This is called twice. The first call comes before the data is replaced, because the job may never reach its last step. The second
        call, in the last step, covers any repository that was down during the first.
        """
        restic = self._restic
        now_wall_s = self.host.clock.wall_s()

        def entry_for(catalog: Catalog) -> Entry | None:
            lineage = catalog.lineage_of(restic.members)
            if lineage is None or catalog.held_until_wall_s(lineage) > now_wall_s + RETENTION_HOLD_S - MINUTE_S:
                return None
            return catalog.restore_entry(restic.members, lineage, now_wall_s)

        await record_restore(restic, entry_for, context.event)

    async def release(self, context: Context) -> None:
        await in_thread(delete, replaced_data.kept_directory(self._instance, context.job.identity))

    async def finish_staged(self, context: Context) -> None:
        await (await self._stage(context)).finish(_snapshot(context), context.progress)

    async def replace_data(self, context: Context, on_stop: Callable[[], None]) -> None:
        kept_dir = replaced_data.kept_directory(self._instance, context.job.identity)
        await replaced_data.swap(self._instance, (await self._stage(context)).finished_dir, kept_dir, on_stop)

    async def keep_data(self, context: Context) -> str:
        kept_dir = replaced_data.kept_directory(self._instance, context.job.identity)
        if self.host.node != context.results.node:
            try:
                await replaced_data.keep(self._instance, kept_dir)
            except ActionError as error:
                context.event(f"{self.host.node} keeps the copy that it saved before the pause, and cannot update it: {error}")
        return str(kept_dir)

    async def back_up(self, context: Context) -> None:
        """Take a snapshot of the restored data, because the newest snapshot would otherwise be of the replaced data."""
        try:
            await self._suspend_retention(context)
            stored, failures = await take_snapshot(self.host, self.subject, context, prunes=False)
        except (ActionError, JobFailed) as error:
            stored = ()
            failures = str(error)
        context.conclude(context.job.sentence, (*context.job.report, *(entry.line for entry in stored)))
        if failures:
            raise JobFailed(f"{self.subject} was restored, but the backup that follows has failed: {failures}")


def expected_source(repositories: Sequence[RepositoryStatus], search: Search) -> str:
    """Describe the snapshot that the restore is expected to use, according to the backup check's last report.

    The report lists only the newest snapshots. Return an empty string if no listed snapshot is suitable, if the best one is not usable,
    or if an unlisted snapshot may be a better choice.
    """
    candidates = []
    for repository in (entry for entry in repositories if search.repository in (None, entry.number) and not entry.problem):
        suitable = [
            (entry.ended_wall_s, -repository.number, entry.label, entry.is_usable)
            for entry in repository.backups
            if search.label in (None, entry.label) and (search.target_wall_s is None or entry.ended_wall_s <= search.target_wall_s)
        ]
        if not suitable and repository.backups and search.label is None:
            return ""
        candidates += suitable
    if not candidates:
        return ""
    wall_s, negated_number, label, is_usable = max(candidates, key=lambda candidate: (candidate[0], candidate[3], candidate[1]))
    if not is_usable:
        return ""
    return f"snapshot {label} of {format_time(wall_s)} from repository {-negated_number}, according to the last backup check"


def _record_source(source: Source, context: Context) -> None:
    context.record(replace(context.results, repo=source.repository, snapshot=source.snapshot, restored_wall_s=source.snapshot.wall_s))
    context.event(f"using {source}")


def _snapshot(context: Context) -> Snapshot:
    assert context.results.snapshot is not None
    return context.results.snapshot
