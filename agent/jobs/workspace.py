"""What a job leaves on this node: processes, temporary directories and open resources.

Child processes survive a restart of the agent, so they and the directories are recorded in `state_dir/NODE/jobs/ID.json`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
from dataclasses import dataclass, replace
from pathlib import Path

import structlog

from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.files import make_private_dir, replace_file
from agent.toolkit.polling import Polling
from agent.toolkit.system.processes import ProcessIdentity, current_process, has_exited, process_identity
from agent.toolkit.threads import in_thread

log = structlog.get_logger()

NICENESS = 10
"""The nice value of a job's processes. Linux also derives their I/O priority from it."""
CLOSE_TIMEOUT_S = 30.0
DELETE_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class Leftovers:
    """The content of the workspace file: the processes and directories to clean up."""

    processes: tuple[ProcessIdentity, ...] = ()
    directories: tuple[str, ...] = ()


class Workspace:
    """One job's processes, directories and resources on this node."""

    def __init__(self, path: Path, leftovers: Leftovers | None = None) -> None:
        self.resources = contextlib.AsyncExitStack()
        self.local: dict[str, object] = {}
        self._path = path
        self._leftovers = leftovers or Leftovers()
        self._save_lock = asyncio.Lock()

    async def scratch_dir(self, parent: Path) -> Path:
        directory = parent / f"quorate-job-{self._path.stem}"
        if str(directory) not in self._leftovers.directories:
            await self._save(replace(self._leftovers, directories=(*self._leftovers.directories, str(directory))))
        return directory

    async def adopt(self, pid: int) -> None:
        try:
            process = process_identity(pid)
        except OSError:
            return
        with contextlib.suppress(OSError):
            os.setpriority(os.PRIO_PGRP, pid, NICENESS)
        await self._save(replace(self._leftovers, processes=(*self._running_processes(), process)))

    async def _save(self, leftovers: Leftovers) -> None:
        def write() -> None:
            make_private_dir(self._path.parent)
            replace_file(self._path, dumps(self._leftovers), durable=bool(self._leftovers.directories))

        self._leftovers = leftovers
        async with self._save_lock:
            await in_thread(write)

    def _running_processes(self) -> list[ProcessIdentity]:
        own_process = current_process()
        return [
            process
            for process in self._leftovers.processes
            if process.namespace == own_process.namespace and not has_exited(process, own_process)
        ]

    def kill_processes(self) -> None:
        for process in self._running_processes():
            for kill in (os.killpg, os.kill):
                with contextlib.suppress(OSError):
                    kill(process.pid, signal.SIGKILL)

    async def stop(self, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
        """Close the resources and kill the processes. The directories stay, for a job that continues."""
        try:
            async with asyncio.timeout(timeout_s):
                await self.resources.aclose()
        except Exception as error:  # noqa: BLE001 - whatever a kind's cleanup raises, the rest must go on
            log.warning("job.cleanup_failed", job=self._path.stem, reason=repr(error))
        finally:
            self.kill_processes()

    async def remove(self) -> None:
        """Stop the workspace and delete its directories, after the job has ended."""
        await self.stop()
        for directory in map(Path, self._leftovers.directories):
            async for _ in Polling(DELETE_TIMEOUT_S, 1.0):  # a killed process may still be writing
                await in_thread(shutil.rmtree, directory, ignore_errors=True)
                if not await in_thread(os.path.lexists, directory):
                    break
            else:
                log.warning("job.cleanup_failed", job=self._path.stem, reason=f"cannot delete {directory}. Delete it manually")
        with contextlib.suppress(OSError):
            await in_thread(self._path.unlink)


def recover_workspaces(directory: Path) -> dict[str, Workspace]:
    """Return the workspaces of a previous agent process by job ID, after killing their processes. This function blocks."""
    workspaces = {}
    for path in directory.glob("*.json"):
        try:
            leftovers = loads(Leftovers, path.read_bytes())
        except OSError, CodecError:
            leftovers = Leftovers()
        workspaces[path.stem] = Workspace(path, leftovers)
        workspaces[path.stem].kill_processes()
    return workspaces
