"""The client itself. It makes one attempt at a time, reconnects after any error, and never sends a write twice."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Protocol

from actions.base import ActionError
from actions.workload.ledger import Ledger
from agent.toolkit.clock import Clock
from agent.toolkit.instant import NANOSECONDS
from agent.toolkit.text import clean, reason_of

TIMEOUT_S = 5.0
MIN_TIMEOUT_S = 0.2
MAX_DOUBLINGS = 10
READ_BACK_TIMEOUT_S = 30.0


class Connection(Protocol):
    """A connection to a server that accepts writes. Methods raise ActionError or OSError, and end when they are cancelled."""

    async def reset(self) -> None:
        """Create the table or key for the writes if it is missing, and empty it."""

    async def write(self, number: int) -> None:
        """Return once the server has acknowledged the write."""

    async def stored(self) -> set[int] | None:
        """Return the numbers that the server has, or None if it does not store them."""


class Server(Protocol):
    """One address at which the primary may be found."""

    @property
    def name(self) -> str:
        """The server's name in messages. It contains no secret."""

    def connect(self) -> contextlib.AbstractAsyncContextManager[Connection]:
        """Resolve the name and connect, without blocking. Raises ActionError or OSError, also if the server is a standby."""


class Writer:
    """Writes to whichever of the servers accepts writes."""

    def __init__(self, servers: Sequence[Server], interval_s: float, clock: Clock) -> None:
        self.ledger = Ledger()
        self.interval_s = interval_s
        self.connect_timeout_s = self.write_timeout_s = TIMEOUT_S
        self._servers = servers
        self._clock = clock
        self._slowest_connect_s = self._slowest_write_s = 0.0
        self._number = self._abandoned_writes = 0

    def now_s(self) -> float:
        """Return the time in seconds of CLOCK_BOOTTIME, as in the agents' events."""
        return self._clock.now().boot_ns / NANOSECONDS

    def shorten_timeouts(self) -> None:
        """Set the timeouts to four times the slowest response so far, because waiting for a dead server adds to the measured outage."""
        self.connect_timeout_s = min(max(MIN_TIMEOUT_S, 4 * self._slowest_connect_s), TIMEOUT_S)
        self.write_timeout_s = min(max(MIN_TIMEOUT_S, 4 * self._slowest_write_s), TIMEOUT_S)

    async def run(self) -> None:
        """Send writes at a fixed interval until cancelled, and reconnect after each error.

        No extra writes are sent to catch up after a delay.
        """
        while True:
            # A new primary may need longer for a login. A tenth of the outage so far is also the most that this adds to it.
            outage_s = self.now_s() - self.ledger.last_s if self.ledger.acknowledged else 0.0
            timeout_s = max(self.connect_timeout_s, min(outage_s / 10, TIMEOUT_S))
            try:
                async with self._connected(timeout_s) as (name, connection):
                    await self._keep_writing(name, connection)
            except ActionError as error:
                self.ledger.failures += 1
                self.ledger.last_error = str(error)
            await asyncio.sleep(self.interval_s)

    async def _keep_writing(self, name: str, connection: Connection) -> None:
        """Write until an error occurs. The timeout doubles with each consecutive write that is abandoned.

        A commit that waits for a standby keeps its Postgres backend after the client has left, so a fixed timeout would use up all
        connections during a long stall. Waiting longer adds nothing to the outage, because the commit returns when the stall ends.
        """
        due_s = self.now_s()
        while True:
            self._number += 1
            sent_s = self.now_s()
            async with _request_deadline(name, self.write_timeout_s * 2 ** min(self._abandoned_writes, MAX_DOUBLINGS)):
                try:
                    await connection.write(self._number)
                except asyncio.CancelledError:
                    self._abandoned_writes += 1
                    raise
            self._abandoned_writes = 0
            now_s = self.ledger.acknowledged[self._number] = self.now_s()
            self._slowest_write_s = max(self._slowest_write_s, now_s - sent_s)
            due_s = max(due_s + self.interval_s, now_s)
            await asyncio.sleep(due_s - now_s)

    async def reset(self) -> None:
        """Remove all writes from the server. Raises ActionError."""
        async with self._connected(TIMEOUT_S) as (name, connection), _request_deadline(name, TIMEOUT_S):
            await connection.reset()

    async def missing(self) -> tuple[int, ...] | None:
        """Return the acknowledged writes that the current primary lacks, or None if the service stores nothing. Raises ActionError."""
        acknowledged = set(self.ledger.acknowledged)  # the query may not see what is written from now on
        async with self._connected(TIMEOUT_S) as (name, connection), _request_deadline(name, READ_BACK_TIMEOUT_S):
            stored = await connection.stored()
        return None if stored is None else tuple(sorted(acknowledged - stored))

    @contextlib.asynccontextmanager
    async def _connected(self, timeout_s: float) -> AsyncIterator[tuple[str, Connection]]:
        errors = []
        for server in self._servers:
            started_s = self.now_s()
            async with contextlib.AsyncExitStack() as stack:
                try:
                    async with _request_deadline(server.name, timeout_s):
                        connection = await stack.enter_async_context(server.connect())
                except ActionError as error:
                    errors.append(str(error))
                    continue
                self._slowest_connect_s = max(self._slowest_connect_s, self.now_s() - started_s)
                yield server.name, connection
                return
        raise ActionError(clean("; ".join(errors), 600))


@contextlib.asynccontextmanager
async def _request_deadline(name: str, timeout_s: float) -> AsyncIterator[None]:
    """Set a deadline, and turn every failure into an ActionError that names the server."""
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:
        raise ActionError(f"{name}: no response within {timeout_s:.1f} s") from None
    except OSError as error:
        raise ActionError(f"{name}: {reason_of(error)}") from None
    except ActionError as error:
        raise ActionError(f"{name}: {clean(str(error))}") from None
