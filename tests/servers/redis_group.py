"""A complete group of Redis servers on loopback for tests: three agents with their watchdogs, ACL users, and a local coordinator.

async with running_redis_group(binary) as group:
    leader = await group.leader()
"""

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import yaml

from actions.instance import Login
from actions.redis.instance import LOOPBACK, Address
from actions.redis.process import recorded_process
from actions.redis.session import connected
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.watchdog.deadline_file import DeadlineFile
from agent.watchdog.process import kill_tree, service_pids
from tests.polling import eventually_async

NAMES = ("r1", "r2", "r3")
USERS = {
    "quorate-admin": "~* &* +@all",
    "quorate": "~quorate:probe +ping +info +config|get +setrange",
    "quorate-replica": "+ping +psync +sync +replconf",
}
PASSWORD = "hunter2"
READY_TIMEOUT_S = 45.0


class RedisGroup:
    """Three members. `settings` are added to each redis.conf, `keys` to the group's configuration, and `sections` to quorate.yaml."""

    def __init__(
        self,
        binary: Path,
        folder: Path,
        settings: Mapping[str, str],
        keys: Mapping[str, object],
        sections: Mapping[str, object] | None = None,
    ) -> None:
        self.folder = folder
        self._binary = binary
        self.supervisor = Supervisor()
        self.ports = {name: free_port() for name in NAMES}
        self.api = {name: f"127.0.0.1:{free_port()}" for name in NAMES}
        self._file = folder / "quorate.yaml"
        (folder / "password").write_text(PASSWORD + "\n")
        (folder / "password").chmod(0o600)
        for name in NAMES:
            self.data_dir(name).mkdir()
            self.config_file(name).write_text(self._redis_conf(name, settings))
        self._file.write_text(yaml.safe_dump({**self._configuration(binary, keys), **(sections or {})}, sort_keys=False))

    def data_dir(self, name: str) -> Path:
        return self.folder / name

    def config_file(self, name: str) -> Path:
        return self.folder / f"{name}.conf"

    def _redis_conf(self, name: str, settings: Mapping[str, str]) -> str:
        users = [f"user {user} on >{PASSWORD} {privileges}" for user, privileges in USERS.items()]
        lines = {
            "bind": "127.0.0.1",
            "port": str(self.ports[name]),
            "dir": str(self.data_dir(name)),
            "unixsocket": str(self.folder / f"{name}.sock"),
            "save": '""',
            "repl-diskless-sync-delay": "0",
            **settings,
        }
        return "\n".join([*(f"{key} {value}" for key, value in lines.items()), *users, ""])

    def _configuration(self, binary: Path, keys: Mapping[str, object]) -> dict[str, object]:
        def login(user: str) -> dict[str, str]:
            return {"user": user, "password_file": str(self.folder / "password")}

        def member(name: str) -> dict[str, object]:
            paths = {"data_dir": self.data_dir(name), "config_file": self.config_file(name), "socket": self.folder / f"{name}.sock"}
            return {"port": self.ports[name], **{key: str(path) for key, path in paths.items()}}

        section = {"bin_dir": str(binary.parent), "control": binary.name, "admin": login("quorate-admin"), "monitor": login("quorate")}
        return {
            "state_dir": str(self.folder / "state"),
            "coordination": {"local": {"path": str(self.folder / "coordination.sqlite")}},
            "nodes": {name: {"api": address} for name, address in self.api.items()},
            "groups": {
                "cache": {
                    "engine": "redis",
                    "members": {name: member(name) for name in NAMES},
                    "lease": {"ttl": "5s", "renew": "400ms", "fence_budget": "300ms"},
                    "redis": {**section, "replication": login("quorate-replica")},
                    **keys,
                }
            },
        }

    def start(self, names: tuple[str, ...] = NAMES) -> None:
        for name in names:
            state = self.folder / "state" / name
            state.mkdir(parents=True, mode=0o700)
            self._supervise(f"watchdog {name}", "watchdog", "--state-dir", str(state))
            self.start_agent(name)

    def start_manually(self, name: str) -> None:
        """Start only the server, with its unchanged configuration, as it ran before quorate was installed."""
        command = [self._binary, str(self.config_file(name)), "--daemonize", "yes"]
        subprocess.run(command, check=True, timeout=240, stdout=subprocess.DEVNULL)

    def start_agent(self, name: str) -> None:
        self._supervise(f"agent {name}", "agent", "--config", str(self._file), "--node", name)

    def end_agent(self, name: str, number: signal.Signals = signal.SIGKILL) -> None:
        """Send a signal to this member's agent, which is not restarted."""
        program = self.supervisor.programs[f"agent {name}"]
        program.should_run = False
        if program.pid is not None:
            os.kill(program.pid, number)

    def _supervise(self, program: str, *args: str) -> None:
        log = self.folder / f"{program.replace(' ', '.')}.log"
        self.supervisor.start(Program(program, [sys.executable, "-m", "agent", *args], log))

    # ------------------------------------------------------------------ clients and observation

    def raw_reply(self, name: str, *command: str) -> str:
        """Send a command as a client and return the start of the raw reply, or an empty string if there is none."""
        packed = "".join(f"${len(part)}\r\n{part}\r\n" for part in command)
        try:
            with socket.create_connection(("127.0.0.1", self.ports[name]), 10) as connection:
                connection.sendall(f"*{len(command)}\r\n{packed}".encode())
                return connection.recv(65536).decode("utf-8", "replace")
        except OSError:
            return ""

    async def ask(self, name: str, *args: str | int) -> object:
        """Run one command as the administrator and return the reply."""
        async with connected(Address(LOOPBACK, self.ports[name], Login("quorate-admin", PASSWORD))) as session:
            return await session.execute(*args)

    async def save(self, name: str) -> None:
        """Write the dump. Redis 8 can still have the child process of a finished synchronisation, and would refuse."""

        async def is_idle() -> bool:
            return "rdb_bgsave_in_progress:0" in str(await self.ask(name, "INFO", "persistence"))

        await eventually_async(is_idle)
        await self.ask(name, "SAVE")

    async def fill(self, name: str, keys: int, save_s: float) -> None:
        """Write `keys` keys, and slow the server down so that saving them takes `save_s` seconds."""
        await self.ask(name, "EVAL", "for i = 1, ARGV[1] do redis.call('SET', i, i) end", 0, keys)
        await self.ask(name, "CONFIG", "SET", "rdb-key-save-delay", int(save_s / keys * 1e6))

    def facts(self, name: str) -> dict[str, str]:
        return dict(line.split(":", 1) for line in self.raw_reply(name, "INFO", "replication").splitlines() if ":" in line)

    def masters(self) -> tuple[str, ...]:
        return tuple(name for name in NAMES if self.facts(name).get("role") == "master")

    async def leader(self, other_than: str = "", within_s: float = READY_TIMEOUT_S) -> str:
        """Wait until exactly one member is master and it is not `other_than`, and return its name."""

        def sole_master() -> str:
            masters = self.masters()
            return masters[0] if len(masters) == 1 and masters[0] != other_than else ""

        try:
            return await eventually_async(sole_master, within_s, "one master")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.logs()}") from None

    async def wait_healthy(self) -> str:
        """Wait until one member is master and the replication links of the others are up, and return the master's name."""

        def sole_master() -> str:
            masters = self.masters()
            up = [name for name in NAMES if self.facts(name).get("master_link_status") == "up"]
            return masters[0] if len(masters) == 1 and len(up) == len(NAMES) - 1 else ""

        try:
            return await eventually_async(sole_master, READY_TIMEOUT_S, "one master with two replicas")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.logs()}") from None

    def kill(self, name: str) -> None:
        """Send SIGKILL to this member's Redis."""
        for pid in service_pids(str(self.data_dir(name)), os.geteuid()):
            with suppress(ProcessLookupError):  # it was already exiting
                os.kill(pid, signal.SIGKILL)

    async def power_cut(self) -> str:
        """Kill all agents and servers at once and return the last leader. On a busy machine it may differ from the first."""
        servers = [pid for name in NAMES for pid in service_pids(str(self.data_dir(name)), os.geteuid())]
        last_leader = await self.leader()
        for name in NAMES:
            self.end_agent(name)
        self._kill_watchdogs()
        for name in NAMES:  # shared memory does not survive a power cut; with its deadline, the leader would keep its lease and hand over
            status = (self.folder / "state" / name).stat()
            Path(DeadlineFile((status.st_dev, status.st_ino)).path).unlink(missing_ok=True)
        for pid in servers:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for name in NAMES:  # in case a server was restarted in the meantime
            self.kill(name)
        return last_leader

    def logs(self) -> str:
        files = sorted(self.folder.glob("*.log"))
        return "\n".join(f"---- {f.name}\n" + "\n".join(f.read_text(errors="replace").splitlines()[-40:]) for f in files)

    async def close(self) -> None:
        await self.supervisor.close()
        for name in NAMES:
            await asyncio.to_thread(kill_tree, str(self.data_dir(name)), os.geteuid(), 5.0, recorded_process(self.data_dir(name)))
        self._kill_watchdogs()

    def _kill_watchdogs(self) -> None:
        """Kill the watchdogs, including those that the agents started, which outlive them by design."""
        for lock in (self.folder / "state").glob("*/watchdog.lock"):
            with suppress(OSError, ValueError):
                pid = int(lock.read_text(encoding="ascii").split()[0])
                if str(self.folder).encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
                    os.kill(pid, signal.SIGKILL)


@asynccontextmanager
async def running_redis_group(
    binary: Path,
    folder: Path,
    settings: Mapping[str, str] | None = None,
    keys: Mapping[str, object] | None = None,
    sections: Mapping[str, object] | None = None,
) -> AsyncIterator[RedisGroup]:
    """Run a healthy group, and stop all of its processes afterwards."""
    group = RedisGroup(binary, folder, settings or {}, keys or {}, sections)
    try:
        group.start()
        await group.wait_healthy()
        yield group
    finally:
        await group.close()
