"""Preserve a member's own configuration files, certificates and logs while pg_rewind or a base backup brings those of the source.

They are kept beside the data directory, because pg_rewind removes files that the source lacks. That directory also marks a rewind in
progress. An interrupted pg_rewind leaves a cluster that would start but be corrupt, and running it again does not repair that (it may have
replaced the WAL from which it determines what to copy). While the directory exists, nothing is started, and only a base backup helps.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Iterable
from pathlib import Path

from actions.ownership import set_owner_like
from actions.postgres.files import read_bytes, write_durably
from actions.postgres.own_files import log_directories, own_files
from actions.postgres.own_logs import delete_logs, move_logs
from agent.toolkit.files import open_descriptor, sync_directory

SAVED_LOGS = "quorate-logs"
"""The subdirectory to which the log files are moved."""


def saved_files_dir(data_dir: Path) -> Path:
    """Return `<data_dir>.quorate-rewind`, where the member's own files are saved during a rewind."""
    return data_dir.with_name(f"{data_dir.name}.quorate-rewind")


def is_rewind_unfinished(data_dir: Path) -> bool:
    return saved_files_dir(data_dir).is_dir()


def save_own_files(data_dir: Path, config_file: Path | None = None) -> None:
    """Durably save this member's own files. From then on, the data directory counts as incomplete."""
    directory = saved_files_dir(data_dir)
    temporary = directory.with_name(f"{directory.name}-draft")
    shutil.rmtree(temporary, ignore_errors=True)
    make_private_directory(temporary, data_dir.stat())
    copy_own_files(data_dir, temporary, config_file)
    temporary.rename(directory)
    sync_directory(directory.parent)
    with contextlib.suppress(OSError):  # the logs may not fit on that file system, which is no reason to leave the member out of the group
        make_private_directory(directory / SAVED_LOGS, data_dir.stat())
        move_logs(data_dir, directory / SAVED_LOGS, log_directories(data_dir, config_file))


def restore_own_files(data_dir: Path, config_file: Path | None = None) -> None:
    """Restore the saved configuration. Remove the source's logs, and those of its other files that this member did not have."""
    directory = saved_files_dir(data_dir)
    delete_logs(data_dir, log_directories(data_dir, config_file))
    for name in own_files(data_dir):
        if not os.path.lexists(directory / name):
            (data_dir / name).unlink(missing_ok=True)
    copy_saved_files(data_dir, data_dir)


def copy_saved_files(data_dir: Path, target: Path) -> None:
    """Copy all saved files to `target`. Their configuration cannot name them, because it may have absolute paths."""
    directory = saved_files_dir(data_dir)
    names = (path.relative_to(directory) for path in directory.rglob("*") if path.is_symlink() or path.is_file())
    _copy(directory, target, [str(name) for name in names if name.parts[0] != SAVED_LOGS])


def discard_saved_files(data_dir: Path) -> None:
    """Put the logs back and remove the saved files, which marks the data directory as complete again."""
    directory = saved_files_dir(data_dir)
    if directory.is_dir():
        move_logs(directory / SAVED_LOGS, data_dir, (".",))
        discarded = directory.with_name(f"{directory.name}-draft")
        shutil.rmtree(discarded, ignore_errors=True)
        directory.rename(discarded)  # atomic, so that a partly removed directory is never restored from
        sync_directory(directory.parent)
        shutil.rmtree(discarded)


def copy_own_files(source: Path, target: Path, config_file: Path | None) -> None:
    """Copy the member's own files from `source` to `target`. A symbolic link is copied as a link."""
    _copy(source, target, own_files(source, config_file))


def _copy(source: Path, target: Path, names: Iterable[str]) -> None:
    for name in names:
        path = source / name
        copy = target / name
        with contextlib.suppress(FileNotFoundError):
            for directory in reversed([path.parent, *path.parent.parents]):
                if directory.is_relative_to(source) and directory != source and not (target / directory.relative_to(source)).is_dir():
                    make_private_directory(target / directory.relative_to(source), directory.stat())
            if stat.S_ISLNK(path.lstat().st_mode):
                copy.unlink(missing_ok=True)
                copy.symlink_to(path.readlink())
            else:
                write_durably(copy, read_bytes(path, 1 << 26))


def make_private_directory(directory: Path, owner_stat: os.stat_result) -> None:
    """Create a directory with the owner and mode in `owner_stat`, limited to mode 0750."""
    directory.mkdir(mode=0o700)
    with open_descriptor(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW) as fd:
        set_owner_like(fd, owner_stat, stat.S_IMODE(owner_stat.st_mode) & 0o750)
