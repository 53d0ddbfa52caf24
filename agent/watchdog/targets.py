"""Fencing targets other than Postgres: a working directory, a cgroup, or only VIPs. Kills them and detects whether they are active.

The service's own files are not needed. A directory or cgroup target is active while it has a live process, and a VIP target while one of
its addresses is assigned, so inactivity is easy to prove. For a service that runs on every member (`TargetKind.NOTED`), the agent's role
file names the process that is the primary; only the agent can detect a replica that was made writable manually. Nothing here forks, uses
the network or queries the service.
"""
# pathlib would cost 1 MB of locked memory:
# ruff: noqa: PTH118

from __future__ import annotations

import errno
import os
import signal

from agent.watchdog.address import is_assigned
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.evidence import read_cached
from agent.watchdog.process import PidAndStartTime, is_alive, is_service_process, kill_once, service_pids
from agent.watchdog.process_access import may_inspect, may_signal

ROLE_FILE = "quorate.role"
"""Contains `leader` or `standby`, a pid, and that process's start time in clock ticks, so that it applies to exactly one process."""
MAX_PID_LIST_BYTES = 1 << 20


def kill_target(target: Target) -> tuple[int, ...]:
    """Scan once, send SIGKILL to each process found, and return their pids. It never blocks. A VIP target has nothing to kill."""
    if target.kind == TargetKind.ADDRESSES:
        return ()
    if target.kind == TargetKind.CGROUP:
        return _kill_cgroup(target.data_dir)
    pids = kill_once(target.data_dir, target.uid)
    main_process = None if pids else _read_role_file(target)[1]  # read after the kill, because that disk may hang
    return pids if main_process is None else kill_once(target.data_dir, target.uid, main_process)


def pids_of(target: Target) -> tuple[int, ...]:
    """Return the target's processes, parents first for a directory target. Raise OSError if they cannot be determined."""
    if target.kind == TargetKind.ADDRESSES:
        return ()
    return (
        _cgroup_pids(target.data_dir)
        if target.kind == TargetKind.CGROUP
        else service_pids(target.data_dir, target.uid, _read_role_file(target)[1])
    )


def is_active(target: Target) -> bool | None:
    """Return whether the service is active on this host, and so needs a deadline, or None if that cannot be determined."""
    if target.kind == TargetKind.ADDRESSES:
        try:
            return any(is_assigned(address) for address in target.addresses)
        except OSError:
            return None
    role, main_process = _read_role_file(target)
    if (
        main_process is not None
        and is_alive(main_process)
        and is_service_process(main_process[0], target.data_dir, target.uid, main_process)
    ):
        return role == "leader"
    try:
        has_processes = bool(pids_of(target))
    except OSError:
        return None
    return None if has_processes and target.kind == TargetKind.NOTED else has_processes


def _read_role_file(target: Target) -> tuple[str, PidAndStartTime | None]:
    """Return the role and the process in the agent's role file, or ("", None) if there is none. The process may have exited."""
    if target.kind != TargetKind.NOTED:
        return "", None
    try:
        role, pid, ticks = (read_cached(os.path.join(target.data_dir, ROLE_FILE), 100) or b"").split()
        return role.decode("ascii", "replace"), (int(pid), int(ticks))
    except ValueError:
        return "", None


def can_kill(target: Target) -> bool:
    """Return whether this process can kill the target: as its user, by capabilities (which root may lack), or through cgroup.kill.

    If it could not inspect the processes, it would find none in their directory, and take that as proof that the service is fenced.
    """
    if target.kind == TargetKind.ADDRESSES:
        return True
    if target.kind == TargetKind.CGROUP:
        return may_signal(target.uid) or os.access(os.path.join(target.data_dir, "cgroup.kill"), os.W_OK, effective_ids=True)
    return may_signal(target.uid) and may_inspect(target.uid)


def _kill_cgroup(path: str) -> tuple[int, ...]:
    """Kill the whole cgroup atomically, including processes that are being forked. On an old kernel, kill them one by one."""
    pids = _cgroup_pids(path)
    if pids and not _write_kill(path):
        for pid in pids:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError, PermissionError:  # go on with the others; the next scan reports any that survive
                continue
    return pids


def _write_kill(path: str) -> bool:
    try:
        fd = os.open(os.path.join(path, "cgroup.kill"), os.O_WRONLY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        return os.write(fd, b"1") == 1
    except OSError:
        return False
    finally:
        os.close(fd)


def _cgroup_pids(path: str) -> tuple[int, ...]:
    """Return the pids in the cgroup and its descendants, or none if it does not exist. Raise OSError if it cannot be read."""
    pids: list[int] = []
    try:
        fd = os.open(os.path.join(path, "cgroup.procs"), os.O_RDONLY | os.O_CLOEXEC)
        try:
            pids += [int(pid) for pid in os.read(fd, MAX_PID_LIST_BYTES).split()]
        finally:
            os.close(fd)
        with os.scandir(path) as entries:
            children = [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
    except OSError as error:
        if error.errno in {errno.ENOENT, errno.ENODEV}:
            return ()
        raise
    for child in children:
        pids += _cgroup_pids(child)
    return tuple(pids)
