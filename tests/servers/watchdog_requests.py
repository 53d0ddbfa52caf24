"""A watchdog for one test, and the requests that only tests make, sent over the agent's connection to it."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

from agent.group.fences.watchdog_client import WatchdogClient
from agent.toolkit.clock import SystemClock
from agent.watchdog import protocol
from tests.polling import eventually_async

TIMEOUT_S = 2.0


def kill_watchdog(state_dir: Path) -> None:
    with contextlib.suppress(OSError, ValueError):
        pid = int((state_dir / protocol.LOCK_FILE).read_text())
        if str(state_dir).encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
            os.kill(pid, signal.SIGKILL)


@contextlib.asynccontextmanager
async def spawned_watchdog(state_dir: Path) -> AsyncIterator[WatchdogClient]:
    connection = WatchdogClient(state_dir, SystemClock())
    await connection.connect(spawn=True)
    try:
        yield connection
    finally:
        await connection.close()
        kill_watchdog(state_dir)
        await eventually_async(lambda: asyncio.to_thread(lambda: not connection._reap()), what="its process is gone")


async def reports_of(client: WatchdogClient) -> tuple[protocol.GroupReport, ...]:
    """Return the reports of all groups that the watchdog guards."""
    return (await client._request(protocol.Status(), protocol.Report, TIMEOUT_S)).groups


async def fence_now(client: WatchdogClient, group: str) -> protocol.Fenced:
    """Kill the service now. The reply comes when it is proven dead, or after its fence_budget."""
    return await client._request(protocol.FenceNow(group), protocol.Fenced, TIMEOUT_S)
