"""Find, identify and signal the server's processes, and clean up after a killed server.

A pid alone is never trusted: a process counts only if its working directory IS the data directory and it runs as that directory's owner, as
Postgres itself requires (a root shell in it does not count). Signals are sent through a pidfd that is verified after it is opened.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from pathlib import Path

from actions.instance_process import POLL_S, Process, all_pids, is_owners, life_of, parent_of, signal_process, until, works_in
from actions.postgres.files import read_bytes


def current_postmaster(data_dir: Path) -> Process | None:
    """The living server's first process; None when there is none (zombies and strangers do not count)."""
    pid = _noted_pid(data_dir)
    return life_of(pid) if pid is not None and _belongs(pid, data_dir) else None


def processes_of(data_dir: Path) -> tuple[int, ...]:
    """Every process that works in the data directory."""
    return tuple(pid for pid in all_pids() if _belongs(pid, data_dir))


def strangers_to(postmaster: Process, data_dir: Path) -> frozenset[int]:
    """Processes in the data directory that do not descend from the server: a shell of its own user's."""

    def descends(pid: int) -> bool:
        while pid not in (0, postmaster.pid):
            pid = parent_of(pid) or 0
        return pid != 0

    return frozenset(pid for pid in processes_of(data_dir) if not descends(pid))


async def wait_until_gone(data_dir: Path, strangers: frozenset[int]) -> None:
    """Return when no process but `strangers` works in the data directory any more. The caller keeps the deadline."""

    async def gone() -> bool:
        return strangers.issuperset(await asyncio.to_thread(processes_of, data_dir))

    await until(gone)


def remove_stale_locks(data_dir: Path, socket_dir: Path, port: int) -> None:
    """Remove postmaster.pid and the socket's lock when they are this directory's and provably nobody's: nothing works here any more.

    Postgres itself trusts any living process of its user with the noted number: a number used anew, or a killed server that nobody has
    reaped yet. It also refuses an empty lock, which a server killed in its first instants leaves. The shared memory of the dead is found
    again by the directory's inode, so nothing is lost with the file.
    """
    lock = data_dir / "postmaster.pid"
    socket_lock = socket_dir / f".s.PGSQL.{port}.lock"
    if processes_of(data_dir):
        return
    if _is_empty(socket_lock) or _lines(socket_lock)[1:2] == [os.fsencode(data_dir.resolve())]:
        socket_lock.unlink(missing_ok=True)
    lock.unlink(missing_ok=True)


def _is_empty(path: Path) -> bool:
    with contextlib.suppress(OSError):
        return path.stat().st_size == 0
    return False


def leftovers(program: str, argument: Path | str) -> tuple[int, ...]:
    """Processes of `program` that were called with `argument`: an earlier agent, killed in the middle, may have left one."""
    return tuple(pid for pid in all_pids() if _was_called(pid, program, str(argument)))


async def end_leftovers(program: str, argument: Path | str) -> None:
    """SIGKILL them, so that two of them never write to one folder. The caller keeps the deadline."""
    while pids := leftovers(program, argument):
        for pid in pids:
            life = life_of(pid)
            if life is not None and _was_called(pid, program, str(argument)):
                with contextlib.suppress(PermissionError):
                    signal_process(life, signal.SIGKILL)
        await asyncio.sleep(POLL_S)


def nap(pid: int) -> int | None:
    """How often the process has gone to sleep of its own will, if it sleeps right now; None when it runs, or is gone.

    Twice the same number means that it slept all the time between.
    """
    try:
        lines = Path(f"/proc/{pid}/status").read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return None
    fields = dict(line.split(":", 1) for line in lines if ":" in line)
    return int(fields["voluntary_ctxt_switches"]) if fields.get("State", "").split()[:1] == ["S"] else None


def signal_member(pid: int, data_dir: Path, number: signal.Signals) -> bool:
    """Signal one process of the server. When this returns True, the signal is pending there."""
    if pid <= 0 or not _belongs(pid, data_dir):
        return False
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)
        return True
    return False


def _belongs(pid: int, data_dir: Path) -> bool:
    return is_owners(pid, data_dir) and works_in(pid, data_dir)


def _noted_pid(data_dir: Path) -> int | None:
    try:
        return abs(int(_lines(data_dir / "postmaster.pid")[0]))
    except (ValueError, IndexError):
        return None


def _lines(path: Path) -> list[bytes]:
    try:
        return read_bytes(path, 4096).splitlines()
    except OSError:
        return []


def title_of(pid: int) -> str:
    """What one of the server's own processes calls itself, such as `postgres: startup recovering 000000010000000000000003`; else empty."""
    try:
        said = Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0").decode("utf-8", "replace")
    except OSError:
        return ""
    return said if said.startswith("postgres:") else ""


def was_started_with(pid: int, name: str, value: str) -> bool | None:
    """Whether the process has this variable in its environment; None when nobody may look."""
    try:
        return f"{name}={value}".encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return None


def _was_called(pid: int, program: str, argument: str) -> bool:
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False
    return os.path.basename(words[0]) == os.fsencode(program) and os.fsencode(argument) in words  # noqa: PTH119 (bytes)
