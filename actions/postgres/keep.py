"""Preserve a member's own configuration files and certificates while pg_rewind or a base backup brings those of the source.

They are kept beside the data directory, because pg_rewind removes files that the source lacks. That directory also marks a rewind in
progress. An interrupted pg_rewind leaves a cluster that would start but be CORRUPT, and running it again does not repair that (it may have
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
    """`<data_dir>.quorate-rewind`, beside it."""
    return data_dir.with_name(f"{data_dir.name}.quorate-rewind")


def rewind_is_unfinished(data_dir: Path) -> bool:
    return keep_folder(data_dir).is_dir()


def begin_keeping(data_dir: Path) -> None:
    """Copy this member's own files aside, durably. From now on the data directory counts as half-done."""
    folder = keep_folder(data_dir)
    draft = folder.with_name(f"{folder.name}-draft")
    shutil.rmtree(draft, ignore_errors=True)
    make_private_folder(draft, data_dir.stat())
    copy_own_files(data_dir, draft)
    draft.rename(folder)
    sync_folder(folder.parent)


def restore_kept(data_dir: Path) -> None:
    """Put them back. A file that this member did not have does not stay either: the source's configuration names it."""
    folder = keep_folder(data_dir)
    for name in own_files(data_dir):
        if not os.path.lexists(folder / name):
            (data_dir / name).unlink(missing_ok=True)
    copy_own_files(folder, data_dir)


def end_keeping(data_dir: Path) -> None:
    """The data directory is whole again."""
    folder = keep_folder(data_dir)
    if folder.is_dir():
        gone = folder.with_name(f"{folder.name}-draft")
        shutil.rmtree(gone, ignore_errors=True)
        folder.rename(gone)  # at once: a half-removed folder must not be restored from
        sync_folder(folder.parent)
        shutil.rmtree(gone)


def copy_own_files(source: Path, target: Path) -> None:
    """Copy the member's own files that stand in `source`; a link (to a place outside) is copied as a link."""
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
    """A folder for the same owner and mode as `like`."""
    folder.mkdir(mode=0o700)
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        give_as(handle, like, stat.S_IMODE(like.st_mode) & 0o750)
    finally:
        os.close(handle)
