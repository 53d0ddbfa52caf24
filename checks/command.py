"""Run a user's command and capture its output (credentials, provider state or a plugin's result), with bounded time and size.

No shell is used unless the command names one. The command gets a minimal environment without the agent's secrets, and its own session,
which is killed when the caller's deadline passes. Standard output may contain a secret, so this module never quotes it; the last line of
standard error is reported.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated

from pydantic import Field

from agent.toolkit.system.program import OutputTooLong, Tail, capture
from agent.toolkit.text import clean
from checks.network import INCONCLUSIVE, ProbeFailed, Progress, Reason

OUTPUT_LIMIT_BYTES = 1 << 20
ERRORS_LIMIT_BYTES = 16 << 20
_ERRORS_KEPT_BYTES = 64 << 10
"""Only the end of standard error is kept."""
INHERITED_ENVIRONMENT = ("PATH", "HOME", "LANG", "LC_ALL", "TZ")
"""The variables that a command inherits from the agent's environment."""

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
    output = Tail(OUTPUT_LIMIT_BYTES, max_total_bytes=OUTPUT_LIMIT_BYTES)
    errors = Tail(_ERRORS_KEPT_BYTES, max_total_bytes=ERRORS_LIMIT_BYTES)
    try:
        code = await capture(command, {**inherited, **environment}, output, errors)
    except OutputTooLong as error:
        limit = f"{OUTPUT_LIMIT_BYTES >> 20} MiB" if error.output is output else f"{ERRORS_LIMIT_BYTES >> 20} MiB to standard error"
        raise ProbeFailed(Reason.LOCAL, f"{description} printed more than {limit}") from None
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or "invalid command"
        raise ProbeFailed(Reason.LOCAL, f"cannot run {description}: {reason}") from None
    return CommandResult(code, bytes(output.content), bytes(errors.content))
