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
from agent.toolkit.files import open_descriptor, replacing

RENAME_IMPOSSIBLE = frozenset({errno.EBUSY, errno.EACCES, errno.EPERM, errno.EROFS})
"""The errors that prevent a rename over a file: it is a mount point (a container's redis.conf), or its directory is not writable."""


def set_owner(fd: int, uid: int, gid: int, mode: int | None = None) -> None:
    """Set the owner of an open file or directory, and its mode if one is given. An ID of -1 is left unchanged.

    Raises ActionError for any other type of file.
    """
    kind = os.fstat(fd).st_mode
    if not (stat.S_ISREG(kind) or stat.S_ISDIR(kind)):
        raise ActionError(f"cannot change the owner of {os.readlink(f'/proc/self/fd/{fd}')}: not a regular file or directory")  # noqa: PTH115
    os.fchown(fd, uid, gid)
    if mode is not None:
        os.fchmod(fd, mode)


def set_owner_like(fd: int, owner_stat: os.stat_result, mode: int | None = None) -> None:
    """Give an open file the owner and group in `owner_stat` if running as root, and set its mode if one is given."""
    set_owner(fd, *((owner_stat.st_uid, owner_stat.st_gid) if os.geteuid() == 0 else (-1, -1)), mode=mode)


@contextlib.contextmanager
def create_file(path: Path, owner_stat: os.stat_result, *, exclusive: bool = True) -> Iterator[BinaryIO]:
    """Create a file with mode 0600 and the owner in `owner_stat`, and open it for writing.

    With `exclusive`, raises FileExistsError if it already exists.
    """
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | (os.O_EXCL if exclusive else 0), 0o600)
    with os.fdopen(fd, "wb") as file:
        set_owner_like(fd, owner_stat)
        yield file


def replace_file(path: Path, content: bytes, owner_stat: os.stat_result, mode: int, *, durable: bool = True) -> None:
    """Replace a file atomically, or overwrite it in place if a rename is impossible. Never follows a final symbolic link. Blocks."""
    try:
        with replacing(path, path.with_name(f".{path.name}.quorate"), durable=durable) as file:
            set_owner_like(file.fileno(), owner_stat, mode)
            file.write(content)
    except OSError as error:
        if error.errno not in RENAME_IMPOSSIBLE or not path.exists():
            raise
        _write_in_place(path, content, durable=durable)


def _write_in_place(path: Path, content: bytes, *, durable: bool) -> None:
    """Overwrite a file with `content`, starting at the first byte that differs.

    For redis.conf, this means that only the last lines are rewritten.
    """
    old = path.read_bytes()
    common_length = next(
        (index for index, (new_byte, old_byte) in enumerate(zip(content, old, strict=False)) if new_byte != old_byte),
        min(len(content), len(old)),
    )
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_NOFOLLOW), "wb") as file:
        file.seek(common_length)
        file.write(content[common_length:])
        file.truncate()
        file.flush()
        if durable:
            os.fsync(file.fileno())


def set_path_owner(path: Path, uid: int, gid: int = -1, mode: int | None = None) -> None:
    """Like `set_owner`, but for a path. Raises OSError for a symbolic link.

    The file type is checked before the file is opened, because opening a device can have side effects.
    """
    if not (path.is_file() or path.is_dir()):
        raise ActionError(f"cannot change the owner of {path}: not a regular file or directory")
    with open_descriptor(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK) as fd:
        set_owner(fd, uid, gid, mode)


def set_path_mode(path: Path, examined: os.stat_result, mode: int) -> None:
    """Set the mode of a file or directory, which may be behind a link, unless it is no longer the one that was examined."""
    with open_descriptor(path, os.O_PATH) as fd:
        if os.path.samestat(os.fstat(fd), examined) and (stat.S_ISREG(examined.st_mode) or stat.S_ISDIR(examined.st_mode)):
            Path(f"/proc/self/fd/{fd}").chmod(mode)
