"""Replaces a member's data with a staged copy (stage.py), using the same swap as a base backup (rejoin.py). All functions block."""

from __future__ import annotations

import shutil
from pathlib import Path

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES, require_space
from actions.postgres import external_directories, files, rejoin, replaced_data, saved_files
from actions.postgres.instance import PostgresInstance
from actions.postgres.lifecycle import standby_settings
from actions.postgres.stage import staged_bytes
from actions.relocation import delete, is_same_file_system, move
from agent.toolkit.threads import lock_of

MOVED_MARKER = "handed-over"
TABLESPACES_MESSAGE = (
    "a cluster with tablespaces cannot be restored in place, because the old and the new files would share their directories."
    " Use `quorate create --from-backup` on empty members"
)


def require_disk_space(instance: PostgresInstance, restored_bytes: int, *, is_staging_here: bool) -> None:
    """Raise ActionError unless this member has the space and permissions to store the restored data and keep its present data."""
    data_dir = instance.data_dir
    parent = instance.data_dir.parent
    if not replaced_data.can_keep(data_dir):
        raise ActionError(f"cannot keep the present data, because the agent may not create directories in {parent}")
    if external_directories.has_tablespaces(data_dir):
        raise ActionError(TABLESPACES_MESSAGE)
    needed_bytes = staged_bytes(restored_bytes) + RESERVE_BYTES
    if not data_dir.is_dir() or (is_same_file_system(data_dir, parent) and not data_dir.is_mount()):
        is_linked = (data_dir / external_directories.WAL).is_symlink() and not is_same_file_system(
            data_dir / external_directories.WAL, parent
        )
        require_space(parent, needed_bytes + (_wal_bytes(data_dir) if is_linked else 0), "the restored data beside the present data")
        return
    require_space(data_dir, needed_bytes, "the restored data")
    kept_bytes = rejoin.tables_bytes(data_dir) + _wal_bytes(data_dir)
    purpose = f"the present data, which has to leave the mount point {data_dir}"
    require_space(parent, kept_bytes + (needed_bytes if is_staging_here else RESERVE_BYTES), purpose)


def move_to_staging(instance: PostgresInstance, staged: Path) -> Path:
    """Move a staged data directory to where a base backup would have been written, and return that path. Idempotent."""
    data_dir = instance.data_dir
    staging = rejoin.staging_directory(instance.data_dir)
    marker = staged.with_name(MOVED_MARKER)
    if not marker.exists():
        rejoin.make_staging(data_dir, instance.owner_uid).rmdir()  # it creates a missing data directory, and removes an earlier copy
        files.write_durably(marker, b"")
    move(staged, staging)
    wal = staging / external_directories.WAL
    current_wal_dir = external_directories.link_target(data_dir, external_directories.WAL)
    if current_wal_dir is not None and not wal.is_symlink():
        new_wal_dir = external_directories.alternate_directory(current_wal_dir, instance.node)
        if wal.exists():
            moving = wal.with_name(f"{external_directories.WAL}.moving")
            delete(new_wal_dir)
            wal.rename(moving)
        move(staging / f"{external_directories.WAL}.moving", new_wal_dir)
        wal.symlink_to(new_wal_dir)
    return staging


def prepare(instance: PostgresInstance, staged: Path) -> None:
    """Make the staged data a complete copy with this member's configuration. The member's server may still be running."""
    with lock_of(instance.data_dir):
        _prepare(instance, staged)


def _prepare(instance: PostgresInstance, staged: Path) -> None:
    staging = rejoin.staging_directory(instance.data_dir)
    is_moved = staged.with_name(MOVED_MARKER).exists() and not staged.exists()
    if is_moved and ((staging / rejoin.COMPLETE_MARKER).exists() or not has_pending_copy(instance)):
        return
    move_to_staging(instance, staged)
    saved_files.copy_own_files(instance.data_dir, staging, instance.config_file)
    files.write_role_settings(staging, standby_settings(instance, None))
    files.write_durably(staging / rejoin.COMPLETE_MARKER, b"")


def has_pending_copy(instance: PostgresInstance) -> bool:
    """Return whether `prepare` has left a copy that has not been swapped in yet."""
    return (rejoin.staging_directory(instance.data_dir) / replaced_data.CONTROL_DIRECTORY).is_dir()


def swap(instance: PostgresInstance) -> None:
    """Swap the prepared copy in for the member's data. The member's server must be down."""
    with lock_of(instance.data_dir):
        if has_pending_copy(instance):
            rejoin.swap(instance.data_dir)
        shutil.rmtree(rejoin.staging_directory(instance.data_dir), ignore_errors=True)


def _wal_bytes(data_dir: Path) -> int:
    return rejoin.disk_usage_bytes((data_dir / external_directories.WAL).glob("*"))
