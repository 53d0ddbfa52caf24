"""Fencing targets other than Postgres: a working directory, a cgroup, or only VIPs. Kills them and detects whether they are active.

The service's own files are not needed. A directory or cgroup target is active while it has a live process, and a VIP target while one of
its addresses is assigned, so inactivity is easy to prove. For a service that runs on every member (NOTED), the agent's role file says which
process is the primary; only the agent can detect a replica that was made writable manually. Nothing here forks, uses the network or queries
the service.
"""
# pathlib would cost 1 MB of locked memory:
# ruff: noqa: PTH118

from __future__ import annotations

import errno
import os
import signal

from agent.watchdog.address import stands_here
from agent.watchdog.deadline import Kind, Target
from agent.watchdog.evidence import read_cached
from agent.watchdog.process import Life, is_alive, is_member, members_of, strike

ROLE_FILE = "quorate.role"
"""`leader` or `standby`, a pid, and when that process began in clock ticks: it speaks of this very process."""
LARGEST_LIST = 1 << 20
CAP_KILL = 5
CAP_SYS_PTRACE = 19


def strike_place(target: Target) -> tuple[int, ...]:
    """One look and one SIGKILL for each process seen; the pids. Of addresses alone nothing is killed. Never waits."""
    if target.kind == Kind.ADDRESSES:
        return ()
    if target.kind == Kind.CGROUP:
        return _strike_cgroup(target.data_dir)
    found = strike(target.data_dir, target.uid)
    noted = None if found else _note(target)[1]  # after the blow: the disk that it is read from may hang
    return found if noted is None else strike(target.data_dir, target.uid, noted)


def pids_of(target: Target) -> tuple[int, ...]:
    """Its processes, of a folder's parents first. Raises OSError when nobody can tell."""
    if target.kind == Kind.ADDRESSES:
        return ()
    return _pids_below(target.data_dir) if target.kind == Kind.CGROUP else members_of(target.data_dir, target.uid, _note(target)[1])


def is_active(target: Target) -> bool | None:
    """Whether it is active here, so that it needs a deadline; None: cannot tell."""
    if target.kind == Kind.ADDRESSES:
        try:
            return any(stands_here(address) for address in target.addresses)
        except OSError:
            return None
    role, noted = _note(target)
    if noted is not None and is_alive(noted) and is_member(noted[0], target.data_dir, target.uid, noted):
        return role == "leader"
    try:
        is_there = bool(pids_of(target))
    except OSError:
        return None
    return None if is_there and target.kind == Kind.NOTED else is_there


def _note(target: Target) -> tuple[str, Life | None]:
    """Which process the agent told to be what; whether it lives is not said. None: there is no such note."""
    if target.kind != Kind.NOTED:
        return "", None
    try:
        role, pid, ticks = (read_cached(os.path.join(target.data_dir, ROLE_FILE), 100) or b"").split()
        return role.decode("ascii", "replace"), (int(pid), int(ticks))
    except ValueError:
        return "", None


def may_kill(target: Target) -> bool:
    """Whether this process may end what runs there: as its user, by its capabilities (root may lack them), or by the cgroup's own switch.

    Without CAP_SYS_PTRACE it does not see where another user's processes work: it would find none, and call that a proof.
    """
    if target.kind == Kind.ADDRESSES or os.geteuid() == target.uid:
        return True
    if target.kind == Kind.CGROUP and os.access(os.path.join(target.data_dir, "cgroup.kill"), os.W_OK, effective_ids=True):
        return True
    needed = {CAP_KILL} if target.kind == Kind.CGROUP else {CAP_KILL, CAP_SYS_PTRACE}
    return all(_capabilities() >> capability & 1 for capability in needed)


def _capabilities() -> int:
    status = read_cached("/proc/self/status", 4096) or b""
    return next((int(line.split()[1], 16) for line in status.splitlines() if line.startswith(b"CapEff:")), 0)


def _strike_cgroup(path: str) -> tuple[int, ...]:
    """The kernel kills all of it at once, what is being forked included; an old one that cannot is told one by one."""
    pids = _pids_below(path)
    if pids and not _write_kill(path):
        for pid in pids:
            try:
                os.kill(pid, signal.SIGKILL)
            except (ProcessLookupError, PermissionError):  # one that may not be killed keeps nobody else alive; the next look tells of it
                continue
    return pids


def _write_kill(path: str) -> bool:
    try:
        handle = os.open(os.path.join(path, "cgroup.kill"), os.O_WRONLY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        return os.write(handle, b"1") == 1
    except OSError:
        return False
    finally:
        os.close(handle)


def _pids_below(path: str) -> tuple[int, ...]:
    """Of the cgroup and all below it. One that is not there has none. Raises OSError when it cannot be read."""
    found: list[int] = []
    try:
        handle = os.open(os.path.join(path, "cgroup.procs"), os.O_RDONLY | os.O_CLOEXEC)
        try:
            found += [int(word) for word in os.read(handle, LARGEST_LIST).split()]
        finally:
            os.close(handle)
        with os.scandir(path) as entries:
            below = [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
    except OSError as error:
        if error.errno in {errno.ENOENT, errno.ENODEV}:
            return ()
        raise
    for child in below:
        found += _pids_below(child)
    return tuple(found)
