"""Runs one program to completion, with a deadline and bounded output, in its own session that is killed on timeout. No shell is used."""

from __future__ import annotations

import asyncio
import contextlib
import io
import math
import os
import pwd
import signal
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping
from contextvars import ContextVar
from typing import Any, Protocol, TypedDict, Unpack

from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded, wait_for_future

KILL_WAIT_S = 0.5
"""How long to wait for a killed program. One that hangs in the kernel, as on a dead NFS mount, cannot exit."""
_READ_BYTES = 64 << 10


class Supervisor(Protocol):
    """Is notified before and after the start of every program that a job step runs."""

    async def before_start(self) -> None: ...

    async def after_start(self, pid: int) -> None: ...


SUPERVISOR: ContextVar[Supervisor | None] = ContextVar("supervisor", default=None)


class Credentials(TypedDict, total=False):
    """The user and groups to run as. Empty means those of this process."""

    user: int
    group: int
    extra_groups: list[int]


class StartOptions(Credentials, total=False):
    """How to start a program. By default it has this process's umask and no input."""

    umask: int
    stdin: int


def credentials_of_user(os_user: str, *, with_groups: bool) -> Credentials:
    """Return the user and group IDs of `os_user`. Raises KeyError if the user does not exist.

    `with_groups` adds the user's supplementary groups.
    """
    account = pwd.getpwnam(os_user)
    groups = os.getgrouplist(os_user, account.pw_gid) if with_groups else []
    return {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": groups}


class OutputTooLong(Exception):
    """A program printed more to `output` than its `max_total_bytes`, and was killed."""

    def __init__(self, output: Tail) -> None:
        super().__init__()
        self.output = output


class Tail:
    """The last `limit_bytes` of a program's output. The caller may read it even after a cancellation.

    `on_output` is called whenever there is more output. `max_total_bytes` applies to `capture`.
    """

    def __init__(self, limit_bytes: int, on_output: Callable[[], None] = lambda: None, max_total_bytes: float = math.inf) -> None:
        self.limit_bytes = limit_bytes
        self.on_output = on_output
        self.max_total_bytes = max_total_bytes
        self.content = bytearray()
        self.total_bytes = 0

    @property
    def text(self) -> str:
        return self.content.decode("utf-8", "replace").replace("\r", "\n")

    def append(self, chunk: bytes) -> None:
        self.on_output()
        self.total_bytes += len(chunk)
        self.content += chunk
        del self.content[: -self.limit_bytes]


class _Pipe:
    """A pipe that is read into a Tail continuously, so that the program never blocks on it."""

    def __init__(self, output: Tail, stack: contextlib.ExitStack) -> None:
        self._output = output
        self._loop = asyncio.get_running_loop()
        self.ended: asyncio.Future[None] = self._loop.create_future()
        """Done when every process has closed the pipe, or when the output is too long."""
        self._fd, write_fd = os.pipe()
        self.writer = io.FileIO(write_fd, "w")
        stack.callback(os.close, self._fd)
        os.set_blocking(self._fd, False)
        self._loop.add_reader(self._fd, self.read)
        stack.callback(self._loop.remove_reader, self._fd)

    def read(self) -> bool:
        """Read what the pipe holds now, without blocking. Return False if there was nothing to read."""
        try:
            chunk = os.read(self._fd, _READ_BYTES)
        except BlockingIOError:
            return False
        if chunk:
            self._output.append(chunk)
        if not self.ended.done() and (not chunk or self._output.total_bytes > self._output.max_total_bytes):
            self._loop.remove_reader(self._fd)
            self.ended.set_result(None)
        return bool(chunk)


async def run_to_end(
    command: tuple[str, ...], environment: Mapping[str, str], timeout_s: float, output: Tail, **options: Unpack[StartOptions]
) -> int:
    """Run an action's program with both streams in `output`, and return its exit code, which is negative if a signal killed it.

    Processes that it leaves running when it exits are intentional; they are not touched or waited for. Raises OSError if it cannot be
    started, and TimeoutError if it was killed at the deadline.
    """
    if (supervisor := SUPERVISOR.get()) is not None:
        await supervisor.before_start()
    async with asyncio.timeout(timeout_s), _running(command, environment, (output,), cwd="/", **options) as (process, (pipe,)):
        try:
            if supervisor is not None:
                await supervisor.after_start(process.pid)
            return await shielded(in_thread(process.wait))
        finally:
            if process.returncode is None:
                await _kill_group(process)
            while pipe.read():  # without blocking: a process that it left running may hold the pipe open
                pass


async def capture(command: tuple[str, ...], environment: Mapping[str, str], output: Tail, errors: Tail) -> int:
    """Run a check's program until it has exited and its output is complete, kill whatever it has left, and return its exit code.

    Raises OSError or ValueError if it cannot be started, and OutputTooLong. The caller enforces the deadline.
    """
    async with _running(command, environment, (output, errors)) as (process, pipes):
        try:
            pending = {pipe.ended for pipe in pipes}
            while pending:
                _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
                for tail in (output, errors):
                    if tail.total_bytes > tail.max_total_bytes:
                        raise OutputTooLong(tail)
            return await shielded(in_thread(process.wait))
        finally:
            await _kill_group(process)


@contextlib.asynccontextmanager
async def _running(
    command: tuple[str, ...], environment: Mapping[str, str], outputs: tuple[Tail, ...], **options: Any
) -> AsyncIterator[tuple[subprocess.Popen[bytes], list[_Pipe]]]:
    """Start a program in a thread, because its file may be on a hung disk. Its output goes to the first Tail, its errors to the last."""

    def start() -> subprocess.Popen[bytes]:
        with pipes[0].writer as stdout, pipes[-1].writer as stderr:
            return subprocess.Popen(command, stdout=stdout, stderr=stderr, start_new_session=True, env=environment, **options)

    def kill_when_started(_: object) -> None:
        if starting.exception() is None:
            _signal_group(starting.result())
            in_thread(starting.result().wait).add_done_callback(killed.set_result)
        else:
            killed.set_result(None)

    killed: asyncio.Future[object] = asyncio.get_running_loop().create_future()
    with contextlib.ExitStack() as stack:
        options.setdefault("stdin", subprocess.DEVNULL)
        pipes = [_Pipe(output, stack) for output in outputs]
        starting = in_thread(start)
        try:
            process = await shielded(starting)
        except asyncio.CancelledError:
            starting.add_done_callback(kill_when_started)
            await wait_for_future(killed, KILL_WAIT_S)
            raise
        yield process, pipes


def _signal_group(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)


async def _kill_group(process: subprocess.Popen[bytes]) -> None:
    _signal_group(process)
    if process.returncode is None:
        await wait_for_future(in_thread(process.wait), KILL_WAIT_S)
