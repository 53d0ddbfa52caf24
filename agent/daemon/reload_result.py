"""The result of an agent's last start or reload, in its state directory, and the request for a reload that waits for it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter
from pydantic_core import to_json

from agent.toolkit.errors import QuorateError
from agent.toolkit.files import StorageError, is_locked, replace_file
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread

FILE_NAME = "reload.json"
WRITE_TIMEOUT_S = 2.0
WAIT_TIMEOUT_S = 75.0
"""How long to wait for the result. It is longer than the agent may take to read its file, and shorter than systemd's reload timeout."""


@dataclass(frozen=True, slots=True)
class ReloadResult:
    """The result of a start or reload. The configuration is in effect if `problems` is empty."""

    began_wall_s: float
    problems: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    """What the node's servers use now, according to new sessions."""
    unfinished: tuple[str, ...] = ()
    """What could not be cleaned up of a group that the file no longer has."""


async def write_result(state_dir: Path, result: ReloadResult) -> None:
    """Write the result, ignoring disk errors. The waiting command then reports that the outcome is unknown."""
    with contextlib.suppress(StorageError, TimeoutError):
        async with asyncio.timeout(WRITE_TIMEOUT_S):
            await in_thread(lambda: replace_file(state_dir / FILE_NAME, to_json(result), durable=False))


async def request_reload(state_dir: Path, now_wall_s: float) -> ReloadResult | None:
    """Signal the agent that uses `state_dir` to reload, and return its result, or None if it reports none in time.

    Raise QuorateError if the agent cannot be signalled.
    """
    previous = _read_result(state_dir)
    _signal_agent(state_dir / "agent.lock")
    async for _ in Polling(WAIT_TIMEOUT_S):
        result = _read_result(state_dir)
        if result is not None and result != previous and result.began_wall_s >= now_wall_s:
            return result
    return None


def _read_result(state_dir: Path) -> ReloadResult | None:
    try:
        return TypeAdapter(ReloadResult).validate_json((state_dir / FILE_NAME).read_bytes())
    except OSError, ValueError:
        return None


def _signal_agent(lock: Path) -> None:
    try:
        pid = int(lock.read_bytes())
        # The pid of an agent in a container may belong to another process here.
        if is_locked(lock) and b"agent" in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"):
            os.kill(pid, signal.SIGHUP)
            return
    except PermissionError:
        raise QuorateError("cannot signal the agent: permission denied. Run this command as the agent's user") from None
    except OSError, ValueError:
        pass
    raise QuorateError(f"no agent is running here with the state directory {lock.parent}. Start or restart it")
