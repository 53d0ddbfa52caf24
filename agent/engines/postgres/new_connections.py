"""Detect a postmaster that answers no new connection, which the sessions that are already open do not notice.

The test is a request for TLS on the local socket. Postgres answers it right after the fork, before it needs a lock, a login or a free
connection slot, so a busy server passes.
"""

from __future__ import annotations

import asyncio

from actions.instance_process import Process
from actions.postgres.instance import PostgresInstance
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.system.processes import stat_fields
from agent.toolkit.waiting import cancel_and_wait
from checks.network import POSTGRES_SSL_REQUEST

INTERVAL_S = 5.0
UNANSWERED_LIMIT_S = 10.0
ATTEMPT_TIMEOUT_S = 60.0
MAX_POLL_GAP_S = 2.0
"""A longer time between two polls counts only as this much, because the whole host may have been paused."""


class NewConnections:
    """Tests one instance in the background. Only time in which the server answers on an old connection counts against it."""

    def __init__(self, instance: PostgresInstance, clock: Clock) -> None:
        self._socket = instance.socket_dir / f".s.PGSQL.{instance.port}"
        self._clock = clock
        self._attempt: asyncio.Task[None] | None = None
        self._attempted_at: Instant | None = None
        self._polled_at: Instant | None = None
        self._unanswered_s: float | None = None
        """None if the last attempt was answered."""

    def are_unanswered(self, postmaster: Process, *, is_disk_stalled: bool) -> bool:
        """Record a poll that the server has answered, and return whether new connections have got no answer for too long.

        A postmaster that is using the CPU or waiting for a disk is given time, because a restart would not help it.
        """
        now = self._clock.now()
        if self._unanswered_s is not None and self._polled_at is not None:
            is_excused = is_disk_stalled or _is_working(postmaster)
            gap_s = min(MAX_POLL_GAP_S, observer_elapsed_s(self._polled_at, now))
            self._unanswered_s = 0.0 if is_excused else self._unanswered_s + gap_s
        self._polled_at = now
        self._attempted_at = self._attempted_at or now
        if observer_elapsed_s(self._attempted_at, now) >= INTERVAL_S and (self._attempt is None or self._attempt.done()):
            self._attempted_at = now
            self._unanswered_s = self._unanswered_s or 0.0
            self._attempt = asyncio.create_task(self._try())
        return (self._unanswered_s or 0.0) >= UNANSWERED_LIMIT_S

    def note_login(self) -> None:
        """Record that the server has accepted another connection."""
        self._unanswered_s = None

    async def _try(self) -> None:
        try:
            async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
                reader, writer = await asyncio.open_unix_connection(self._socket)
                try:
                    writer.write(POSTGRES_SSL_REQUEST)
                    await reader.read(1)
                finally:
                    writer.transport.abort()
        except FileNotFoundError, PermissionError, ConnectionRefusedError:
            pass  # a fault of the socket file says nothing about clients on the network
        except OSError:  # it has timed out, or the queue of the socket is full
            return
        self._unanswered_s = None

    async def close(self) -> None:
        await cancel_and_wait(self._attempt)


def _is_working(process: Process) -> bool:
    try:
        return stat_fields(process.pid)[0] in (b"R", b"D")
    except OSError:
        return True
