"""Preserve a member's own configuration files and certificates while pg_rewind or a base backup brings those of the source.

They are kept beside the data directory, because pg_rewind removes files that the source lacks. That directory also marks a rewind in
progress. An interrupted pg_rewind leaves a cluster that would start but be corrupt, and running it again does not repair that (it may have
replaced the WAL from which it determines what to copy). While the directory exists, nothing is started, and only a base backup helps.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from pathlib import Path

from actions.ownership import give_as
from actions.postgres.files import read_bytes, write_durably
from actions.postgres.own_files import own_files
from agent.toolkit.files import sync_folder


def keep_folder(data_dir: Path) -> Path:
    """Return `<data_dir>.quorate-rewind`, where the member's own files are saved during a rewind."""
    return data_dir.with_name(f"{data_dir.name}.quorate-rewind")


def rewind_is_unfinished(data_dir: Path) -> bool:
    return keep_folder(data_dir).is_dir()


def begin_keeping(data_dir: Path) -> None:
    """Durably save this member's own files. From then on, the data directory counts as incomplete."""
    folder = keep_folder(data_dir)
    draft = folder.with_name(f"{folder.name}-draft")
    shutil.rmtree(draft, ignore_errors=True)
    make_private_folder(draft, data_dir.stat())
    copy_own_files(data_dir, draft)
    draft.rename(folder)
    sync_folder(folder.parent)


def restore_kept(data_dir: Path) -> None:
    """Restore the saved files, and remove the source's configuration files and certificates that this member did not have."""
    folder = keep_folder(data_dir)
    for name in own_files(data_dir):
        if not os.path.lexists(folder / name):
            (data_dir / name).unlink(missing_ok=True)
    copy_own_files(folder, data_dir)


def end_keeping(data_dir: Path) -> None:
    """Remove the saved files, which marks the data directory as complete again."""
    folder = keep_folder(data_dir)
    if folder.is_dir():
        gone = folder.with_name(f"{folder.name}-draft")
        shutil.rmtree(gone, ignore_errors=True)
        folder.rename(gone)  # atomic, so that a partly removed directory is never restored from
        sync_folder(folder.parent)
        shutil.rmtree(gone)


def copy_own_files(source: Path, target: Path) -> None:
    """Copy the member's own files from `source` to `target`. A symbolic link is copied as a link."""
    for name in own_files(source):
        path = source / name
        copy = target / name
        with contextlib.suppress(FileNotFoundError):
            for folder in reversed([path.parent, *path.parent.parents]):
                if folder.is_relative_to(source) and folder != source and not (target / folder.relative_to(source)).is_dir():
                    make_private_folder(target / folder.relative_to(source), folder.stat())
            if stat.S_ISLNK(path.lstat().st_mode):
                copy.unlink(missing_ok=True)
                copy.symlink_to(path.readlink())
            else:
                write_durably(copy, read_bytes(path, 1 << 26))


def make_private_folder(folder: Path, like: os.stat_result) -> None:
    """Create a directory with the owner and mode in `owner_stat`, limited to mode 0750."""
    folder.mkdir(mode=0o700)
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        give_as(handle, like, stat.S_IMODE(like.st_mode) & 0o750)
    finally:
        os.close(handle)
