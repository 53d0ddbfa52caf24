"""Small file systems that a step can fill. They are in the lab's private mount namespace, and disappear with the lab.

The hosts inherit them, so a host finds its disk unchanged after a crash. They are in memory, so no real disk is filled.
"""

import ctypes
import errno
import os
from contextlib import suppress
from pathlib import Path

CLONE_NEWNS = 0x00020000
MS_REC = 0x4000
MS_PRIVATE = 1 << 18
MNT_DETACH = 2
FILLER_FILE = ".ballast"
CHUNK_BYTES = 1 << 20
LIBC = ctypes.CDLL(None, use_errno=True)


def unshare_mounts() -> None:
    """Move this thread, and the processes that it starts, into a new mount namespace. Raise OSError on failure."""
    _check_result(LIBC.unshare(CLONE_NEWNS), "a mount namespace of its own")
    _check_result(LIBC.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None), "private mounts")


def mount_small(directory: Path, size_bytes: int, mode: int) -> None:
    """Mount an empty tmpfs of the given size at `directory`. Raise OSError on failure."""
    directory.mkdir(parents=True, exist_ok=True)
    options = f"size={size_bytes},mode={mode:o}".encode()
    _check_result(LIBC.mount(b"q-lab", os.fsencode(directory), b"tmpfs", 0, options), f"mounting {directory}")


def unmount(directory: Path) -> None:
    """Unmount `directory` if it is mounted."""
    LIBC.umount2(os.fsencode(directory), MNT_DETACH)


def fill(directory: Path) -> int:
    """Fill the file system completely, and return the number of bytes written. Space that is freed later stays free."""
    written_bytes = 0
    with (directory / FILLER_FILE).open("ab", buffering=0) as filler:
        for chunk in (b"\0" * CHUNK_BYTES, b"\0" * 4096):
            with suppress(_NoSpace):
                while True:
                    written_bytes += _write(filler.fileno(), chunk)
    return written_bytes


def remove_filler(directory: Path) -> None:
    """Free the space that `fill` used."""
    (directory / FILLER_FILE).unlink(missing_ok=True)


class _NoSpace(Exception):
    pass


def _write(fd: int, chunk: bytes) -> int:
    try:
        return os.write(fd, chunk)
    except OSError as error:
        if error.errno == errno.ENOSPC:
            raise _NoSpace from None
        raise


def _check_result(result: int, operation: str) -> None:
    if result != 0:
        error_number = ctypes.get_errno()
        raise OSError(error_number, f"{operation}: {os.strerror(error_number)}")
