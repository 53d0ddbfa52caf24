"""Detects split brain by attempting writes on all members continuously and concurrently, over TCP.

A write counts even if no standby acknowledged it (synchronous_commit = local), because a member that accepts it is writable. A member is
writable from the first write that it accepts to the last one before a failure. An overlap is a period in which two members were writable.
"""

import asyncio
import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field

import psycopg

from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import NANOSECONDS

INTERVAL_S = 0.02
TIMEOUT_S = 10.0
"""Generous, because a slow write that counted as a failure would end a span and could hide an overlap."""


@dataclass(slots=True)
class WritableSpans:
    """The periods in which a member accepted every write: [first acknowledged, last acknowledged], in seconds of CLOCK_BOOTTIME."""

    spans: list[list[float]] = field(default_factory=list)
    running: bool = False
    rejections: int = 0
    """The writes that the member refused because it was read-only."""

    def record_write(self, at_s: float) -> None:
        if self.running:
            self.spans[-1][1] = at_s
        else:
            self.spans.append([at_s, at_s])
            self.running = True

    def record_failure(self) -> None:
        self.running = False


class Sampler:
    """Samples until it is stopped. `conninfos` maps each member to a login that may update `quorate_sampler`."""

    def __init__(self, conninfos: Mapping[str, str]) -> None:
        self._conninfos = conninfos
        self._clock = SystemClock()
        self._tasks: list[asyncio.Task[None]] = []
        self.members = {name: WritableSpans() for name in conninfos}
        self.rounds = 0

    def start(self) -> None:
        self._tasks = [asyncio.create_task(self._sample(name)) for name in self._conninfos]

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _sample(self, name: str) -> None:
        connection: psycopg.AsyncConnection[tuple[object, ...]] | None = None
        try:
            while True:
                self.rounds += 1
                try:
                    async with asyncio.timeout(TIMEOUT_S):
                        if connection is None:
                            options = "-c synchronous_commit=local"
                            connection = await psycopg.AsyncConnection.connect(self._conninfos[name], options=options, autocommit=True)
                        await connection.execute("UPDATE quorate_sampler SET n = n + 1")
                    self.members[name].record_write(self._clock.now().boot_ns / NANOSECONDS)
                except psycopg.errors.ReadOnlySqlTransaction:
                    self.members[name].rejections += 1
                    self.members[name].record_failure()  # keep the session: it becomes writable on promotion, and reconnecting is expensive
                except psycopg.Error, TimeoutError, OSError:
                    self.members[name].record_failure()
                    if connection is not None:
                        with contextlib.suppress(psycopg.Error, OSError, TimeoutError):
                            async with asyncio.timeout(TIMEOUT_S):
                                await connection.close()
                        connection = None
                await asyncio.sleep(INTERVAL_S)
        finally:
            if connection is not None:
                with contextlib.suppress(psycopg.Error, OSError):
                    await connection.close()

    def overlap_s(self) -> float:
        """Return the longest time, in seconds, for which two members were writable at once."""
        longest_s = 0.0
        names = sorted(self.members)
        for i, first in enumerate(names):
            for second in names[i + 1 :]:
                for first_span in self.members[first].spans:
                    for second_span in self.members[second].spans:
                        longest_s = max(longest_s, min(first_span[1], second_span[1]) - max(first_span[0], second_span[0]))
        return longest_s

    def wrote(self) -> tuple[str, ...]:
        """Return the members that ever accepted a write, in the order of their first write."""
        first_writes = {name: writable.spans[0][0] for name, writable in self.members.items() if writable.spans}
        return tuple(sorted(first_writes, key=lambda name: first_writes[name]))
