"""Find the processes of a Redis or Valkey server. A pid alone is never trusted.

A process counts while its working directory is the data directory, or if it is the exact process recorded there, because CONFIG SET dir
moves a server elsewhere. Another user's shell in that directory does not count. Redis forks to save: the child has a different title,
accepts no connections and exits by itself, but is still a process of the service.
"""

from __future__ import annotations

import contextlib
import re
import socket
from pathlib import Path

from actions.instance_process import Process, all_pids, has_working_directory, identify_process
from actions.redis.instance import Address, RedisInstance
from agent.toolkit.system.redis_programs import SERVER_PROGRAMS
from agent.watchdog.process import hidden_pids, runs_as_owner, title_of
from agent.watchdog.process_access import cannot_inspect, lists_all_processes

ROLE_FILE = "quorate.role"
CONNECT_TIMEOUT_S = 0.1
WILDCARD_ADDRESSES = ("*", "0.0.0.0", "::", "::*")  # noqa: S104 - read, not bound
CHILD_TITLES = (b"redis-rdb", b"redis-aof", b"redis-module", b"valkey-rdb", b"valkey-aof", b"valkey-module")
"""The prefixes of the process titles of its forked children."""


def recorded_process(data_dir: Path) -> Process | None:
    """Return the process that `files.record_role` recorded last, which may have exited since, or None."""
    try:
        _, pid, ticks = (data_dir / ROLE_FILE).read_bytes().split()
        return Process(int(pid), int(ticks))
    except OSError, ValueError:
        return None


def processes_of(data_dir: Path) -> tuple[int, ...]:
    """Return the pids of all processes of the service."""
    recorded = recorded_process(data_dir)
    return tuple(
        pid
        for pid in all_pids()
        if _belongs_to(pid, data_dir) or (recorded is not None and pid == recorded.pid and identify_process(pid) == recorded)
    )


def require_no_hidden_redis(instance: RedisInstance) -> None:
    """Raise NoProcessAccess if a hidden server has the instance's port in its title, and also its address or its user.

    Call it if no process was found. With `hidepid` there is no title, so whatever listens at the address counts.
    """
    if not lists_all_processes() and _is_listening(instance.local):
        raise cannot_inspect(f"{instance.local} (/proc is mounted with hidepid)")
    for pid in hidden_pids(SERVER_PROGRAMS):
        address = re.search(rf" -?(\S+):{instance.local.port}\b", title_of(pid))
        if address and (address[1] in (*WILDCARD_ADDRESSES, instance.local.host) or runs_as_owner(pid, instance.data_dir)):
            raise cannot_inspect(f"Redis (pid {pid})")


def _is_listening(address: Address) -> bool:
    family = socket.AF_UNIX if address.socket else socket.AF_INET6 if ":" in address.host else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family) as probe:
        probe.settimeout(CONNECT_TIMEOUT_S)
        probe.connect(str(address.socket) if address.socket else (address.host, address.port))
        return True
    return False


def find_server(data_dir: Path) -> Process | None:
    """Return the running server's main process, or None if there is none."""
    recorded = recorded_process(data_dir)
    if recorded is not None and identify_process(recorded.pid) == recorded and _is_server(recorded.pid):
        return recorded  # avoids scanning all processes
    return next((process for pid in processes_of(data_dir) if _is_server(pid) and (process := identify_process(pid)) is not None), None)


def _belongs_to(pid: int, data_dir: Path) -> bool:
    """Return whether the process has this working directory, and runs as its owner or is a Redis server."""
    return has_working_directory(pid, data_dir) and (runs_as_owner(pid, data_dir) or _process_name(pid).startswith(SERVER_PROGRAMS))


def _process_name(pid: int) -> str:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text(errors="replace")
    return ""


def _is_server(pid: int) -> bool:
    try:
        return _process_name(pid).startswith(SERVER_PROGRAMS) and not Path(f"/proc/{pid}/cmdline").read_bytes().startswith(CHILD_TITLES)
    except OSError:
        return False
