"""The job `dump` for Postgres: restore a copy, dump one database or some tables from it, and offer the file for download."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated

from pydantic import Field

from actions.postgres.pgbackrest import Stanza
from actions.postgres.stage import Stage
from actions.postgres.stage_dump import Selection, dump, select_tables
from actions.relocation import delete
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, Plan
from agent.jobs.record import Placement, Step
from agent.jobs.restores import drill_rules
from agent.jobs.restores.installation import HOUR_S, MINUTE_S, refuse_on_error
from agent.jobs.restores.postgres_source import SourceParameters, archive_newest_wal, locate_source, plan_source, search_of, stage_copy
from agent.jobs.restores.postgres_staging import job_stage, local_stanza, query, require_backups
from agent.jobs.restores.scratch import file_system_bytes
from agent.reporting.group_status import has_primary
from agent.toolkit.text import clean, size_text
from agent.toolkit.threads import in_thread
from agent.toolkit.time_text import format_time

FILE_NAME = "restored.dump"
MAX_RESERVE_BYTES = 5 << 30
SYSTEM_IDENTIFIER = "SELECT system_identifier::text FROM pg_control_system()"
Identifier = Annotated[str, Field(pattern=r"^[^\x00-\x1f]{1,300}$")]


class DumpParameters(SourceParameters):
    """The options of `quorate restore --dump`. The name of the output file is known only to the CLI."""

    database: Identifier
    tables: Annotated[tuple[Identifier, ...], Field(max_length=100)] = ()


@dataclass(frozen=True, slots=True)
class Results:
    """The results of a dump. `node` stages the copy and holds the file; the other fields are set once the file is complete."""

    node: str
    repo: int | None = None
    backup: str = ""
    restored_wall_s: float | None = None
    staged_s: float | None = None
    size_bytes: int | None = None
    sha256: str = ""


Context = JobContext[Results]


class PostgresDump(JobKind[DumpParameters, Results]):
    """Dump from a restored copy, on a standby's host if there is a healthy one. The group is not changed."""

    parameters_type = DumpParameters
    results_type = Results
    step_names = ("archive", "dump", "deliver")

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        del is_scheduled
        require_backups(self.host, self.subject)
        source = plan_source(self.host, self.subject, self.parameters)
        status = self.host.group(self.subject)
        if status is None or status.leader is None or not has_primary(status):
            raise JobRefused(f"{self.subject} has no primary. See: quorate status {self.subject}")
        node = drill_rules.choose_standby(status) or status.leader
        steps = (
            Step("archive", "archive the newest WAL", Placement.LEADER, 5 * MINUTE_S),
            Step("dump", f"restore a copy on {node}, and dump {self._selection_text} from it", node, HOUR_S, wait_s=MINUTE_S),
            Step("deliver", "wait until the dump has been downloaded", node, HOUR_S, wait_s=MINUTE_S),
        )
        lines = (
            f"Plan for the dump of {self.subject}:",
            *(f"  {number}. {step.title}" for number, step in enumerate(steps, start=1)),
            f"Source: {source}.",
            "The group is not changed.",
        )
        return Plan(steps, Results(node), lines=lines)

    @property
    def _selection_text(self) -> str:
        tables = f"{clean(', '.join(self.parameters.tables), 100)} in " if self.parameters.tables else ""
        return f"{tables}database {clean(self.parameters.database, 63)}"

    @property
    def _stanza(self) -> Stanza:
        return local_stanza(self.host, self.subject)

    @property
    def _staging_parent(self) -> Path:
        return drill_rules.settings_of(self.host.configuration.groups[self.subject]).dir or self._stanza.instance.data_dir.parent

    async def archive(self, context: Context) -> None:
        with refuse_on_error():
            await archive_newest_wal(context, self._stanza)

    async def dump(self, context: Context) -> None:
        """Restore a copy and dump from it. The copy shares a disk with the member's data, so the work is aborted before that is full."""
        stanza = self._stanza
        parent = self._staging_parent
        reserve_bytes = min(await file_system_bytes(parent, self.host.node) // 20, MAX_RESERVE_BYTES)
        stage = await job_stage(context, stanza, parent, reserve_bytes=reserve_bytes)
        file = stage.directory / FILE_NAME
        with refuse_on_error(f"on {self.host.node}, "):
            selection = await self._stage(context, stage)
            await dump(stage, selection, file, reserve_bytes, context.progress)
        await stage.close()
        await in_thread(delete, stage.instance.data_dir)
        size_bytes, sha256 = await in_thread(_size_and_sha256, file)
        results = replace(context.results, size_bytes=size_bytes, sha256=sha256)
        context.record(results)
        empty = clean(", ".join(".".join(table) for table in selection.unlogged), 200)
        warnings = (f"WARNING: unlogged tables are not in a backup, so these are empty: {empty}",) if empty else ()
        context.conclude(
            f"dumped {self._selection_text} as of {format_time(results.restored_wall_s or 0)} ({size_text(size_bytes)})", warnings
        )

    async def _stage(self, context: Context, stage: Stage) -> Selection:
        (system_identifier,) = await query(stage.stanza.instance, SYSTEM_IDENTIFIER)
        search = await search_of(stage.stanza, self.parameters, system_identifier)
        source = await locate_source(context, stage.stanza, search)
        staged, staged_s = await stage_copy(context, self.host, stage, search, source, 0)
        source = staged.source
        context.record(Results(self.host.node, source.repository, source.backup.label, staged.restored_wall_s, staged_s))
        return await select_tables(stage, self.parameters.database, self.parameters.tables)

    async def deliver(self, context: Context) -> None:
        file = await context.scratch_dir(self._staging_parent) / FILE_NAME
        if not await in_thread(file.is_file):
            raise JobFailed(f"the dump {file} has disappeared from {self.host.node}. Run the command again")
        context.offer_download(file)
        await context.wait_for_confirmation(f"Delete the dump? If no command is downloading it, first copy {file} from {self.host.node}.")


def _size_and_sha256(file: Path) -> tuple[int, str]:
    with file.open("rb") as content:
        return file.stat().st_size, hashlib.file_digest(content, "sha256").hexdigest()
