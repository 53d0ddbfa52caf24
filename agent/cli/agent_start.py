"""Starts `quorate agent` without the command-line library, which would occupy 5 MB for the agent's lifetime."""

from __future__ import annotations

import gc
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import say_error
from agent.toolkit.errors import QuorateError
from agent.toolkit.lean import blocked_import
from agent.toolkit.memory import use_single_arena
from agent.toolkit.priority import high_priority

NAMES = {"--config": "config", "-c": "config", "--node": "node"}


def run(config: Path, node: str | None) -> int:
    """Run this node's agent and return its exit code."""
    with ExitStack() as until_started:
        until_started.enter_context(high_priority())  # on a restarted leader, the lease is running out
        use_single_arena()
        gc.disable()  # until everything is loaded: nearly all objects survive, and scanning them takes a tenth of the startup time
        with blocked_import("rich"):  # structlog would import 4 MB of it for tracebacks, which the agent logs as plain text
            from agent.app import run_agent  # noqa: PLC0415 - the imports take most of the startup time

        return run_agent(config, node, until_started.close)


def start(words: Sequence[str], environment: Mapping[str, str]) -> int | None:
    """Run the agent with the options in `args` and return its exit code, or None if they need the full command-line parser."""
    given = options_in(words)
    if given is None:
        return None
    try:
        return run(Path(given.get("config") or environment.get("QUORATE_CONFIG") or DEFAULT_FILE), given.get("node"))
    except QuorateError as error:
        return say_error(error)


def options_in(words: Sequence[str]) -> dict[str, str] | None:
    """Parse options written as `--config FILE` or `--config=FILE`, or return None if `args` contains anything else."""
    found: dict[str, str] = {}
    rest = list(words)
    while rest:
        name, is_joined, value = rest.pop(0).partition("=")
        if name not in NAMES or (is_joined and name == "-c") or (not is_joined and not rest):
            return None
        found[NAMES[name]] = value if is_joined else rest.pop(0)
    return found
