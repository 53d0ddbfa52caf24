"""Load a snapshot into a second Redis server, which is read-only and has no TCP port, and turn it into files that a member can load."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections.abc import Callable
from pathlib import Path

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES, require_space
from actions.memory import require_memory
from actions.redis import files, programs
from actions.redis.instance import Address
from actions.redis.persistence import read_persistence
from actions.redis.restic import FILE_NAME, Restic
from actions.redis.session import RedisRefused, connected
from actions.redis.snapshots import Snapshot
from actions.relocation import delete, move
from agent.toolkit.system.program import Tail
from agent.toolkit.text import clean, size_text
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait

POLL_S = 0.05
LIFETIME_S = 3 * 86400.0
STALL_TIMEOUT_S = 3600.0
MAX_SOCKET_BYTES = 107
FINISHED_COPIES = 3
"""The number of copies on disk during `finish`: the snapshot, the dump file that replaces it, and the append-only file."""
SETTINGS = (
    "port 0",
    "unixsocketperm 700",
    'save ""',
    "appendonly no",  # with yes, Redis would ignore the snapshot and start empty
    "min-replicas-to-write 1",  # rejects every write
    "oom-score-adj absolute",
    "oom-score-adj-values 1000 1000 1000",  # if memory runs out, the kernel kills this server and not the member's
)

Progress = Callable[[str, float | None], None]


class Stage:
    """One staged copy. All its state is in `directory`, so another process can continue with it. Methods raise ActionError."""

    def __init__(self, restic: Restic, directory: Path) -> None:
        self._restic = restic
        self._instance = restic.instance
        self.directory = directory
        self.socket = directory / "redis.sock"
        self.finished_dir = directory / "finished"
        """Exists after `finish`, with the files for the member's data directory."""
        self._data_dir = directory / "data"
        self._output = Tail(programs.OUTPUT_BYTES)
        self._server: asyncio.Task[int] | None = None

    async def fetch(self, number: int, snapshot: Snapshot, progress: Progress, *, copies: int, reserve_bytes: int = RESERVE_BYTES) -> None:
        """Fetch a snapshot into an empty stage. The disk must have space for `copies` times its size."""
        if len(os.fsencode(self.socket)) > MAX_SOCKET_BYTES:
            raise ActionError(f"the path {self.socket} is too long for a socket; use a shorter directory")
        await self.discard()
        await in_thread(require_space, self.directory.parent, copies * snapshot.size_bytes + reserve_bytes, "the restored copy")
        await in_thread(require_memory, snapshot.memory_bytes + snapshot.memory_bytes // 5, "a second Redis server")
        for directory in (self.directory, self._data_dir):
            await in_thread(programs.make_private_directory, self._instance, directory)
        progress(f"fetching snapshot {snapshot.label} ({size_text(snapshot.size_bytes)}) from repository {number}", None)
        await self._restic.fetch(number, snapshot, self._data_dir)
        dump_name = (await in_thread(read_persistence, self._instance)).dump_name
        await in_thread((self._data_dir / FILE_NAME).rename, self._data_dir / dump_name)

    async def load(self, snapshot: Snapshot, progress: Progress) -> int:
        """Start the server unless it is running, and compare the number of keys. Returns how many of them have expired."""
        if self._server is None or self._server.done():
            command = (self._instance.program, str(await in_thread(self._configure)))
            self._output = Tail(programs.OUTPUT_BYTES)
            self._server = asyncio.create_task(programs.run(self._instance, command, LIFETIME_S, self._output), name="staged Redis")

        def is_loaded(info: dict[str, str]) -> bool:
            if info["loading"] != "0":
                progress("loading the snapshot", float(info["loading_loaded_perc"]) / 100)
            return info["loading"] == "0"

        info = await self._wait(is_loaded, "load the snapshot")
        loaded = int(info["rdb_last_load_keys_loaded"])
        expired = int(info["rdb_last_load_keys_expired"])
        if loaded + expired != snapshot.keys:
            raise ActionError(f"snapshot {snapshot.label} has {loaded + expired} keys, but had {snapshot.keys} when it was taken")
        return expired

    async def finish(self, snapshot: Snapshot, progress: Progress) -> None:
        """Make the server write the files that the member's configuration expects, and stop it."""
        if await in_thread(self.finished_dir.exists):
            return
        await self.load(snapshot, progress)
        progress("writing the data files", None)
        if (await in_thread(read_persistence, self._instance)).is_append_only:
            await self._command("CONFIG", "SET", "appendonly", "yes")
            await self._wait(_has_rewritten, "write its append-only file")
        await self._command("SAVE")  # under a replication ID that no member has
        await self.stop()
        await in_thread(move, self._data_dir, self.finished_dir)

    async def stop(self) -> None:
        server = self._server
        self._server = None
        await cancel_and_wait(server)

    async def discard(self) -> None:
        await self.stop()
        await in_thread(delete, self.directory)

    def _configure(self) -> Path:
        path_settings = (
            f"{name} {json.dumps(str(path), ensure_ascii=False)}" for name, path in (("dir", self._data_dir), ("unixsocket", self.socket))
        )
        path = self.directory / "redis.conf"
        files.replace(path, "\n".join((*SETTINGS, *path_settings, *read_persistence(self._instance).lines, "")), durable=False)
        return path

    async def _command(self, *args: str) -> None:
        try:
            async with asyncio.timeout(STALL_TIMEOUT_S), connected(Address("", 0, socket=self.socket)) as session:
                await session.execute(*args)
        except RedisRefused as error:
            raise ActionError(f"{error} ({self._last_warnings()})") from None
        except TimeoutError:
            raise ActionError(f"the restored copy did not complete {args[0]} within {STALL_TIMEOUT_S:g} s") from None

    async def _wait(self, condition: Callable[[dict[str, str]], bool], goal: str) -> dict[str, str]:
        assert self._server is not None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STALL_TIMEOUT_S):
                while not (await asyncio.wait({self._server}, timeout=POLL_S))[0]:
                    try:
                        async with connected(Address("", 0, socket=self.socket)) as session:
                            info = await session.info()
                    except ActionError:
                        continue
                    if info.get("aof_last_bgrewrite_status") == "err":
                        raise ActionError(f"the restored copy failed to {goal}: {self._last_warnings()}")
                    if condition(info):
                        return info
                raise ActionError(f"the restored copy failed to {goal} (exit code {self._server.result()}): {self._last_warnings()}")
        raise ActionError(f"the restored copy did not {goal} within {STALL_TIMEOUT_S:g} s")

    def _last_warnings(self) -> str:
        """Return the last warnings in the server's log."""
        warnings = [line.partition(" # ")[2] for line in self._output.text.splitlines() if " # " in line]
        return clean("; ".join(warnings[-2:]) or programs.last_line(self._output), 300)


def _has_rewritten(info: dict[str, str]) -> bool:
    return (info["aof_enabled"], info["aof_rewrite_in_progress"], info["aof_rewrite_scheduled"]) == ("1", "0", "0")
