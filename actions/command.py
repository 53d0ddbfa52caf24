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
from actions.program import Rights, Tail, run_to_end

KEPT_BYTES = 4096
LAST_WORDS = 200
KEPT_ENVIRONMENT = ("PATH", "LANG", "LC_ALL", "TZ")


class Ended(NamedTuple):
    """The outcome of a command. `code` is negative for a signal; `last_line` is its last line of output, truncated and printable."""

    code: int
    last_words: str


def kept_environment() -> dict[str, str]:
    """Return the variables that a command inherits from the agent's environment."""
    return {name: os.environ[name] for name in KEPT_ENVIRONMENT if name in os.environ}


async def run_command(
    known_as: str, command: tuple[str, ...], environment: Mapping[str, str], timeout_s: float, **rights: Unpack[Rights]
) -> Ended:
    """Run a command and return its result, whatever the exit code. `label` names the command in messages.

    Raises ActionTimeout after killing its process group, and ActionError if it cannot be started.
    """
    said = Tail(KEPT_BYTES)
    try:
        code = await run_to_end(command, environment, timeout_s, said, **rights)
    except TimeoutError:  # a subclass of OSError, so it must be caught first
        raise ActionTimeout(f"{known_as} was killed after the timeout of {timeout_s:g} s{_after(_last_words(said))}") from None
    except OSError as error:
        raise ActionError(f"cannot run {known_as}: {error.strerror}") from None
    return Ended(code, _last_words(said))


async def run_well(
    known_as: str, command: tuple[str, ...], environment: Mapping[str, str], timeout_s: float, **rights: Unpack[Rights]
) -> str:
    """Run a command and return its last line of output. Raises like `run_command`, and ActionError if the exit code is not 0."""
    ended = await run_command(known_as, command, environment, timeout_s, **rights)
    if ended.code != 0:
        raise ended_badly(known_as, ended)
    return ended.last_words


async def run_program(command: tuple[str, ...], timeout_s: float) -> str:
    """Run a command like `run_checked`, labelled with its program name, and return a success message."""
    said = await run_well(command[0], command, kept_environment(), timeout_s)
    return f"{command[0]} succeeded{_after(said)}"


def ended_badly(known_as: str, ended: Ended) -> ActionError:
    """Return the error for a command that was killed or exited with an unexpected code."""
    how = f"was killed by signal {-ended.code}" if ended.code < 0 else f"exited with code {ended.code}"
    return ActionError(f"{known_as} {how}{_after(ended.last_words)}")


def _last_words(said: Tail) -> str:
    lines = [line.strip() for line in said.text.splitlines() if line.strip()]
    if not lines:
        return ""
    return "".join(c if c.isprintable() else "?" for c in lines[-1])[:LAST_WORDS]


def _after(last_words: str) -> str:
    return f": {last_words}" if last_words else ""
