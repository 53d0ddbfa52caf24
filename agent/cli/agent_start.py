"""Starts `quorate agent` without the command-line library, which would occupy 5 MB for the agent's lifetime."""

from __future__ import annotations

import gc
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import report_error
from agent.toolkit.errors import QuorateError
from agent.toolkit.memory import use_single_arena
from agent.toolkit.optional_imports import blocked_import
from agent.toolkit.priority import high_priority

OPTION_NAMES = {"--config": "config", "-c": "config", "--node": "node"}


def run(config: Path, node: str | None) -> int:
    """Run this node's agent and return its exit code."""
    with ExitStack() as startup:
        startup.enter_context(high_priority())  # on a restarted leader, the lease is running out
        use_single_arena()
        gc.disable()  # until everything is loaded: nearly all objects survive, and scanning them takes a tenth of the startup time
        with blocked_import("rich"):  # structlog would import 4 MB of it for tracebacks, which the agent logs as plain text
            from agent.daemon.app import run_agent  # noqa: PLC0415 - the imports take most of the startup time

        return run_agent(config, node, startup.close)


def start(args: Sequence[str], environment: Mapping[str, str]) -> int | None:
    """Run the agent with the options in `args` and return its exit code, or None if they need the full command-line parser."""
    options = parse_options(args)
    if options is None:
        return None
    try:
        return run(Path(options.get("config") or environment.get("QUORATE_CONFIG") or DEFAULT_FILE), options.get("node"))
    except QuorateError as error:
        return report_error(error)


def parse_options(args: Sequence[str]) -> dict[str, str] | None:
    """Parse options written as `--config FILE` or `--config=FILE`, or return None if `args` contains anything else."""
    options: dict[str, str] = {}
    remaining = list(args)
    while remaining:
        name, equals_sign, value = remaining.pop(0).partition("=")
        if name not in OPTION_NAMES or (equals_sign and name == "-c") or (not equals_sign and not remaining):
            return None
        options[OPTION_NAMES[name]] = value if equals_sign else remaining.pop(0)
    return options
