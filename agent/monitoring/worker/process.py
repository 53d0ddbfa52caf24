"""Supervises one worker process from the agent. Nothing here blocks the event loop, whatever the worker does."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, replace

import structlog

from agent.monitoring.worker import activity
from agent.monitoring.worker.activity import ExitReason
from agent.monitoring.worker.confinement import DUMP_STACKS, MAX_RESIDENT_BYTES, child_command, child_environment
from agent.monitoring.worker.protocol import MAX_REPLY_BYTES, Drop, Reply, Run, decode_reply, encode_request
from agent.toolkit.clock import Clock
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.processes import START_TIME_FIELD, cpu_time_s, stat_fields
from agent.toolkit.text import clean
from agent.toolkit.threads import JobTimeout, Ticket, Worker, in_thread

log = structlog.get_logger()

POLL_S = 0.25
START_TIMEOUT_S = 30.0
STOP_TIMEOUT_S = 1.0
DUMP_WAIT_S = 0.05
"""Time for a hung worker to write its stack dump."""
BYTES_PER_S = 2 << 20
"""The rate at which the agent reads a worker's replies, and likewise its output."""
MIN_COST_BYTES = 1 << 10
"""Each read counts as at least this many bytes, which limits the number of messages."""
YIELD_AFTER_BYTES = 8 << 10
OUTPUT_LINES_PER_MINUTE = 20


@dataclass(frozen=True, slots=True)
class Failure:
    """Why a worker ended. `problem` completes a sentence about the check that caused it, `reason` one about the worker."""

    reason: str
    problem: str = ""
    """Empty if the cause can lie outside the worker, as with SIGKILL."""
    suspects: frozenset[int] = frozenset()
    was_loading: bool = False
    stacks: str = ""
    was_started: bool = True


@dataclass(frozen=True, slots=True)
class Limits:
    """How long the worker's event loop may be blocked, normally and while it loads a check."""

    blocked_s: float
    loading_s: float


class WorkerProcess:
    """One process, from its start to its end. It starts once `admission` has been entered, and holds that until it has ended."""

    def __init__(
        self,
        name: str,
        clock: Clock,
        spawner: Worker,
        limits: Limits,
        admission: contextlib.AbstractAsyncContextManager[object],
        on_failure: Callable[[Failure], None],
    ) -> None:
        self._name = name
        self._clock = clock
        self._spawner = spawner
        self._limits = limits
        self._on_failure = on_failure
        self._pending: dict[int, asyncio.Future[Reply | None]] = {}
        self._loaded: dict[int, bytes] = {}
        """For each check that the worker has received, the request for a further run."""
        self._unsent: list[bytes] = []
        self._writer: asyncio.StreamWriter | None = None
        self._busy = asyncio.Event()
        self._stopping = asyncio.Event()
        self._is_admitted = False
        self.has_ended = False
        self.task = asyncio.create_task(self._run_process(admission), name=f"check worker {name}")

    @property
    def is_idle(self) -> bool:
        return not self._pending

    async def run(self, request: Run) -> Reply | None:
        """Send the request and return its reply, or None if the process ends first."""
        reply: asyncio.Future[Reply | None] = asyncio.get_running_loop().create_future()
        self._pending[request.check_id] = reply
        if request.check_id in self._loaded:
            self._send(self._loaded[request.check_id])
        else:
            self._send(encode_request(request))
            self._loaded[request.check_id] = encode_request(replace(request, factory=None))
        self._busy.set()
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
        if not self.has_ended and not self._is_admitted:  # later, the spawning thread may be using the descriptors
            self.task.cancel()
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
            self._on_failure(failure)
        for reply in self._pending.values():
            if not reply.done():
                reply.set_result(None)

    async def _run_process(self, admission: contextlib.AbstractAsyncContextManager[object]) -> None:
        try:
            async with admission, contextlib.AsyncExitStack() as resources:
                self._is_admitted = True
                await self._start_and_supervise(resources)
        except (OSError, JobTimeout, RuntimeError) as error:
            self._end(Failure(f"could not be started ({getattr(error, 'strerror', None) or error})", was_started=False))
        finally:
            self._end(None)

    async def _start_and_supervise(self, resources: contextlib.AsyncExitStack) -> None:
        activity_fd = activity.create()
        resources.callback(os.close, activity_fd)
        channel, child_channel = (resources.enter_context(end) for end in socket.socketpair())
        read_end, write_end = os.pipe()
        output = resources.enter_context(os.fdopen(read_end, "rb", 0))
        child_output = resources.enter_context(os.fdopen(write_end, "wb", 0))

        def spawn(_: Ticket) -> subprocess.Popen[bytes]:
            return subprocess.Popen(
                child_command("run", str(child_channel.fileno()), str(activity_fd)),
                stdin=subprocess.DEVNULL,
                stdout=child_output,
                stderr=child_output,
                pass_fds=(child_channel.fileno(), activity_fd),
                env=child_environment(),
                start_new_session=True,
            )

        # A process that starts after this call was abandoned finds its socket closed, and exits.
        process = await self._spawner.run(spawn, START_TIMEOUT_S)
        resources.push_async_callback(_kill, process, activity_fd)
        child_channel.close()
        child_output.close()
        log.info("check_worker.started", worker=self._name, pid=process.pid)
        output_reader = asyncio.StreamReader()
        transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(output_reader), output)
        resources.callback(transport.close)
        replies, writer = await asyncio.open_unix_connection(sock=channel, limit=MAX_REPLY_BYTES)
        resources.callback(writer.transport.abort)
        self._writer = writer
        self._flush()

        reading = asyncio.create_task(self._read_replies(replies, process, activity_fd))
        watching = asyncio.create_task(self._watch(process, activity_fd))
        stopping = asyncio.create_task(self._stopping.wait())
        for task in (reading, watching, stopping, asyncio.create_task(self._log_output(output_reader))):
            resources.callback(task.cancel)
        await asyncio.wait({reading, watching, stopping}, return_when=asyncio.FIRST_COMPLETED)
        if self._stopping.is_set():
            writer.close()
            await _wait_for_exit(process, STOP_TIMEOUT_S)
        else:
            self._end((reading if reading.done() else watching).result())

    async def _read_replies(self, replies: asyncio.StreamReader, process: subprocess.Popen[bytes], activity_fd: int) -> Failure:
        throttle = _Throttle(self._clock)
        try:
            while (line := await replies.readline()).endswith(b"\n"):
                reply = decode_reply(line)
                waiting = self._pending.get(reply.check_id)
                if waiting is not None and not waiting.done():
                    waiting.set_result(reply)
                await throttle.consume(len(line))
        except ValueError:
            return Failure("sent an invalid reply", suspects=activity.read(activity_fd).suspects)
        except OSError:  # the connection was reset
            pass
        await _wait_for_exit(process, STOP_TIMEOUT_S)
        return _exit_failure(process, activity_fd)

    async def _watch(self, process: subprocess.Popen[bytes], activity_fd: int) -> Failure:
        """Return a failure once the worker has hung or died during a run.

        Time in which the worker waits for a CPU, or in which the whole host is frozen, does not count as blocked.
        """
        steps = -1
        blocked_s = 0.0
        cpu_s = None
        while True:
            if not self._pending:
                self._busy.clear()
                await self._busy.wait()
            await asyncio.sleep(POLL_S)
            snapshot = activity.read(activity_fd)
            if snapshot.steps != steps or not self._pending:
                steps = snapshot.steps
                blocked_s = 0.0
                cpu_s = None
                continue
            if _exit_status(process) is not None:  # a forked child keeps its socket open
                return _exit_failure(process, activity_fd)
            fields = stat_fields(process.pid)
            before_s = cpu_s
            cpu_s = cpu_time_s(fields)
            if fields[0] != b"R":
                blocked_s += POLL_S
            elif before_s is not None:  # runnable: count only the CPU time that it used
                blocked_s += min(POLL_S, cpu_s - before_s)
            running_limit_s = self._limits.loading_s if snapshot.is_loading else self._limits.blocked_s
            limit_s = running_limit_s if steps else START_TIMEOUT_S
            if blocked_s >= limit_s:
                os.kill(process.pid, DUMP_STACKS)
                await asyncio.sleep(DUMP_WAIT_S)
                is_stopped = fields[0] in {b"T", b"t"}
                problem = "" if is_stopped or not steps else f"blocked its worker process for more than {limit_s:g} s"
                return Failure(
                    f"did not respond for {limit_s:g} s", problem, snapshot.suspects, snapshot.is_loading, activity.read_stacks(activity_fd)
                )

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


def describe_exit(code: int) -> str:
    """Describe an exit code or, if `code` is negative as in Popen.returncode, the terminating signal."""
    if code >= 0:
        return f"exit code {code}"
    return signal.Signals(-code).name if -code in set(signal.Signals) else f"signal {-code}"


def _exit_failure(process: subprocess.Popen[bytes], activity_fd: int) -> Failure:
    snapshot = activity.read(activity_fd)
    code = _exit_status(process)
    if snapshot.exit_reason == ExitReason.MEMORY:
        reason = "ran out of memory"
        problem = f"exceeded the memory limit of its worker process ({MAX_RESIDENT_BYTES >> 20} MiB)"
    elif snapshot.exit_reason == ExitReason.SPINNING:
        reason = "was busy with a check that did not end"
        problem = "kept using the CPU after its timeout"
    elif code is None:
        reason = "closed its connection"
        problem = ""
    else:
        is_external = -code in {signal.SIGKILL, signal.SIGTERM, signal.SIGHUP, signal.SIGINT}
        reason = f"ended with {describe_exit(code)}"
        problem = "" if is_external else f"crashed its worker process ({describe_exit(code)})"
    return Failure(reason, problem, snapshot.suspects, snapshot.is_loading, activity.read_stacks(activity_fd))


def _exit_status(process: subprocess.Popen[bytes]) -> int | None:
    """Like Popen.poll, but leaves the process unreaped, so that its pid cannot be reused before `_kill`."""
    ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    if ended is None:
        return None
    return ended.si_status if ended.si_code == os.CLD_EXITED else -ended.si_status


async def _wait_for_exit(process: subprocess.Popen[bytes], timeout_s: float) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            while _exit_status(process) is None:  # noqa: ASYNC110 - bounded, and needs no pidfd
                await asyncio.sleep(0.01)


async def _kill(process: subprocess.Popen[bytes], activity_fd: int) -> None:
    """Kill the worker and the commands that it started, whose timeouts nothing would enforce any more."""
    with contextlib.suppress(OSError):
        os.killpg(process.pid, signal.SIGKILL)
    commands = activity.read(activity_fd).commands

    def clean_up() -> None:
        for pid, started in commands:
            with contextlib.suppress(OSError, IndexError):
                if int(stat_fields(pid)[START_TIME_FIELD]) == started:
                    (os.killpg if os.getpgid(pid) == pid else os.kill)(pid, signal.SIGKILL)
        process.wait()

    await asyncio.wait({in_thread(clean_up, "reap worker")}, timeout=STOP_TIMEOUT_S)  # a process in uninterruptible sleep ends later
