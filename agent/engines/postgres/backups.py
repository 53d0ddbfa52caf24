"""Backups of a Postgres group with pgBackRest, from the point of view of one member."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from typing import LiteralString

import psycopg
from psycopg.rows import TupleRow

from actions.base import ActionError
from actions.instance import Login
from actions.postgres import archive_gaps, archive_relay, files
from actions.postgres.archive_history import Backup, History, coverage, history_name, timelines_in
from actions.postgres.archive_listing import ArchiveListing
from actions.postgres.backup_files import BackupFiles
from actions.postgres.instance import PostgresInstance, parse_lsn
from actions.postgres.lifecycle import flush
from actions.postgres.pgbackrest import OTHER_CLUSTER, EarlierBackup, Repository, Stanza
from actions.postgres.pgbackrest_support import support_problem
from actions.postgres.session import PostgresSession, as_action_error, error_summary, query_once
from actions.postgres.stanza_owner import (
    OWNER_FILE,
    OWNER_TIMEOUT_S,
    RENEW_INTERVAL_S,
    Claim,
    other_owner,
    read_claim,
    verify_write_access,
    write_claim,
)
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.engines.backup_tool import BackupTool, Repair, Requirement, incomplete_warning
from agent.engines.instances import login_of
from agent.engines.postgres.root_commands import as_data_owner, is_root_rejected, with_owner
from agent.engines.postgres.settings import instance_and_upstreams
from agent.reporting.backup_status import BackupEntry, RepositoryStatus, TimeRange, utc_text
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import Instant, has_passed
from agent.toolkit.threads import in_thread

SERVER = """
SELECT pg_is_in_recovery(), (SELECT system_identifier FROM pg_control_system()), coalesce(last_archived_wal, ''),
  coalesce(pg_last_wal_replay_lsn(), '0/0')::text,
  (SELECT json_object_agg(name, setting) FROM pg_settings
   WHERE name IN ('archive_mode', 'archive_command', 'archive_library', 'archive_timeout', 'wal_keep_size'))
FROM pg_stat_archiver
"""
TIMELINES = "SELECT timeline_id, pg_walfile_name(pg_current_wal_lsn()) FROM pg_control_checkpoint()"
LAST_FAILURE = "SELECT coalesce(last_failed_wal, ''), current_setting('archive_command') FROM pg_stat_archiver"
CHECKPOINT_S = 1800.0
WATCH_ARCHIVER_S = 2.0
RENEW_RETRY_S = 5.0
MAX_TIMELINES_TRIED = 16
DAMAGED = "it contains pages with invalid checksums"
COPY_SETTINGS = {"archive_mode": "off", "max_logical_replication_workers": "0"}
"""A copy must neither archive into the original's stanza, nor consume the changes that the original subscribes to."""
COPY = (
    "this server was made with `create --copy`, and must not archive into the original's stanza. Remove the backups section. To back up"
    " the copy itself, name another stanza first, and then run ALTER SYSTEM RESET archive_mode on every member"
)


@dataclass(frozen=True, slots=True)
class _Server:
    is_standby: bool
    system_id: int
    last_archived: str
    replayed_lsn: int
    settings: Mapping[str, str]
    history: History
    is_copy: bool


def group_logins(configuration: Configuration, group: str, node: str) -> tuple[Login, ...]:
    """Return the roles that the agents use, with their current passwords."""
    section = postgres_of(configuration.groups[group], node)
    roles = (section.admin, section.monitor, section.replication, section.rewind)
    return tuple(login_of(role) for role in roles if role is not None)


def stanza_of(configuration: Configuration, group: str, node: str) -> Stanza:
    """Return the pgBackRest stanza for a member of a group that has `backups.pgbackrest`."""
    backups = configuration.groups[group].backups
    assert backups is not None
    assert backups.pgbackrest is not None
    config = backups.pgbackrest.config
    config_path = None if config is None else Path(str(config).replace("{node}", node))
    return Stanza(with_owner(instance_and_upstreams(configuration, group, node)[0]), backups.pgbackrest.stanza or group, config_path)


def claim_of(configuration: Configuration, group: str, wall_s: float) -> Claim:
    section = configuration.groups[group]
    members = (f"{name}@{configuration.nodes[name].address}:{postgres_of(section, name).port}" for name in section.members)
    return Claim(group, tuple(sorted(members)), wall_s)


def not_owner_text(group: str, owner: Claim) -> str:
    return (
        f"the stanza belongs to {owner.text}, which last wrote at {utc_text(owner.wall_s)}. If this is a copy, keep archive_mode off, or"
        f" name another stanza. If that group is gone, run: quorate backup setup {group}"
    )


async def finish_promotion(instance: PostgresInstance) -> None:
    """Force the first checkpoint after a promotion. Postgres spreads it over minutes, and pgBackRest refuses a primary until then."""
    async with PostgresSession(instance) as session:
        with contextlib.suppress(ActionError, psycopg.Error):  # pgBackRest reports whatever is wrong with the server
            checkpointed, segment = (await session.rows(TIMELINES))[0]
            if checkpointed != int(segment[:8], 16):
                await flush(session, CHECKPOINT_S)


class PostgresBackups(BackupTool):
    """The backup tool of a Postgres group."""

    name = "pgBackRest"

    def __init__(self, configuration: Configuration, group: str, node: str) -> None:
        super().__init__(configuration, group, node)
        self._stanza = stanza_of(configuration, group, node)
        self._instance = self._stanza.instance
        self._missing: dict[int, tuple[str, ...]] = {}
        self._backup_files: dict[int, BackupFiles] = defaultdict(lambda: BackupFiles(self._stanza))
        self._listings: dict[int, ArchiveListing] = defaultdict(lambda: ArchiveListing(self._stanza))
        self._expected: dict[int, tuple[str, ...]] = {}
        """For each repository, the segments that its last reading lacked."""
        self._owned_until: dict[int, Instant] = {}
        """For each repository, the time before which no other group may replace this group's claim."""
        self._row_for_root: TupleRow | None = None

    async def begin_command(self) -> None:
        try:
            await self._query(SERVER)
        except ActionError as error:
            if is_root_rejected(str(error)):
                with contextlib.suppress(ActionError, OSError), as_data_owner(self._instance):
                    self._row_for_root = await self._query(SERVER)

    async def _query(self, statement: LiteralString) -> TupleRow:
        with as_action_error(f"cannot query Postgres on {self.node}"):
            return (await query_once(self._instance, statement))[0]

    async def _server(self) -> _Server:
        is_standby, system_id, last_archived, replayed, settings = self._row_for_root or await self._query(SERVER)
        try:
            timeline = await in_thread(files.newest_timeline, self._instance.data_dir)
            history = History(timeline, await in_thread(files.read_history, self._instance.data_dir, timeline))
        except OSError as error:
            raise ActionError(f"cannot read the timeline history on {self.node}: {error_summary(error)}") from error
        is_copy = settings["archive_mode"] == "off" and has_copy_settings(await self._auto_conf())
        return _Server(is_standby, system_id % (1 << 64), last_archived, parse_lsn(replayed), settings, history, is_copy)

    async def _auto_conf(self) -> list[str]:
        try:
            return await in_thread(files.read_auto_conf, self._instance.data_dir)
        except OSError as error:
            raise ActionError(f"cannot read {files.AUTO_CONF} on {self.node}: {error_summary(error)}") from error

    async def unmet_requirements(self) -> tuple[Requirement, ...]:
        try:
            archive_command = self._stanza.archive_command
        except ActionError as error:
            return (Requirement(str(error)),)
        group = self.configuration.groups[self.group]
        from_standby = group.backups is not None and group.backups.read_from == "standby"
        unmet = [Requirement(*problem) for problem in await self._stanza.configuration_problems(from_standby=from_standby)]
        try:
            server = await self._server()
        except ActionError:
            if unmet:
                return tuple(unmet)
            raise
        if server.is_copy:
            return (Requirement(COPY),)
        unmet += await self._unmet_settings(server.settings, archive_command, has_config=not unmet)
        return tuple(unmet)

    async def _unmet_settings(self, settings: Mapping[str, str], archive_command: str, *, has_config: bool) -> list[Requirement]:
        if has_config and archive_relay.bypasses_lock(settings["archive_command"]) and len(await self.repository_numbers()) > 1:
            settings = {**settings, "archive_command": ""}
        rpo_s = self.configuration.groups[self.group].objectives.restore.rpo
        lines = {name: f"{name} = {value}" for name, value in missing_settings(settings, archive_command, self._stanza.name, rpo_s)}
        if not lines:
            return []
        auto_conf = await self._auto_conf()
        overridden = [name for name in lines if any(re.match(rf"\s*{name}[\s=]", line, re.IGNORECASE) for line in auto_conf)]
        problem = f"Postgres is not set up for archiving ({', '.join(lines)})"
        apply = "reload Postgres" if settings["archive_mode"] == "on" else f"run: quorate restart {self.group}"
        if not overridden:
            return [Requirement(f"{problem}; change postgresql.conf, then {apply}", tuple(lines.values()))]
        resets = tuple(f"ALTER SYSTEM RESET {name};" for name in overridden)
        return [
            Requirement(f"{problem}, and ALTER SYSTEM overrides postgresql.conf; run this in psql on {self.node}", resets),
            Requirement(f"Make sure that postgresql.conf has these lines, then {apply}", tuple(lines.values())),
        ]

    async def prepare(self) -> bool:
        if problem := await support_problem(self._stanza):
            raise ActionError(f"{problem}; install a newer one")
        if (await self._server()).is_standby:
            for repository in await self._stanza.repositories():
                if not repository.has_stanza:
                    return False
                if repository.problem:
                    raise ActionError(f"repository {repository.number}: {repository.problem}")
                if problem := await self.write_problem(repository.number):
                    raise ActionError(f"{self.node} cannot write to repository {repository.number}: {problem}")
            return True
        await self._stanza.create()
        await self._stanza.check()
        for number in await self.repository_numbers():
            await write_claim(self._stanza, number, self._claim)
        return True

    @property
    def _claim(self) -> Claim:
        return claim_of(self.configuration, self.group, SystemClock().wall_s())

    async def require_ownership(self) -> tuple[str, ...]:
        try:
            repositories = [repository for repository in await self._stanza.repositories() if repository.has_stanza]
        except ActionError:
            return ()  # the configuration is incomplete, which `unmet_requirements` explains
        notices = []
        for repository in repositories:
            if repository.problem:
                if await self._stanza.configuration_problems(from_standby=False):
                    continue  # likewise
                raise ActionError(f"cannot see whether another group uses repository {repository.number}: {repository.problem}")
            if (owner := await other_owner(self._stanza, repository, self._claim)) is None:
                continue
            where = f"the stanza in repository {repository.number}"
            if owner.wall_s > self._claim.wall_s - OWNER_TIMEOUT_S:
                raise ActionError(
                    f"{where} belongs to {owner.text}, which is running. Name another stanza, "
                    f"or stop that group and wait {OWNER_TIMEOUT_S:.0f} s"
                )
            notices.append(f"{owner.text} has not written since {utc_text(owner.wall_s)}, so a setup on the primary takes over {where}")
        return tuple(notices)

    async def keep_ownership(self, number: int, on_result: Callable[[str], None]) -> None:
        """Keep renewing this group's claim on the stanza in repository `number`, until cancelled.

        No claim is written while the server has archiving off. So a copy of the cluster never takes a stanza, even one that has no owner.
        """
        repository = None
        while True:
            problem = ""
            try:
                repository = repository or await self._stanza.info(number)
                if repository.problem and repository.has_stanza:
                    raise ActionError(repository.problem)
                server = await self._server()
                if repository.system_id != server.system_id:
                    repository = None
                elif server.settings["archive_mode"] != "off":
                    await self.renew_claim(repository)
            except ActionError as error:
                repository = None
                problem = f"cannot write {OWNER_FILE}, so this group may appear stopped to other groups: {error}"
            on_result(problem)
            await asyncio.sleep(RENEW_RETRY_S if problem else RENEW_INTERVAL_S)

    async def renew_claim(self, repository: Repository) -> None:
        """Write this group's claim unless another group owns the stanza. A claim that has not lapsed is not read again first."""
        began = SystemClock().now()
        owned_until = self._owned_until.pop(repository.number, began)
        is_owner = not has_passed(owned_until, began)
        if not is_owner and (claim := await read_claim(self._stanza, repository)) is not None:
            if not claim.is_same_group(self._claim):
                return
            is_owner = True
        await write_claim(self._stanza, repository.number, self._claim)
        if is_owner:  # two groups may claim a stanza without an owner at once, so the first claim is read back
            self._owned_until[repository.number] = began.after((RENEW_INTERVAL_S + OWNER_TIMEOUT_S) / 2)

    async def repository_numbers(self) -> tuple[int, ...]:
        return await self._stanza.repository_numbers()

    async def read(self, number: int) -> RepositoryStatus:
        """Return the repository's status.

        It is evaluated against the local server's timeline history if that is running, and otherwise against the newest history that the
        repository can restore.
        """
        self._missing.pop(number, None)
        try:
            server = await self._server()  # before the listing, which must then include `last_archived`
        except ActionError:
            server = None
        repository = await self._stanza.readable(number)
        try:
            incomplete = await self._backup_files[number].incomplete(repository, repository.backups)
            files_warning = ""
        except ActionError as error:  # the WAL archive must be checked and repaired all the same
            incomplete = {}
            files_warning = f"cannot verify that the backups have their files: {error}"
        if incomplete:  # they may have expired just now
            repository = await self._stanza.readable(number)
        if labels := [backup.label for backup in repository.backups if backup.label in incomplete]:
            files_warning = incomplete_warning(labels, "pgbackrest expire --set")
        is_same_cluster = server is not None and server.system_id == repository.system_id
        if server is not None and is_same_cluster:
            archived = await self._listings[number].read(repository, server.history.timeline, self._expected.get(number, ()))
        else:
            archived = await self._stanza.archived(repository)
        history = server.history if server is not None and is_same_cluster else await self._newest_history(repository, archived)
        last_archived = server.last_archived if server is not None and is_same_cluster and not server.is_standby else ""
        status, missing = await in_thread(_status, repository, incomplete, archived, history, last_archived)
        unusable = {entry.label for entry in status.backups if not entry.is_usable}
        self._expected[number] = (*missing, *(backup.start_segment for backup in repository.backups if backup.label in unusable))
        if server is not None and not is_same_cluster:
            problem = await support_problem(self._stanza)
            return replace(status, problem=f"{problem}; install a newer one" if problem else OTHER_CLUSTER, is_broken=True)
        if server is None:  # without the group's history, no timeline is known to be foreign
            return replace(status, warning=files_warning)
        if (owner := await other_owner(self._stanza, repository, self._claim)) is not None:
            self._owned_until.pop(number, None)
            return replace(status, problem=not_owner_text(self.group, owner), owner=owner.text, warning="")
        if server.is_copy:  # of a group that writes no claim
            return replace(status, problem=COPY, owner="the original group", warning="")
        self._missing[number] = missing
        return replace(status, warning=await self._stanza.space_problem(number) or files_warning or status.warning)

    async def _newest_history(self, repository: Repository, archived: Mapping[str, float]) -> History:
        if not repository.backups:
            return History(1)
        newest = repository.backups[-1]
        candidates = [number for number in timelines_in(archived) if number >= newest.timeline and history_name(number) in archived]
        for timeline in reversed(candidates[-MAX_TIMELINES_TRIED:]):
            if (history := await self._stanza.history(repository, timeline)).includes(newest):
                return history
        return History(newest.timeline)

    async def access_problem(self, number: int) -> str:
        repository = await self._stanza.info(number)
        return repository.problem if repository.has_stanza else "it has no stanza here; a directory must be shared by all members"

    async def write_problem(self, number: int) -> str:
        try:
            await verify_write_access(self._stanza, number)
        except ActionError as error:
            return str(error)
        return ""

    async def archive_lag_s(self, now_wall_s: float) -> float | None:
        since_wall_s = await in_thread(archive_gaps.waiting_since_wall_s, self._instance.data_dir)
        return 0.0 if since_wall_s is None else max(0.0, now_wall_s - since_wall_s)

    async def archive_now(self) -> None:
        """Switch to a new WAL segment.

        A promotion restarts the timer of archive_timeout, so the writes just before it would otherwise wait up to twice as long.
        """
        await self._query("SELECT pg_switch_wal()")

    async def keep_archiving(self) -> None:
        """Relay the WAL to the other repositories while archiving to one of them fails.

        Postgres is queried only about a file that has waited for a whole interval, so a working archiver costs no connection.
        """
        previous: frozenset[str] = frozenset()
        while True:
            await asyncio.sleep(WATCH_ARCHIVER_S)
            with contextlib.suppress(ActionError, OSError):  # the check reports a bad configuration and unarchived WAL
                waiting = await in_thread(files.waiting_for_archive, self._instance.data_dir)
                overdue = waiting & previous
                previous = waiting
                if overdue and len(await self.repository_numbers()) > 1:
                    failed, archive_command = await self._query(LAST_FAILURE)
                    if failed in overdue and not archive_relay.bypasses_lock(archive_command):
                        await archive_relay.relay(self._stanza, failed)

    async def repair(self, number: int) -> Repair:
        if (missing := self._missing.get(number)) is None:
            raise ActionError("cannot check the WAL archive, because Postgres did not respond")
        absent = await in_thread(archive_gaps.send_again, self._instance.data_dir, missing)
        return Repair(len(absent) < len(missing), absent)

    async def supply(self, wanted: tuple[str, ...]) -> int:
        try:
            server = await self._server()
            history = server.history
            replayed_lsn = server.replayed_lsn
        except ActionError:
            history = History(0)
            replayed_lsn = 0
        paths = await in_thread(archive_gaps.complete_files, self._instance.data_dir, wanted, history, replayed_lsn)

        async def send(number: int) -> None:
            for path in paths:
                await self._stanza.push(path, number)

        # Push to each repository separately, so that one that is down does not hold up the others.
        for error in filter(None, await asyncio.gather(*map(send, await self.repository_numbers()), return_exceptions=True)):
            raise error
        return len(paths)


def has_copy_settings(auto_conf: list[str]) -> bool:
    """Return whether these lines of postgresql.auto.conf are those of a server that `create --copy` has made."""
    return {files.setting_line(*setting).strip() for setting in COPY_SETTINGS.items()} <= set(map(str.strip, auto_conf))


def missing_settings(settings: Mapping[str, str], archive_command: str, stanza: str, rpo_s: float) -> Iterator[tuple[str, str]]:
    """Yield the name and required value of each setting that must be changed in postgresql.conf for backups to work.

    The server's archive_command may run a script, so it is reported only if it is obviously wrong.
    """
    if settings["archive_mode"] != "on":
        yield "archive_mode", "on"
    words = settings["archive_command"].replace("--stanza=", "--stanza ").split()
    named = [name.strip("'\"") for word, name in pairwise(words) if word == "--stanza"]
    if "pgbackrest" not in settings["archive_command"] or named not in ([], [stanza]):
        yield "archive_command", "'" + archive_command.replace("\\", "\\\\").replace("'", "''") + "'"
    if settings.get("archive_library"):
        yield "archive_library", "''"
    if not 0 < int(settings["archive_timeout"]) <= max(1.0, rpo_s):
        yield "archive_timeout", str(max(1, min(60, int(rpo_s / 2))))
    if int(settings["wal_keep_size"]) == 0:
        yield "wal_keep_size", "1GB"


def _status(
    repository: Repository, incomplete: Mapping[str, str], archived: Mapping[str, float], history: History, last_archived: str
) -> tuple[RepositoryStatus, tuple[str, ...]]:
    """Return the repository's status and the WAL files that it lacks. `incomplete` has the reason for each backup that lacks files."""
    covered = coverage([backup for backup in repository.backups if backup.label not in incomplete], archived, history, last_archived)
    # pgBackRest expires the history files of timelines before that of the oldest backup.
    first = max(2, covered.backups[0].timeline if covered.backups else history.timeline)
    histories = tuple(name for name in map(history_name, range(first, history.timeline + 1)) if name not in archived)
    newest_timeline = max((int(name[:8], 16) for name in archived), default=0)
    foreign_warning = (
        f"it contains timeline {newest_timeline}, which this group never used, and which a restore without quorate would follow. "
        "Turn off archive_mode in test restores, and switch over"
    )
    usable = frozenset(covered.backups)
    status = RepositoryStatus(
        repository.number,
        backups=tuple(
            _entry(backup, history, incomplete.get(backup.label, ""), is_usable=backup in usable) for backup in repository.backups
        ),
        restorable=tuple(TimeRange(span.from_wall_s, span.to_wall_s) for span in covered.restorable),
        holes=tuple(TimeRange(span.from_wall_s, span.to_wall_s) for span in covered.holes),
        warning=foreign_warning if newest_timeline > history.timeline and covered.backups else "",
        is_broken=covered.is_broken,
        newest_timeline=newest_timeline,
        earlier_backups=tuple(map(_earlier_entry, repository.earlier_backups)),
    )
    return status, (*histories, *covered.missing)


def _entry(backup: Backup, history: History, incomplete_reason: str, *, is_usable: bool) -> BackupEntry:
    unusable_reason = "its WAL is missing" if history.includes(backup) else f"it is not in the history of timeline {history.timeline}"
    damage = DAMAGED if backup.has_damaged_pages else ""
    problem = damage if is_usable else incomplete_reason or unusable_reason
    return BackupEntry(backup.label, backup.type, backup.started_wall_s, backup.ended_wall_s, backup.size_bytes, problem, is_usable)


def _earlier_entry(earlier: EarlierBackup) -> BackupEntry:
    backup = earlier.backup
    problem = f"it belongs to an earlier cluster (Postgres {earlier.version})"
    return BackupEntry(backup.label, backup.type, backup.started_wall_s, backup.ended_wall_s, backup.size_bytes, problem, is_usable=False)
