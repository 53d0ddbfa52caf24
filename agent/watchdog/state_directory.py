"""The watchdog's use of the node's state directory: its lock (one watchdog per directory), its socket and its persistent state.

Three things are kept there: the groups, so that a restarted watchdog holds their services before an agent connects; the watchdog device,
whose timer keeps running; and the pauses, so that it does not fence a service that is deliberately unguarded. Each file is written
atomically. Groups and the device are durable before the reply is sent. A pause is valid only in its own boot, so it needs no fsync, and it
ends by deleting a file, which works on a full disk. Deadlines are kept in memory instead; see deadline_file.py.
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

from agent.watchdog.deadline import Deadline, Moment, Target
from agent.watchdog.host import boot_id
from agent.watchdog.protocol import (
    DEVICE_FILE,
    GROUPS_FILE,
    LOCK_FILE,
    MAX_GROUPS,
    PAUSES_FILE,
    SOCKET_FILE,
    HandOver,
    Malformed,
    Register,
    UseDevice,
    decode_request,
    encode,
)

MAX_FILE_BYTES = 1 << 20


class StateDirectoryError(Exception):
    """The state directory cannot be used. The message is one line for the operator."""


class StateDirectory:
    """An open, locked state directory. Raises StateDirectoryError if it cannot be opened or locked."""

    def __init__(self, path: str) -> None:
        self.path = os.path.realpath(path)
        try:
            self._fd = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        except OSError as error:
            raise StateDirectoryError(f"cannot open the state directory {path}: {error.strerror}") from None
        status = os.fstat(self._fd)
        if status.st_uid not in {0, os.geteuid()} or status.st_mode & stat.S_IWOTH:
            raise StateDirectoryError(
                f"the state directory {path} is owned by another user or is world-writable, which would let other users kill processes"
            )
        self.identity = (status.st_dev, status.st_ino)
        self._lock_fd = self._acquire_lock()

    def _acquire_lock(self) -> int:
        try:
            lock_fd = os.open(LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600, dir_fd=self._fd)
        except OSError as error:
            raise StateDirectoryError(f"cannot open {self.path}/{LOCK_FILE}: {error.strerror}") from None
        try:
            fcntl.flock(lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            holder_pid = os.read(lock_fd, 20).decode("ascii", "replace").strip() or "unknown"
            raise StateDirectoryError(f"another watchdog (pid {holder_pid}) is already using {self.path}") from None
        with contextlib.suppress(OSError):  # the pid is overwritten in place and is only informative, because the disk may be full
            os.ftruncate(lock_fd, os.pwrite(lock_fd, b"%d\n" % os.getpid(), 0))
        return lock_fd

    def is_still_locked(self) -> bool:
        """Return whether the lock file is still the one that this process holds. No agent can reach a removed or replaced directory."""
        try:
            return os.path.samestat(os.stat(f"{self.path}/{LOCK_FILE}"), os.fstat(self._lock_fd))
        except OSError:
            return False

    def identity_of(self, name: str) -> tuple[int, int] | None:
        """Return the device and inode of a file in the directory, or None if it cannot be found."""
        try:
            status = os.stat(name, dir_fd=self._fd)
        except OSError:
            return None
        return status.st_dev, status.st_ino

    def listen(self) -> socket.socket:
        """Create the listening socket, accessible only to this user and root.

        It is bound through /proc, because a socket's path is limited to 107 bytes.
        """
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
        previous_umask = os.umask(0o177)
        try:
            if self.identity_of(SOCKET_FILE) is not None:
                os.unlink(SOCKET_FILE, dir_fd=self._fd)
            listener.bind(f"/proc/self/fd/{self._fd}/{SOCKET_FILE}")
            listener.listen(16)
        except OSError as error:
            listener.close()
            raise StateDirectoryError(f"cannot create {self.path}/{SOCKET_FILE}: {error.strerror}") from None
        finally:
            os.umask(previous_umask)
        return listener

    # ------------------------------------------------------------------ persistent state

    def read_groups(self) -> tuple[dict[str, Target], list[str]]:
        """Return the groups that were registered before, and a message for each invalid entry. A missing file means no groups."""
        entries, problems = self._entries(GROUPS_FILE, "groups", "no service is guarded until an agent registers it")
        groups: dict[str, Target] = {}
        for number, entry in enumerate(entries, 1):
            try:
                name, target = _group_of(entry)
            except (ValueError, TypeError) as error:
                problems.append(
                    f"entry {number} of {self.path}/{GROUPS_FILE} is invalid ({error}); "
                    "that group is not guarded until an agent registers it"
                )
            else:
                groups[name] = target
        return groups, problems

    def save_groups(self, groups: dict[str, Target]) -> None:
        """Replace the groups file durably. If this raises OSError, the old file remains."""
        self._write(GROUPS_FILE, {"groups": [{"group": name, **target._asdict()} for name, target in groups.items()]}, durably=True)

    def read_pauses(self) -> tuple[dict[str, Deadline], list[str]]:
        """Return the pauses of this boot by group, and a message for each invalid entry. Pauses from another boot are ignored."""
        raw, _ = self._load(PAUSES_FILE)
        if isinstance(raw, dict) and raw.get("boot_id") != boot_id():
            return {}, []
        entries, problems = self._entries(PAUSES_FILE, "pauses", "the services of paused groups will be fenced if they are writable")
        pauses: dict[str, Deadline] = {}
        for number, entry in enumerate(entries, 1):
            try:
                request = decode_request(json.dumps(entry).encode())
            except (ValueError, TypeError) as error:
                problems.append(
                    f"entry {number} of {self.path}/{PAUSES_FILE} is invalid ({error}); that service will be fenced if it is writable"
                )
                continue
            if isinstance(request, HandOver):
                pauses[request.group] = Deadline(request.epoch, Moment(request.boot_ns, request.raw_ns), request.nonce)
        return pauses, problems

    def save_pauses(self, pauses: dict[str, Deadline]) -> None:
        """Replace the pauses file, or remove it if there are none, which works on a full disk.

        If this raises OSError, the old file remains.
        """
        if not pauses:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(PAUSES_FILE, dir_fd=self._fd)
            return
        messages = [HandOver(name, paused.epoch, paused.at.boot_ns, paused.at.raw_ns, paused.nonce) for name, paused in pauses.items()]
        self._write(PAUSES_FILE, {"boot_id": boot_id(), "pauses": [json.loads(encode(message)) for message in messages]}, durably=False)

    def read_device(self) -> tuple[UseDevice | None, list[str]]:
        """Return the device that was in use, if any, and a message if its file is invalid."""
        raw, problems = self._load(DEVICE_FILE)
        if not isinstance(raw, dict):
            return None, problems
        try:
            request = decode_request(json.dumps(raw).encode())
            if isinstance(request, UseDevice):
                return request, problems
        except ValueError:
            pass
        return None, [f"{self.path}/{DEVICE_FILE} does not specify a valid device"]

    def save_device(self, request: UseDevice) -> None:
        """Replace the device file durably. If this raises OSError, the old file remains."""
        self._write(DEVICE_FILE, json.loads(encode(request)), durably=True)

    def _entries(self, name: str, key: str, consequence: str) -> tuple[list[object], list[str]]:
        raw, problems = self._load(name)
        if raw is None:
            return [], [f"{problem}; {consequence}" for problem in problems]
        entries = raw.get(key) if isinstance(raw, dict) else None
        if not isinstance(entries, list):
            return [], [f"{self.path}/{name} contains no list of {key}; {consequence}"]
        return entries[:MAX_GROUPS], problems

    def _load(self, name: str) -> tuple[object, list[str]]:
        """Return the file's JSON content and any error messages. The content is None after an error, or if the file is missing."""
        try:
            fd = os.open(name, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=self._fd)
            with open(fd, "rb") as file:
                return json.loads(file.read(MAX_FILE_BYTES)), []
        except FileNotFoundError:
            return None, []
        except OSError as error:
            return None, [f"cannot read {self.path}/{name}: {error.strerror}"]
        except ValueError, RecursionError:
            return None, [f"{self.path}/{name} is not valid JSON"]

    def _write(self, name: str, content: dict[str, object], *, durably: bool) -> None:
        temporary_name = name + ".new"
        fd = os.open(temporary_name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600, dir_fd=self._fd)
        with open(fd, "wb") as file:
            file.write(json.dumps(content).encode())
            file.flush()
            if durably:
                os.fsync(fd)
        os.rename(temporary_name, name, src_dir_fd=self._fd, dst_dir_fd=self._fd)
        if durably:
            os.fsync(self._fd)

    def close(self) -> None:
        """Release the lock and close the directory."""
        os.close(self._lock_fd)
        os.close(self._fd)


def _group_of(entry: object) -> tuple[str, Target]:
    """Decode an entry as a registration request, so that it gets the same validation."""
    if not isinstance(entry, dict):
        raise Malformed("not a JSON object")
    request = decode_request(json.dumps({"is": "register", **entry}).encode())
    if not isinstance(request, Register):
        raise Malformed("not a registration")
    return request.group, Target(request.data_dir, request.uid, request.fence_budget_s, request.addresses, request.kind)
