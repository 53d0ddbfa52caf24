"""Run a user's command and capture its output (credentials, provider state or a plugin's result), with bounded time and size.

No shell is used unless the command names one. The command gets a minimal environment without the agent's secrets, and its own session,
which is killed when the caller's deadline passes. Standard output may contain a secret, so this module never quotes it; the last line of
standard error is reported.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

from pydantic import Field

from agent.toolkit.text import clean
from checks.network import INCONCLUSIVE, ProbeFailed, Progress, Reason

OUTPUT_LIMIT_BYTES = 1 << 20
ERRORS_LIMIT_BYTES = 16 << 20
_ERRORS_KEPT_BYTES = 64 << 10
"""Only the end of standard error is kept."""
INHERITED_ENVIRONMENT = ("PATH", "HOME", "LANG", "LC_ALL", "TZ")
"""The variables that a command inherits from the agent's environment."""

KILL_WAIT_S = 1.0
"""How long to wait for a killed command to exit."""

Command = Annotated[tuple[str, ...], Field(min_length=1, max_length=256)]
"""A program and its arguments, as a list."""


@dataclass(frozen=True, slots=True)
class CommandResult:
    """The outcome of a command. A negative `code` is the signal that killed it."""

    code: int
    output: bytes
    errors: bytes

    @property
    def last_error_line(self) -> str:
        """The last line of standard error."""
        return clean((self.errors.decode("utf-8", "replace").strip().splitlines() or [""])[-1], 120)


async def output_of(
    description: str, command: tuple[str, ...], environment: Mapping[str, str], progress: Progress, *, failure_reason: Reason = Reason.LOCAL
) -> bytes:
    """Run a command and return its standard output. Raises ProbeFailed unless it exits with 0. The caller enforces the deadline.

    `description` names the command in messages, and `failure_reason` is the reason to report if it fails or times out.
    """
    result = await run_command(description, command, environment, progress, failure_reason=failure_reason)
    if result.code != 0:
        last_line = result.last_error_line
        raise ProbeFailed(failure_reason, f"{description} exited with code {result.code}{f': {last_line}' if last_line else ''}")
    return result.output


async def run_command(
    description: str, command: tuple[str, ...], environment: Mapping[str, str], progress: Progress, *, failure_reason: Reason = Reason.LOCAL
) -> CommandResult:
    """Run a command to completion. Raises ProbeFailed if it cannot be run or prints too much. The caller enforces the deadline."""
    progress.enter(f"running {description}", local_reason=failure_reason if failure_reason in INCONCLUSIVE else None)
    inherited = {name: os.environ[name] for name in INHERITED_ENVIRONMENT if name in os.environ}
    pipe = asyncio.subprocess.PIPE
    try:
        transport, collector = await asyncio.get_running_loop().subprocess_exec(
            _Collector,
            *command,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=pipe,
            stderr=pipe,
            env={**inherited, **environment},
            start_new_session=True,
        )
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or "invalid command"
        raise ProbeFailed(Reason.LOCAL, f"cannot run {description}: {reason}") from None
    try:
        await collector.done.wait()
    finally:
        with suppress(ProcessLookupError):
            os.killpg(transport.get_pid(), signal.SIGKILL)
        for descriptor in (1, 2):
            if (pipe_transport := transport.get_pipe_transport(descriptor)) is not None:
                pipe_transport.close()
        with suppress(TimeoutError):  # a process that hangs in the kernel, as on a dead NFS mount, cannot exit yet
            async with asyncio.timeout(KILL_WAIT_S):
                await collector.exited.wait()
    if collector.exceeded_limit:
        raise ProbeFailed(Reason.LOCAL, f"{description} printed more than {collector.exceeded_limit}")
    code = transport.get_returncode()
    assert code is not None
    return CommandResult(code, bytes(collector.output), bytes(collector.errors))


class _Collector(asyncio.SubprocessProtocol):
    """Reads both pipes continuously, so that the command never blocks on a full one."""

    def __init__(self) -> None:
        self.output = bytearray()
        self.errors = bytearray()
        self.exceeded_limit = ""
        """The limit that the command has exceeded, if any."""
        self.exited = asyncio.Event()
        """Set when the command has exited and both pipes are closed."""
        self.done = asyncio.Event()
        """Set when it has ended or exceeded a limit."""
        self._errors_bytes = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        if self.exceeded_limit:
            return
        if fd == 1:
            self.output += data
        else:
            self._errors_bytes += len(data)
            self.errors = (self.errors + data)[-_ERRORS_KEPT_BYTES:]
        if len(self.output) > OUTPUT_LIMIT_BYTES:
            self.exceeded_limit = f"{OUTPUT_LIMIT_BYTES >> 20} MiB"
        elif self._errors_bytes > ERRORS_LIMIT_BYTES:
            self.exceeded_limit = f"{ERRORS_LIMIT_BYTES >> 20} MiB to standard error"
        if self.exceeded_limit:
            self.done.set()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - the exit code tells what happened
        self._transport.close()
        self.exited.set()
        self.done.set()
