"""The errors of commands, their exit codes, and how they are printed."""

from __future__ import annotations

import contextlib
import sys

from agent.toolkit.errors import ConfigurationError, CoordinationError, CoordinationRefused, QuorateError, UsageError
from agent.toolkit.text import without_controls


class Refused(QuorateError):
    """The request was refused, or the answer is no; exit code 1."""


class NoAgentReachable(QuorateError):
    """No agent could answer, so the result is unknown; exit code 3."""


EXIT_OK = 0
EXIT_FAILURE = 1
EXIT_UNKNOWN = 3
EXIT_USAGE = 64
EXIT_CONFIGURATION = 78
EXIT_INTERRUPTED = 130


def report_error(error: QuorateError) -> int:
    """Print the error on standard error and return the exit code for it."""
    if isinstance(error, ConfigurationError):
        for problem in error.problems:
            print_error(problem, prefix="")
        return EXIT_CONFIGURATION
    print_error(str(error))
    if isinstance(error, UsageError):
        return EXIT_USAGE
    is_unknown = isinstance(error, (NoAgentReachable, CoordinationError)) and not isinstance(error, CoordinationRefused)
    return EXIT_UNKNOWN if is_unknown else EXIT_FAILURE


def print_error(sentence: str, prefix: str = "quorate: ") -> None:
    with contextlib.suppress(OSError, ValueError):
        print(without_controls(f"{prefix}{sentence}"), file=sys.stderr)  # noqa: T201 - this is the command's error output
