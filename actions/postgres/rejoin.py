"""Rejoin a diverged member with pg_rewind or a new base backup. It is never writable, and a partial result can never be started.

A rewind needs a cleanly shut down cluster, and pg_rewind's own way to get one, a single-user server, accepts writes. A crashed member is
therefore started sealed and without an upstream until it has replayed all its WAL, and is then stopped. That also keeps every slot, and so
the WAL that pg_rewind must read.

A base backup is completed in a separate directory. Only then are the old files removed, the control file first, and the new ones moved in,
the control file's directory last. All of this uses renames within one file system, so the data directory itself (mount point, owner and
mode) stays, and an interrupted swap can be resumed. If the disk cannot hold two copies, the old data is removed first, but only if it is
provably redundant (see `Copy._is_redundant`) or an operator has asked for that. The data that a restore replaces is never
removed (see replaced_data.py).
"""

from __future__ import annotations

import contextlib
import math
import os
import re
import shutil
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

import psycopg

from actions.base import ActionError, Guard, ReinitRequired
from actions.instance import Login
from actions.ownership import set_path_owner
from actions.postgres import external_directories, files, replaced_data, saved_files
from actions.postgres.action import PostgresAction
from actions.postgres.archive_gaps import COPY_LABEL
from actions.postgres.commands import OUTPUT_LIMIT_BYTES, ProgramResult, run, session_variables
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream, slot_name
from actions.postgres.lifecycle import Start, Stop, standby_settings
from actions.postgres.misplaced_data import refuse_nested_cluster
from actions.postgres.offline import read_offline, read_setting
from actions.postgres.own_files import MAIN_CONFIG, log_directories
from actions.postgres.own_logs import delete_logs, move_logs
from actions.postgres.process import current_postmaster, kill_leftovers
from actions.postgres.replication import (
    Follow,
    StopReceiving,
    UpstreamFacts,
    divergence_reason,
    final_position,
    has_wal_from,
    query_upstream,
)
from actions.postgres.session import PostgresSession, as_action_error, error_summary, fetch, upstream_connection, with_deadline
from actions.postgres.settings import wait_for_replay_end
from agent.toolkit.files import sync_directory
from agent.toolkit.polling import Polling
from agent.toolkit.system.mounts import missing_mount
from agent.toolkit.system.program import Tail
from agent.toolkit.text import format_lsn, size_text
from agent.toolkit.threads import clean_up, in_thread

WRITE_MARKERS = (b"need to copy", b"%) copied")
"""pg_rewind prints the first just before it starts writing, and the second once a second. After half an hour, only that is buffered."""
_PROGRESS = re.compile(rb"(\d+)/(\d+) kB \(")
PROGRESS_BYTES = 1024
"""How much of the end of a program's output is searched for its progress."""
CHECKPOINT_POLL_S = 0.2
SPARE_BYTES = 256 << 20
SIZE_QUERY = """
SELECT (coalesce(sum(pg_database_size(oid)), 0) - (
  SELECT coalesce(sum(pg_tablespace_size(oid)), 0) FROM pg_tablespace WHERE pg_tablespace_location(oid) <> ''))::bigint FROM pg_database
"""
TABLESPACES_QUERY = """
SELECT oid, pg_tablespace_location(oid), inet_client_addr() IS NOT DISTINCT FROM inet_server_addr()
FROM pg_tablespace WHERE starts_with(pg_tablespace_location(oid), '/')
"""
LOCAL_STATE_QUERY = (
    "SELECT pg_is_in_recovery(), current_setting('recovery_min_apply_delay'), system_identifier::text FROM pg_control_system()"
)
OTHER_STANDBYS_QUERY = """
SELECT slot_name FROM pg_replication_slots WHERE active AND starts_with(slot_name, %s) AND slot_name <> %s AND restart_lsn >= %s::pg_lsn
"""
COMPLETE_MARKER = "quorate-copy-complete"
MOVING_MARKER = "quorate-copy-moving"
DISCARDED_MARKER = "quorate-discarded"
STAGING_NAME = "quorate-copy"


class _Rejoin(PostgresAction[None]):
    """The steps that Rewind and Copy share: checking the upstream, reporting progress, and starting again as its standby."""

    def __init__(self, instance: PostgresInstance, session: PostgresSession, upstream: Upstream) -> None:
        super().__init__(instance, session)
        self.upstream = upstream
        self.timeout_s = instance.rejoin_timeout_s  # counted from the last progress, because the total time depends on the data size
        self._phase = "preparing"
        self._output = Tail(0)

    def progress(self) -> tuple[str, int, int]:
        """Return the current phase, the bytes that its program has copied, and the total to copy (0 if unknown)."""
        copied_kb, total_kb = (_PROGRESS.findall(self._output.content[-PROGRESS_BYTES:]) or [(0, 0)])[-1]
        return self._phase, int(copied_kb) * 1024, int(total_kb) * 1024

    def _begin_phase(self, phase: str) -> Tail:
        """Enter a phase. Returns the buffer for the output of its program."""
        self._phase = phase
        self._output = Tail(OUTPUT_LIMIT_BYTES, self.extend_deadline)
        return self._output

    async def _require_primary(self) -> None:
        """Raise ActionError unless the upstream accepts the replication login and is a primary."""
        login = self.instance.replication
        async with upstream_connection(self.instance, self.upstream, login, replication=True) as source:
            setting = "in_hot_standby" if source.info.server_version >= 140000 else "transaction_read_only"
            rows = await with_deadline(source, fetch(source, t"SHOW {setting:i}"), self.instance.query_timeout_s)
        if rows[0][0] not in ("off", b"off"):
            raise ActionError(f"{self.upstream.node} is not a primary, so the data of this member is kept")

    async def _start_and_follow(self, facts: UpstreamFacts, guard: Guard) -> None:
        """Start as a standby of the upstream and stream from it. The data is not consistent until it has the upstream's WAL."""
        self._begin_phase("starting")
        await guard.step("start")
        with_long_timeout = replace(self.instance, start_timeout_s=self.timeout_s)  # it first replays the backlog
        await Start(
            with_long_timeout, self.session, upstream=self.upstream, slot=facts.slot, group=facts.group, on_progress=self.extend_deadline
        ).apply(guard)
        await guard.step("follow")
        await Follow(self.instance, self.session, self.upstream).apply(guard)


class Rewind(_Rejoin):
    """Discard what this member wrote beyond the upstream's history, and follow the upstream."""

    @property
    def _login(self) -> Login:
        return self.instance.rewind or self.instance.admin

    async def _apply(self, guard: Guard) -> None:
        instance = self.instance
        if await in_thread(saved_files.is_rewind_unfinished, instance.data_dir):
            raise ActionError("an earlier rewind was interrupted, so this member needs a new base backup")
        await self._require_primary()
        await guard.step("recover")
        if not await self._was_shut_down_cleanly():
            await self._replay_all(guard)
            if await self._is_rewind_unnecessary():
                await Follow(instance, self.session, self.upstream).apply(guard)
                return
            await self._shut_down_cleanly(guard)
        facts = await query_upstream(instance, self.upstream)
        await self._wait_for_checkpoint(facts)
        await self._require_primary()  # again, because the replay takes time, and pg_rewind accepts a standby as its source
        await guard.step("rewind")
        await in_thread(saved_files.save_own_files, instance.data_dir, instance.config_file)
        await self._rewind()
        await guard.step("settings")
        await in_thread(self._restore_configuration, facts)
        await self._require_upstream_wal(facts)
        await in_thread(saved_files.discard_saved_files, instance.data_dir)
        await self._start_and_follow(facts, guard)

    async def _was_shut_down_cleanly(self) -> bool:
        return await in_thread(current_postmaster, self.instance.data_dir) is None and (await read_offline(self.instance)).clean

    async def _replay_all(self, guard: Guard) -> None:
        """Replay all local WAL, read-only and without an upstream."""
        await Start(self.instance, self.session, on_progress=self.extend_deadline).apply(guard)
        await StopReceiving(self.instance, self.session).apply(guard)
        await wait_for_replay_end(self.instance, self.session, self.extend_deadline)

    async def _is_rewind_unnecessary(self) -> bool:
        """Return whether this member's history is part of the upstream's after all.

        A partly received record looks like a divergence until all complete records have been replayed.
        """
        local_position = await final_position(self.instance, self.session, self.extend_deadline)
        return not divergence_reason(local_position, self.upstream, await query_upstream(self.instance, self.upstream))

    async def _shut_down_cleanly(self, guard: Guard) -> None:
        with_long_timeout = replace(self.instance, stop_timeout_s=self.timeout_s)  # the shutdown must write everything that was replayed
        stopped = await Stop(with_long_timeout, self.session).apply(guard)
        if not stopped.clean:
            raise ActionError(f"cannot rewind: Postgres did not shut down cleanly (state {stopped.state})")

    async def _wait_for_checkpoint(self, facts: UpstreamFacts) -> None:
        """Wait until the upstream's last checkpoint is on its new timeline. Before 16, pg_rewind relies on it and would do nothing."""
        with as_action_error(f"cannot read the timeline of the last checkpoint on {self.upstream.node}"):
            async with upstream_connection(self.instance, self.upstream, self._login, self.instance.follow_timeout_s) as source:
                if source.info.server_version >= 160000:
                    return
                with contextlib.suppress(psycopg.errors.InsufficientPrivilege):  # then wait for the checkpoint that follows every promotion
                    await with_deadline(source, fetch(source, "CHECKPOINT"), self.timeout_s)
                query = "SELECT timeline_id FROM pg_control_checkpoint()"
                async for _ in Polling(None, CHECKPOINT_POLL_S):
                    if int((await with_deadline(source, fetch(source, query), self.timeout_s))[0][0]) >= facts.timeline:
                        return

    async def _rewind(self) -> None:
        instance = self.instance
        data_dir = self.instance.data_dir
        output = self._begin_phase("rewinding")
        source = f"--source-server={instance.remote_conninfo(self.upstream, self._login, instance.database)}"
        try:
            arguments = ["-D", str(data_dir), source, "--no-ensure-shutdown", "--progress", *await self._archive_options()]
            variables = await session_variables(instance)
            result = await run(
                instance, "pg_rewind", *arguments, timeout_s=math.inf, login=self._login, output=output, extra_environment=variables
            )
            if result.code != 0:
                raise ActionError(f"pg_rewind failed: {result.error_line} (the source is {self.upstream.node})")
        except BaseException:
            if not any(marker in output.content for marker in WRITE_MARKERS):
                await clean_up(saved_files.discard_saved_files, data_dir)  # nothing was written, so the data is intact
            raise

    async def _archive_options(self) -> tuple[str, ...]:
        """Return the options with which pg_rewind fetches this member's missing WAL, if it can read a restore_command."""
        instance = self.instance
        with contextlib.suppress(ActionError):  # the start reports a broken configuration
            if not await read_setting(instance, "restore_command"):
                return ()
            if instance.config_file in (None, instance.data_dir / MAIN_CONFIG):
                return ("--restore-target-wal",)
            if await in_thread(files.major_version, instance.data_dir) >= 15:
                return ("--restore-target-wal", f"--config-file={instance.config_file}")
        return ()

    def _restore_configuration(self, facts: UpstreamFacts) -> None:
        data_dir = self.instance.data_dir
        files.seal(data_dir)
        saved_files.restore_own_files(data_dir, self.instance.config_file)
        files.write_role_settings(data_dir, standby_settings(self.instance, self.upstream, facts.slot))

    async def _require_upstream_wal(self, facts: UpstreamFacts) -> None:
        """Raise ReinitRequired if the start would wait forever for WAL. Before 18, pg_rewind removes local WAL that the source lacks."""
        has_wal = True
        with contextlib.suppress(ActionError, psycopg.Error):  # only a definite answer justifies a new base backup
            if not await read_setting(self.instance, "restore_command"):
                lsn = await in_thread(files.first_missing_lsn, self.instance.data_dir)
                timeline = next((number for number, switch_lsn in facts.history if lsn < switch_lsn), facts.timeline)
                login = self.instance.replication
                async with upstream_connection(self.instance, self.upstream, login, replication=True) as connection:
                    has_wal = await has_wal_from(connection, timeline, lsn)
        if not has_wal:
            raise ReinitRequired(
                f"{self.upstream.node} no longer has the WAL needed after the rewind, so this member needs a new base backup"
            )


# ------------------------------------------------------------------ copying


class Copy(_Rejoin):
    """Reinitialise this member from a new base backup of the upstream, and follow the upstream. The old data may be in any state.

    With `deletes_first`, the old data is deleted before the backup is taken.
    """

    def __init__(self, instance: PostgresInstance, session: PostgresSession, upstream: Upstream, *, deletes_first: bool = False) -> None:
        super().__init__(instance, session, upstream)
        self._deletes_first = deletes_first

    async def _apply(self, guard: Guard) -> None:
        instance = self.instance
        if mount := await in_thread(missing_mount, instance.data_dir):
            raise ActionError(f"{mount} is in /etc/fstab but is not mounted, so no base backup is written to {instance.data_dir}. Mount it")
        await in_thread(refuse_nested_cluster, instance.data_dir)
        await in_thread(_make_parents, instance.data_dir, instance.owner_uid)
        for program in ("pg_rewind", "pg_basebackup"):
            await kill_leftovers(program, instance.data_dir)
            await kill_leftovers(program, await in_thread(staging_directory, instance.data_dir))
        must_discard = False
        await self._require_primary()
        if not await in_thread(is_swap_unfinished, instance.data_dir):
            must_discard = await self._check_disk_space(may_discard=True)  # before anything is stopped
            await self._external_directories()
        await guard.step("stop")
        await self._stop(guard)
        facts = await query_upstream(instance, self.upstream)
        if must_discard:
            await self._require_primary()  # again, because a stop takes time
            self._begin_phase("deleting")
            await guard.step("discard")
            await in_thread(discard, instance.data_dir)
        if not await in_thread(is_swap_unfinished, instance.data_dir):
            await guard.step("fetch")
            await self._fetch()
            await in_thread(self._finish_copy, facts)
        await guard.step("swap")
        await in_thread(swap, instance.data_dir, instance.config_file)
        await self._start_and_follow(facts, guard)

    async def _stop(self, guard: Guard) -> None:
        """Stop the server, and ignore errors once its processes are gone. The control file may be corrupt or of another major version."""
        try:
            await Stop(self.instance, self.session).apply(guard)
        except ActionError:
            if not await self._is_stopped():
                raise

    async def _fetch(self) -> None:
        instance = self.instance
        await self._check_disk_space()
        tablespaces, wal = await self._external_directories()
        options = [
            f"--tablespace-mapping={_escape_mapping(location)}={_escape_mapping(str(directory))}"
            for location, directory in tablespaces.items()
        ]
        new_directories = [*tablespaces.values()] if wal is None else [*tablespaces.values(), wal]
        staging = await in_thread(make_staging, instance.data_dir, instance.owner_uid, new_directories)
        source = instance.remote_conninfo(self.upstream, instance.replication, None)
        arguments = ["-D", str(staging), "-d", source, "-w", "-X", "stream", "-c", "fast", "-R", "-l", COPY_LABEL, "--progress", *options]
        arguments += [] if wal is None else [f"--waldir={wal}"]
        result = await self._run_basebackup(*arguments)
        if result.code != 0 and "replication slot" in result.output:
            await in_thread(make_staging, instance.data_dir, instance.owner_uid, new_directories)
            result = await self._run_basebackup(*arguments, "--no-slot")
        if result.code != 0:
            raise ActionError(f"pg_basebackup failed: {result.error_line} (the source is {self.upstream.node})")

    async def _run_basebackup(self, *arguments: str) -> ProgramResult:
        output = self._begin_phase("copying")
        return await run(self.instance, "pg_basebackup", *arguments, timeout_s=math.inf, login=self.instance.replication, output=output)

    async def _external_directories(self) -> tuple[dict[str, Path], Path | None]:
        """Return the directories outside the data directory that the base backup will use for tablespaces and for WAL.

        The first value maps each tablespace location on the upstream to a local directory. The second is the WAL directory, or None unless
        pg_wal is a link. Raises ActionError if this member has tablespaces and the upstream cannot be queried, or if this member and the
        upstream share a tablespace directory on one host.
        """
        instance = self.instance
        data_dir = self.instance.data_dir
        wal = await in_thread(external_directories.link_target, data_dir, external_directories.WAL)
        try:
            async with upstream_connection(instance, self.upstream, instance.rewind or instance.replication) as source:
                rows = await with_deadline(source, fetch(source, TABLESPACES_QUERY), self.instance.query_timeout_s)
        except (ActionError, psycopg.Error) as error:
            if await in_thread(external_directories.has_tablespaces, data_dir):
                raise ActionError(f"cannot read the tablespace locations of {self.upstream.node}: {error_summary(error)}") from None
            rows = []
        for _, location, is_same_host in rows:
            if is_same_host and await in_thread(external_directories.has_tablespace_in, data_dir, location):
                raise ActionError(
                    f"{self.upstream.node} and this member share the tablespace directory {location}. Give each member its own directory"
                )
        locations = {int(oid): str(location) for oid, location, _ in rows}
        mapping = await in_thread(external_directories.tablespace_mapping, data_dir, instance.node, locations)
        return mapping, wal and external_directories.alternate_directory(wal, instance.node)

    async def _check_disk_space(self, *, may_discard: bool = False) -> bool:
        """Return whether the old data must be deleted first. Raises ActionError if the copy does not fit. Removes an earlier attempt."""
        instance = self.instance
        data_dir = self.instance.data_dir
        needed = await self._upstream_size_bytes() + SPARE_BYTES
        await in_thread(shutil.rmtree, await in_thread(staging_directory, data_dir), ignore_errors=True)
        directory = await in_thread(backup_volume, data_dir)
        free = (await in_thread(shutil.disk_usage, directory)).free
        may_discard = may_discard and not await in_thread(replaced_data.is_protected, data_dir)
        if free >= needed:
            return may_discard and self._deletes_first
        shortage = f"not enough disk space for a base backup in {directory}: {size_text(free)} free, {size_text(needed)} needed"
        can_fit = may_discard and (free + await in_thread(tables_bytes, data_dir) + await in_thread(_wal_bytes, data_dir) >= needed)
        if not can_fit:
            raise ActionError(f"{shortage}. Free some space or enlarge the volume")
        if not self._deletes_first and not await self._is_redundant():
            raise ActionError(
                f"{shortage}. The old data is kept because it may be needed. Free some space, or have it deleted first with"
                f" `quorate reinit {instance.group} {instance.node}`"
            )
        return True

    async def _is_redundant(self) -> bool:
        """Return whether the local data can be deleted, because both the upstream and another streaming member have all of it.

        Two copies are required so that one of them may still fail. The local server must be a running standby, because only then is the end
        of its WAL known exactly. It must not be a delayed standby, which keeps an earlier state on purpose.
        """
        instance = self.instance
        if await in_thread(_is_discarded, instance.data_dir):
            return True
        with contextlib.suppress(ActionError, psycopg.Error):
            in_recovery, delay, system_identifier = (await self.session.rows(LOCAL_STATE_QUERY))[0]
            if not in_recovery or delay != "0":
                return False
            local_position = await final_position(instance, self.session, self.extend_deadline)
            facts = await query_upstream(instance, self.upstream)
            history = await in_thread(files.read_history, instance.data_dir, local_position.timeline)
            is_ancestor = history == facts.history[: len(history)] and not divergence_reason(local_position, self.upstream, facts)
            if system_identifier != facts.system_identifier or not is_ancestor:
                return False
            async with upstream_connection(instance, self.upstream, instance.rewind or instance.replication) as source:
                others = fetch(source, OTHER_STANDBYS_QUERY, (SLOT_PREFIX, slot_name(instance.node), format_lsn(local_position.lsn)))
                return bool(await with_deadline(source, others, self.instance.query_timeout_s))
        return False

    async def _upstream_size_bytes(self) -> int:
        """Return the size of the upstream's databases, without other tablespaces, or 0 if it cannot be queried."""
        login = self.instance.rewind or self.instance.replication
        try:
            async with upstream_connection(self.instance, self.upstream, login) as source:
                return int((await with_deadline(source, fetch(source, SIZE_QUERY), self.instance.follow_timeout_s))[0][0])
        except ActionError, psycopg.Error:
            return 0

    def _finish_copy(self, facts: UpstreamFacts) -> None:
        """Give the copy standby.signal and this member's configuration and role settings, and then mark it complete."""
        staging = staging_directory(self.instance.data_dir)
        files.seal(staging)
        delete_logs(staging, log_directories(staging, self.instance.config_file))
        saved_dir = saved_files.saved_files_dir(self.instance.data_dir)
        own_dir = saved_dir if saved_dir.is_dir() else self.instance.data_dir
        if own_dir == saved_dir:
            saved_files.copy_saved_files(self.instance.data_dir, staging)
        else:
            saved_files.copy_own_files(own_dir, staging, self.instance.config_file)
        if not (own_dir / MAIN_CONFIG).exists() and self.instance.config_file is None and self.instance.port != self.upstream.port:
            files.append_setting(staging / MAIN_CONFIG, "port", str(self.instance.port))  # the file is the upstream's
        files.write_role_settings(staging, standby_settings(self.instance, self.upstream, facts.slot))
        files.write_durably(staging / COMPLETE_MARKER, b"")


def tables_bytes(data_dir: Path) -> int:
    """Return the size of the default tablespace. This can block for a long time if there are many files."""
    return disk_usage_bytes((data_dir / "base").glob("*/*"))


def _wal_bytes(data_dir: Path) -> int:
    """Return the size of the WAL, or 0 if it is in a separate directory."""
    return 0 if (data_dir / external_directories.WAL).is_symlink() else disk_usage_bytes((data_dir / external_directories.WAL).glob("*"))


def disk_usage_bytes(paths: Iterable[Path]) -> int:
    total = 0
    for path in paths:
        with contextlib.suppress(OSError):  # the server may still be running
            total += path.lstat().st_blocks * 512
    return total


def discard(data_dir: Path) -> None:
    """Delete the tables and the WAL, wherever they are. The control file goes first, so that the remainder can never be started.

    The configuration stays, and so do the links that show where the copy's tablespaces and WAL belong.
    """
    if not data_dir.is_dir():
        return
    files.write_durably(data_dir / DISCARDED_MARKER, b"")
    _remove_control_file(data_dir)
    external_directories.remove_linked_files(data_dir)
    for name in ("base", external_directories.WAL):
        shutil.rmtree(data_dir / name, ignore_errors=True)  # does not remove a symbolic link


def _remove_control_file(data_dir: Path) -> None:
    (data_dir / "global" / "pg_control").unlink(missing_ok=True)
    if (data_dir / "global").is_dir():
        sync_directory(data_dir / "global")


def _is_discarded(data_dir: Path) -> bool:
    """Return whether an earlier attempt began to remove the old data."""
    return (data_dir / DISCARDED_MARKER).exists() and not files.is_initialised(data_dir)


def staging_directory(data_dir: Path) -> Path:
    """Return the directory in which a copy is made.

    It is beside the data directory, or inside it if that is a mount point or its parent is not writable.
    """
    parent = data_dir.parent
    is_same_disk = not data_dir.exists() or data_dir.stat().st_dev == parent.stat().st_dev
    if is_same_disk and not data_dir.is_mount() and os.access(parent, os.W_OK):
        return data_dir.with_name(f"{data_dir.name}.{STAGING_NAME}")
    return data_dir / STAGING_NAME


def backup_volume(data_dir: Path) -> Path:
    """Return an existing directory on the file system to which a base backup is written."""
    parent = staging_directory(data_dir).parent
    return parent if parent.exists() else parent.parent


def _escape_mapping(path: str) -> str:
    return path.replace("=", "\\=")


def _make_parents(data_dir: Path, owner_uid: int) -> None:
    for directory in reversed(data_dir.parents):
        if not directory.exists():
            directory.mkdir(mode=0o755)
            set_path_owner(directory, owner_uid)


def make_staging(data_dir: Path, owner_uid: int, new_directories: Sequence[Path] = ()) -> Path:
    """Create and return an empty staging directory for a base backup, accessible only to the server's user.

    Also removes `new_directories` left by an earlier attempt.
    """
    for directory in new_directories:
        shutil.rmtree(directory, ignore_errors=True)
    staging = staging_directory(data_dir)
    if staging.exists():
        shutil.rmtree(staging)
    if not data_dir.exists():
        data_dir.mkdir(mode=0o700)
        set_path_owner(data_dir, owner_uid)
    saved_files.make_private_directory(staging, data_dir.stat())
    return staging


def is_swap_unfinished(data_dir: Path) -> bool:
    """Return whether the copy is complete and the old cluster is already gone, so that the swap must be resumed."""
    return (staging_directory(data_dir) / COMPLETE_MARKER).is_file() and not files.is_initialised(data_dir)


def swap(data_dir: Path, config_file: Path | None = None) -> None:
    """Replace the old files with those of the complete copy. If interrupted, the data cannot be started, and a retry finishes the swap."""
    staging = staging_directory(data_dir)
    if not (staging / COMPLETE_MARKER).is_file():
        raise ActionError(f"the base backup in {staging} is incomplete, so the old data was not removed")
    if not (staging / MOVING_MARKER).exists():
        if replaced_data.is_protected(data_dir):
            replaced_data.set_aside(data_dir, staging)
        else:
            _remove_old_data(data_dir, staging, config_file)
        files.write_durably(staging / MOVING_MARKER, b"")
    replaced_data.release(data_dir)
    names = {entry.name for entry in staging.iterdir()} - {COMPLETE_MARKER, MOVING_MARKER, "global"}
    for name in sorted(names):
        (staging / name).rename(data_dir / name)
    sync_directory(data_dir)
    (staging / "global").rename(data_dir / "global")
    sync_directory(data_dir)
    saved_files.discard_saved_files(data_dir)
    shutil.rmtree(staging)


def _remove_old_data(data_dir: Path, staging: Path, config_file: Path | None) -> None:
    """Remove everything except the copy and lost+found, and give the copy the logs. The control file is removed first, durably."""
    _remove_control_file(data_dir)
    move_logs(data_dir, staging, log_directories(data_dir, config_file))
    external_directories.remove_linked_files(data_dir)
    for entry in data_dir.iterdir():
        if entry == staging or entry.name == "lost+found":
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    sync_directory(data_dir)
