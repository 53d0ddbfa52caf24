"""Replaces a member's data with a staged copy (stage.py), using the same swap as a base backup (rejoin.py). All functions block."""

from __future__ import annotations

import shutil
import threading
from pathlib import Path

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES, require_space
from actions.postgres import files, keep, places, rejoin, replaced_data
from actions.postgres.instance import PostgresInstance
from actions.postgres.lifecycle import standby_settings
from actions.postgres.stage import staged_bytes
from actions.relocation import delete, is_same_file_system, move

HANDED_OVER = "handed-over"
TABLESPACES = (
    "a cluster with tablespaces cannot be restored in place, because the old and the new files would share their directories."
    " Use `quorate create --from-backup` on empty members"
)
_MOVING = threading.Lock()
"""A thread cannot be cancelled, so a repeated step has to wait for that of the earlier attempt."""


def require_room(instance: PostgresInstance, restored_bytes: int, *, is_staging_here: bool) -> None:
    """Raise ActionError unless this member has the space and permissions to store the restored data and keep its present data."""
    data_dir = instance.data_dir
    parent = instance.data_dir.parent
    if not replaced_data.is_possible(data_dir):
        raise ActionError(f"cannot keep the present data, because the agent may not create directories in {parent}")
    if places.has_tablespaces(data_dir):
        raise ActionError(TABLESPACES)
    needed_bytes = staged_bytes(restored_bytes) + RESERVE_BYTES
    if not data_dir.is_dir() or (is_same_file_system(data_dir, parent) and not data_dir.is_mount()):
        is_linked = (data_dir / places.WAL).is_symlink() and not is_same_file_system(data_dir / places.WAL, parent)
        require_space(parent, needed_bytes + (_wal_bytes(data_dir) if is_linked else 0), "the restored data beside the present data")
        return
    require_space(data_dir, needed_bytes, "the restored data")
    kept_bytes = rejoin.tables_bytes(data_dir) + _wal_bytes(data_dir)
    purpose = f"the present data, which has to leave the mount point {data_dir}"
    require_space(parent, kept_bytes + (needed_bytes if is_staging_here else RESERVE_BYTES), purpose)


def hand_over(instance: PostgresInstance, staged: Path) -> Path:
    """Move a staged data directory to where a base backup would have been written, and return that path. Idempotent."""
    data_dir = instance.data_dir
    staging = rejoin.staging_folder(instance.data_dir)
    done = staged.with_name(HANDED_OVER)
    if not done.exists():
        rejoin.make_staging(data_dir, instance.owner_uid).rmdir()  # it creates a missing data directory, and removes an earlier copy
        files.write_durably(done, b"")
    move(staged, staging)
    wal = staging / places.WAL
    own = places.place_of(data_dir, places.WAL)
    if own is not None and not wal.is_symlink():
        fresh = places.fresh_place(own, instance.node)
        if wal.exists():
            aside = wal.with_name(f"{places.WAL}.moving")
            delete(fresh)
            wal.rename(aside)
        move(staging / f"{places.WAL}.moving", fresh)
        wal.symlink_to(fresh)
    return staging


def prepare(instance: PostgresInstance, staged: Path) -> None:
    """Make the staged data a complete copy with this member's configuration. The member's server may still be running."""
    with _MOVING:
        _prepare(instance, staged)


def _prepare(instance: PostgresInstance, staged: Path) -> None:
    staging = rejoin.staging_folder(instance.data_dir)
    is_moved = staged.with_name(HANDED_OVER).exists() and not staged.exists()
    if is_moved and ((staging / rejoin.COMPLETE).exists() or not is_waiting(instance)):
        return
    hand_over(instance, staged)
    keep.copy_own_files(instance.data_dir, staging)
    files.write_role_settings(staging, standby_settings(instance, None))
    files.write_durably(staging / rejoin.COMPLETE, b"")


def is_waiting(instance: PostgresInstance) -> bool:
    """Return whether `prepare` has left a copy that has not been swapped in yet."""
    return (rejoin.staging_folder(instance.data_dir) / replaced_data.CONTROL).is_dir()


def swap(instance: PostgresInstance) -> None:
    """Swap the prepared copy in for the member's data. The member's server must be down."""
    with _MOVING:
        if is_waiting(instance):
            rejoin.swap(instance.data_dir)
        shutil.rmtree(rejoin.staging_folder(instance.data_dir), ignore_errors=True)


def _wal_bytes(data_dir: Path) -> int:
    return rejoin.bytes_of((data_dir / places.WAL).glob("*"))
