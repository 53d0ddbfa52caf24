"""The job `backup` for Redis: take one snapshot, and store it in every repository."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import Any

from actions.base import ActionError
from actions.redis.dump import dump, local_info
from actions.redis.programs import make_private_directory
from actions.redis.restic import FILE_NAME, TRANSFER_TIMEOUT_S, Restic
from actions.redis.snapshots import Entry, Snapshot
from agent.configuration.engine_section import redis_of
from agent.engines.redis.backups import restic_of, restic_section
from agent.jobs.backups.parameters import BackupParameters
from agent.jobs.backups.redis_sharing import sharing_problem
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, Plan
from agent.jobs.host import Host
from agent.jobs.record import Placement, Step
from agent.jobs.restores.redis_staging import require_backups
from agent.reporting.group_status import has_primary, is_streaming
from agent.toolkit.polling import Polling
from agent.toolkit.text import pluralise, size_text
from agent.toolkit.threads import in_thread
from agent.toolkit.time_text import format_time

STEP_TIMEOUT_S = 2 * TRANSFER_TIMEOUT_S + 60
WAIT_S = 120.0
POLL_S = 0.5


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """A snapshot in one repository."""

    repo: int
    snapshot: Snapshot

    @property
    def line(self) -> str:
        snapshot = self.snapshot
        content = f"{pluralise(snapshot.keys, 'key')}, {size_text(snapshot.size_bytes)}"
        return f"repository {self.repo}: snapshot {snapshot.label} of {format_time(snapshot.wall_s)} ({content})"


@dataclass(frozen=True, slots=True)
class Results:
    """The results of a Redis backup. `node` is the member that was copied."""

    node: str = ""
    backups: tuple[StoredSnapshot, ...] = ()


class RedisBackup(JobKind[BackupParameters, Results]):
    """Back up a Redis group from a replica whose link is up, or else from the leader."""

    parameters_type = BackupParameters
    results_type = Results
    step_names = ("back_up",)

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        del is_scheduled
        require_backups(self.host, self.subject, self.parameters.repo)
        if self.parameters.type != "full":
            raise JobRefused("a snapshot of Redis is always full; leave out --type")
        group = self.host.group(self.subject)
        if group is None or not has_primary(group):
            raise JobRefused(f"{self.subject} has no primary. See: quorate status {self.subject}")
        replica = min((member.name for member in group.members if member.healthy and is_streaming(group, member.name)), default=None)
        title = f"take a snapshot of {replica or 'the leader'}, and store it"
        return Plan((Step("back_up", title, replica or Placement.LEADER, STEP_TIMEOUT_S, wait_s=WAIT_S),), Results())

    async def back_up(self, context: JobContext[Results]) -> None:
        stored, failures = await take_snapshot(self.host, self.subject, context, self.parameters.repo)
        context.record(Results(self.host.node, stored))
        context.conclude(f"{self.subject} was backed up from {self.host.node}", tuple(backup.line for backup in stored))
        if failures:
            raise JobFailed(failures)


async def take_snapshot(
    host: Host, group: str, context: JobContext[Any], only_repo: int | None = None, *, prunes: bool = True
) -> tuple[tuple[StoredSnapshot, ...], str]:
    """Back up this member. Return the stored snapshots, and why the other repositories failed."""
    restic = await in_thread(restic_of, host.configuration, group, host.node)
    keep_s = restic_section(host.configuration, group).keep
    await in_thread(lambda: (restic.program(), restic.variables()))
    file = await context.scratch_dir(restic.instance.data_dir) / FILE_NAME
    await in_thread(make_private_directory, restic.instance, file.parent)
    await _wait_until_current(host, restic, context)
    context.progress(f"copying the data of {host.node}")
    tls = redis_of(host.configuration.groups[group], host.node).tls
    snapshot = await dump(restic.instance, None if tls is None else tls.client_tls, file)
    stored = []
    failures = []
    prunable = {}
    for number in restic.numbers(only_repo):
        context.progress(f"storing the snapshot in repository {number}")
        try:
            catalog = await restic.catalog(number)  # this also fails early if the repository is unreachable
            lineage = restic.require_lineage(catalog)
            index_problem = await _update_index(restic, number, context)
            entry = Entry(snapshot, restic.members, lineage, servers=restic.servers)
            stored.append(StoredSnapshot(number, await restic.store(number, file, entry)))
            if snapshot.wall_s < (until_wall_s := catalog.held_until_wall_s(lineage)):
                context.event(f"repository {number}: because of a restore, no snapshot expires before {format_time(until_wall_s)}")
            prunable[number] = catalog.expired(lineage, keep_s, snapshot.wall_s) if prunes else ()
            if problem := index_problem or await sharing_problem(host.configuration, group, host.node, number):
                raise ActionError(f"the snapshot was stored, but {problem}")
        except ActionError as error:
            failures.append(f"repository {number}: {error}")
            context.event(failures[-1])
    await in_thread(file.unlink)
    for number, snapshots in prunable.items():
        await _prune(restic, number, snapshots, context)
    return tuple(stored), "; ".join(failures)


async def _update_index(restic: Restic, number: int, context: JobContext[Any]) -> str:
    """Make sure that the index names no missing data, to which a new snapshot would refer. Return the reason if that is not certain."""
    try:
        if (await restic.missing_data(number)).is_index_stale:
            context.event(f"repository {number}: data files are missing, so the index is rebuilt")
            await restic.rebuild_index(number)
    except ActionError as error:
        return f"it may refer to data that is missing ({error})"
    return ""


async def _wait_until_current(host: Host, restic: Restic, context: JobContext[Any]) -> None:
    """Wait until this member is the primary or its link is up, because a failover or a full synchronisation may be under way."""
    async for _ in Polling(WAIT_S, POLL_S):
        if host.groups.is_primary_here(restic.group):
            return
        with contextlib.suppress(ActionError):
            if (await local_info(restic.instance)).get("master_link_status") == "up":
                return
        context.progress(f"waiting for {host.node} to replicate")
    raise JobFailed(f"{host.node} is not replicating, so its data may be old. See: quorate status {restic.group}")


async def _prune(restic: Restic, number: int, snapshots: tuple[Snapshot, ...], context: JobContext[Any]) -> None:
    """Delete expired snapshots. A failure does not fail the backup; the backup check reports it if it persists."""
    if not snapshots:
        return
    context.progress(f"deleting {pluralise(len(snapshots), 'expired snapshot')} from repository {number}")
    try:
        await restic.prune(number, snapshots)
    except ActionError as error:
        context.event(f"cannot delete expired snapshots from repository {number}: {error}")
