"""Restores a backup into a directory of its own, and replays the archive there. Restores, drills and clones all begin with this.

The staged server has its own configuration: no TCP port, no archiving, no upstream and no logical replication. It writes nothing to the
repository and nothing outside its directory. It pauses at its target, and its sessions stay read-only by default after a promotion.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import LiteralString

import psycopg
from psycopg.rows import TupleRow

from actions.base import ActionError, Guard
from actions.disk_space import RESERVE_BYTES, require_space
from actions.instance_process import last_lines
from actions.ownership import set_path_owner
from actions.postgres import external_directories, files
from actions.postgres.archive_history import segment_number
from actions.postgres.commands import launch
from actions.postgres.lifecycle import Fence, Stop
from actions.postgres.offline import ControlState, read_offline, read_setting
from actions.postgres.pgbackrest import Stanza, without_recovery_settings
from actions.postgres.process import current_postmaster, remove_stale_locks
from actions.postgres.restore_choice import Source
from actions.postgres.restore_target import Target
from actions.postgres.server_log import start_error
from actions.postgres.session import PostgresSession, error_summary
from actions.relocation import delete, make_directory
from agent.toolkit.clients.postgres_sessions import SUPERUSER
from agent.toolkit.polling import Polling
from agent.toolkit.text import format_lsn, size_text
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait
from agent.watchdog.process import is_alive

WATCH_INTERVAL_S = 0.5
STALL_TIMEOUT_S = 1800.0
"""How long a staged server may log nothing, and how long its last checkpoint may take."""
MAX_STARTS = 20
MAX_SOCKET_DIR_BYTES = 90
PORT = 5432
SETTINGS: Mapping[str, str] = {
    "listen_addresses": "",
    "port": str(PORT),
    "archive_mode": "off",
    "wal_keep_size": "1GB",  # reading a promoted copy writes WAL, which has to reach the archive if the copy is installed
    "hot_standby": "on",
    "autovacuum": "off",
    "max_logical_replication_workers": "0",
    "max_replication_slots": "256",  # it also limits the replication origins that the data may have
    "default_transaction_read_only": "on",
    "dynamic_shared_memory_type": "mmap",
    "lc_messages": "C",
    "log_timezone": "UTC",
    "timezone": "UTC",
    "recovery_target_action": "pause",
}
STATE_QUERY = """
SELECT pg_is_in_recovery(), CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() END,
  extract(epoch FROM pg_last_xact_replay_timestamp())::float8, (pg_last_wal_replay_lsn() - '0/0')::bigint
"""
_RESTORED = re.compile(r'restored log file "([0-9A-F]{24})"')
_STOPPED_BEFORE = re.compile(r"recovery stopping before (?:commit|abort) of transaction (\d+)")
TARGET_FILE = "target.conf"
_LAST_COMMIT = re.compile(r"last completed transaction was at log time (.*)")


@dataclass(frozen=True, slots=True)
class ReplayResult:
    """How far a staged server has replayed. `last_commit_wall_s` is None if no commit followed the start of the backup."""

    is_promoted: bool
    last_commit_wall_s: float | None
    lsn: int


class TargetBeforeBackup(ActionError):
    """The replay has reached its target before the copy was consistent."""


class TargetNotReached(ActionError):
    """The WAL has ended before the target."""


class DamagedBackup(ActionError):
    """The files of the backup cannot be restored."""


class DamagedArchive(ActionError):
    """A file of the WAL archive cannot be read or replayed."""


async def _ignore_process(_pid: int) -> None:
    """Do nothing. This is the default for a caller that calls `Stage.close` itself."""


@dataclass(frozen=True, slots=True)
class Supervision:
    """The caller's callbacks and limits for a stage. `check` is called twice a second, and may raise to abort the work."""

    progress: Callable[[str, float | None], None] = lambda _text, _fraction: None
    adopt: Callable[[int], Awaitable[None]] = _ignore_process
    check: Callable[[], None] = lambda: None
    reserve_bytes: int = RESERVE_BYTES
    """The work ends with OutOfSpace when less than this is free."""


def staged_bytes(data_bytes: int) -> int:
    """Return the space needed for a staged copy, with a margin for its WAL."""
    return data_bytes + data_bytes // 5


def _write_settings(path: Path, settings: Mapping[str, str]) -> None:
    files.write_durably(path, os.fsencode("".join(f"{files.setting_line(name, value)}\n" for name, value in settings.items())))


class Stage:
    """One staged copy. All its state is in `directory`, so another process can continue with it. Methods raise ActionError."""

    def __init__(self, stanza: Stanza, directory: Path, supervision: Supervision | None = None) -> None:
        self.stanza = stanza
        self._supervision = supervision or Supervision()
        self.directory = directory
        self.instance = replace(
            stanza.instance,
            data_dir=directory / "data",
            socket_dir=directory,
            port=PORT,
            config_file=directory / "postgresql.conf",
            log_file=directory / "postgresql.log",
            query_timeout_s=30.0,
        )

    async def restore(self, source: Source, target: Target, *, maps_tablespaces: bool = True) -> ReplayResult:
        """Replace whatever is in the directory, and leave the server running at the target.

        Without `maps_tablespaces`, tablespaces return to their original locations, which must be empty.
        """
        await self._restore_files(source, target.settings, maps_tablespaces=maps_tablespaces)
        replayed = await self._supervise(self._replay(source))
        if target.is_latest and replayed.lsn < source.last_segment * source.segment_bytes:
            raise DamagedArchive(f"the replay stopped at LSN {format_lsn(replayed.lsn)}, before the end of the archive; its WAL is damaged")
        return replayed

    async def restore_to_commit(self, source: Source, commit_wall_s: float | None, *, maps_tablespaces: bool = True) -> ReplayResult:
        """Like `restore`, but stop after the commit with exactly this time, or at the end of the backup if it is None.

        Postgres can stop after a commit only by its transaction ID, which it logs when it stops just before that commit.
        """
        end_of_backup = Target(backup=source.backup.label)
        if commit_wall_s is None:
            return await self.restore(source, end_of_backup, maps_tablespaces=maps_tablespaces)
        before_commit = Target(commit_wall_s, is_inclusive=False)
        await self._restore_files(source, before_commit.settings, maps_tablespaces=maps_tablespaces)
        try:
            replayed = await self._supervise(self._replay(source))
        except TargetBeforeBackup:
            return await self._continue_to(source, end_of_backup)
        xids = _STOPPED_BEFORE.findall("\n".join(await in_thread(last_lines, self.instance.log_file)))
        if replayed.is_promoted or not xids:
            raise ActionError("the replay could not be stopped at the last commit before the target. Choose another time")
        return await self._continue_to(source, Target(xid=int(xids[-1])))

    async def _continue_to(self, source: Source, target: Target) -> ReplayResult:
        await self.close()
        await in_thread(self._write_target, target.settings)
        return await self._supervise(self._replay(source))

    async def _restore_files(self, source: Source, target: Mapping[str, str], *, maps_tablespaces: bool) -> None:
        await self.discard()
        await in_thread(self._make_directory)
        needed_bytes = staged_bytes(source.backup.size_bytes) + self._supervision.reserve_bytes
        await in_thread(require_space, self.directory.parent, needed_bytes, "the restored copy")
        await self._supervise(self._fetch(source, maps_tablespaces=maps_tablespaces))
        await in_thread(self._refuse_new_tablespaces)
        await in_thread(self._prepare, source, target, await self._preload_libraries())

    async def resume(self) -> ReplayResult:
        """Start the server again if it is down, as after a restart of the agent."""
        return await self._supervise(self._replay(None))

    async def promote(self, highest_timeline: int) -> None:
        """Promote the server to a timeline above `highest_timeline` and those of the repository, unless it is already promoted."""
        if not (await self.resume()).is_promoted:
            await in_thread(self._reserve_timelines, highest_timeline)
            await self._supervise(self._promote())

    async def finish(self, highest_timeline: int) -> None:
        """Promote the server, and shut it down cleanly."""
        if not await self.is_finished():
            await self.promote(highest_timeline)
            await self.stop()
        await in_thread(self._restore_normal_files)

    async def is_finished(self) -> bool:
        is_down = await in_thread(current_postmaster, self.instance.data_dir) is None
        return is_down and (await read_offline(self.instance)).state is ControlState.SHUT_DOWN

    async def stop(self) -> None:
        """Shut down cleanly, and leave the data directory as that of an ordinary server."""
        with_long_timeout = replace(self.instance, stop_timeout_s=STALL_TIMEOUT_S)
        if not (await Stop(with_long_timeout, PostgresSession(with_long_timeout)).apply(Guard())).clean:
            raise ActionError(f"the restored copy did not shut down cleanly: {await in_thread(start_error, self.instance)}")
        await in_thread(self._restore_normal_files)

    async def close(self) -> None:
        """Stop the server immediately."""
        with_short_timeout = replace(self.instance, stop_timeout_s=1.0)
        if await in_thread(current_postmaster, with_short_timeout.data_dir) is not None:
            with contextlib.suppress(ActionError):
                await Stop(with_short_timeout, PostgresSession(with_short_timeout)).apply(Guard())
        if await in_thread(with_short_timeout.data_dir.exists):
            await Fence(with_short_timeout, PostgresSession(with_short_timeout), 5.0).apply(Guard())

    async def discard(self) -> None:
        """Stop the server and delete the directory."""
        await self.close()
        await self.stanza.kill_restore(self.instance.data_dir)
        await in_thread(delete, self.directory)

    def session(self, database: str | None = None, timeout_s: float = 30.0) -> PostgresSession:
        """Return a read-only session. It keeps the database's search_path, because it also runs the user's queries."""
        instance = replace(
            self.instance, socket_dir=self.socket_dir, database=database or self.instance.database, query_timeout_s=timeout_s
        )
        settings = {name: value for name, value in SUPERUSER.items() if name != "search_path"}
        return PostgresSession(instance, {**settings, "default_transaction_read_only": "on"})

    async def rows(
        self, statement: LiteralString, parameters: Sequence[object] = (), *, database: str | None = None, timeout_s: float = 60.0
    ) -> list[TupleRow]:
        try:
            async with self.session(database, timeout_s) as session:
                return await session.rows(statement, parameters, once=True)
        except (ActionError, psycopg.Error) as error:
            name = database or self.instance.database
            raise ActionError(f"a query failed in database {name} of the restored copy: {error_summary(error)}") from None

    @property
    def socket_dir(self) -> Path:
        """The stage's directory, or a shorter path to it through /proc if its own path is unsuitable for a socket."""
        postmaster = None if self._fits_socket_path else current_postmaster(self.instance.data_dir)
        return self.directory if postmaster is None else Path(f"/proc/{postmaster.pid}/cwd/..")

    @property
    def client_options(self) -> tuple[str, ...]:
        """The options with which one of Postgres's programs connects to the copy."""
        return f"--host={self.socket_dir}", f"--port={self.instance.port}", f"--username={self.instance.admin.user}"

    @property
    def _fits_socket_path(self) -> bool:
        return len(os.fsencode(self.directory)) <= MAX_SOCKET_DIR_BYTES and not re.search(r"[,\s]", str(self.directory))

    # ------------------------------------------------------------------ the files

    def _make_directory(self) -> None:
        make_directory(self.directory, self.directory.parent.stat())
        if os.geteuid() == 0:
            set_path_owner(self.directory, self.instance.owner_uid)

    async def _fetch(self, source: Source, *, maps_tablespaces: bool) -> None:
        message = f"restoring backup {source.backup.label} ({size_text(source.backup.size_bytes)}) from repository {source.repository}"
        self._supervision.progress(message, 0.0)
        try:
            await self._listed_stanza.restore(
                source.repository,
                source.backup.label,
                source.timeline,
                self.instance.data_dir,
                self.directory / "tablespaces" if maps_tablespaces else None,
                lambda fraction: self._supervision.progress(message, fraction),
            )
        except ActionError as error:
            raise DamagedBackup(f"cannot restore the files of backup {source.backup.label}: {error}") from error

    @property
    def _listed_stanza(self) -> Stanza:
        """The stanza, marked as having a correct encryption key.

        The key is known to be correct because the backup to restore was chosen from the repository's listing.
        """
        return replace(self.stanza, is_key_proven=True)

    def _refuse_new_tablespaces(self) -> None:
        """Raise ActionError if the member has a tablespace that the backup lacks.

        The WAL record that creates a tablespace contains its location, so replaying it would write into the member's own files.
        """
        member_links, staged = (
            set((instance.data_dir / external_directories.TABLESPACES).glob("*")) for instance in (self.stanza.instance, self.instance)
        )
        if new := sorted({link.name for link in member_links} - {link.name for link in staged}):
            raise ActionError(f"the tablespace with OID {new[0]} is newer than the backup, and cannot be relocated. Take a new backup")

    async def _preload_libraries(self) -> str:
        """Return shared_preload_libraries from the member's configuration or, on a new host, from the backup's.

        Some extensions make their databases unusable unless they are preloaded.
        """
        member = self.stanza.instance
        for instance in (member, replace(member, data_dir=self.instance.data_dir)):
            with contextlib.suppress(ActionError):
                return await read_setting(instance, "shared_preload_libraries")
        return ""

    def _prepare(self, source: Source, target: Mapping[str, str], libraries: str) -> None:
        data_dir = self.instance.data_dir
        original = "".join(f"{line}\n" for line in without_recovery_settings(files.read_auto_conf(data_dir)))
        files.write_durably(self.directory / files.AUTO_CONF, original.encode("utf-8", "surrogateescape"))
        files.write_auto_conf(data_dir, [])
        files.unseal(data_dir)
        files.write_durably(data_dir / files.RECOVERY_SIGNAL, b"")
        files.write_durably(self.directory / "pg_hba.conf", b"local all all trust\n")  # only the owner can enter the directory
        files.write_durably(self.directory / "pg_ident.conf", b"")
        files.write_durably(self.instance.log_file, b"")
        stage_settings = {
            "hba_file": str(self.directory / "pg_hba.conf"),
            "ident_file": str(self.directory / "pg_ident.conf"),
            "unix_socket_directories": str(self.directory) if self._fits_socket_path else "..",
            "shared_preload_libraries": libraries,
            "restore_command": self.stanza.restore_command(source.repository, data_dir),
            "recovery_target_timeline": str(source.timeline),
        }
        _write_settings(self.directory / "postgresql.conf", {**SETTINGS, **stage_settings, "include": TARGET_FILE})
        self._write_target(target)
        files.write_durably(self.directory / "timeline", str(source.timeline).encode())
        self._reserve_timelines(source.highest_timeline)

    def _write_target(self, settings: Mapping[str, str]) -> None:
        _write_settings(self.directory / TARGET_FILE, settings)

    def _reserve_timelines(self, highest: int) -> None:
        """Create placeholder history files up to `highest`. A promotion takes the first later number that has no history file."""
        target = int(files.read_bytes(self.directory / "timeline"))
        if highest - target > files.MAX_PLACEHOLDERS:
            raise ActionError(f"timeline {highest} is too far ahead of the restored timeline {target}")
        for number in range(target + 1, highest + 1):
            files.write_durably(files.history_path(self.instance.data_dir, number), files.PLACEHOLDER.encode())

    def _restore_normal_files(self) -> None:
        """Turn the staged data into an ordinary, sealed data directory.

        The placeholders are removed because they must never reach the archive, which may have real files with their names.
        """
        data_dir = self.instance.data_dir
        files.remove_history_files(
            data_dir, tuple(timeline for timeline in files.known_histories(data_dir) if files.is_placeholder(data_dir, timeline))
        )
        files.write_durably(data_dir / files.AUTO_CONF, files.read_bytes(self.directory / files.AUTO_CONF))
        for name in (files.RECOVERY_SIGNAL, "postmaster.opts", "backup_label.old", "tablespace_map.old"):
            (data_dir / name).unlink(missing_ok=True)
        files.seal(data_dir)

    # ------------------------------------------------------------------ the server

    async def _replay(self, source: Source | None) -> ReplayResult:
        """Run the server until it reaches its target.

        The WAL may raise a limit such as max_connections, which stops the replay. The control file then has the new value, and the server
        is restarted with it.
        """
        data_dir = self.instance.data_dir
        for _ in range(MAX_STARTS):
            settings = await self._primary_settings()
            is_alive = await self._start(settings)
            replayed = await self._wait_for_target(source, is_alive)
            if await self._primary_settings() == settings or (replayed is not None and replayed.is_promoted):
                if replayed is None:
                    raise await in_thread(self._classify_failure)
                return replayed
            await self.close()
            await in_thread(remove_stale_locks, data_dir, self.directory, PORT)
        raise ActionError(f"the WAL changes the server's limits more than {MAX_STARTS} times. Restore from a later backup")

    async def _primary_settings(self) -> dict[str, str]:
        facts = await read_offline(self.instance)
        return {**{name: str(value) for name, value in facts.minimum_settings.items()}, **facts.wal_settings}

    async def _start(self, settings: Mapping[str, str]) -> Callable[[], bool]:
        """Start the server unless it is running. Return a function that reports whether it is still running."""
        data_dir = self.instance.data_dir
        if (postmaster := await in_thread(current_postmaster, data_dir)) is not None:
            return lambda: is_alive(postmaster)
        await self.close()
        await in_thread(remove_stale_locks, data_dir, self.directory, PORT)
        options = (f"--{name}={value}" for name, value in {**settings, "config_file": self.instance.config_file}.items())
        starting = in_thread(launch, self.instance, "postgres", "-D", str(data_dir), *options)
        try:
            server = await asyncio.shield(starting)
        except asyncio.CancelledError:
            (await starting).kill()
            raise
        await self._supervision.adopt(server.pid)
        return lambda: server.poll() is None

    async def _wait_for_target(self, source: Source | None, is_alive: Callable[[], bool]) -> ReplayResult | None:
        """Wait until the server has reached its target, and report progress. Return None if it has exited."""
        async for _ in Polling(None):
            if not is_alive():
                break
            if (replayed := await self._read_result()) is not None:
                return replayed
            restored = _RESTORED.findall("\n".join(await in_thread(last_lines, self.instance.log_file)))
            if restored and source is not None:
                first = source.backup.start_lsn // source.segment_bytes
                current = segment_number(restored[-1], source.segment_bytes)
                fraction = (current - first) / max(1, source.last_segment + 1 - first)
                self._supervision.progress(f"replaying WAL segment {restored[-1]}", max(0.0, min(1.0, fraction)))
        return None

    async def _read_result(self) -> ReplayResult | None:
        """Return the result, or None while the server is replaying.

        Postgres cannot pause before it accepts connections, and promotes itself instead.
        """
        if not await in_thread(self._accepts_connections):
            return None
        try:
            async with self.session() as session:
                in_recovery, is_paused, last_commit_wall_s, lsn = (await session.rows(STATE_QUERY))[0]
        except (ActionError, psycopg.Error) as error:
            if "does not exist" in str(error) and await in_thread(self._has_stopped_replaying):
                raise ActionError(f"cannot use the restored copy: {error}") from error
            return None
        return ReplayResult(not in_recovery, last_commit_wall_s, int(lsn or 0)) if is_paused or not in_recovery else None

    def _accepts_connections(self) -> bool:
        """Check the status in postmaster.pid. Refused connections would fill the log, whose growth is the sign of progress."""
        return last_lines(self.instance.data_dir / "postmaster.pid")[-1:] in (["ready"], ["standby"])

    def _has_stopped_replaying(self) -> bool:
        lines = last_lines(self.instance.log_file)
        return any("pausing at the end of recovery" in line or "archive recovery complete" in line for line in lines)

    async def _promote(self) -> None:
        try:
            async with self.session() as session:
                await session.rows("SELECT pg_wal_replay_resume()")
                await Polling(None).until(lambda: session.rows("SELECT 1 WHERE NOT pg_is_in_recovery()"))
        except psycopg.Error as error:
            raise ActionError(f"cannot promote the restored copy: {await in_thread(self._classify_failure)}") from error

    def _classify_failure(self) -> ActionError:
        cause = start_error(self.instance)
        lines = last_lines(self.instance.log_file)
        if "before consistent recovery point" in cause:
            return TargetBeforeBackup("the target is before the end of the backup. Choose a later time")
        if "recovery ended before configured recovery target" in cause:
            commits = _LAST_COMMIT.findall("\n".join(lines))
            detail = f"its last commit is of {commits[-1]}" if commits else "it has no commit after the backup"
            return TargetNotReached(f"the usable WAL ends before the target; {detail}")
        if missing := re.search(r'could not restore file "([^"]+)"', cause):
            reason = next((line.partition("ERROR: ")[2] for line in reversed(lines) if "ERROR: [" in line), cause)
            return DamagedArchive(f"cannot read {missing[1]} from the WAL archive: {self._listed_stanza.explain(reason)}")
        return ActionError(f"the restored copy failed to start: {cause}")

    async def _supervise[T](self, work: Awaitable[T]) -> T:
        """Await the work, and cancel it if it fills the disk or stalls, or if the caller's check raises."""
        task = asyncio.ensure_future(work)
        logged_bytes = 0
        stalled_s = 0.0
        try:
            while not (await asyncio.wait({task}, timeout=WATCH_INTERVAL_S))[0]:
                self._supervision.check()
                await in_thread(require_space, self.directory.parent, self._supervision.reserve_bytes, "the restore to continue")
                with contextlib.suppress(FileNotFoundError):  # pgBackRest has timeouts of its own
                    size = (await in_thread(self.instance.log_file.stat)).st_size
                    stalled_s = stalled_s + WATCH_INTERVAL_S if size == logged_bytes else 0.0
                    logged_bytes = size
                if stalled_s > STALL_TIMEOUT_S:
                    raise ActionError(f"the restored copy has made no progress for {STALL_TIMEOUT_S / 60:.0f} min")
            return task.result()
        finally:
            await cancel_and_wait(task)
