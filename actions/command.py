"""Run a configured command to completion, without a shell and always with a timeout.

The command is an argument list from the configuration file; nothing is concatenated or expanded. It gets a minimal environment without the
agent's secrets, and its own session, so that its whole process group can be killed on timeout. The last line of its output is kept. It may
be run again after a crash, so it should be idempotent.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import NamedTuple, Unpack

from actions.base import ActionError, ActionTimeout
from agent.toolkit.security.masking import mask
from agent.toolkit.system.program import Credentials, StartOptions, Tail, run_to_end

OUTPUT_LIMIT_BYTES = 4096
MAX_LINE_LENGTH = 200
INHERITED_VARIABLES = ("PATH", "LANG", "LC_ALL", "TZ")


class CommandResult(NamedTuple):
    """The outcome of a command. `code` is negative for a signal; `last_line` is its last line of output, truncated and printable."""

    code: int
    last_line: str


def inherited_environment() -> dict[str, str]:
    """Return the variables that a command inherits from the agent's environment."""
    return {name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ}


async def run_command(
    label: str,
    command: tuple[str, ...],
    environment: Mapping[str, str],
    timeout_s: float,
    output: Tail | None = None,
    **options: Unpack[StartOptions],
) -> CommandResult:
    """Run a command and return its result, whatever the exit code. `label` names the command in messages.

    Raises ActionTimeout after killing its process group, and ActionError if it cannot be started.
    """
    output = output or Tail(OUTPUT_LIMIT_BYTES)
    try:
        code = await run_to_end(command, environment, timeout_s, output, **options)
    except TimeoutError:  # a subclass of OSError, so it must be caught first
        raise ActionTimeout(f"{label} was killed after the timeout of {timeout_s:g} s{_as_suffix(_last_line(output))}") from None
    except OSError as error:
        raise ActionError(f"cannot run {label}: {error.strerror}") from None
    return CommandResult(code, _last_line(output))


async def run_checked(
    label: str, command: tuple[str, ...], environment: Mapping[str, str], timeout_s: float, **privileges: Unpack[Credentials]
) -> str:
    """Run a command and return its last line of output. Raises like `run_command`, and ActionError if the exit code is not 0."""
    result = await run_command(label, command, environment, timeout_s, **privileges)
    if result.code != 0:
        raise exit_error(label, result)
    return result.last_line


async def run_program(command: tuple[str, ...], timeout_s: float) -> str:
    """Run a command like `run_checked`, labelled with its program name, and return a success message."""
    output = await run_checked(command[0], command, inherited_environment(), timeout_s)
    return f"{command[0]} succeeded{_as_suffix(output)}"


def exit_error(label: str, result: CommandResult) -> ActionError:
    """Return the error for a command that was killed or exited with an unexpected code."""
    outcome = f"was killed by signal {-result.code}" if result.code < 0 else f"exited with code {result.code}"
    return ActionError(f"{label} {outcome}{_as_suffix(result.last_line)}")


def _last_line(output: Tail) -> str:
    lines = [line.strip() for line in output.text.splitlines() if line.strip()]
    if not lines:
        return ""
    return "".join(c if c.isprintable() else "?" for c in mask(lines[-1]))[:MAX_LINE_LENGTH]


def _as_suffix(last_line: str) -> str:
    return f": {last_line}" if last_line else ""
