"""Wakes the clients that have missed the end of their connections in a suspension, because the network was down.

The kernel repeats a FIN at doubling intervals, so such a client could wait for minutes beside a primary that serves again. When the stall
is over, their sockets are reset instead, and the clients are tickled in case a reset is lost too. Without the privilege to reset a socket,
its FIN is still repeated.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial

from actions.vip.connections import closing_sockets, connections_of, reset_sockets
from actions.vip.kernel_requests import TIMEOUT_S
from agent.routing.vip_connections import run_for, tickle_in_rounds
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait

LIST_TIMEOUT_S = 0.25
"""The primary waits for the list, because later it could have a new client whose last reply is still on its way."""
MAX_TASKS = 8


class DisconnectedClients:
    """The clients of one server's port."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._tasks: set[asyncio.Task[None]] = set()

    async def wake(self) -> None:
        """List the clients of the server, which must still be suspended, and start to wake them."""
        with contextlib.suppress(OSError):  # includes TimeoutError
            sockets = await asyncio.wait_for(in_thread(closing_sockets, self._port), LIST_TIMEOUT_S)
            if sockets and len(self._tasks) < MAX_TASKS:
                task = asyncio.create_task(_wake(sockets), name=f"wake the clients of port {self._port}")
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        await cancel_and_wait(*self._tasks)


async def _wake(sockets: list[bytes]) -> None:
    with contextlib.suppress(OSError):
        await run_for(TIMEOUT_S, partial(reset_sockets, iter(sockets)))
        by_address = await in_thread(connections_of, sockets)
        await asyncio.gather(*(tickle_in_rounds(address, connections) for address, connections in by_address.items()))
