"""Writes files atomically, and keeps a copy of the previous version next to them."""

from __future__ import annotations

import os
import pwd
import stat
from collections.abc import Iterable
from pathlib import Path

from actions import ownership
from actions.base import ActionError
from actions.ownership import replace_file, set_path_owner
from agent.toolkit.errors import QuorateError
from agent.toolkit.files import replacing

MAX_BACKUPS = 1000


class FileWriteError(QuorateError):
    """A file could not be written. The previous version is unchanged."""


def write_atomically(path: Path, text: str, *, mode: int = 0o600, keeps_backup: bool = True) -> Path | None:
    """Replace the file atomically, keeping its owner and mode. Return the path of the backup, if one was made. Raises FileWriteError."""
    backup = None
    try:
        path.parent.mkdir(mode=0o755 if mode & 0o004 else 0o750, parents=True, exist_ok=True)
        existing = path.stat() if path.exists() else None
        if existing is not None and not stat.S_ISREG(existing.st_mode):
            raise FileWriteError(f"cannot write {path}: it exists and is not a regular file")
        if existing is None:
            owner_stat = path.parent.stat()
        else:
            owner_stat = existing
            mode = stat.S_IMODE(existing.st_mode)
            if keeps_backup:
                backup = _unused_backup_path(path)
                replace_file(backup, path.read_bytes(), owner_stat, mode)
        replace_file(path, text.encode("utf-8", "surrogateescape"), owner_stat, mode)
    except (OSError, ActionError) as error:
        raise FileWriteError(f"cannot write {path}: {getattr(error, 'strerror', None) or error}") from None
    return backup


def write_for_user(path: Path, text: str, user: pwd.struct_passwd) -> None:
    """Replace the file atomically with one that only this user can read. Raises FileWriteError."""
    try:
        with replacing(path, path.with_name(f".{path.name}.quorate"), durable=True) as file:
            ownership.set_owner(file.fileno(), user.pw_uid, user.pw_gid)
            file.write(text.encode())
    except OSError as error:
        raise FileWriteError(f"cannot write {path}: {error.strerror}") from None


def make_public_directory(path: Path) -> None:
    """Create the directory if necessary, and let all users read it. Raises FileWriteError."""
    try:
        path.mkdir(parents=True, exist_ok=True)
        path.chmod(path.stat().st_mode | 0o055)
    except OSError as error:
        raise FileWriteError(f"cannot create {path}: {error.strerror}") from None


def make_private_directory(path: Path) -> None:
    """Create the directory if necessary, and let no other user enter it. Raises FileWriteError."""
    try:
        path.mkdir(mode=0o700, exist_ok=True)
        path.chmod(0o700)
    except OSError as error:
        raise FileWriteError(f"cannot create {path}: {error.strerror}") from None


def has_text(path: Path, text: str) -> bool:
    """Return whether `path` is a readable file with exactly this content."""
    return os.access(path, os.R_OK) and path.is_file() and path.read_bytes() == text.encode()


def write_if_changed(path: Path, text: str, mode: int) -> str:
    """Write the file unless it is up to date, and return a message for the user. Raises FileWriteError."""
    if has_text(path, text):
        return f"{path} is unchanged"
    backup = write_atomically(path, text, mode=mode)
    if not has_text(path, text):
        raise FileWriteError(f"{path} was written, but cannot be read back with the same content")
    return f"wrote {path}" + (f" (backup of the previous version: {backup})" if backup is not None else "")


def _unused_backup_path(path: Path) -> Path:
    for number in range(1, MAX_BACKUPS):
        candidate = path.with_name(f"{path.name}.{number}")
        if not candidate.exists():
            return candidate
    raise FileWriteError(f"cannot write {path}: it already has {MAX_BACKUPS - 1} backup copies; delete some of {path.name}.*")


def set_owner(uid: int | None, paths: Iterable[Path]) -> None:
    """When run as root, give the files to the agent's user, which is the database's. Do nothing if `uid` is unknown (None)."""
    if uid is not None and os.geteuid() == 0:
        for path in paths:
            set_path_owner(path, uid, pwd.getpwuid(uid).pw_gid)
