"""The command line: builds the typer app from one module per group of commands, and maps errors to exit codes.

Exit codes: 0 success or true, 1 false or refused, 3 unknown, 64 usage error, 78 invalid configuration, 130 interrupted; `check` has its
own. A user error is one line on standard error, never a traceback. `--help` imports no client library.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Mapping
from typing import Annotated

import typer

from agent import __version__
from agent.cli.options import NobodyAnswered
from agent.toolkit.errors import ConfigurationError, CoordinationError, CoordinationRefused, QuorateError, UsageError
from agent.toolkit.words import without_controls

COMMANDS: Mapping[str, tuple[str, ...]] = {
    "status_commands": ("status", "explain", "history"),
    "gate_command": ("gate", "ha-status"),
    "traffic_commands": ("rollout", "traffic"),
    "operator_commands": ("switchover", "pause", "resume", "restart", "leave"),
    "override_commands": ("failover", "recover", "reinit"),
    "backup_commands": ("backup",),
    "drill_command": ("drill",),
    "job_commands": ("job",),
    "restore_command": ("restore",),
    "remediation_commands": ("remediation",),
    "notify_command": ("notify",),
    "check_commands": ("check",),
    "replay_command": ("replay",),
    "sentinel_command": ("sentinel-event",),
    "simulation_commands": ("simulate",),
    "agent_commands": ("agent", "watchdog", "demo"),
    "config_commands": ("config",),
    "init_command": ("init", "create"),
    "files_command": ("files",),
}
"""Which file has which commands, in the order of the help."""
GROUPS = {
    "backup_commands": "backup",
    "job_commands": "job",
    "config_commands": "config",
    "remediation_commands": "remediation",
    "notify_command": "notify",
}
"""Files whose commands stand below a word of their own."""
OK = 0
NO = 1
CANNOT_TELL = 3
USAGE = 64
CONFIGURATION = 78
INTERRUPTED = 130


def run(argv: list[str]) -> int:
    """Run one command line (without the program's name); its exit code. Never raises for a user's mistake."""
    try:
        code = _app(next(iter(argv), ""))(argv, prog_name="quorate", standalone_mode=False)
        sys.stdout.flush()
    except (KeyboardInterrupt, typer.Abort):
        return INTERRUPTED
    except (BrokenPipeError, SystemExit):  # whoever read us has enough (the library sees it first, and leaves)
        _drop_output()
        return NO
    except typer.TyperException as error:
        return _say_usage(error)
    except QuorateError as error:
        return say_error(error)
    return code if isinstance(code, int) else OK


def _drop_output() -> None:
    """What is still in the buffer goes nowhere: the interpreter would complain of the broken pipe once more as it ends."""
    with contextlib.suppress(OSError, ValueError):
        nowhere = os.open(os.devnull, os.O_WRONLY)
        os.dup2(nowhere, sys.stdout.fileno())
        os.close(nowhere)


def _app(first: str) -> typer.Typer:
    """The commands of the file that has `first`, the first word; for help and an unknown word all. Each file costs time to import."""
    app = typer.Typer(
        name="quorate",
        help="Monitoring and automated failover that acts only when it is quorate.",
        no_args_is_help=True,
        add_completion=False,
        pretty_exceptions_enable=False,
        rich_markup_mode=None,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(_everywhere)
    wanted = [module for module, commands in COMMANDS.items() if first in commands] or list(COMMANDS)
    for module in wanted:
        group: typer.Typer = importlib.import_module(f"agent.cli.{module}").app
        app.add_typer(group, name=GROUPS.get(module))
    return app


def whole_command() -> typer.core.TyperGroup:
    """All commands with what they say of themselves, for a manual."""
    return typer.main.get_group(_app(""))


def _version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"quorate {__version__}")
        raise typer.Exit


def _everywhere(
    *, version: Annotated[bool, typer.Option("--version", help="Print the version.", is_eager=True, callback=_version)] = False
) -> None:
    """Monitoring and automated failover that acts only when it is quorate."""


def _say_usage(error: typer.TyperException) -> int:
    """What is wrong with the command line, and where its help is; for want of a command, the help itself."""
    format_message = getattr(error, "format_message", None)
    message = str(format_message()) if callable(format_message) else str(error)
    if message.startswith("Usage:"):
        _complain(message, prefix="")
        return USAGE
    command = getattr(getattr(error, "ctx", None), "command_path", "quorate")
    _complain(f"{' '.join(message.split())} (see: {command} --help)")
    return USAGE


def say_error(error: QuorateError) -> int:
    """Say what is wrong, on standard error; the exit code."""
    if isinstance(error, ConfigurationError):
        for problem in error.problems:
            _complain(problem, prefix="")
        return CONFIGURATION
    _complain(str(error))
    if isinstance(error, UsageError):
        return USAGE
    is_unknown = isinstance(error, (NobodyAnswered, CoordinationError)) and not isinstance(error, CoordinationRefused)
    return CANNOT_TELL if is_unknown else NO


def _complain(sentence: str, prefix: str = "quorate: ") -> None:
    with contextlib.suppress(OSError, ValueError):
        print(without_controls(f"{prefix}{sentence}"), file=sys.stderr)  # noqa: T201 - the command line's own voice
