"""Create files for another user when running as root. This is the only module that changes ownership, and it never follows a link.

`chown` on a path follows its last link, which may lead to a device that the whole machine needs. Each file is therefore opened and
inspected first.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from actions.base import ActionError
from agent.toolkit.files import sync_folder

NO_RENAME = frozenset({errno.EBUSY, errno.EACCES, errno.EPERM, errno.EROFS})
"""The errors that prevent a rename over a file: it is a mount point (a container's redis.conf), or its directory is not writable."""


def give(handle: int, uid: int, gid: int, mode: int | None = None) -> None:
    """Set the owner of an open file or directory, and its mode if one is given. An ID of -1 is left unchanged.

    Raises ActionError for any other type of file.
    """
    kind = os.fstat(handle).st_mode
    if not (stat.S_ISREG(kind) or stat.S_ISDIR(kind)):
        raise ActionError(f"cannot change the owner of {os.readlink(f'/proc/self/fd/{handle}')}: not a regular file or directory")  # noqa: PTH115
    os.fchown(handle, uid, gid)
    if mode is not None:
        os.fchmod(handle, mode)


def give_as(handle: int, like: os.stat_result, mode: int | None = None) -> None:
    """Give an open file the owner and group in `owner_stat` if running as root, and set its mode if one is given."""
    give(handle, *((like.st_uid, like.st_gid) if os.geteuid() == 0 else (-1, -1)), mode=mode)


@contextlib.contextmanager
def created(path: Path, like: os.stat_result, *, anew: bool = True) -> Iterator[BinaryIO]:
    """Create a file with mode 0600 and the owner in `owner_stat`, and open it for writing.

    With `exclusive`, raises FileExistsError if it already exists.
    """
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | (os.O_EXCL if anew else 0), 0o600)
    with os.fdopen(handle, "wb") as file:
        give_as(handle, like)
        yield file


def replace_file(path: Path, content: bytes, like: os.stat_result, mode: int, *, durable: bool = True) -> None:
    """Replace a file atomically, or overwrite it in place if a rename is impossible. Never follows a final symbolic link. Blocks."""
    draft = path.with_name(f".{path.name}.quorate")
    try:
        draft.unlink(missing_ok=True)
        with created(draft, like) as file:
            os.fchmod(file.fileno(), mode)
            file.write(content)
            _finish(file, durable=durable)
        draft.rename(path)
        if durable:
            sync_folder(path.parent)
    except OSError as error:
        with contextlib.suppress(OSError):
            draft.unlink(missing_ok=True)
        if error.errno not in NO_RENAME or not path.exists():
            raise
        _write_in_place(path, content, durable=durable)


def _write_in_place(path: Path, content: bytes, *, durable: bool) -> None:
    """Overwrite a file from the first byte that differs. In redis.conf, that is only the last lines."""
    old = path.read_bytes()
    same = next((at for at, (one, other) in enumerate(zip(content, old, strict=False)) if one != other), min(len(content), len(old)))
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_NOFOLLOW), "wb") as file:
        file.seek(same)
        file.write(content[same:])
        file.truncate()
        _finish(file, durable=durable)


def _finish(file: BinaryIO, *, durable: bool) -> None:
    file.flush()
    if durable:
        os.fsync(file.fileno())


def give_path(path: Path, uid: int, gid: int = -1, mode: int | None = None) -> None:
    """Like `set_owner`, but for a path. Raises OSError for a symbolic link.

    The file type is checked before the file is opened, because opening a device can have side effects.
    """
    if not (path.is_file() or path.is_dir()):
        raise ActionError(f"cannot change the owner of {path}: not a regular file or directory")
    handle = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        give(handle, uid, gid, mode)
    finally:
        os.close(handle)
