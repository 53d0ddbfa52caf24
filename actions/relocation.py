"""Move a file or a directory durably, also to another file system. All functions block."""

from __future__ import annotations

import errno
import os
import shutil
import stat
from pathlib import Path

from actions.ownership import create_file, set_owner_like
from agent.toolkit.files import open_descriptor, sync_directory

CHUNK_BYTES = 8 << 20


def move(source: Path, target: Path) -> None:
    """Move `source` to `target`. It can be retried: an existing `target` is always complete, so `source` is then only deleted."""
    if not os.path.lexists(target):
        try:
            source.rename(target)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            partial = target.with_name(f".{target.name}.partial")
            delete(partial)
            _copy(source, partial)
            partial.rename(target)
        sync_directory(target.parent)
    delete(source)
    sync_directory(source.parent)


def delete(path: Path) -> None:
    """Delete a file or a directory tree if it exists. Symbolic links are not followed."""
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def is_same_file_system(first: Path, second: Path) -> bool:
    return first.stat().st_dev == second.stat().st_dev


def make_directory(path: Path, owner_stat: os.stat_result) -> None:
    """Create a directory that only the owner in `owner_stat` can use, unless it exists."""
    path.mkdir(mode=0o700, exist_ok=True)
    with open_descriptor(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW) as fd:
        set_owner_like(fd, owner_stat)


def _copy(source: Path, target: Path) -> None:
    """Copy a file, link or directory tree durably. Sockets and other special files are skipped."""
    status = source.lstat()
    if stat.S_ISLNK(status.st_mode):
        target.symlink_to(source.readlink())
    elif stat.S_ISDIR(status.st_mode):
        make_directory(target, status)
        for entry in source.iterdir():
            _copy(entry, target / entry.name)
        sync_directory(target)
    elif stat.S_ISREG(status.st_mode):
        with os.fdopen(os.open(source, os.O_RDONLY | os.O_NOFOLLOW), "rb") as old, create_file(target, status) as new:
            shutil.copyfileobj(old, new, CHUNK_BYTES)
            new.flush()
            os.fsync(new.fileno())
