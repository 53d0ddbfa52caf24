"""The first steps of a restore and of a dump of Postgres: check the target, archive the newest WAL, choose a source, and stage it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any

from pydantic import AfterValidator, Field

from actions.postgres.pgbackrest import Stanza
from actions.postgres.restore_attempts import restore_best
from actions.postgres.restore_choice import Source
from actions.postgres.restore_source import Search, find_source
from actions.postgres.restore_target import Target, parse_target
from actions.postgres.stage import Stage
from actions.postgres.stage_repair import StagedCopy
from agent.configuration.section import Section
from agent.jobs.contract import JobContext, JobRefused
from agent.jobs.host import Host
from agent.jobs.restores.postgres_staging import history_of, query, wait_until_archived
from agent.reporting.backup_status import RepositoryStatus, utc_text
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.time_text import format_time

ARCHIVE_WAIT_S = 60.0
NO_COMMIT = "nothing was committed between the backup and the target"


def _validate_target(text: str) -> str:
    parse_target(text)
    return text


class SourceParameters(Section):
    """The options of `quorate restore` that choose the data."""

    to: Annotated[str, Field(max_length=100), AfterValidator(_validate_target)] | None = None
    repo: Annotated[int, Field(ge=1, le=256)] | None = None
    timeline: Annotated[int, Field(ge=1, lt=1 << 32)] | None = None
    backup: Annotated[str, Field(pattern=r"^[0-9A-Z_-]{1,64}$")] | None = None

    @property
    def target(self) -> Target:
        """Return the parsed recovery target. Raise JobRefused if there is none."""
        if self.to is None:
            raise JobRefused("a restore of Postgres needs a target; pass --to")
        return parse_target(self.to)


def plan_source(host: Host, group: str, parameters: SourceParameters) -> str:
    """Describe the expected source from the backup check's last report. Raise JobRefused if the target cannot be reached."""
    if conflict := parameters.target.conflict_with(parameters.backup):
        raise JobRefused(conflict)
    target_wall_s = parameters.target.wall_s
    now_wall_s = host.clock.wall_s()
    repositories = host.repositories(group)
    if target_wall_s is not None and target_wall_s > now_wall_s:
        raise JobRefused(f"{format_time(target_wall_s)} is in the future; it is now {utc_text(now_wall_s)}")
    is_known = bool(repositories) and all(entry.restorable and not entry.problem and not entry.earlier_backups for entry in repositories)
    if target_wall_s is not None and parameters.timeline is None and is_known:
        first_wall_s = min(entry.restorable[0].from_wall_s for entry in repositories)
        if target_wall_s < first_wall_s:
            raise JobRefused(f"{format_time(target_wall_s)} is before the first backup, which ended at {format_time(first_wall_s)}")
    return expected_source(repositories, parameters)


def expected_source(repositories: Sequence[RepositoryStatus], parameters: SourceParameters) -> str:
    """Describe the backup that the restore is expected to use.

    This is only an estimate, because `repositories` comes from the backup check's last report. That report lists only the newest backups,
    and more WAL may have been archived since it was made.
    """
    target = parameters.target
    label = target.backup or parameters.backup
    usable = [entry for entry in repositories if parameters.repo in (None, entry.number) and entry.restorable and not entry.problem]
    if label is not None:
        number = next((entry.number for entry in usable if any(backup.label == label for backup in entry.backups)), parameters.repo)
        return f"backup {label}" if number is None else f"backup {label} from repository {number}"
    if target.wall_s is not None and parameters.timeline is None:
        wall_s = target.wall_s
        end_wall_s = min(wall_s, max((entry.restorable[-1].to_wall_s for entry in usable), default=0))
        for repository in usable:
            if any(period.from_wall_s <= end_wall_s <= period.to_wall_s + 1 for period in repository.restorable):
                earlier = [backup for backup in repository.backups if not backup.problem and backup.ended_wall_s <= wall_s]
                if not earlier:
                    return f"the newest intact backup before the target, from repository {repository.number}"
                return f"backup {earlier[-1].label} of {utc_text(earlier[-1].ended_wall_s)}, from repository {repository.number}"
    return "the newest intact backup before the target, which the job names"


async def archive_newest_wal(context: JobContext[Any], stanza: Stanza) -> None:
    """Commit a transaction on the leader, and archive the WAL segment that contains it.

    The commit is needed because Postgres detects that recovery has reached a target time only when it finds a later commit. A failure to
    archive is reported but not raised, because an older target can be restored without a working archiver.
    """
    stanza.command()
    await query(stanza.instance, "SELECT txid_current()")
    (segment,) = await query(stanza.instance, "SELECT pg_walfile_name(pg_switch_wal())")
    context.progress(f"waiting for WAL segment {segment} to be archived")
    if not await wait_until_archived(stanza, segment, ARCHIVE_WAIT_S):
        context.event(f"WAL segment {segment} was not archived within {ARCHIVE_WAIT_S:.0f} s, so the newest writes cannot be restored")


async def search_of(stanza: Stanza, parameters: SourceParameters, system_identifier: str | None) -> Search:
    timeline = parameters.timeline or await history_of(stanza.instance)
    return Search(parameters.target, parameters.repo, timeline, parameters.backup, system_identifier)


async def locate_source(context: JobContext[Any], stanza: Stanza, search: Search) -> Source:
    source = await find_source(stanza, search, context.event)
    damaged = ", although it has pages with invalid checksums" if source.backup.has_damaged_pages else ""
    context.event(f"using backup {source.backup.label} from repository {source.repository}{damaged}")
    return source


async def stage_copy(
    context: JobContext[Any], host: Host, stage: Stage, search: Search, source: Source, highest_timeline: int
) -> tuple[StagedCopy, float]:
    """Restore and promote a copy. Return it, and the number of seconds that this took."""
    started = host.clock.now()
    staged = await restore_best(stage, search, source, highest_timeline, context.event)
    staged_s = observer_elapsed_s(started, host.clock.now())
    commit_wall_s = staged.replayed.last_commit_wall_s
    context.event(f"restored backup {staged.source.backup.label} from repository {staged.source.repository} in {staged_s:.1f} s")
    context.event(NO_COMMIT if commit_wall_s is None else f"the last commit before the target is of {format_time(commit_wall_s)}")
    return staged, round(staged_s, 1)
