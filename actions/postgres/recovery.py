"""Finish the crash recovery of a primary that would never accept connections if it were started read-only (sealed).

A sealed server is a standby. If a transaction with more than 64 subtransactions was open at the last checkpoint, a standby accepts no
connections until later WAL shows that it has ended. A crashed primary without an upstream never gets such WAL. Single-user mode does not
need it: Postgres recovers without listening and ends with a clean shutdown, after which no transaction is open. However, it refuses to
start while sealed, so another lock applies in the meantime: a setting with which no server that accepts clients can start. The lock is
durable before the seal is removed, and is removed after the seal is restored. If this is interrupted, the next start repeats it.

Single-user mode writes a checkpoint at the end of the local WAL, on the same timeline, so the group must have no WAL of its own there. That
is known of a primary that has not been rebooted. Otherwise the data may have been restored from a snapshot, and the WAL has to reach a
position that the lease record supplies: the acknowledged one for the last primary, or the end of a timeline that the group has left. Any
other member gets the WAL that it waits for from the leader.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from pathlib import Path

from actions.base import ActionError
from actions.instance_process import POLL_S
from actions.ownership import create_file
from actions.postgres import local_wal
from actions.postgres.commands import launch
from actions.postgres.files import SEAL, newest_timeline, read_auto_conf, read_bytes, seal, write_auto_conf
from actions.postgres.instance import PostgresInstance
from actions.postgres.offline import ControlState, OfflineFacts, read_offline
from agent.toolkit.polling import Polling
from agent.toolkit.text import format_lsn
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded, wait_for_future

LOCK_SETTING = "superuser_reserved_connections = 262143 # quorate: its recovery is not finished, and nobody else may start it"
"""This exceeds any max_connections, so the server refuses to start. Single-user mode ignores it."""
SEARCH_WINDOW_BYTES = 1 << 20
"""How much WAL before a checkpoint record is searched for its running transactions. Other records may lie in between."""
PRIMARY_MARKER = "quorate.primary"
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def write_primary_marker(instance: PostgresInstance) -> None:
    """Record that this node started the newest timeline. Errors are ignored, so that no promotion fails because of it.

    The marker is not durable, because it is invalid after a reboot anyway.
    """
    path = instance.data_dir / PRIMARY_MARKER
    with contextlib.suppress(OSError):
        path.unlink(missing_ok=True)
        with create_file(path, instance.data_dir.stat()) as file:
            file.write(_marker_content(instance))


def was_primary(instance: PostgresInstance) -> bool:
    """Return whether the primary marker file shows that only this node can have written WAL on the local timeline.

    In data that was copied from another member, the marker names that member instead.
    """
    if (instance.data_dir / "backup_label").exists():  # its own backup may have been restored
        return False
    with contextlib.suppress(FileNotFoundError):
        return read_bytes(instance.data_dir / PRIMARY_MARKER) == _marker_content(instance)
    return False


def _marker_content(instance: PostgresInstance) -> bytes:
    return f"{instance.node} {newest_timeline(instance.data_dir)} {BOOT_ID.read_text(encoding='ascii')}".encode()


async def needs_single_user_recovery(instance: PostgresInstance, safe_beyond: Mapping[int, int] = frozendict()) -> bool:
    """Return whether the server needs crash recovery in single-user mode, and can safely run it.

    It needs that if it would never accept connections when started as a standby. Call this before changing the data directory. Unless this
    node was the primary, the local WAL must reach the LSN that `safe_beyond` gives for its timeline.
    """
    is_primary = await in_thread(was_primary, instance)
    timeline = await in_thread(newest_timeline, instance.data_dir)
    if not is_primary and (timeline not in safe_beyond or await in_thread((instance.data_dir / "backup_label").exists)):
        return False
    with contextlib.suppress(ActionError):  # on an error, it is started normally
        facts = await read_offline(instance)
        has_overflow = await _had_subtransaction_overflow(instance, facts)
        return has_overflow and (is_primary or await local_wal.reaches(instance, timeline, facts.redo_lsn, safe_beyond[timeline]))
    return False


async def needs_more_wal(instance: PostgresInstance) -> bool:
    """Return whether a standby may refuse connections until it receives WAL: after a large transaction, a rewind or a base backup."""
    with contextlib.suppress(ActionError):
        facts = await read_offline(instance)
        is_unfinished = facts.is_in_backup or await in_thread((instance.data_dir / "backup_label").exists)
        return is_unfinished or await _lacks_wal_of_rewind(instance, facts) or await _had_subtransaction_overflow(instance, facts)
    return False


async def _lacks_wal_of_rewind(instance: PostgresInstance, facts: OfflineFacts) -> bool:
    """Return whether the local WAL ends before the source's position at the end of a rewind, which is the minimum recovery point.

    Postgres can report the backup as complete before that.
    """
    is_standby = facts.state in (ControlState.IN_ARCHIVE_RECOVERY, ControlState.SHUT_DOWN_IN_RECOVERY)
    if not is_standby or not await in_thread(_was_rewound, instance.data_dir):
        return False
    return not await local_wal.reaches(instance, facts.timeline, facts.redo_lsn, facts.at_least_lsn)


def _was_rewound(data_dir: Path) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return b"BACKUP METHOD: pg_rewind\n" in read_bytes(data_dir / "backup_label.old")
    return False


async def _had_subtransaction_overflow(instance: PostgresInstance, facts: OfflineFacts) -> bool:
    """Return whether the last checkpoint could not list all open subtransactions."""
    begin = max(facts.redo_lsn, facts.checkpoint_lsn - SEARCH_WINDOW_BYTES)
    end = facts.checkpoint_lsn
    if begin == end:  # a shutdown checkpoint has no open transactions
        return False
    result = await local_wal.run_waldump(instance, facts.checkpoint_timeline, begin, "-e", format_lsn(end), "-r", "Standby")
    snapshots = [line for line in result.output.splitlines() if "RUNNING_XACTS" in line]
    return bool(snapshots) and "subxid ov" in snapshots[-1]  # "ovf" before 16, "overflowed" since


def is_locked(data_dir: Path) -> bool:
    """Return whether recovery in single-user mode is running, or was interrupted."""
    return LOCK_SETTING in read_auto_conf(data_dir)


def lock(data_dir: Path) -> None:
    """Durably prevent any server that accepts clients from starting, with or without standby.signal."""
    lines = read_auto_conf(data_dir)
    if LOCK_SETTING not in lines:
        write_auto_conf(data_dir, [*lines, LOCK_SETTING])


def unlock(data_dir: Path) -> None:
    """Remove the lock. standby.signal must already exist, or the server could start writable."""
    lines = read_auto_conf(data_dir)
    if LOCK_SETTING in lines:
        write_auto_conf(data_dir, [line for line in lines if line != LOCK_SETTING])


async def recover_single_user(instance: PostgresInstance) -> None:
    """Run crash recovery and a clean shutdown in single-user mode.

    The caller must have called `lock`. standby.signal is removed for the start, and restored as soon as Postgres has checked for it. If the
    caller's deadline passes, replay continues, as with any start, and the next start finds it finished. Fencing kills this server like any
    other. A watchdog that has no deadline may also kill it, in the instant between recovery and shutdown; little WAL is then left to
    replay.
    """
    data_dir = instance.data_dir
    control = data_dir / "global" / "pg_control"
    initial_mtime_ns = (await in_thread(control.stat)).st_mtime_ns
    config = [] if instance.config_file is None else ["-c", f"config_file={instance.config_file}"]
    arguments = ["--single", "-D", str(data_dir), *config, "-c", "synchronous_standby_names=", instance.database]

    def has_read_seal() -> bool:
        return control.stat().st_mtime_ns != initial_mtime_ns or server.poll() is not None

    unsealing = in_thread((data_dir / SEAL).unlink, missing_ok=True)
    try:
        await shielded(unsealing)
        server = await in_thread(launch, instance, "postgres", *arguments)
        await Polling(None, POLL_S).until(lambda: in_thread(has_read_seal))
    finally:
        await wait_for_future(unsealing, None)
        await in_thread(seal, data_dir)
    await Polling(None, POLL_S).until(lambda: server.poll() is not None)
    if (await read_offline(instance)).state is not ControlState.SHUT_DOWN:
        raise ActionError(f"crash recovery in single-user mode did not finish; see {instance.log_file}")
