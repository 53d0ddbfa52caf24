"""The check worker: runs checks when the agent requests it. Schedules and verdicts stay in the agent, so a restart loses neither.

Keep the imports of this module small. They count towards the memory of every worker.
"""

from __future__ import annotations

import asyncio
import gc
import json
import os
import pickle
import socket
import sys
import threading
import traceback
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any, NoReturn

from agent.monitoring.probing import Outcome, Prober, error_outcome
from agent.monitoring.worker.protocol import LENGTH, Drop, Reply, Run, encode_reply, reply_of
from agent.monitoring.worker.supervisor import BLOCKED_S, EXIT_OUT_OF_MEMORY, LOAD_TIMEOUT_S, MAX_THREADS, Activity
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.instant import NANOSECONDS
from agent.toolkit.security.masked_output import masked_output
from agent.toolkit.security.masking import mask, remember, secrets_in_variables
from agent.toolkit.system.memory import tune_allocator
from agent.toolkit.waiting import wait_for_future
from checks.base import Result, Status
from checks.findings import Cause
lazy from agent.configuration.loader import load

TICK_S = 0.05
"""While a check runs, a timer measures how late the event loop is."""
BEAT_S = 0.25
THREAD_STACK_BYTES = 2 << 20
"""Thread stacks count towards the memory limit."""
CLOSE_TIMEOUT_S = 0.5
BATCH_WAIT_S = 0.1
"""For up to this long, batched runs wait for one another, so that they reuse connections and do not inflate their latencies."""
MAX_BATCH = 20
"""If this many runs are in progress, new batched runs do not wait."""
GC_AFTER_OBJECTS = 10_000
"""At Python's default of 700, most collections find only the objects of runs in progress."""


def work(mode: str, descriptor: int, activity: Activity) -> NoReturn:
    """In mode `run`, serve the agent on the socket `descriptor`. In mode `validate`, write the problems of a configuration to it."""
    tune_allocator()
    threading.stack_size(THREAD_STACK_BYTES)
    os.set_inheritable(descriptor, False)  # noqa: FBT003 - positional only
    try:
        if mode == "validate":
            _validate(descriptor)
        else:
            with masked_output():  # the agent logs this output, but does not know the secrets that only the worker has read
                _serve(descriptor, activity)
    except BaseException:  # noqa: BLE001 - includes sys.exit() in a plugin
        sys.stderr.write(mask(traceback.format_exc()))
        os._exit(1)  # a normal exit would run other checks' code and wait for their threads
    os._exit(0)


def _validate(output: int) -> None:
    """Load a configuration file with its plugins, and write the list of its problems."""
    problems: tuple[str, ...] = ()
    try:
        load(*pickle.load(sys.stdin.buffer))  # noqa: S301 - from the agent
    except ConfigurationError as error:
        problems = error.problems
    with open(output, "w", encoding="ascii") as file:
        json.dump(problems[:50], file)


def _serve(channel: int, activity: Activity) -> None:
    remember("environment", secrets_in_variables(os.environ))
    sys.setswitchinterval(0.001)
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    loop.set_default_executor(ThreadPoolExecutor(MAX_THREADS))  # hung calls end the worker before they can starve other checks
    reader, writer = loop.run_until_complete(asyncio.open_unix_connection(sock=socket.socket(fileno=channel)))
    gc.freeze()
    gc.set_threshold(GC_AFTER_OBJECTS)
    loop.run_until_complete(_Worker(activity, writer).serve(reader))


@dataclass(slots=True)
class _Entry:
    factory: bytes
    prober: Prober | None = None
    run: asyncio.Task[None] | None = None


class _Worker:
    def __init__(self, activity: Activity, writer: asyncio.StreamWriter) -> None:
        self._writer = writer
        self._replies: list[bytes] = []
        self._last_batched: asyncio.Task[None] | None = None
        self._activity = activity
        self._may_block_s = BLOCKED_S
        self._clock = SystemClock()
        self._entries: dict[int, _Entry] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._tick_due_s: float | None = None
        self._lag_s = 0.0

    async def serve(self, reader: asyncio.StreamReader) -> None:
        """Handle requests until the agent closes the connection."""
        self._keep_beating()
        while True:
            try:
                (length,) = LENGTH.unpack(await reader.readexactly(LENGTH.size))
                request: Run | Drop = pickle.loads(await reader.readexactly(length))  # noqa: S301 - from the agent
            except asyncio.IncompleteReadError, ConnectionError:
                break
            if isinstance(request, Drop):
                self._drop(request.check_id)
                continue
            if request.factory is not None:
                self._entries[request.check_id] = _Entry(request.factory)
            entry = self._entries[request.check_id]
            predecessor = self._last_batched if request.is_batched and len(self._tasks) < MAX_BATCH else None
            entry.run = self._start(self._run_and_reply(entry, request, predecessor))
            if request.is_batched:
                self._last_batched = entry.run
            if self._tick_due_s is None:
                self._tick()
        for check_id in tuple(self._entries):
            self._drop(check_id)
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=CLOSE_TIMEOUT_S)

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not self._tasks:
            self._may_block_s = BLOCKED_S
        self._beat()

    def _beat(self) -> None:
        self._activity.beat(self._may_block_s, is_busy=bool(self._tasks))

    def _keep_beating(self) -> None:
        self._beat()
        asyncio.get_running_loop().call_later(BEAT_S, self._keep_beating)

    def _now_s(self) -> float:
        return self._clock.now().boot_ns / NANOSECONDS

    def _drop(self, check_id: int) -> None:
        entry = self._entries.pop(check_id)
        if entry.run is not None:
            entry.run.cancel()
        if entry.prober is not None:
            entry.prober.cancel()
            self._start(_close(entry.prober))

    def _flush(self) -> None:
        if self._replies:
            self._writer.write(b"".join(self._replies))
            self._replies.clear()

    def _tick(self) -> None:
        self._flush()
        now_s = self._now_s()
        if self._tick_due_s is not None:
            late_s = now_s - self._tick_due_s
            self._lag_s += late_s if late_s > TICK_S / 2 else 0.0
        self._tick_due_s = now_s + TICK_S if self._tasks else None
        if self._tasks:
            asyncio.get_running_loop().call_later(TICK_S, self._tick)

    def _total_lag_s(self) -> float:
        """Return the event loop's accumulated delay, including that of a tick which is overdue now."""
        overdue_s = 0.0 if self._tick_due_s is None else self._now_s() - self._tick_due_s
        return self._lag_s + max(0.0, overdue_s)

    async def _run_and_reply(self, entry: _Entry, request: Run, predecessor: asyncio.Task[None] | None) -> None:
        if predecessor is not None:
            await wait_for_future(predecessor, BATCH_WAIT_S)
        try:
            reply = await self._run(entry, request)
        except MemoryError:
            os._exit(EXIT_OUT_OF_MEMORY)
        except ConfigurationError as error:
            invalid = Result(Status.UNKNOWN, f"invalid configuration: {'; '.join(error.problems)}", causes=(Cause.CONFIGURATION_ERROR,))
            reply = reply_of(request.check_id, Outcome(invalid), "")
        except Exception as error:  # noqa: BLE001 - from a plugin's constructor or facts
            reply = reply_of(request.check_id, error_outcome(error), "")
        self._replies.append(encode_reply(reply))
        if not request.is_batched:  # the next tick sends the replies of a batch together
            self._flush()

    async def _run(self, entry: _Entry, request: Run) -> Reply:
        self._may_block_s = max(self._may_block_s, request.may_block_s)
        if entry.prober is None:
            self._activity.beat(LOAD_TIMEOUT_S, is_busy=True, is_loading=True)
            entry.prober = Prober(pickle.loads(entry.factory)())  # noqa: S301 - from the agent
            self._beat()
            await asyncio.sleep(0)  # other new checks load before this one's timeout starts
        self._beat()
        started_s = self._now_s()
        lag_s = self._total_lag_s()
        outcome = await entry.prober.run(request.timeout_s)
        if outcome.out_of_memory:
            raise MemoryError
        was_delayed = self._total_lag_s() - lag_s > max(TICK_S / 2, (self._now_s() - started_s) / 10)
        reply = reply_of(request.check_id, outcome, entry.prober.check.part)
        return replace(reply, was_delayed=True) if was_delayed else reply


async def _close(prober: Prober) -> None:
    try:
        async with asyncio.timeout(CLOSE_TIMEOUT_S):
            await prober.check.close()
    except Exception as error:  # noqa: BLE001 - the agent logs the worker's output
        sys.stderr.write(f"closing a {prober.check.kind} check failed with {type(error).__name__}\n")
