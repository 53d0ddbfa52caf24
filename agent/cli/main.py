"""The command line: builds the typer app from one module per group of commands, and maps errors to exit codes.

Exit codes: 0 success or true, 1 false or refused, 3 unknown, 64 usage error, 78 invalid configuration, 130 interrupted; `check` has its
own. A user error is one line on standard error, never a traceback. `--help` imports no client library.
"""

from __future__ import annotations

import contextlib
import importlib
import io
import os
import sys
from collections.abc import Callable
from typing import Annotated, Any

import typer

from agent import __version__
from agent.cli.command_table import COMMANDS, SECTIONS, Command
from agent.cli.errors import EXIT_FAILURE, EXIT_INTERRUPTED, EXIT_OK, EXIT_USAGE, print_error, report_error
from agent.toolkit.errors import QuorateError

HELP_OPTIONS = ("-h", "--help")
COMPLETION_VARIABLE = "_QUORATE_COMPLETE"
"""A shell sets it to ask for completions. typer then prints them, and exits."""


def run(argv: list[str]) -> int:
    """Run a command line, given without the program name, and return its exit code. Never raises for a user error."""
    if os.environ.get(COMPLETION_VARIABLE):
        root_app()(prog_name="quorate")
    return run_app(lambda: _app(_commands_for(argv)), argv, "quorate")


def run_app(build: Callable[[], typer.Typer], argv: list[str], name: str) -> int:
    """Build an application and run it, and turn its errors into messages and exit codes."""
    _accept_any_text()
    try:
        code = build()(argv, prog_name=name, standalone_mode=False)
        sys.stdout.flush()
    except KeyboardInterrupt, typer.Abort:
        return EXIT_INTERRUPTED
    except BrokenPipeError, SystemExit:  # the reader closed the pipe (typer may notice that first, and exit)
        _discard_output()
        return EXIT_FAILURE
    except typer.TyperException as error:
        return _report_usage_error(error)
    except QuorateError as error:
        return report_error(error)
    return code if isinstance(code, int) else EXIT_OK


def _accept_any_text() -> None:
    """In a locale other than UTF-8, replace the characters that a terminal lacks. Pipes and files get UTF-8, so they lose none."""
    if not isinstance(sys.stdout, io.TextIOWrapper) or sys.stdout.encoding == "utf-8":
        return
    sys.stdout.reconfigure(encoding=None if sys.stdout.isatty() else "utf-8", errors="replace")


def _discard_output() -> None:
    """Redirect buffered output to /dev/null. Otherwise the interpreter would report the broken pipe again when it exits."""
    with contextlib.suppress(OSError, ValueError):
        devnull = os.open(os.devnull, os.O_WRONLY)
        os.dup2(devnull, sys.stdout.fileno())
        os.close(devnull)


class _SectionedHelp(typer.core.TyperGroup):
    """Lists all commands, and imports one that is not loaded only when a completion needs it."""

    def list_commands(self, ctx: Any) -> list[str]:
        return super().list_commands(ctx) or [command.name for command in COMMANDS]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        del ctx
        return (self.commands or typer.main.get_group(_app(_commands_for([cmd_name]))).commands).get(cmd_name)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        del ctx
        width = max(len(command.name) for command in COMMANDS)
        for heading, commands in SECTIONS.items():
            with formatter.section(heading):
                formatter.write_dl([(command.name.ljust(width), command.summary) for command in commands])


def _commands_for(argv: list[str]) -> tuple[Command, ...]:
    """Return the commands whose modules must be imported. An unknown command needs all of them, so that a similar one can be suggested."""
    if not argv or argv[0] in (*HELP_OPTIONS, "--version"):
        return ()
    return tuple(command for command in COMMANDS if command.name == argv[0]) or COMMANDS


def _app(commands: tuple[Command, ...]) -> typer.Typer:
    app = typer.Typer(
        name="quorate",
        cls=_SectionedHelp,
        help="Monitoring and automated failover that acts only when it is quorate.",
        no_args_is_help=True,
        pretty_exceptions_enable=False,
        rich_markup_mode=None,
        context_settings={"help_option_names": list(HELP_OPTIONS)},
    )
    app.callback()(_global_options)
    names = {command.module: command.name if command.has_subcommands else None for command in commands}
    for module, name in names.items():
        app.add_typer(importlib.import_module(f"agent.cli.commands.{module}").app, name=name)
    return app


def root_app() -> typer.Typer:
    return _app(())


def full_command_group() -> typer.core.TyperGroup:
    """Return all commands with their help texts, for generating the command reference."""
    return typer.main.get_group(_app(COMMANDS))


def _print_version(is_requested: bool) -> None:
    if is_requested:
        typer.echo(f"quorate {__version__}")
        raise typer.Exit


def _global_options(
    *, version: Annotated[bool, typer.Option("--version", help="Print the version.", is_eager=True, callback=_print_version)] = False
) -> None:
    """Monitoring and automated failover that acts only when it is quorate."""


def _report_usage_error(error: typer.TyperException) -> int:
    """Print what is wrong with the command line and how to get help. If no command was given, print the help itself."""
    format_message = getattr(error, "format_message", None)
    message = str(format_message()) if callable(format_message) else str(error)
    if message.startswith("Usage:"):
        print_error(message, prefix="")
        return EXIT_USAGE
    command = getattr(getattr(error, "ctx", None), "command_path", "quorate")
    print_error(f"{' '.join(message.split())} (see: {command} --help)")
    return EXIT_USAGE
