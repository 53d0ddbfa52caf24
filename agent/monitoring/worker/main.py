"""The check worker: runs checks when the agent requests it. Schedules and verdicts stay in the agent, so a restart loses neither.

Keep the imports of this module small. They count towards the memory of every worker.
"""

from __future__ import annotations

import asyncio
import contextvars
import faulthandler
import gc
import json
import os
import pickle
import socket
import sys
import traceback
from collections.abc import Coroutine
from dataclasses import dataclass, replace
from typing import Any, NoReturn

from agent.monitoring.probing import Outcome, Prober, error_outcome
from agent.monitoring.worker.activity import ExitReason
from agent.monitoring.worker.confinement import DUMP_STACKS, confine
from agent.monitoring.worker.protocol import LENGTH, Drop, Reply, Run, encode_reply, reply_of
from agent.monitoring.worker.tracking import OWNER, Tracker, Usage
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.masked_output import masked_output
from agent.toolkit.masking import mask, remember, secrets_in_variables
from agent.toolkit.waiting import wait_for_future
from checks.base import Result, Status
from checks.findings import Cause

TICK_S = 0.05
"""While a check runs, a timer shows the agent that the event loop is alive and measures how late the loop is."""
SPINNING_S = 0.5
"""A plugin that uses less CPU time than this is not considered to be spinning."""
CLOSE_TIMEOUT_S = 0.5
BATCH_WAIT_S = 0.1
"""For up to this long, batched runs wait for one another, so that they reuse connections and do not inflate their latencies."""
MAX_BATCH = 20
"""If this many runs are in progress, new batched runs do not wait."""
GC_AFTER_OBJECTS = 10_000
"""At Python's default of 700, most collections find only the objects of runs in progress."""


def main(arguments: list[str]) -> NoReturn:
    """Run `check-worker AGENT_PID run SOCKET_FD ACTIVITY_FD` or `check-worker AGENT_PID validate OUTPUT_FD`."""
    confine(int(arguments[0]))
    descriptors = [int(number) for number in arguments[2:]]
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)  # noqa: FBT003 - positional only
    try:
        if arguments[1] == "validate":
            _validate(*descriptors)
        else:
            with masked_output():  # the agent logs this output, but does not know the secrets that only the worker has read
                _serve(*descriptors)
    except BaseException:  # noqa: BLE001 - includes sys.exit() in a plugin
        sys.stderr.write(mask(traceback.format_exc()))
        os._exit(1)  # a normal exit would run other checks' code and wait for their threads
    os._exit(0)


def _validate(output: int) -> None:
    """Load a configuration file with its plugins, and write the list of its problems."""
    from agent.configuration.loader import load  # noqa: PLC0415 - a running worker does not need it

    problems: tuple[str, ...] = ()
    try:
        load(*pickle.load(sys.stdin.buffer))  # noqa: S301 - from the agent
    except ConfigurationError as error:
        problems = error.problems
    with open(output, "w", encoding="ascii") as file:
        json.dump(problems[:50], file)


def _serve(channel: int, activity: int) -> None:
    remember("environment", secrets_in_variables(os.environ))
    faulthandler.enable(activity)
    faulthandler.register(DUMP_STACKS, activity)
    sys.setswitchinterval(0.001)
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    tracker = Tracker(activity, SystemClock())
    tracker.install(loop)
    reader, writer = loop.run_until_complete(asyncio.open_unix_connection(sock=socket.socket(fileno=channel)))
    gc.freeze()
    gc.set_threshold(GC_AFTER_OBJECTS)
    loop.run_until_complete(_Worker(tracker, writer).serve(reader))


@dataclass(slots=True)
class _Entry:
    factory: bytes
    usage: Usage
    prober: Prober | None = None
    run: asyncio.Task[None] | None = None
    thread_cpu_sample: tuple[float, float] | None = None
    """The time of the last run's end, and the CPU time of the check's threads by then."""


class _Worker:
    def __init__(self, tracker: Tracker, writer: asyncio.StreamWriter) -> None:
        self._writer = writer
        self._replies: list[bytes] = []
        self._last_batched: asyncio.Task[None] | None = None
        self._tracker = tracker
        self._entries: dict[int, _Entry] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._tick_due_s: float | None = None
        self._lag_s = 0.0

    async def serve(self, reader: asyncio.StreamReader) -> None:
        """Handle requests until the agent closes the connection."""
        while True:
            try:
                (length,) = LENGTH.unpack(await reader.readexactly(LENGTH.size))
                request: Run | Drop = pickle.loads(await reader.readexactly(length))  # noqa: S301 - from the agent
            except (asyncio.IncompleteReadError, ConnectionError):
                break
            if isinstance(request, Drop):
                self._drop(request.check_id)
                continue
            if request.factory is not None:
                self._entries[request.check_id] = _Entry(request.factory, Usage(request.check_id, request.is_plugin))
            entry = self._entries[request.check_id]
            predecessor = self._last_batched if request.is_batched and len(self._tasks) < MAX_BATCH else None
            entry.run = self._start(entry, self._run_and_reply(entry, request, predecessor))
            if request.is_batched:
                self._last_batched = entry.run
            if self._tick_due_s is None:
                self._tick()
        for check_id in tuple(self._entries):
            self._drop(check_id)
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=CLOSE_TIMEOUT_S)

    def _start(self, entry: _Entry, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        context = contextvars.copy_context()
        context.run(OWNER.set, entry.usage)
        task = asyncio.create_task(work, context=context)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _drop(self, check_id: int) -> None:
        entry = self._entries.pop(check_id)
        if entry.run is not None:
            entry.run.cancel()
        if entry.prober is not None:
            entry.prober.cancel()
            self._start(entry, _close(entry.prober))

    def _flush(self) -> None:
        if self._replies:
            self._writer.write(b"".join(self._replies))
            self._replies.clear()

    def _tick(self) -> None:
        self._flush()
        now_s = self._tracker.now_s()
        if self._tick_due_s is not None:
            late_s = now_s - self._tick_due_s
            self._lag_s += late_s if late_s > TICK_S / 2 else 0.0
            self._tracker.enforce_memory_limit()
        self._tick_due_s = now_s + TICK_S if self._tasks else None
        if self._tasks:
            asyncio.get_running_loop().call_later(TICK_S, self._tick)

    def _total_lag_s(self) -> float:
        """Return the event loop's accumulated delay, including that of a tick which is overdue now."""
        overdue_s = 0.0 if self._tick_due_s is None else self._tracker.now_s() - self._tick_due_s
        return self._lag_s + max(0.0, overdue_s)

    async def _run_and_reply(self, entry: _Entry, request: Run, predecessor: asyncio.Task[None] | None) -> None:
        if predecessor is not None:
            await wait_for_future(predecessor, BATCH_WAIT_S)
        try:
            reply = await self._run(entry, request.timeout_s)
        except MemoryError:
            self._tracker.out_of_memory()
        except ConfigurationError as error:
            invalid = Result(Status.UNKNOWN, f"invalid configuration: {'; '.join(error.problems)}", causes=(Cause.CONFIGURATION_ERROR,))
            reply = reply_of(entry.usage.check_id, Outcome(invalid), "")
        except Exception as error:  # noqa: BLE001 - from a plugin's constructor or facts
            reply = reply_of(entry.usage.check_id, error_outcome(error), "")
        self._replies.append(encode_reply(reply))
        if not request.is_batched:  # the next tick sends the replies of a batch together
            self._flush()

    async def _run(self, entry: _Entry, timeout_s: float) -> Reply:
        usage = entry.usage
        if entry.prober is None:
            with self._tracker.loading():
                entry.prober = Prober(pickle.loads(entry.factory)())  # noqa: S301 - from the agent
            await asyncio.sleep(0)  # other new checks load before this one's timeout starts
        started_s = self._tracker.now_s()
        lag_s = self._total_lag_s()
        busy_s = usage.busy_s
        outcome = await entry.prober.run(timeout_s)
        elapsed_s = self._tracker.now_s() - started_s
        lag_s = self._total_lag_s() - lag_s
        busy_s = usage.busy_s - busy_s
        if outcome.out_of_memory:
            self._tracker.out_of_memory()
        if (outcome.timed_out and busy_s > max(SPINNING_S, timeout_s / 2)) or self._are_threads_spinning(entry, started_s, outcome):
            self._tracker.terminate(ExitReason.SPINNING, usage)
        reply = reply_of(usage.check_id, outcome, entry.prober.check.part)
        was_delayed = lag_s - busy_s > max(TICK_S / 2, elapsed_s / 10)
        return replace(reply, was_delayed=was_delayed, delays_others=usage.is_slow) if was_delayed or usage.is_slow else reply

    def _are_threads_spinning(self, entry: _Entry, started_s: float, outcome: Outcome) -> bool:
        """Return whether the check has leftover threads that used more than a quarter of a CPU core since its previous run."""
        since_s, before_s = entry.thread_cpu_sample or (started_s, 0.0)
        now_s = self._tracker.now_s()
        cpu_s = entry.usage.thread_cpu_s()
        entry.thread_cpu_sample = (now_s, cpu_s)
        outlive_the_run = outcome.timed_out or before_s > 0  # otherwise it can be a thread that has just delivered its result
        return outlive_the_run and cpu_s - before_s > max(SPINNING_S, (now_s - since_s) / 4)


async def _close(prober: Prober) -> None:
    try:
        async with asyncio.timeout(CLOSE_TIMEOUT_S):
            await prober.check.close()
    except Exception as error:  # noqa: BLE001 - the agent logs the worker's output
        sys.stderr.write(f"closing a {prober.check.kind} check failed with {type(error).__name__}\n")
