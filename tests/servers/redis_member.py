"""A test's Redis server as the actions see it: a redis.conf, its settings, and a guard that records the steps. The actions start it.

with RedisMember(binary, "n1") as n1:
    await n1.do(Start(n1.instance))
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Self, TypeVar

import pytest

from actions.base import ActionError, Guard
from actions.redis import files
from actions.redis.action import RedisAction
from actions.redis.demotion import Demote
from actions.redis.instance import LOOPBACK, NO_UPSTREAM, Address, RedisInstance, Upstream
from actions.redis.lifecycle import Fence, Seal, Stop
from actions.redis.process import processes_of, recorded_process
from actions.redis.replication import Copy, Follow, Promote, StopReceiving
from actions.redis.session import connected
from agent.demo.throwaway_postgres import free_port
from agent.watchdog.process import kill_tree
from tests.polling import eventually_async

ResultT = TypeVar("ResultT")
ON_BOTH = pytest.mark.parametrize("redis_binary", ["Redis", pytest.param("Valkey", marks=pytest.mark.extended)], indirect=True)
"""Runs a test on both Redis and Valkey. Use it where the two differ, or where a difference would be most costly."""


class RedisMember:
    """One instance with everything an action needs."""

    def __init__(self, binary: Path, node: str, settings: Mapping[str, str] | None = None) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix=f"q-redis-{node}-"))
        self.port = free_port()
        self.steps: list[str] = []
        data_dir = self.folder / "data"
        config_file = self.folder / "redis.conf"
        data_dir.mkdir()
        defaults = {"bind": LOOPBACK, "port": self.port, "dir": data_dir, "unixsocket": self.folder / "sock", "save": '""'}
        lines = {**defaults, "repl-diskless-sync-delay": 0, **(settings or {})}
        config_file.write_text("".join(f"{name} {value}\n" for name, value in lines.items()))
        local = Address(LOOPBACK, self.port, socket=self.folder / "sock")
        self.instance = RedisInstance(
            node=node,
            data_dir=data_dir,
            log_file=self.folder / "log",
            config_file=config_file,
            local=local,
            program=str(binary),
            start_timeout_s=20.0,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    @property
    def upstream(self) -> Upstream:
        return Upstream(self.instance.node, LOOPBACK, self.port)

    @property
    def guard(self) -> Guard:
        return Guard(permit=lambda: None, step=self._record_step)

    async def _record_step(self, step: str) -> None:
        self.steps.append(step)

    async def do[ResultT](self, action: RedisAction[ResultT]) -> ResultT:
        """Apply the action, assert that the server is in the resulting state, and return the action's result."""
        result = await action.apply(self.guard)
        assert await self.is_done(action)
        return result

    async def is_done[ResultT](self, action: RedisAction[ResultT]) -> bool:
        """Return whether the action's target state is reached, judged by INFO, processes and files."""
        is_sealed = files.is_sealed(self.instance.config_file)
        match action:
            case Stop() | Fence():
                return processes_of(self.instance.data_dir) == ()
            case Seal():
                return is_sealed
        if not processes_of(self.instance.data_dir):
            return False
        info = await self.info()
        upstream = (info.get("master_host"), int(info.get("master_port", 0)))
        match action:
            case Follow():
                is_copying = info.get("master_sync_read_bytes", "0") != "0" or info["loading"] != "0"
                is_replicating = info["master_link_status"] == "up" or (is_copying and not isinstance(action, Copy))
                return upstream == action.upstream[1:] and is_replicating
            case StopReceiving() | Demote():
                return upstream == NO_UPSTREAM
            case Promote():
                return info["role"] == "master" and is_sealed
        return info["role"] == "slave" and info["loading"] == "0"

    async def ask(self, *args: str | int) -> object:
        async with connected(self.instance.local) as session:
            return await session.execute(*args)

    async def info(self) -> dict[str, str]:
        async with connected(self.instance.local) as session:
            return await session.info()

    async def wait_for_info(self, **facts: str) -> None:
        """Wait until INFO reports all of these values."""

        async def matches() -> bool:
            with suppress(ActionError):  # a server that is starting does not accept connections yet
                return facts.items() <= (await self.info()).items()
            return False

        await eventually_async(matches, 15, f"{self.instance.node}: {facts}")

    def start_manually(self) -> None:
        """Start the server with its configuration file and without quorate, as systemd, Docker or an operator would."""
        command = [self.instance.program, str(self.instance.config_file), "--daemonize", "yes"]
        subprocess.run(command, check=True, timeout=240, stdout=subprocess.DEVNULL)

    def kill(self) -> None:
        kill_tree(str(self.instance.data_dir), os.geteuid(), 5.0, recorded_process(self.instance.data_dir))
