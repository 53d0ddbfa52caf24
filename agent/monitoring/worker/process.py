"""The agent's side of one worker process. Nothing here blocks the event loop, whatever the worker does."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Callable
from dataclasses import replace
from typing import BinaryIO

import structlog

from agent.monitoring.worker.protocol import MAX_REPLY_BYTES, Drop, Reply, Run, decode_reply, encode_request
from agent.monitoring.worker.supervisor import Failure, child_command, child_environment
from agent.toolkit.clock import Clock
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.text import clean
from agent.toolkit.threads import JobTimeout, Ticket, Worker, in_thread

log = structlog.get_logger()

START_TIMEOUT_S = 30.0
STOP_TIMEOUT_S = 1.0
REPORT_TIMEOUT_S = 10.0
"""How long the supervisor may take to report why the worker's connection has closed."""
BYTES_PER_S = 2 << 20
"""The rate at which the agent reads a worker's replies, and likewise its output."""
MIN_COST_BYTES = 1 << 10
"""Each read counts as at least this many bytes, which limits the number of messages."""
YIELD_AFTER_BYTES = 8 << 10
OUTPUT_LINES_PER_MINUTE = 20


class WorkerProcess:
    """One worker and its supervisor, from their start after `delay_s` to their end.

    `on_failure` receives the reason, and the ids of the checks that were running.
    """

    def __init__(self, name: str, clock: Clock, spawner: Worker, delay_s: float, on_failure: Callable[[Failure, list[int]], None]) -> None:
        self._name = name
        self._clock = clock
        self._spawner = spawner
        self._on_failure = on_failure
        self._pending: dict[int, asyncio.Future[Reply | None]] = {}
        self._loaded: dict[int, bytes] = {}
        """For each check that the worker has received, the request for a further run."""
        self._unsent: list[bytes] = []
        self._writer: asyncio.StreamWriter | None = None
        self._stopping = asyncio.Event()
        self.has_ended = False
        self.task = asyncio.create_task(self._run_process(delay_s), name=f"check worker {name}")

    async def run(self, request: Run) -> Reply | None:
        """Send the request and return its reply, or None if the process ends first."""
        reply: asyncio.Future[Reply | None] = asyncio.get_running_loop().create_future()
        self._pending[request.check_id] = reply
        if request.check_id in self._loaded:
            self._send(self._loaded[request.check_id])
        else:
            self._send(encode_request(request))
            self._loaded[request.check_id] = encode_request(replace(request, factory=None))
        try:
            return await reply
        finally:
            del self._pending[request.check_id]

    def drop(self, check_id: int) -> None:
        if check_id in self._loaded:
            del self._loaded[check_id]
            self._send(encode_request(Drop(check_id)))

    def stop(self) -> None:
        """Let the worker close its checks and exit; kill it after STOP_TIMEOUT_S."""
        self._stopping.set()
        self._end(None)

    def _send(self, request: bytes) -> None:
        """Queue a request. Those from the same iteration of the event loop are written together, so that the worker wakes only once."""
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._flush)
        self._unsent.append(request)

    def _flush(self) -> None:
        if self._writer is not None and not self._writer.is_closing():
            self._writer.write(b"".join(self._unsent))
            self._unsent.clear()

    def _end(self, failure: Failure | None) -> None:
        if self.has_ended:
            return
        self.has_ended = True
        if failure is not None:
            self._on_failure(failure, [check_id for check_id, reply in self._pending.items() if not reply.done()])
        for reply in self._pending.values():
            if not reply.done():
                reply.set_result(None)

    async def _run_process(self, delay_s: float) -> None:
        stopping = asyncio.create_task(self._stopping.wait())
        try:
            await asyncio.wait({stopping}, timeout=delay_s)
            if not self.has_ended:
                async with contextlib.AsyncExitStack() as resources:
                    await self._start_and_serve(resources, stopping)
        except (OSError, JobTimeout, RuntimeError) as error:
            self._end(Failure(f"could not be started ({getattr(error, 'strerror', None) or error})"))
        finally:
            stopping.cancel()
            self._end(None)

    async def _start_and_serve(self, resources: contextlib.AsyncExitStack, stopping: asyncio.Task[bool]) -> None:
        channel, child_channel = (resources.enter_context(end) for end in socket.socketpair())
        output, child_output = await _open_pipe(resources)
        report, child_report = await _open_pipe(resources)

        def spawn(_: Ticket) -> subprocess.Popen[bytes]:
            return subprocess.Popen(
                child_command("run", str(child_channel.fileno())),
                stdin=subprocess.DEVNULL,
                stdout=child_report,
                stderr=child_output,
                pass_fds=(child_channel.fileno(),),
                env=child_environment(),
                start_new_session=True,
            )

        # A process that starts after this call was abandoned finds its socket closed, and exits.
        supervisor = await self._spawner.run(spawn, START_TIMEOUT_S)
        for end in (child_channel, child_output, child_report):
            end.close()
        reported = asyncio.create_task(report.read())
        resources.push_async_callback(_terminate, supervisor, reported)
        log.info("check_worker.started", worker=self._name, pid=supervisor.pid)
        replies, writer = await asyncio.open_unix_connection(sock=channel, limit=MAX_REPLY_BYTES)
        resources.callback(writer.transport.abort)
        self._writer = writer
        self._flush()

        reading = asyncio.create_task(self._read_replies(replies))
        for task in (reading, asyncio.create_task(self._log_output(output))):
            resources.callback(task.cancel)
        await asyncio.wait({reading, reported, stopping}, return_when=asyncio.FIRST_COMPLETED)
        if self.has_ended:
            writer.close()
        await asyncio.wait({reported}, timeout=STOP_TIMEOUT_S if self.has_ended else REPORT_TIMEOUT_S)
        self._end(Failure.from_report(reported.result()) if reported.done() else Failure("closed its connection"))

    async def _read_replies(self, replies: asyncio.StreamReader) -> None:
        throttle = _Throttle(self._clock)
        try:
            while (line := await replies.readline()).endswith(b"\n"):
                reply = decode_reply(line)
                waiting = self._pending.get(reply.check_id)
                if waiting is not None and not waiting.done():
                    waiting.set_result(reply)
                await throttle.consume(len(line))
        except ValueError:
            self._end(Failure("sent an invalid reply", "made its worker process send an invalid reply"))
        except OSError:  # the connection was reset
            pass

    async def _log_output(self, output_reader: asyncio.StreamReader) -> None:
        """Log what checks print. Output beyond the limit is read and discarded."""
        throttle = _Throttle(self._clock)
        since = self._clock.now()
        logged = 0
        while chunk := await output_reader.read(64 << 10):
            if observer_elapsed_s(since, self._clock.now()) > 60:
                since = self._clock.now()
                logged = 0
            allowed = OUTPUT_LINES_PER_MINUTE - logged
            for line in chunk.split(b"\n", allowed)[:allowed]:
                if text := clean(line.decode("utf-8", "replace"), 500):
                    logged += 1
                    log.warning("check_worker.printed", worker=self._name, line=text)
            await throttle.consume(len(chunk))


class _Throttle:
    """Limits a reader to BYTES_PER_S, with bursts of a tenth of that, and yields to the event loop after every YIELD_AFTER_BYTES."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last = clock.now()
        self._delay_s = 0.0
        self._read_bytes = 0

    async def consume(self, size_bytes: int) -> None:
        self._read_bytes += max(size_bytes, MIN_COST_BYTES)
        if self._read_bytes < YIELD_AFTER_BYTES:
            return
        now = self._clock.now()
        self._delay_s = max(0.0, self._delay_s - observer_elapsed_s(self._last, now)) + self._read_bytes / BYTES_PER_S
        self._last = now
        self._read_bytes = 0
        await asyncio.sleep(max(0.0, self._delay_s - 0.1))


async def _open_pipe(resources: contextlib.AsyncExitStack) -> tuple[asyncio.StreamReader, BinaryIO]:
    """Return the agent's end of a new pipe, and the end that a child process writes to."""
    read_end, write_end = os.pipe()
    source = resources.enter_context(os.fdopen(read_end, "rb", 0))
    sink = resources.enter_context(os.fdopen(write_end, "wb", 0))
    reader = asyncio.StreamReader()
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), source)
    resources.callback(transport.close)
    return reader, sink


async def _terminate(supervisor: subprocess.Popen[bytes], reported: asyncio.Task[bytes]) -> None:
    """Make the supervisor kill the worker and its commands. It is reaped last, so that its pid cannot be reused before."""
    os.kill(supervisor.pid, signal.SIGTERM)
    try:
        await asyncio.wait({reported}, timeout=STOP_TIMEOUT_S)
    finally:
        reported.cancel()
        with contextlib.suppress(OSError):
            os.killpg(supervisor.pid, signal.SIGKILL)
    await asyncio.wait({in_thread(supervisor.wait)}, timeout=STOP_TIMEOUT_S)
