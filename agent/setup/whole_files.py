"""Writes files atomically, and keeps a copy of the previous version next to them."""

from __future__ import annotations

import os
import pwd
import stat
from collections.abc import Iterable
from pathlib import Path

from actions.base import ActionError
from actions.ownership import give_path, replace_file
from agent.toolkit.errors import QuorateError

MOST_COPIES = 1000


class NotWritten(QuorateError):
    """A file could not be written. The previous version is unchanged."""


def put_whole(path: Path, text: str, *, mode: int = 0o600, keeps_copy: bool = True) -> Path | None:
    """Replace the file atomically, keeping its owner and mode. Return the path of the backup, if one was made. Raises FileWriteError."""
    copy = None
    try:
        path.parent.mkdir(mode=0o755 if mode & 0o004 else 0o750, parents=True, exist_ok=True)
        before = path.stat() if path.exists() else None
        if before is not None and not stat.S_ISREG(before.st_mode):
            raise NotWritten(f"cannot write {path}: it exists and is not a regular file")
        if before is None:
            like = path.parent.stat()
        else:
            like = before
            mode = stat.S_IMODE(before.st_mode)
            if keeps_copy:
                copy = _free_name(path)
                replace_file(copy, path.read_bytes(), like, mode)
        replace_file(path, text.encode("utf-8", "surrogateescape"), like, mode)
    except (OSError, ActionError) as error:
        raise NotWritten(f"cannot write {path}: {getattr(error, 'strerror', None) or error}") from None
    return copy


def has_text(path: Path, text: str) -> bool:
    """Return whether `path` is a readable file with exactly this content."""
    return os.access(path, os.R_OK) and path.is_file() and path.read_bytes() == text.encode()


def put_file(path: Path, text: str, mode: int) -> str:
    """Write the file unless it is up to date, and return a message for the user. Raises FileWriteError."""
    if has_text(path, text):
        return f"{path} is unchanged"
    copy = put_whole(path, text, mode=mode)
    if not has_text(path, text):
        raise NotWritten(f"{path} was written, but cannot be read back with the same content")
    return f"wrote {path}" + (f" (backup of the previous version: {copy})" if copy is not None else "")


def _free_name(path: Path) -> Path:
    candidates = (path.with_name(f"{path.name}.{number}") for number in range(1, MOST_COPIES))
    return next(candidate for candidate in candidates if not candidate.exists())


def owned_by(uid: int | None, paths: Iterable[Path]) -> None:
    """When run as root, give the files to the agent's user, which is the database's. Do nothing if `uid` is unknown (None)."""
    if uid is not None and os.geteuid() == 0:
        for path in paths:
            give_path(path, uid, pwd.getpwuid(uid).pw_gid)
