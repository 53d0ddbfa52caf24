"""A temporary group on this machine: a primary and two standbys, each with an agent and a watchdog, on loopback.

Cleanup kills agents and watchdogs by pid and Postgres by its data directory, then removes the temporary directory and the shared memory
that a SIGKILL leaves. Nothing outside that directory is changed.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

import yaml

from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import OS_USER, PASSWORDS, PostgresServer, chown_to_os_user, free_port
from agent.toolkit.errors import QuorateError
from agent.toolkit.files import is_locked
from agent.toolkit.threads import in_thread

GROUP = "main"
MEMBERS = ("pg1", "pg2", "pg3")
MAX_EXITS = 2
DEFAULT_LEVELS: tuple[str, ...] = ("deep",)

Progress = Callable[[str], None]


class Cluster:
    """The demo's group. Call `prepare`, then `start`, and always `close`."""

    def __init__(self, bin_dir: Path, progress: Progress, parent: str = "/tmp") -> None:  # noqa: S108 - short, for the sockets
        self.bin_dir = bin_dir
        self.environment: Mapping[str, str] = {}
        """Extra environment variables for the agents and watchdogs."""
        self._progress = progress
        self.directory = Path(tempfile.mkdtemp(prefix="quorate-demo-", dir=parent))
        self.directory.chmod(0o755)
        self._preparing: asyncio.Future[None] | None = None
        self._closing = False
        self._levels = DEFAULT_LEVELS
        self.supervisor = Supervisor()
        self.servers: dict[str, PostgresServer] = {}
        self.api = {name: f"127.0.0.1:{free_port()}" for name in MEMBERS}
        self.config_file = self.directory / "quorate.yaml"
        self.coordination = self.directory / "coordination.sqlite"

    async def prepare(self, levels: tuple[str, ...] = DEFAULT_LEVELS) -> None:
        """Create a Postgres cluster and two copies of it, all stopped and sealed, and a configuration with checks at these levels."""
        self._levels = levels
        self._preparing = in_thread(self._create_servers)
        await asyncio.shield(self._preparing)
        self._write_configuration()

    def _create_servers(self) -> None:
        for name in MEMBERS:
            server_dir = self.directory / name
            server_dir.mkdir()
            chown_to_os_user(server_dir)
            self.servers[name] = PostgresServer(server_dir, self.bin_dir)
        primary = self.servers[MEMBERS[0]]
        self._progress("initialising a Postgres cluster")
        self._initialise_data(primary)
        # No standby streams until the agents start, so the checkpoints in between must keep the WAL that the first one needs.
        primary.settings["wal_keep_size"] = "64MB"
        primary.write_config()
        primary.start()
        primary.psql("CREATE TABLE quorate_demo (id bigint PRIMARY KEY, at timestamptz DEFAULT now())")
        primary.psql("GRANT INSERT, SELECT ON quorate_demo TO plain")
        for name in MEMBERS[1:]:
            if self._closing:
                return
            self._progress(f"taking a base backup for {name}")
            self.servers[name].base_backup_from(primary, name=name)
        primary.stop()
        del primary.settings["wal_keep_size"]
        primary.write_config()
        for name in MEMBERS:
            seal = self.servers[name].data_dir / "standby.signal"
            seal.touch()
            chown_to_os_user(seal)

    def _initialise_data(self, server: PostgresServer) -> None:
        server.initdb()

    def _write_configuration(self) -> None:
        secrets = self.directory / "secrets"
        secrets.mkdir(mode=0o700)
        for role, password in PASSWORDS.items():
            (secrets / role).write_text(password + "\n")
            (secrets / role).chmod(0o600)
        self._write_file()

    def _write_file(self) -> None:
        self.config_file.write_text(yaml.safe_dump(self._configuration(self.directory / "secrets"), sort_keys=False))

    def _configuration(self, secrets: Path) -> dict[str, object]:
        return {
            "state_dir": str(self.directory / "state"),
            "coordination": {"local": {"path": str(self.coordination)}},
            "nodes": {name: {"address": "127.0.0.1", "api": self.api[name]} for name in MEMBERS},
            "checks": {f"{name}-{level}": self._check_config(name, level, secrets) for name in MEMBERS for level in self._levels},
            "groups": {GROUP: self._group_config(secrets)},
        }

    def _check_config(self, name: str, level: str, secrets: Path) -> dict[str, object]:
        dsn = f"host=127.0.0.1 port={self.servers[name].port} user=quorate dbname=postgres"
        return {"type": "postgres", "level": level, "dsn": dsn, "password_file": str(secrets / "quorate"), "on": [name], "every": "1s"}

    def _group_config(self, secrets: Path) -> dict[str, object]:
        def login(role: str) -> dict[str, str]:
            return {"user": role, "password_file": str(secrets / role)}

        primary = self.servers[MEMBERS[0]]
        return {
            "engine": "postgres",
            "members": {name: self._member_config(name) for name in MEMBERS},
            "durability": "sync",
            "lease": {"ttl": "2s", "renew": "400ms", "fence_budget": "300ms"},
            "postgres": {
                "data_dir": str(primary.data_dir),
                "bin_dir": str(primary.bin_dir),
                "socket_dir": str(primary.socket_dir),
                "admin": {"user": "postgres"},
                "monitor": login("quorate"),
                "replication": login("replicator"),
                "rewind": login("quorate_rewind"),
                **({"os_user": OS_USER} if OS_USER else {}),
            },
        }

    def _member_config(self, name: str) -> dict[str, object]:
        server = self.servers[name]
        return {
            "data_dir": str(server.data_dir),
            "config_file": str(server.config_file),
            "socket_dir": str(server.socket_dir),
            "port": server.port,
        }

    # ------------------------------------------------------------------ running the group

    def start(self) -> None:
        """Start a supervised watchdog and agent for each member."""
        for name in MEMBERS:
            self.start_watchdog(name)
            self.start_agent(name)

    def start_watchdog(self, name: str) -> None:
        state = self.directory / "state" / name
        state.mkdir(parents=True, exist_ok=True, mode=0o700)
        command = [sys.executable, "-P", "-m", "agent", "watchdog", "--state-dir", str(state)]
        self.supervisor.start(Program(f"watchdog {name}", command, self.directory / f"{name}.watchdog.log", self.environment))

    def start_agent(self, name: str) -> None:
        command = [sys.executable, "-P", "-m", "agent", "agent", "--config", str(self.config_file), "--node", name]
        self.supervisor.start(Program(f"agent {name}", command, self.directory / f"{name}.agent.log", self.environment))

    def set_checks(self, levels: tuple[str, ...]) -> None:
        """Give each member checks at these levels, and make the running agents reload."""
        self._levels = levels
        self._write_file()
        for name in MEMBERS:
            self.supervisor.send_signal(f"agent {name}", signal.SIGHUP)

    def kill_service(self, name: str) -> None:
        """Send SIGKILL to all processes of this member's Postgres at once."""
        self.servers[name].signal_all(signal.SIGKILL)

    def conninfo(self) -> str:
        """Return a libpq connection string that lists all members and selects the primary."""
        ports = ",".join(str(self.servers[name].port) for name in MEMBERS)
        hosts = ",".join("127.0.0.1" for _ in MEMBERS)
        credentials = f"user=plain password={PASSWORDS['plain']} dbname=postgres"
        return f"host={hosts} port={ports} {credentials} connect_timeout=2 target_session_attrs=read-write"

    def crash_reason(self) -> str:
        """Return why an agent or a watchdog keeps exiting, from the last line of its log, or "" if none does."""
        for program in self.supervisor.programs.values():
            if program.restarts >= MAX_EXITS and not self._has_other_watchdog(program):
                return f"The {program.name} keeps exiting ({_message_of(program.last_line) or 'it printed nothing'})"
        return ""

    def _has_other_watchdog(self, program: Program) -> bool:
        """Return whether this is a watchdog that exits because its agent was quicker to start one."""
        kind, name = program.name.split()
        return kind == "watchdog" and is_locked(self.directory / "state" / name / "watchdog.lock")

    async def close_uninterruptibly(self) -> None:
        """Run `close` to completion even if the caller is cancelled, so that a second Ctrl-C leaves nothing behind."""
        closing = asyncio.ensure_future(self.close())
        while not closing.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.shield(closing)

    async def close(self) -> None:
        """Stop all processes and remove all files. Anything that is already gone is ignored.

        The preparation thread cannot be cancelled, so it is awaited first. Otherwise it could start a server after the cleanup.
        """
        self._closing = True
        if self._preparing is not None:
            await asyncio.gather(self._preparing, return_exceptions=True)
        await self.supervisor.close()
        for server in self.servers.values():
            with contextlib.suppress(QuorateError, OSError):
                await in_thread(server.close)
        self._kill_stray_watchdogs()
        shutil.rmtree(self.directory, ignore_errors=True)

    def _kill_stray_watchdogs(self) -> None:
        """Kill the watchdogs that agents started themselves, which outlive them by design. Their pids are in their lock files."""
        for lock in (self.directory / "state").glob("*/watchdog.lock"):
            with contextlib.suppress(OSError, ValueError):
                pid = int(lock.read_text(encoding="ascii").split()[0])
                if str(self.directory).encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
                    os.kill(pid, signal.SIGKILL)


def _message_of(line: str) -> str:
    """Return the text of a log record, or the line itself if it is not one."""
    try:
        record = json.loads(line)
        return str(record.get("reason") or record.get("sentence") or record["event"])
    except ValueError, AttributeError, KeyError:
        return line
