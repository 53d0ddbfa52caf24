"""Small file systems that a step can fill. They are in the lab's private mount namespace, and disappear with the lab.

The hosts inherit them, so a host finds its disk unchanged after a crash. They are in memory, so no real disk is filled.
"""

from __future__ import annotations

import ctypes
import errno
import os
from contextlib import suppress
from pathlib import Path

CLONE_NEWNS = 0x00020000
MS_REC = 0x4000
MS_PRIVATE = 1 << 18
MNT_DETACH = 2
BALLAST = ".ballast"
CHUNK = 1 << 20
LIBC = ctypes.CDLL(None, use_errno=True)


def own_mounts() -> None:
    """Move this thread, and the processes that it starts, into a new mount namespace. Raise OSError on failure."""
    _checked(LIBC.unshare(CLONE_NEWNS), "a mount namespace of its own")
    _checked(LIBC.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None), "private mounts")


def mount_small(folder: Path, size_bytes: int, mode: int) -> None:
    """Mount an empty tmpfs of the given size at `directory`. Raise OSError on failure."""
    folder.mkdir(parents=True, exist_ok=True)
    options = f"size={size_bytes},mode={mode:o}".encode()
    _checked(LIBC.mount(b"q-lab", os.fsencode(folder), b"tmpfs", 0, options), f"mounting {folder}")


def unmount(folder: Path) -> None:
    """Unmount `directory` if it is mounted."""
    LIBC.umount2(os.fsencode(folder), MNT_DETACH)


def fill(folder: Path) -> int:
    """Fill the file system completely, and return the number of bytes written. Space that is freed later stays free."""
    taken = 0
    with (folder / BALLAST).open("ab", buffering=0) as ballast:
        for piece in (b"\0" * CHUNK, b"\0" * 4096):
            with suppress(_NoSpace):
                while True:
                    taken += _write(ballast.fileno(), piece)
    return taken


def empty(folder: Path) -> None:
    """Free the space that `fill` used."""
    (folder / BALLAST).unlink(missing_ok=True)


class _NoSpace(Exception):
    pass


def _write(handle: int, piece: bytes) -> int:
    try:
        return os.write(handle, piece)
    except OSError as error:
        if error.errno == errno.ENOSPC:
            raise _NoSpace from None
        raise


def _checked(result: int, what: str) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{what}: {os.strerror(number)}")
