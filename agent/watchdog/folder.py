"""The watchdog's use of the node's state directory: its lock (one watchdog per directory), its socket and its persistent state.

Deadlines are NOT persisted, so nothing is armed after a start. Three things are: the groups, so that a restarted watchdog holds their
services before an agent connects; the watchdog device, whose timer keeps running; and the pauses, so that it does not fence a service that
is deliberately unguarded. Each file is written atomically. Groups and the device are durable before the reply is sent. A pause is valid
only in its own boot, so it needs no fsync, and it ends by deleting a file, which works on a full disk.
"""
# pathlib would cost 1 MB of locked memory:
# ruff: noqa: PTH116, PTH123

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import socket
import stat

from agent.watchdog.deadline import Deadline, Kind, Moment, Target
from agent.watchdog.host import boot_id
from agent.watchdog.protocol import (
    DEVICE,
    GROUPS,
    LOCK,
    MOST_GROUPS,
    PAUSES,
    SOCKET,
    HandOver,
    Malformed,
    Register,
    UseDevice,
    decode_request,
    encode,
)

LARGEST_FILE = 1 << 20


class FolderError(Exception):
    """The state directory cannot be used. The message is one line for the operator."""


class Folder:
    """An open, locked state directory. Raises FolderError if it cannot be opened or locked."""

    def __init__(self, path: str) -> None:
        self.path = os.path.realpath(path)
        try:
            self._handle = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        except OSError as error:
            raise FolderError(f"cannot open the state directory {path}: {error.strerror}") from None
        found = os.fstat(self._handle)
        if found.st_uid not in {0, os.geteuid()} or found.st_mode & stat.S_IWOTH:
            raise FolderError(
                f"the state directory {path} is owned by another user or is world-writable, which would let other users kill processes"
            )
        self._lock = self._take_lock()

    def _take_lock(self) -> int:
        try:
            lock = os.open(LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600, dir_fd=self._handle)
        except OSError as error:
            raise FolderError(f"cannot open {self.path}/{LOCK}: {error.strerror}") from None
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            first = os.read(lock, 20).decode("ascii", "replace").strip() or "unknown"
            raise FolderError(f"another watchdog (pid {first}) is already using {self.path}") from None
        os.ftruncate(lock, 0)
        os.pwrite(lock, b"%d\n" % os.getpid(), 0)
        return lock

    def is_ours(self) -> bool:
        """Whether the lock file is still the one we hold: a folder that was removed or replaced can no longer be reached by any agent."""
        try:
            return os.path.samestat(os.stat(f"{self.path}/{LOCK}"), os.fstat(self._lock))
        except OSError:
            return False

    def identity_of(self, name: str) -> tuple[int, int] | None:
        """Device and inode of a file in the folder."""
        try:
            found = os.stat(name, dir_fd=self._handle)
        except OSError:
            return None
        return found.st_dev, found.st_ino

    def listen(self) -> socket.socket:
        """The socket, open to our own user and root only. Bound through /proc, because a socket's path has room for 107 bytes only."""
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
        before = os.umask(0o177)
        try:
            if self.identity_of(SOCKET) is not None:
                os.unlink(SOCKET, dir_fd=self._handle)
            listener.bind(f"/proc/self/fd/{self._handle}/{SOCKET}")
            listener.listen(16)
        except OSError as error:
            listener.close()
            raise FolderError(f"cannot create {self.path}/{SOCKET}: {error.strerror}") from None
        finally:
            os.umask(before)
        return listener

    # ------------------------------------------------------------------ what outlives this process

    def read_groups(self) -> tuple[dict[str, Target], list[str]]:
        """The groups that were registered before, and a sentence on each entry that cannot be believed. A missing file is none."""
        entries, problems = self._entries(GROUPS, "groups", "no service is guarded until an agent registers it")
        groups: dict[str, Target] = {}
        for place, entry in enumerate(entries, 1):
            try:
                name, target = _group_of(entry)
            except (ValueError, TypeError) as error:
                problems.append(
                    f"entry {place} of {self.path}/{GROUPS} is invalid ({error}); that group is not guarded until an agent registers it"
                )
            else:
                groups[name] = target
        return groups, problems

    def keep_groups(self, groups: dict[str, Target]) -> None:
        """Write the file anew and see it on disk. Raises OSError; then the old file stands."""
        self._write(GROUPS, {"groups": [_entry_of(name, target) for name, target in groups.items()]}, durably=True)

    def read_pauses(self) -> tuple[dict[str, Deadline], list[str]]:
        """The pauses of this boot, by group, and a sentence on what cannot be believed. In another boot nothing is paused."""
        raw, _ = self._load(PAUSES)
        if isinstance(raw, dict) and raw.get("boot_id") != boot_id():
            return {}, []
        entries, problems = self._entries(PAUSES, "pauses", "the services of paused groups will be fenced if they are writable")
        pauses: dict[str, Deadline] = {}
        for place, entry in enumerate(entries, 1):
            try:
                request = decode_request(json.dumps(entry).encode())
            except (ValueError, TypeError) as error:
                problems.append(
                    f"entry {place} of {self.path}/{PAUSES} is invalid ({error}); that service will be fenced if it is writable"
                )
                continue
            if isinstance(request, HandOver):
                pauses[request.group] = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce)
        return pauses, problems

    def keep_pauses(self, pauses: dict[str, Deadline]) -> None:
        """Write the file anew; without a pause, remove it, which a full disk allows. Raises OSError; then the old file stands."""
        if not pauses:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(PAUSES, dir_fd=self._handle)
            return
        messages = [HandOver(name, paused.epoch, paused.at.boot_ns, paused.at.raw_ns, paused.nonce) for name, paused in pauses.items()]
        self._write(PAUSES, {"boot_id": boot_id(), "pauses": [json.loads(encode(message)) for message in messages]}, durably=False)

    def read_device(self) -> tuple[UseDevice | None, list[str]]:
        """The device that was in use, and a sentence if that cannot be believed."""
        raw, problems = self._load(DEVICE)
        if not isinstance(raw, dict):
            return None, problems
        try:
            request = decode_request(json.dumps(raw).encode())
            if isinstance(request, UseDevice):
                return request, problems
        except ValueError:
            pass
        return None, [f"{self.path}/{DEVICE} does not specify a valid device"]

    def keep_device(self, request: UseDevice) -> None:
        """Write the file anew and see it on disk. Raises OSError; then the old file stands."""
        self._write(DEVICE, json.loads(encode(request)), durably=True)

    def _entries(self, name: str, key: str, consequence: str) -> tuple[list[object], list[str]]:
        raw, problems = self._load(name)
        if raw is None:
            return [], [f"{problem}; {consequence}" for problem in problems]
        entries = raw.get(key) if isinstance(raw, dict) else None
        if not isinstance(entries, list):
            return [], [f"{self.path}/{name} contains no list of {key}; {consequence}"]
        return entries[:MOST_GROUPS], problems

    def _load(self, name: str) -> tuple[object, list[str]]:
        """What the file holds; None and a sentence: it cannot be read or is no JSON. A missing file is neither."""
        try:
            handle = os.open(name, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=self._handle)
            with open(handle, "rb") as file:
                return json.loads(file.read(LARGEST_FILE)), []
        except FileNotFoundError:
            return None, []
        except OSError as error:
            return None, [f"cannot read {self.path}/{name}: {error.strerror}"]
        except (ValueError, RecursionError):
            return None, [f"{self.path}/{name} is not valid JSON"]

    def _write(self, name: str, content: dict[str, object], *, durably: bool) -> None:
        new = name + ".new"
        handle = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600, dir_fd=self._handle)
        with open(handle, "wb") as file:
            file.write(json.dumps(content).encode())
            file.flush()
            if durably:
                os.fsync(handle)
        os.rename(new, name, src_dir_fd=self._handle, dst_dir_fd=self._handle)
        if durably:
            os.fsync(self._handle)

    def close(self) -> None:
        """Give the lock back."""
        os.close(self._lock)
        os.close(self._handle)


def _entry_of(name: str, target: Target) -> dict[str, object]:
    """As an older watchdog can read it, too, unless it says what that one does not know."""
    return {key: value for key, value in {"group": name, **target._asdict()}.items() if (key, value) != ("kind", Kind.POSTGRES)}


def _group_of(entry: object) -> tuple[str, Target]:
    """Read as the message that it once was: what a registration would refuse is refused here."""
    if not isinstance(entry, dict):
        raise Malformed("not a JSON object")
    request = decode_request(json.dumps({"is": "register", **entry}).encode())
    if not isinstance(request, Register):
        raise Malformed("not a registration")
    return request.group, Target(request.data_dir, request.uid, request.fence_budget_s, request.addresses, request.kind)
