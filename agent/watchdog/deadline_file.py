"""Keeps the armed deadlines in shared memory, so that a restarted watchdog can continue them instead of fencing a healthy primary.

The file is in /dev/shm, because the state directory's disk may hang. Any doubt about it means that nothing is restored, and the services
are then fenced: it must be private to this user, intact, and from the same boot and time namespace. An outdated entry is harmless, because
deadlines only move forwards. An entry is erased when fencing begins, and before a release or a pause is acknowledged.
"""
# pathlib would cost 1 MB of locked memory:
# ruff: noqa: PTH108, PTH116, PTH208

from __future__ import annotations

import binascii
import contextlib
import json
import os
import stat
import time

from agent.watchdog.deadline import MAX_DEADLINE_AHEAD_NS, Deadline, Moment
from agent.watchdog.host import boot_id, time_namespace

DIRECTORY = "/dev/shm"  # noqa: S108 - `_open` rejects a file that another user has prepared
MAX_FILE_BYTES = 1 << 20


class DeadlineFile:
    """The deadlines of the watchdog whose state directory has this device and inode."""

    def __init__(self, state_dir_identity: tuple[int, int]) -> None:
        self._prefix = f"quorate-watchdog-{os.geteuid()}-"
        self.path = f"{DIRECTORY}/{self._prefix}{state_dir_identity[0]}-{state_dir_identity[1]}"
        self._clock_identity = [boot_id(), time_namespace()]
        self._saved: dict[str, Deadline] | None = None

    def read(self) -> dict[str, Deadline]:
        """Return the deadlines that an earlier watchdog process saved, by group. They may have expired."""
        try:
            fd = self._open(os.O_RDONLY)
            try:
                checksum, content, _ = os.read(fd, MAX_FILE_BYTES).split(b"\n", 2)
            finally:
                os.close(fd)
            if int(checksum) != binascii.crc32(content):
                return {}
            clock_identity, entries = json.loads(content)
            deadlines = {group: Deadline(epoch, Moment(*at), nonce) for group, (epoch, at, nonce) in entries.items()}
        except OSError, ValueError, TypeError:
            return {}
        return deadlines if clock_identity == self._clock_identity else {}

    def save(self, deadlines: dict[str, Deadline]) -> None:
        """Replace the saved deadlines if they have changed. If there are none, or they cannot be written, remove the file."""
        if deadlines == self._saved:
            return
        self._saved = deadlines
        if not deadlines or not self._write(deadlines):
            with contextlib.suppress(OSError):
                os.unlink(self.path)

    def _write(self, deadlines: dict[str, Deadline]) -> bool:
        """Overwrite the start of the file, which needs no further memory, and return whether that succeeded."""
        content = json.dumps([self._clock_identity, deadlines]).encode()
        lines = b"%d\n%s\n" % (binascii.crc32(content), content)
        try:
            fd = self._open(os.O_WRONLY | os.O_CREAT)
            try:
                return os.write(fd, lines) == len(lines)
            finally:
                os.close(fd)
        except OSError:
            return False

    def _open(self, flags: int) -> int:
        """Open the file. Raise OSError unless it is a regular file that only this user can have written."""
        fd = os.open(self.path, flags | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
        status = os.fstat(fd)
        if status.st_uid != os.geteuid() or status.st_mode != stat.S_IFREG | 0o600 or status.st_nlink != 1:
            os.close(fd)
            raise PermissionError(f"{self.path} is not private")
        return fd

    def remove_abandoned_files(self) -> None:
        """Remove the files of this user's other watchdogs that were killed so long ago that all their deadlines have expired."""
        with contextlib.suppress(OSError):
            for name in os.listdir(DIRECTORY):
                path = f"{DIRECTORY}/{name}"
                if name.startswith(self._prefix) and time.time_ns() - os.stat(path).st_mtime_ns > MAX_DEADLINE_AHEAD_NS:
                    os.unlink(path)
