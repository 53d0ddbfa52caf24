"""Determines whether a Postgres accepts writes, without connecting to it.

The evidence is the state in global/pg_control, the status line of postmaster.pid, and /proc. The pitfalls:

- pg_control describes the previous run until the startup process updates it, so after a crash it shows "in production" while a sealed
  server is still starting. That state counts only if the server's lock file shows `ready`, or if the server is past its first seconds and
  has no startup process. A standby shows `ready` too, and may have started meanwhile, so pg_control is read again afterwards.
- A killed server leaves postmaster.pid behind. Its status counts only if its pid is a live process of this data directory.
- Only archive recovery (a standby) or the absence of all processes proves that no write is possible. Anything else is unknown.

A disk can hang, so these files are read only from the page cache. A read that would block yields "unknown".
"""

from __future__ import annotations

import errno
import os
import struct
from enum import IntEnum

from agent.watchdog.linux import read_without_waiting
from agent.watchdog.process import age_s, hidden_pids, is_service_process, runs_as_owner, service_pids, title_of
from agent.watchdog.process_access import cannot_inspect, lists_all_processes

STARTUP_GRACE_S = 10.0
"""How long a new server may run without a startup process, while it sets up shared memory, before pg_control is trusted."""
STATUS_LINE = 7
READY = "ready"


class DbState(IntEnum):
    """Postgres's DBState, as stored in pg_control (an int at byte 16 in every version since 8.0)."""

    STARTUP = 0
    SHUTDOWNED = 1
    SHUTDOWNED_IN_RECOVERY = 2
    SHUTDOWNING = 3
    IN_CRASH_RECOVERY = 4
    IN_ARCHIVE_RECOVERY = 5
    IN_PRODUCTION = 6


def is_writable(data_dir: str, uid: int) -> bool | None:
    """Return True if the server accepts writes, False if it is proven not to, and None if that cannot be determined.

    None justifies neither arming a deadline nor fencing the server.
    """
    state = control_state(data_dir)
    if state is DbState.IN_ARCHIVE_RECOVERY:
        return False
    pids = service_pids(data_dir, uid)
    if not pids:
        try:
            require_no_hidden_postgres(data_dir)
        except OSError:
            return None
        return False
    is_primary = _is_running_as_primary(data_dir, pids) if state is DbState.IN_PRODUCTION else None
    return is_primary and control_state(data_dir) is not DbState.IN_ARCHIVE_RECOVERY


def require_no_hidden_postgres(data_dir: str) -> None:
    """Raise NoProcessAccess if a hidden process may belong to this server: the one in its lock file, or one that has lost its postmaster.

    Any other belongs to another server on this host, unless the lock file cannot be read now. Without a lock file, this server has shut
    down, and has left no process.
    """
    hidden = hidden_pids(("postgres", "postmaster"))
    lock_file = f"{data_dir}/postmaster.pid"
    if (not hidden and lists_all_processes()) or not os.access(lock_file, os.F_OK):
        return
    is_unreadable = read_cached(lock_file, 1) is None
    postmaster = abs(_lock_file(data_dir)[0])
    if postmaster and _is_unlisted(postmaster):
        hidden[postmaster] = 0
    for pid, parent in hidden.items():
        is_orphan = parent not in hidden and title_of(pid).startswith("postgres: ")
        if pid == postmaster or ((is_orphan or is_unreadable) and runs_as_owner(pid, data_dir)):
            raise cannot_inspect(f"Postgres (pid {pid})")


def _is_unlisted(pid: int) -> bool:
    """Return whether `hidepid` conceals a process of this user."""
    if os.access(f"/proc/{pid}/stat", os.R_OK, effective_ids=True):
        return False
    try:
        os.kill(pid, 0)
    except OSError, OverflowError:
        return False
    return True


def is_in_production(data_dir: str) -> bool:
    """Return whether pg_control shows "in production". This is a cheap precondition: without it, `is_writable` is never True."""
    return _read_state(data_dir) is DbState.IN_PRODUCTION


def is_postmaster_alive(data_dir: str, uid: int) -> bool:
    """Return whether the pid in the lock file is a live process of this server. This needs no scan of /proc."""
    pid = abs(_lock_file(data_dir)[0])
    return pid > 0 and is_service_process(pid, data_dir, uid)


def control_state(data_dir: str) -> DbState | None:
    """Return the state in pg_control if two reads agree, or None if the file is missing, torn, invalid or not in the page cache."""
    state = _read_state(data_dir)
    return state if state is not None and _read_state(data_dir) is state else None


def _read_state(data_dir: str) -> DbState | None:
    data = read_cached(f"{data_dir}/global/pg_control", 20)
    if data is None or len(data) < 20:
        return None
    version, _, state = struct.unpack_from("=IIi", data, 8)
    try:
        return DbState(state) if 900 <= version <= 9999 else None
    except ValueError:
        return None


def _is_running_as_primary(data_dir: str, pids: tuple[int, ...]) -> bool | None:
    """Return True if a server is really up behind a pg_control that shows "in production", or None if that is uncertain."""
    titles = {pid: title_of(pid) for pid in pids}
    servers = [pid for pid, title in titles.items() if "postgres" in title or "postmaster" in title]
    if not servers:
        return None  # only other processes, such as a shell in the data directory
    pid, status = _lock_file(data_dir)
    if -pid in pids:
        return True  # single-user mode: it has no startup process and no status
    if pid in pids and status == READY:
        return True
    if any(_is_startup(titles[server]) for server in servers):
        return None
    return None if max(map(_age_s, servers)) < STARTUP_GRACE_S else True


def _is_startup(title: str) -> bool:
    """Return whether a process title is `postgres: startup recovering …` or, with cluster_name, `postgres: NAME: startup`."""
    return title.startswith("postgres: ") and (title.startswith("postgres: startup") or ": startup" in title)


def _age_s(pid: int) -> float:
    """Return the age of a process, or 0 if it has just exited."""
    try:
        return age_s(pid)
    except OSError, ValueError, IndexError:
        return 0.0


def _lock_file(data_dir: str) -> tuple[int, str]:
    """Return the pid (negative in single-user mode) and the status from postmaster.pid, or (0, "") if it cannot be read."""
    lines = (read_cached(f"{data_dir}/postmaster.pid", 4096) or b"").decode("utf-8", "replace").split("\n")
    try:
        pid = int(lines[0])
    except ValueError:
        return 0, ""
    return pid, lines[STATUS_LINE].strip() if len(lines) > STATUS_LINE else ""


def read_cached(path: str, size: int) -> bytes | None:
    """Return the first bytes of a file if they are in the page cache. Otherwise return None, and prefetch them for the next poll."""
    try:
        fd = _open(path)
    except OSError:
        return None
    buffer = bytearray(size)
    try:
        count = read_without_waiting(fd, buffer)
    except OSError as error:
        count = _read_fallback(fd, buffer, error)
    finally:
        os.close(fd)
    return None if count < 0 else bytes(buffer[:count])


def _read_fallback(fd: int, buffer: bytearray, error: OSError) -> int:
    """Handle a failed non-blocking read, and return the number of bytes read or -1.

    A file system that does not support RWF_NOWAIT gets an ordinary read. It is either in memory (tmpfs) or rare.
    """
    try:
        if error.errno in {errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL}:
            return os.preadv(fd, [buffer], 0)
        if error.errno == errno.EAGAIN:
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_WILLNEED)
    except OSError:
        return -1
    return -1


def _open(path: str) -> int:
    """Open a file without updating its access time, which could wait for the file system's journal."""
    flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK
    try:
        return os.open(path, flags | os.O_NOATIME)
    except PermissionError:
        return os.open(path, flags)
