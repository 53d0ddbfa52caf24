"""Find the processes of a Redis or Valkey server. A pid alone is never trusted.

A process counts while its working directory is the data directory, or if it is the exact process recorded there, because CONFIG SET dir
moves a server elsewhere. Another user's shell in that directory does not count. Redis forks to save: the child has a different title,
accepts no connections and exits by itself, but is still a process of the service.
"""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

from actions.instance_process import Process, all_pids, is_owners, life_of, works_in

ROLE_FILE = "quorate.role"
SERVERS = ("redis-server", "valkey-server")
"""The possible names of the server's program."""
CHILDREN = (b"redis-rdb", b"redis-aof", b"redis-module", b"valkey-rdb", b"valkey-aof", b"valkey-module")
"""The prefixes of the process titles of its forked children."""


def program_in(folder: Path | None, name: str | None) -> str:
    """Return the server's program in `directory` or on PATH: the one called `name`, or else whichever is installed."""
    names = SERVERS if name is None else (name,)
    found = next((each for each in names if shutil.which(each, path=folder)), names[0])
    return found if folder is None else str(folder / found)


def noted_process(data_dir: Path) -> Process | None:
    """Return the process that `files.record_role` recorded last, which may have exited since, or None."""
    try:
        _, pid, ticks = (data_dir / ROLE_FILE).read_bytes().split()
        return Process(int(pid), int(ticks))
    except (OSError, ValueError):
        return None


def processes_of(data_dir: Path) -> tuple[int, ...]:
    """Return the pids of all processes of the service."""
    noted = noted_process(data_dir)
    return tuple(pid for pid in all_pids() if _belongs(pid, data_dir) or (noted is not None and pid == noted.pid and life_of(pid) == noted))


def find_server(data_dir: Path) -> Process | None:
    """Return the running server's main process, or None if there is none."""
    noted = noted_process(data_dir)
    if noted is not None and life_of(noted.pid) == noted and _is_server(noted.pid):
        return noted  # avoids scanning all processes
    return next((life for pid in processes_of(data_dir) if _is_server(pid) and (life := life_of(pid)) is not None), None)


def _belongs(pid: int, data_dir: Path) -> bool:
    """Return whether the process has this working directory, and runs as its owner or is a Redis server."""
    return works_in(pid, data_dir) and (is_owners(pid, data_dir) or _name(pid).startswith(SERVERS))


def _name(pid: int) -> str:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text(encoding="utf-8", errors="replace")
    return ""


def _is_server(pid: int) -> bool:
    try:
        return _name(pid).startswith(SERVERS) and not Path(f"/proc/{pid}/cmdline").read_bytes().startswith(CHILDREN)
    except OSError:
        return False
