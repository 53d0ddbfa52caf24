"""Finds and kills a service's processes without forking, using the network or querying the service.

A service consists of every process of its user whose working directory is exactly the data directory, plus the one process that the caller
identifies by pid and start time, wherever it runs. Directories are compared by device and inode, so symbolic links, bind mounts and
containers do not matter. A pid alone is never trusted, because it may have been reused. Parents are killed before their children, so the
postmaster, the only one that forks, goes first. Only /proc is read, never the service's files, because its disk may hang. Zombies have no
working directory or open files and do not count. A process that the kernel cannot kill (state D, or a frozen cgroup v1) counts as
remaining. A hidden process, which cannot be inspected, is neither found nor killed, so an empty scan proves nothing without `hidden_pids`.

Working directories are compared by the kernel's cached data first, because another process's may be on a hung network file system, and the
service's own on a failed disk.
"""
# pathlib would cost 1 MB of locked memory:
# ruff: noqa: PTH115, PTH116

from __future__ import annotations

import _thread
import errno
import functools
import os
import signal
import time
from collections.abc import Container, Iterator
from typing import NamedTuple

from agent.watchdog.linux import pidfd_open, pidfd_send_signal
from agent.watchdog.process_access import inspect

KILL_INTERVAL_S = 0.001
"""The interval between kill attempts. A killed process takes about a millisecond to exit."""
RESCAN_INTERVAL_S = 0.1
"""The longest interval between scans that find only processes that have been killed already."""
REQUIRED_EMPTY_SCANS = 3
"""One empty scan is no proof.

It can miss a child that was forked after /proc was listed, by a parent that exited before it was examined.
"""
FLAGS_FIELD = 6
PF_EXITING = 0x4
_LISTING = _thread.allocate_lock()
"""The agent's threads share the descriptor of /proc and its position, so each of two concurrent listings would miss processes."""


PidAndStartTime = tuple[int, int]
"""A pid and its `start_ticks`, which together identify one process."""


class ProcessFilter(NamedTuple):
    """What identifies a process of the service: the data directory as the kernel knows it, and the possible owners."""

    device_inode: tuple[int | None, int] | None
    """None if the directory does not exist now. The device is None if a failed disk does not report it."""
    deleted_text: str
    """The working directory that the kernel shows for a process whose data directory was deleted."""
    owners: frozenset[int]
    noted: PidAndStartTime | None = None
    """The service's main process, which is included wherever it runs, because a server may change its working directory."""


class KillResult(NamedTuple):
    """The result of killing a process tree: the processes that remained at the last scan, and the number that were sent SIGKILL."""

    left: int
    killed: int


def service_pids(data_dir: str, uid: int, main_process: PidAndStartTime | None = None) -> tuple[int, ...]:
    """Return the pids of the service in `data_dir`, parents first. They belong to `uid` or, when run as root, to the directory's owner."""
    return _parents_first(_scan(_build_filter(data_dir, uid, main_process)))


def hidden_pids(programs: tuple[str, ...]) -> dict[int, int]:
    """Return the pid and the parent of each hidden process of these programs, except those in other containers. Raises OSError."""
    return {pid: parent_of(pid) for pid in _all_pids() if _is_denied(pid) and _runs_one_of(pid, programs) and is_hidden(pid)}


def _is_denied(pid: int) -> bool:
    """Rule most processes out with one system call, because a fence waits for this scan."""
    try:
        os.readlink(f"/proc/{pid}/cwd")
    except OSError as error:
        return not isinstance(error, FileNotFoundError | ProcessLookupError)
    return False


def _runs_one_of(pid: int, programs: tuple[str, ...]) -> bool:
    try:
        name = os.fsdecode(_read_proc(f"/proc/{pid}/comm")).removesuffix("\n")
        return name in programs and len(_status_field(f"/proc/{pid}", b"NSpid").split()) <= 1
    except FileNotFoundError, ProcessLookupError, PermissionError:  # with hidepid, `may_inspect` answers for other users
        return False


def is_hidden(pid: int) -> bool:
    """Return whether the process is running, and its working directory may not be read. Raises OSError."""
    try:
        try:
            inspect(pid, "cwd", os.readlink)
        except PermissionError:  # also the error for a process that has just been reaped
            return _stat_fields(pid)[0] not in {b"Z", b"X"}
    except FileNotFoundError, ProcessLookupError:
        pass
    return False


def kill_once(data_dir: str, uid: int, main_process: PidAndStartTime | None = None) -> tuple[int, ...]:
    """Scan once, send SIGKILL to each process found, and return their pids. It never blocks."""
    process_filter = _build_filter(data_dir, uid, main_process)
    pids = _parents_first(_scan(process_filter))
    for pid in pids:
        _send(pid, signal.SIGKILL, process_filter)
    return pids


def signal_all(data_dir: str, uid: int, number: signal.Signals, skipped: Container[int] = ()) -> Iterator[int]:
    """Scan once, send SIGSTOP or SIGCONT to each process as it is found, and yield its pid. Raises OSError if one refuses it.

    Thousands must be stopped within fence_budget. So only the first process with a given path and mount namespace is examined in full,
    and the signal is sent to a pid that matched microseconds ago.
    """
    process_filter = _build_filter(data_dir, uid)
    own_pid = os.getpid()
    places = set()
    for pid in _all_pids():
        if pid in skipped or pid == own_pid:
            continue
        place = _place_of(pid, process_filter)
        if not ((place is not None and place in places) or _matches(pid, process_filter)):
            continue
        places.add(place)
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            continue
        yield pid


def _place_of(pid: int, process_filter: ProcessFilter) -> tuple[str, str] | None:
    """Return the working directory and the mount namespace of a process, or None if it is another user's, hidden or gone."""
    try:
        if os.stat(f"/proc/{pid}").st_uid not in process_filter.owners:
            return None
        return inspect(pid, "cwd", os.readlink), inspect(pid, "ns/mnt", os.readlink)
    except OSError:
        return None


def kill_tree(
    data_dir: str, uid: int, budget_s: float, main_process: PidAndStartTime | None = None, *, ignores_blocked: bool = False
) -> KillResult:
    """Kill repeatedly until REQUIRED_EMPTY_SCANS consecutive scans find nothing, or the budget is used up.

    With `ignores_blocked`, the processes that `is_killed_but_blocked` count as gone.
    """
    end_s = _now_s() + budget_s
    killed: set[int] = set()
    empty_scans = 0
    while True:
        pids = kill_once(data_dir, uid, main_process)
        has_found_more = not killed.issuperset(pids)
        killed.update(pids)
        if ignores_blocked:
            pids = tuple(pid for pid in pids if not is_killed_but_blocked(pid))
        empty_scans = 0 if pids else empty_scans + 1
        if empty_scans >= REQUIRED_EMPTY_SCANS or _now_s() >= end_s:
            return KillResult(len(pids), len(killed))
        time.sleep(KILL_INTERVAL_S)
        if not has_found_more:
            _wait_for_exit(pids, min(end_s, _now_s() + RESCAN_INTERVAL_S))


def _wait_for_exit(pids: tuple[int, ...], end_s: float) -> None:
    """Wait without scanning. A killed process needs the CPU to exit, and a caller with a raised priority would keep that from it."""
    for pid in pids:
        while _has_cwd(pid) and _now_s() < end_s:
            time.sleep(KILL_INTERVAL_S)


def _has_cwd(pid: int) -> bool:
    """The link is only read, because the directory may be on a hung disk."""
    try:
        return bool(inspect(pid, "cwd", os.readlink))
    except OSError:
        return False


def _now_s() -> float:
    return time.clock_gettime(time.CLOCK_MONOTONIC_RAW)


def start_ticks(pid: int) -> int:
    """Return when a process started, in clock ticks since boot. Together with the pid, this identifies it. Raises OSError."""
    return int(_stat_fields(pid)[19])


def is_alive(process: PidAndStartTime) -> bool:
    """Return whether exactly this process is still running. A zombie is not."""
    try:
        fields = _stat_fields(process[0])
        return int(fields[19]) == process[1] and fields[0] not in {b"Z", b"X"}
    except OSError, ValueError, IndexError:
        return False


def is_runnable(pid: int) -> bool:
    """Return whether a process or thread is using a CPU or waiting for one. A stopped, deadlocked or I/O-blocked one is not."""
    try:
        return _stat_fields(pid)[0] == b"R"
    except OSError, IndexError:
        return False


def is_killed_but_blocked(pid: int) -> bool:
    """Return whether the process has been killed, and its remaining threads sleep uninterruptibly in the kernel, as on a hung disk.

    Each thread dies when its system call returns, so the process can never respond to a client again. A write that it has begun may still
    reach the disk.
    """
    try:
        if not int(_status_field(f"/proc/{pid}", b"ShdPnd"), 16) >> (signal.SIGKILL - 1) & 1:
            return False
        states = {_status_field(f"/proc/{pid}/task/{thread}", b"State")[:1] for thread in os.listdir(f"/proc/{pid}/task")}  # noqa: PTH208
    except OSError, ValueError:
        return False
    return states - {b"Z"} == {b"D"}


def is_stopped(pid: int) -> bool | None:
    """Return whether the process is stopped, or must stop before it runs its own code again. Return None if it is exiting or gone.

    The state is read last, because the kernel clears the pending signal at the moment when it stops the process.
    """
    try:
        if _stat_fields(pid)[0] == b"T" or int(_status_field(f"/proc/{pid}", b"ShdPnd"), 16) >> (signal.SIGSTOP - 1) & 1:
            return True
        fields = _stat_fields(pid)
    except FileNotFoundError, ProcessLookupError:
        return None
    return None if int(fields[FLAGS_FIELD]) & PF_EXITING else fields[0] in {b"T", b"t"}


def _status_field(directory: str, name: bytes) -> bytes:
    return _read_proc(f"{directory}/status").partition(b"\n" + name + b":\t")[2].partition(b"\n")[0]


def age_s(pid: int) -> float:
    """Return how long a process has been running. Raises OSError."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) - start_ticks(pid) / os.sysconf("SC_CLK_TCK")


def title_of(pid: int) -> str:
    """Return the first argument of a process, which for a Postgres child is its title, or an empty string if it has exited."""
    try:
        return _read_proc(f"/proc/{pid}/cmdline").split(b"\0", 1)[0].decode("utf-8", "replace")
    except OSError:
        return ""


def runs_as_owner(pid: int, directory: str | os.PathLike[str]) -> bool:
    """Return whether the process runs as the owner of `directory`."""
    try:
        return os.stat(f"/proc/{pid}").st_uid == os.stat(directory).st_uid
    except OSError:
        return False


def is_service_process(pid: int, data_dir: str, uid: int, main_process: PidAndStartTime | None = None) -> bool:
    """Return whether this pid is currently a live process of the service."""
    return _matches(pid, _build_filter(data_dir, uid, main_process))


def _build_filter(data_dir: str, uid: int, main_process: PidAndStartTime | None = None) -> ProcessFilter:
    owners = {uid}
    identity: tuple[int | None, int] | None = None
    real_path = os.path.realpath(data_dir)
    try:
        status = os.stat(data_dir)
    except OSError as error:
        if error.errno == errno.EIO and (inode := _cached_inode(data_dir)):
            identity = (None, inode)
    else:
        if real_path != "/":  # every daemon runs in /, so a link to it must be a mistake
            identity = (status.st_dev, status.st_ino)
        if os.geteuid() == 0:
            owners.add(status.st_uid)  # Postgres runs only as the owner of its data directory
    return ProcessFilter(identity, f"{real_path} (deleted)", frozenset(owners), main_process)


@functools.cache
def _proc_fd() -> int:
    """Return a descriptor of /proc. It is opened once, so that a full file table does not prevent fencing."""
    return os.open("/proc", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)


def _all_pids() -> list[int]:
    with _LISTING:
        return [int(name) for name in os.listdir(_proc_fd()) if name.isdigit()]


def _scan(process_filter: ProcessFilter) -> list[int]:
    own_pid = os.getpid()
    return [pid for pid in _all_pids() if pid != own_pid and _matches(pid, process_filter)]


def _matches(pid: int, process_filter: ProcessFilter) -> bool:
    try:
        if os.stat(f"/proc/{pid}").st_uid not in process_filter.owners:
            return False
        if process_filter.noted is not None and pid == process_filter.noted[0] and is_alive(process_filter.noted):
            return True
        return inspect(pid, "cwd", lambda cwd: _has_working_directory(cwd, process_filter))
    except OSError:
        return False  # it has exited, or is hidden


def _has_working_directory(cwd: str, process_filter: ProcessFilter) -> bool:
    """Return whether `cwd` is the data directory, without accessing any file system but the service's own. Raises OSError."""
    link_target = os.readlink(cwd)
    if link_target == process_filter.deleted_text:
        return True
    if process_filter.device_inode is None or link_target == "/":  # most daemons run in /, and no guarded service does
        return False
    return is_same_directory(cwd, *process_filter.device_inode)


def is_same_directory(cwd: str, device: int | None, inode: int) -> bool:
    """Return whether a link in /proc leads to this inode. No other file system is accessed, because it may hang. Raises OSError."""
    if _cached_inode(cwd) not in (None, inode):
        return False
    try:
        status = os.stat(cwd)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return device is None  # If the service's disk has failed too, no closer comparison is possible, and the process is still running.
    return (status.st_dev, status.st_ino) == (device, inode)


def _cached_inode(path: str) -> int | None:
    """Return a path's inode number without accessing its file system, or None if unknown (before Linux 5.14, or out of descriptors)."""
    try:
        fd = os.open(path, os.O_PATH | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        lines = _read_proc(f"/proc/self/fdinfo/{fd}").splitlines()
        return next((int(line.split()[1]) for line in lines if line.startswith(b"ino:")), None)
    except OSError:
        return None
    finally:
        os.close(fd)


def _parents_first(pids: list[int]) -> tuple[int, ...]:
    """Return the pids sorted by their depth in the process tree that they form."""
    if len(pids) < 2:
        return tuple(pids)
    parents = {pid: parent_of(pid) for pid in pids}

    def depth(pid: int) -> int:
        steps = 0
        while (pid := parents.get(pid, 0)) in parents and steps < len(parents):
            steps += 1
        return steps

    return tuple(sorted(pids, key=depth))


def parent_of(pid: int) -> int:
    try:
        return int(_stat_fields(pid)[1])
    except OSError, ValueError, IndexError:
        return 0


def _stat_fields(pid: int) -> list[bytes]:
    """Return the fields of /proc/PID/stat after the name, which may contain any character: the state, the parent and so on."""
    return _read_proc(f"/proc/{pid}/stat").rpartition(b")")[2].split()


def _read_proc(path: str) -> bytes:
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(fd, 4096)
    finally:
        os.close(fd)


def _send(pid: int, number: signal.Signals, process_filter: ProcessFilter) -> None:
    """Send a signal through a pidfd. The process is checked again after the pidfd is opened, so that a reused pid never gets it."""
    try:
        fd = pidfd_open(pid)
    except OSError as error:
        if error.errno in {errno.ENOSYS, errno.EPERM, errno.EMFILE, errno.ENFILE, errno.ENOMEM}:
            _send_by_pid(pid, number)  # it matched microseconds ago, and sparing it would be the greater risk
        return
    try:
        if _matches(pid, process_filter):
            pidfd_send_signal(fd, number)
    except OSError as error:
        if error.errno in {errno.ENOSYS, errno.EINVAL}:
            _send_by_pid(pid, number)
    finally:
        os.close(fd)


def _send_by_pid(pid: int, number: signal.Signals) -> None:
    try:
        os.kill(pid, number)
    except OSError:
        return  # it has exited or may not be killed; the next scan shows which
