"""Everything that a status poll needs from the files of the local PostgreSQL, as one value."""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from actions.base import ActionError
from actions.instance_process import Process, has_working_directory, identify_process
from actions.postgres.files import AUTO_CONF, RECOVERY_SIGNAL, is_sealed, reachable_timeline, read_history
from actions.postgres.instance import PostgresInstance
from actions.postgres.offline import OfflineFacts, known_offline, run_controldata
from actions.postgres.process import is_stopping, listening_port, was_started_by_agent
from actions.postgres.server_log import exit_cause
from actions.postgres.settings import configured_target
from agent.decision.view import Branch
from agent.toolkit.reloading_files import FileSignature, signature_of
from agent.toolkit.threads import in_thread
from checks.postgres.facts import PostgresFacts


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """The files of one instance at one poll."""

    postmaster: Process | None
    real_data_dir: Path
    has_data: bool
    is_sealed: bool
    is_stopping: bool
    free_bytes: Mapping[Path, int]
    timeline: int
    """The timeline that the data has reached, or 0 if neither the server nor pg_control gave a position."""
    history: tuple[Branch, ...]
    restore_files: FileSignature | None
    """The files that define an operator's point-in-time restore, or None if there is no such restore."""
    restore_target: str = ""
    port: int | None = None
    """The port of a running server that has not responded."""
    control: OfflineFacts | None = None
    """The control data of a stopped server, unless it cannot be read."""
    error: str = ""
    """Why a stopped server exited, or why its control data cannot be read."""


async def read_files(
    instance: PostgresInstance, volumes: Iterable[Path], facts: PostgresFacts | None, previous: ServerFiles | None, *, is_stopped: bool
) -> ServerFiles:
    """Read the files, and the free space in `volumes`. `facts` are the server's response. The caller enforces the deadline."""
    files = await (_read_stopped(instance, volumes, previous) if is_stopped else in_thread(_read, instance, volumes, facts, None))
    if files.restore_files is None:
        return files
    if previous is not None and previous.restore_files == files.restore_files:
        return replace(files, restore_target=previous.restore_target)
    try:
        return replace(files, restore_target=await configured_target(instance))
    except ActionError, FileNotFoundError:  # the restore is still copying files, or the server cannot start anyway
        return replace(files, restore_files=None)


async def _read_stopped(instance: PostgresInstance, volumes: Iterable[Path], previous: ServerFiles | None) -> ServerFiles:
    """A failover waits for several of these polls, so each takes a single call in a thread unless pg_control has changed."""

    def read_with(control: OfflineFacts) -> ServerFiles:
        error = previous.error if previous is not None and previous.control == control else exit_cause(instance)
        return replace(_read(instance, volumes, None, control), error=error)

    def read_if_known() -> ServerFiles | bytes:
        found = known_offline(instance)
        return found if isinstance(found, bytes) else read_with(found)

    try:
        found = await in_thread(read_if_known)
        return await in_thread(read_with, await run_controldata(instance, found)) if isinstance(found, bytes) else found
    except ActionError as error:
        return replace(await in_thread(_read, instance, volumes, None, None), error=str(error))


def _read(instance: PostgresInstance, volumes: Iterable[Path], facts: PostgresFacts | None, control: OfflineFacts | None) -> ServerFiles:
    data_dir = instance.data_dir
    postmaster = find_postmaster(data_dir)
    timeline = _timeline(data_dir, facts, control)
    is_primary = facts is not None and not facts.in_recovery
    return ServerFiles(
        postmaster=postmaster,
        real_data_dir=Path(os.path.realpath(data_dir)),
        has_data=facts is not None or (data_dir / "PG_VERSION").exists(),
        is_sealed=is_sealed(data_dir),
        is_stopping=is_stopping(data_dir),
        free_bytes=free_space(volumes),
        timeline=timeline,
        history=tuple(Branch(parent, lsn) for parent, lsn in read_history(data_dir, timeline)) if timeline else (),
        restore_files=None if is_primary else _restore_files(instance, postmaster),
        port=listening_port(data_dir) if facts is None and postmaster is not None else None,
        control=control,
    )


def find_postmaster(data_dir: Path) -> Process | None:
    """Return the postmaster, or None if it is not running or hidden. Blocks, and raises PermissionError for an unreadable lock file."""
    try:
        pid = int((data_dir / "postmaster.pid").read_bytes().partition(b"\n")[0])
    except PermissionError:
        raise
    except OSError, ValueError:
        return None
    return identify_process(pid) if has_working_directory(pid, data_dir) else None


def _timeline(data_dir: Path, facts: PostgresFacts | None, control: OfflineFacts | None) -> int:
    """Only a primary knows its timeline. pg_control, and a standby without a WAL receiver, have that of the last checkpoint."""
    if facts is not None:
        return reachable_timeline(data_dir, facts.timeline, facts.min_recovery_lsn) if facts.in_recovery else facts.timeline
    return reachable_timeline(data_dir, control.timeline, control.at_least_lsn) if control is not None and control.initialised else 0


def free_space(directories: Iterable[Path]) -> dict[Path, int]:
    """Return the free bytes in each directory, except those that cannot be read."""
    free_bytes = {}
    for directory in directories:
        with contextlib.suppress(OSError):
            free_bytes[directory] = shutil.disk_usage(directory).free
    return free_bytes


def _restore_files(instance: PostgresInstance, postmaster: Process | None) -> FileSignature | None:
    """Postgres leaves recovery_target settings and sometimes recovery.signal behind, so they count only until quorate has run the data."""
    data_dir = instance.data_dir
    if not (data_dir / RECOVERY_SIGNAL).exists():
        return None
    if postmaster is None:
        is_manual = (data_dir / "backup_label").exists() or not is_sealed(data_dir)
    else:
        is_manual = was_started_by_agent(postmaster.pid, instance.node) is False
    files = (data_dir / RECOVERY_SIGNAL, data_dir / AUTO_CONF, instance.config_file or data_dir / "postgresql.conf")
    return signature_of(files) if is_manual else None


def is_wal_written_between(data_dir: Path, from_wall_s: float, to_wall_s: float) -> bool:
    """Return whether a WAL segment was last modified in this period. Blocks."""
    with contextlib.suppress(OSError), os.scandir(data_dir / "pg_wal") as entries:
        for entry in entries:
            with contextlib.suppress(FileNotFoundError):  # a checkpoint has just recycled it
                if entry.is_file() and from_wall_s <= entry.stat().st_mtime <= to_wall_s:
                    return True
    return False
