"""The command line: builds the typer app from one module per group of commands, and maps errors to exit codes.

Exit codes: 0 success or true, 1 false or refused, 3 unknown, 64 usage error, 78 invalid configuration, 130 interrupted; `check` has its
own. A user error is one line on standard error, never a traceback. `--help` imports no client library.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from typing import Annotated, Any

import typer

from agent import __version__
from agent.cli.command_table import COMMANDS, SECTIONS, Command
from agent.cli.errors import INTERRUPTED, NO, OK, USAGE, print_error, say_error
from agent.toolkit.errors import QuorateError

HELP_OPTIONS = ("-h", "--help")


def run(argv: list[str]) -> int:
    """Run one command line (without the program's name); its exit code. Never raises for a user's mistake."""
    try:
        code = _app(_commands_for(argv))(argv, prog_name="quorate", standalone_mode=False)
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


class _SectionedHelp(typer.core.TyperGroup):
    def format_commands(self, ctx: Any, formatter: Any) -> None:
        del ctx
        width = max(len(command.name) for command in COMMANDS)
        for heading, commands in SECTIONS.items():
            with formatter.section(heading):
                formatter.write_dl([(command.name.ljust(width), command.summary) for command in commands])


def _commands_for(argv: list[str]) -> tuple[Command, ...]:
    """The commands whose modules have to be imported. An unknown word needs all, for the suggestion of a similar one."""
    if not argv or argv[0] in HELP_OPTIONS:
        return ()
    return tuple(command for command in COMMANDS if command.name == argv[0]) or COMMANDS


def _app(commands: tuple[Command, ...]) -> typer.Typer:
    app = typer.Typer(
        name="quorate",
        cls=_SectionedHelp,
        help="Monitoring and automated failover that acts only when it is quorate.",
        no_args_is_help=True,
        add_completion=False,
        pretty_exceptions_enable=False,
        rich_markup_mode=None,
        context_settings={"help_option_names": list(HELP_OPTIONS)},
    )
    app.callback()(_everywhere)
    names = {command.module: command.name if command.has_subcommands else None for command in commands}
    for module, name in names.items():
        app.add_typer(importlib.import_module(f"agent.cli.{module}").app, name=name)
    return app


def whole_command() -> typer.core.TyperGroup:
    """All commands with what they say of themselves, for a manual."""
    return typer.main.get_group(_app(COMMANDS))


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
        print_error(message, prefix="")
        return USAGE
    command = getattr(getattr(error, "ctx", None), "command_path", "quorate")
    print_error(f"{' '.join(message.split())} (see: {command} --help)")
    return USAGE
