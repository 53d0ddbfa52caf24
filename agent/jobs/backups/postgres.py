"""The job that backs up a Postgres group to each repository in turn. It always runs on the leader."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace

from actions.base import ActionError
from actions.postgres.archive_history import last_restore_wall_s, segment_bytes_of
from actions.postgres.backup_files import BackupFiles
from actions.postgres.pgbackrest import ListingTooLarge, Locked, Repository, Stanza
from actions.postgres.stanza_owner import other_owner
from agent.configuration.sections.backups import BackupType
from agent.engines.postgres.backups import DAMAGED, claim_of, finish_promotion, not_owner_text, stanza_of
from agent.jobs.backups.parameters import BackupParameters
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, Plan
from agent.jobs.record import Placement, Step
from agent.jobs.restores.postgres_staging import history_of
from agent.reporting.group_status import is_streaming
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.text import size_text
from agent.toolkit.threads import in_thread
from agent.toolkit.time_text import format_time
from agent.toolkit.units import format_elapsed

STALL_TIMEOUT_S = 3600.0
"""The backup to a repository is aborted after this time without progress.

A backup begins with a checkpoint, which may be spread over many minutes.
"""
LEADER_WAIT_S = 300.0
LOCKED_TIMEOUT_S = 60.0
LOCKED_DELAY_S = 3.0
FAILOVER_DETECTION_S = 2.0
RETENTION_HOLD_S = 7 * 24 * 3600.0
"""How long no backup expires after a restore, because the restore's target may turn out to be wrong."""


@dataclass(frozen=True, slots=True)
class StoredBackup:
    """A backup that the job has completed. pgBackRest takes a full one if there is none to build on."""

    repo: int
    label: str
    type: str
    size_bytes: int
    duration_s: float
    has_damaged_pages: bool = False

    @property
    def line(self) -> str:
        warning = f"; WARNING: {DAMAGED}" if self.has_damaged_pages else ""
        amount = f"{size_text(self.size_bytes)} in {format_elapsed(self.duration_s)}"
        return f"repository {self.repo}: {self.type} backup {self.label} of {amount}{warning}"


@dataclass(frozen=True, slots=True)
class BackupResults:
    """The backups completed so far. After a failover, the new leader continues with the remaining repositories."""

    backups: tuple[StoredBackup, ...] = ()


async def _last_restore_wall_s(repository: Repository, stanza: Stanza) -> float | None:
    history = await history_of(stanza.instance)
    if not history.ancestors or not repository.backups:
        return None
    try:
        archived = await stanza.archived(repository)
    except ListingTooLarge:
        return None
    return last_restore_wall_s(archived, history, segment_bytes_of(repository.backups))


class PostgresBackup(JobKind[BackupParameters, BackupResults]):
    """Take a base backup with pgBackRest."""

    parameters_type = BackupParameters
    results_type = BackupResults
    step_names = ("back_up",)
    follows_restore = False
    """Whether this backup directly follows a restore, whose new timeline may not be in the archive yet."""

    async def plan(self, *, is_scheduled: bool) -> Plan[BackupResults]:  # noqa: ARG002
        self._require_backups_section()
        group = self.host.group(self.subject)
        if group is None or group.leader is None:
            raise JobRefused(f"{self.subject} has no primary. See: quorate status {self.subject}")
        where = "each repository" if self.parameters.repo is None else f"repository {self.parameters.repo}"
        title = f"back up to {where} ({self.parameters.type})"
        return Plan((Step("back_up", title, Placement.LEADER, 2 * STALL_TIMEOUT_S, wait_s=LEADER_WAIT_S),), BackupResults())

    def _require_backups_section(self) -> None:
        if self.host.configuration.groups[self.subject].backups is None:
            raise JobRefused(f"{self.subject} has no backups section in the configuration on {self.host.node}; see docs/backups.md")

    async def back_up(self, context: JobContext[BackupResults]) -> None:
        self._require_backups_section()
        stanza = await in_thread(stanza_of, self.host.configuration, self.subject, self.host.node)
        remaining = await self._remaining_repositories(stanza, context.results)
        failures = []
        context.progress("waiting for a checkpoint")
        await finish_promotion(stanza.instance)
        for number in remaining:
            try:
                stored = await self._back_up_to(number, stanza, context)
            except ActionError as error:
                # If the cause is a failover, the runner cancels this step as soon as the agent has noticed it.
                await asyncio.sleep(FAILOVER_DETECTION_S)
                await context.wait_until(lambda: self.host.groups.is_primary_here(self.subject), "the primary to respond")
                failures.append(f"repository {number}: {await stanza.space_problem(number) or error}")
                context.event(failures[-1])
            else:
                context.record(replace(context.results, backups=(*context.results.backups, stored)))
                await context.save()
        completed = context.results.backups
        context.conclude(f"{self.subject} was backed up", tuple(backup.line for backup in completed))
        if damaged := next((backup for backup in completed if backup.has_damaged_pages), None):
            listing = f"pgbackrest info --stanza={stanza.name} --set={damaged.label}"
            failures.append(f"the backup was stored, but {DAMAGED}. `{listing}` names the files. Switch over to an intact member")
        if failures:
            raise JobFailed("; ".join(failures))

    async def _remaining_repositories(self, stanza: Stanza, results: BackupResults) -> list[int]:
        try:
            stanza.command()
            numbers = await stanza.repository_numbers()
        except ActionError as error:
            raise JobFailed(f"{error}. See: quorate backup setup {self.subject}") from None
        requested = self.parameters.repo
        if requested is not None and requested not in numbers:
            raise JobRefused(f"pgBackRest on {self.host.node} has no repository {requested}; configured: {', '.join(map(str, numbers))}")
        return [number for number in numbers if requested in (None, number) and all(backup.repo != number for backup in results.backups)]

    async def _back_up_to(self, number: int, stanza: Stanza, context: JobContext[BackupResults]) -> StoredBackup:
        repository = await stanza.readable(number)
        claim = claim_of(self.host.configuration, self.subject, self.host.clock.wall_s())
        if (owner := await other_owner(stanza, repository, claim)) is not None:
            raise ActionError(not_owner_text(self.subject, owner))
        backup_type = await self._possible_type(repository, stanza, context)
        from_standby = self._should_read_from_standby(context)
        expires = not await self._must_suspend_retention(repository, stanza, context)
        if from_standby:
            try:
                await self._run(number, stanza, context, backup_type, from_standby=True, expires=expires)
            except ActionError as error:
                context.event(f"the backup from a standby failed, so the primary is read instead: {error}")
                from_standby = False
        if not from_standby:
            await self._run(number, stanza, context, backup_type, from_standby=False, expires=expires)
        repository = await stanza.info(number)
        if not repository.backups:
            raise ActionError(repository.problem or "pgBackRest reported success, but lists no backup")
        newest = repository.backups[-1]
        return StoredBackup(
            number, newest.label, newest.type, newest.size_bytes, newest.ended_wall_s - newest.started_wall_s, newest.has_damaged_pages
        )

    async def _possible_type(self, repository: Repository, stanza: Stanza, context: JobContext[BackupResults]) -> BackupType:
        """Return the requested type of backup, or `full` unless the backup that it would build on is seen to have all its files."""
        requested = self.parameters.type
        bases = [backup for backup in repository.backups if requested == "incr" or backup.type == "full"]
        if requested == "full" or not bases:
            return "full"
        try:
            reason = (await BackupFiles(stanza).incomplete(repository, bases[-1:])).get(bases[-1].label)
        except ActionError as error:
            reason = str(error)
        if reason is None:
            return requested
        context.event(f"repository {repository.number}: taking a full backup instead of building on {bases[-1].label} ({reason})")
        return "full"

    async def _must_suspend_retention(self, repository: Repository, stanza: Stanza, context: JobContext[BackupResults]) -> bool:
        """Return whether expiry must be suspended because of a recent restore.

        pgBackRest counts the backups of abandoned timelines, and would expire those that a second restore attempt needs.

        The restore is detected from the repository itself, so the suspension survives the loss of the coordinator. If the listing fails,
        nothing expires. But retention applies to an archive that is too large to list, which would otherwise never shrink.
        """
        now_wall_s = self.host.clock.wall_s()
        try:
            restored_wall_s = now_wall_s if self.follows_restore else await _last_restore_wall_s(repository, stanza)
        except ActionError as error:
            context.event(
                f"repository {repository.number}: no backup expires this time, because a recent restore cannot be ruled out: {error}"
            )
            return True
        if restored_wall_s is None or now_wall_s >= restored_wall_s + RETENTION_HOLD_S:
            return False
        until = format_time(int(restored_wall_s + RETENTION_HOLD_S))
        context.event(f"repository {repository.number}: because of a restore, no backup expires before {until}")
        return True

    def _should_read_from_standby(self, context: JobContext[BackupResults]) -> bool:
        backups = self.host.configuration.groups[self.subject].backups
        group = self.host.group(self.subject)
        if backups is None or backups.read_from != "standby":
            return False
        if group is not None and any(is_streaming(group, member.name) for member in group.members):
            return True
        context.event("no standby is streaming, so the primary is read instead")
        return False

    async def _run(
        self, number: int, stanza: Stanza, context: JobContext[BackupResults], backup_type: BackupType, *, from_standby: bool, expires: bool
    ) -> None:
        text = f"repository {number}{', from a standby' if from_standby else ''}"
        clock = self.host.clock
        stall_timeout = asyncio.timeout(STALL_TIMEOUT_S)
        started = clock.now()
        is_running = True
        first_deadline = stall_timeout.when()
        assert first_deadline is not None

        def on_progress(fraction: float) -> None:
            if is_running and not stall_timeout.expired():
                stall_timeout.reschedule(first_deadline + observer_elapsed_s(started, clock.now()))
                context.progress(text, fraction)

        try:
            async with stall_timeout:
                async for is_last in Polling(LOCKED_TIMEOUT_S, LOCKED_DELAY_S):
                    context.progress(f"{text}: waiting for a checkpoint")
                    try:
                        return await stanza.back_up(
                            number, backup_type, from_standby=from_standby, on_progress=on_progress, should_expire=expires
                        )
                    except Locked as error:
                        if is_last:
                            raise
                        context.progress(f"{text}: {error}")
        except TimeoutError:
            raise ActionError(f"pgBackRest made no progress for {format_elapsed(STALL_TIMEOUT_S)} and was killed") from None
        finally:
            is_running = False
