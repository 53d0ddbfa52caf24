"""Find, identify and signal the server's processes, and clean up after a killed server.

A pid alone is never trusted: a process counts only if its working directory is the data directory and it runs as that directory's owner, as
Postgres itself requires (a root shell in it does not count). Signals are sent through a pidfd that is verified after it is opened.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from pathlib import Path

from actions.instance_process import (
    POLL_S,
    Process,
    all_pids,
    has_working_directory,
    identify_process,
    parent_of,
    signal_process,
)
from actions.postgres.files import read_bytes
from actions.postgres.instance import STARTED_AS, stream_name
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.watchdog.evidence import STATUS_LINE, require_no_hidden_postgres
from agent.watchdog.process import runs_as_owner, title_of
from agent.watchdog.process_access import inspect

PORT_LINE = 3


def current_postmaster(data_dir: Path) -> Process | None:
    """Return the running postmaster, or None if there is none. Zombies and unrelated processes with its pid do not count."""
    pid = _read_postmaster_pid(data_dir)
    return identify_process(pid) if pid is not None and _belongs_to(pid, data_dir) else None


def request_reload(data_dir: Path) -> None:
    """Make a running server read its configuration files, which it does before it accepts another connection. This needs no session."""
    if (postmaster := current_postmaster(data_dir)) is not None:
        signal_process(postmaster, signal.SIGHUP)


def is_stopping(data_dir: Path) -> bool:
    """Return whether the postmaster has been told to shut down, according to the status in its lock file."""
    return any(line.strip() == b"stopping" for line in _read_lines(data_dir / "postmaster.pid")[STATUS_LINE:])


def listening_port(data_dir: Path) -> int | None:
    """Return the port in the postmaster's lock file, or None if it has not been written yet."""
    lines = _read_lines(data_dir / "postmaster.pid")
    return int(lines[PORT_LINE]) if len(lines) > PORT_LINE and lines[PORT_LINE].isdigit() else None


def processes_of(data_dir: Path) -> tuple[int, ...]:
    """Return the pids of the owner's processes whose working directory is the data directory. Raises NoProcessAccess."""
    if not (pids := tuple(pid for pid in all_pids() if _belongs_to(pid, data_dir))):
        require_no_hidden_postgres(str(data_dir))
    return pids


def unrelated_processes(postmaster: Process, data_dir: Path) -> frozenset[int]:
    """Return the processes in the data directory that do not descend from the postmaster, such as a shell of its user."""

    def is_descendant(pid: int) -> bool:
        while pid not in (0, postmaster.pid):
            pid = parent_of(pid) or 0
        return pid != 0

    return frozenset(pid for pid in processes_of(data_dir) if not is_descendant(pid))


async def wait_until_gone(data_dir: Path, ignored_pids: frozenset[int]) -> None:
    """Wait until only `ignored_pids` are left in the data directory. The caller enforces the deadline."""

    async def is_gone() -> bool:
        return ignored_pids.issuperset(await in_thread(processes_of, data_dir))

    await Polling(None, POLL_S).until(is_gone)


def remove_stale_locks(data_dir: Path, socket_dir: Path, port: int) -> None:
    """Remove postmaster.pid and this instance's socket lock file if no process is left in the data directory.

    Postgres treats a lock as held if any process of its user has the recorded pid, even a reused pid or a killed server that has not been
    reaped. It also rejects an empty lock file, which a server leaves if it is killed as it starts. Removing the file loses nothing, because
    the old shared memory is found through the directory's inode.
    """
    lock = data_dir / "postmaster.pid"
    socket_lock = socket_dir / f".s.PGSQL.{port}.lock"
    if processes_of(data_dir):
        return
    if _is_empty(socket_lock) or _read_lines(socket_lock)[1:2] == [os.fsencode(data_dir.resolve())]:
        socket_lock.unlink(missing_ok=True)
    lock.unlink(missing_ok=True)


def _is_empty(path: Path) -> bool:
    with contextlib.suppress(OSError):
        return path.stat().st_size == 0
    return False


def find_leftovers(program: str, argument: Path | str) -> tuple[int, ...]:
    """Return the processes of `program` that were started with `argument`. An earlier agent that was killed may have left one."""
    return tuple(pid for pid in all_pids() if _has_command_line(pid, program, str(argument)))


async def kill_leftovers(program: str, argument: Path | str) -> None:
    """Kill the leftover processes, so that two of them never write to one directory. The caller enforces the deadline."""
    while pids := find_leftovers(program, argument):
        for pid in pids:
            process = identify_process(pid)
            if process is not None and _has_command_line(pid, program, str(argument)):
                with contextlib.suppress(PermissionError):
                    signal_process(process, signal.SIGKILL)
        await asyncio.sleep(POLL_S)


def sleep_count(pid: int) -> int | None:
    """Return the process's number of voluntary context switches if it is asleep, or None if it is running or gone.

    If two calls return the same number, the process slept for the whole time between them.
    """
    try:
        lines = Path(f"/proc/{pid}/status").read_text(errors="replace").splitlines()
    except OSError:
        return None
    fields = dict(line.split(":", 1) for line in lines if ":" in line)
    return int(fields["voluntary_ctxt_switches"]) if fields.get("State", "").split()[:1] == ["S"] else None


def signal_server_process(pid: int, data_dir: Path, signum: signal.Signals) -> bool:
    """Send a signal to one process of the server. If this returns True, the signal is pending in that process."""
    if pid <= 0 or not _belongs_to(pid, data_dir):
        return False
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signum)
        return True
    return False


def _belongs_to(pid: int, data_dir: Path) -> bool:
    return runs_as_owner(pid, data_dir) and has_working_directory(pid, data_dir)


def _read_postmaster_pid(data_dir: Path) -> int | None:
    try:
        return abs(int(_read_lines(data_dir / "postmaster.pid")[0]))
    except ValueError, IndexError:
        return None


def _read_lines(path: Path) -> list[bytes]:
    try:
        return read_bytes(path, 4096).splitlines()
    except OSError:
        return []


def process_title(pid: int) -> str:
    """Return the title of a Postgres process, such as `postgres: startup recovering 000000010000000000000003`, or an empty string."""
    title = title_of(pid)
    return title if title.startswith("postgres:") else ""


def was_started_by_agent(pid: int, node: str) -> bool | None:
    """Return whether the node's agent started this postmaster, or None if its environment cannot be read.

    A postmaster outlives upgrades of quorate, and one that version 0.3.0 started has only PGAPPNAME.
    """
    try:
        environment = inspect(pid, "environ", lambda path: Path(path).read_bytes()).split(b"\0")
    except OSError:
        return None
    return any(f"{name}={stream_name(node)}".encode() in environment for name in (STARTED_AS, "PGAPPNAME"))


def _has_command_line(pid: int, program: str, argument: str) -> bool:
    try:
        args = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False
    return os.path.basename(args[0]) == os.fsencode(program) and os.fsencode(argument) in args  # noqa: PTH119 - Path does not accept bytes
