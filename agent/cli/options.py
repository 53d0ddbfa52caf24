"""Options, output helpers, and the lookup of the configuration and node that all commands share.

Commands print only through these helpers, which keep control characters in stored or remote text from reaching the terminal.
"""

from __future__ import annotations

import json
import os
import socket
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import wraps
from inspect import Parameter, signature
from pathlib import Path
from typing import Annotated, Any

import typer
lazy from pydantic_core import to_jsonable_python
lazy from rich.console import Console

from agent.cli.defaults import DEFAULT_FILE, TOKEN_VARIABLE
from agent.toolkit.errors import ConfigurationError, UsageError
from agent.toolkit.text import escape_controls, without_controls
lazy from agent.cli.api_client import ApiClient, client_at, client_of, read_known_agents
lazy from agent.cli.views.safe_console import SafeConsole
lazy from agent.configuration.check_labels import parse_label_filter
lazy from agent.configuration.group_spec import local_node_name
lazy from agent.configuration.loader import load
lazy from agent.configuration.model import Configuration
lazy from agent.configuration.parsing.error_messages import did_you_mean
lazy from agent.daemon.configuration_file import fallback_for

NO_CONFIGURATION = (
    f"there is no {DEFAULT_FILE} and no ./{DEFAULT_FILE.name}. To begin, try `quorate check https://example.org`, watch a failover with "
    "`quorate demo`, or write a configuration with `quorate init`. To use another file, set --config or QUORATE_CONFIG"
)
PIPE_COLUMNS = 200
"""The width of a table when the output is not a terminal."""


class Output(StrEnum):
    """The output format of a command."""

    TABLE = "table"
    JSON = "json"


def default_file() -> Path:
    """Return DEFAULT_FILE or, if only that exists, the file of the same name in the current directory."""
    local = Path(DEFAULT_FILE.name)
    return local.absolute() if _is_missing(DEFAULT_FILE) and os.path.lexists(local) else DEFAULT_FILE


def _is_missing(path: Path) -> bool:
    """Return whether the file is known not to exist, rather than hidden from this user."""
    try:
        path.lstat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _configuration_file(context: typer.Context, parameter: typer.CallbackParam, path: Path) -> Path:
    source = context.get_parameter_source(parameter.name or "")
    return default_file() if source is not None and source.name == "DEFAULT" else path


def require_configuration(path: Path) -> Path:
    """Return the path. Raise ConfigurationError, with the ways to begin, if it is the default and does not exist."""
    if path == DEFAULT_FILE and _is_missing(path):
        raise ConfigurationError((NO_CONFIGURATION,))
    return path


CONFIG_HELP = "The configuration file. Without the default, ./quorate.yaml is used."
ConfigOption = Annotated[
    Path, typer.Option("--config", "-c", envvar="QUORATE_CONFIG", metavar="FILE", help=CONFIG_HELP, callback=_configuration_file)
]
NodeOption = Annotated[
    str | None,
    typer.Option("--node", metavar="NODE", help="This node (default: QUORATE_NODE, the only node, or the host name).", show_default=False),
]
OutputOption = Annotated[Output, typer.Option("--output", "-o", help="Output format.")]
TokenOption = Annotated[
    Path | None,
    typer.Option(
        "--token-file",
        envvar="QUORATE_TOKEN_FILE",
        metavar="FILE",
        help="File with the API token (default: operator.token next to the configuration).",
        show_default=False,
    ),
]
LabelOption = Annotated[
    list[str] | None,
    typer.Option(
        "--label", "-l", metavar="NAME=VALUE", help="Select the checks with this label. If repeated, they need all.", show_default=False
    ),
]
GroupArgument = Annotated[str, typer.Argument(metavar="GROUP", help="Name of the failover group.", show_default=False)]
GroupOrAllArgument = Annotated[
    str | None, typer.Argument(metavar="[GROUP]", help="Name of the failover group. Optional with --site.", show_default=False)
]
SiteOption = Annotated[
    str | None,
    typer.Option("--site", metavar="SITE", help="Promote this site's best member, in GROUP or in all groups.", show_default=False),
]


@dataclass(frozen=True, slots=True)
class ClientOptions:
    """The options of every command that queries the agents: --config, --node, --token-file and, where it applies, --output."""

    config: Path
    node: str | None
    token_file: Path | None
    output: Output = Output.TABLE

    @property
    def effective_token_file(self) -> Path | None:
        """Return the token file to use.

        Without --token-file or a token in the environment, it is the file that `quorate init` wrote next to the configuration.
        """
        default_file = self.config.with_name("operator.token")
        is_needed = self.token_file is None and not os.environ.get(TOKEN_VARIABLE)
        return default_file if is_needed and os.access(default_file, os.R_OK) else self.token_file

    def configuration(self) -> Configuration:
        """Load the configuration. Raises ConfigurationError with every problem found."""
        return load_configuration(self.config)

    def client(self, configuration: Configuration) -> ApiClient:
        """Return a client that tries the local node's agent first.

        If the local node cannot be determined, as on a workstation, no agent is preferred.
        """
        try:
            first = local_node(configuration, self.node)
        except ConfigurationError:
            first = None
        return client_of(configuration, first, self.effective_token_file)

    def quick_client(self, group: str | None = None) -> tuple[ApiClient, tuple[str, ...]]:
        """Return a client and the names of all groups, if possible without validating the whole file. `group` must be known."""
        agents = read_known_agents(self.config)
        if agents is not None and (group is None or group in agents.groups) and (self.node is None or self.node in agents.api):
            return client_at(agents.api, agents.preferred_node(self.node), self.effective_token_file), agents.groups
        configuration = self.configuration()
        if group is not None:
            require_known("group", group, configuration.groups)
        return self.client(configuration), tuple(sorted(configuration.groups))


_CLIENT_OPTIONS = {
    "config": (ConfigOption, DEFAULT_FILE),
    "node": (NodeOption, None),
    "output": (OutputOption, Output.TABLE),
    "token_file": (TokenOption, None),
}


def client_command(
    app: typer.Typer, name: str | None = None, *, prints: bool = True
) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Register a command that queries the agents, like `app.command`.

    The command receives the shared options as one ClientOptions parameter, `options`. If `prints` is false, it has no --output.
    """
    shared_parameters = [
        Parameter(key, Parameter.KEYWORD_ONLY, default=default, annotation=kind) for key, (kind, default) in _CLIENT_OPTIONS.items()
    ]
    shared_parameters = [option for option in shared_parameters if prints or option.name != "output"]

    def register(command: Callable[..., None]) -> Callable[..., None]:
        command_signature = signature(command, eval_str=True)

        @wraps(command)
        def run(**kwargs: Any) -> None:
            command(options=ClientOptions(**{option.name: kwargs.pop(option.name) for option in shared_parameters}), **kwargs)

        parameters = [
            expanded
            for parameter in command_signature.parameters.values()
            for expanded in (shared_parameters if parameter.name == "options" else [parameter])
        ]
        run.__signature__ = command_signature.replace(parameters=parameters)  # type: ignore[attr-defined]  # typer reads it
        return app.command(name)(run)

    return register


def load_configuration(path: Path) -> Configuration:
    """Load the configuration. Raises ConfigurationError with every problem found."""
    require_configuration(path)
    may_fall_back = os.environ.get("QUORATE_CONFIG_FALLBACK") and path == Path(os.environ.get("QUORATE_CONFIG") or DEFAULT_FILE)
    if may_fall_back and (fallback := fallback_for(path, os.environ)):
        echo_stderr(f"warning: {fallback.sentence}")
        path = fallback.path
    return load(path, os.environ)


def local_node(configuration: Configuration, node_option: str | None) -> str:
    """Return the name of the local node. Raises UsageError or ConfigurationError if it cannot be determined."""
    return local_node_name(configuration, node_option, os.environ, socket.gethostname())


def require_known(noun: str, name: str, known: Collection[str]) -> None:
    """Raise UsageError, suggesting the closest name, if `name` is not known. `noun` is "group", "gate", "channel" or the like."""
    if name not in known:
        raise UsageError(f"unknown {noun} {name}{did_you_mean(name, known)}; configured: {', '.join(sorted(known)) or 'none'}")


def label_filter(pairs: Collection[str] | None) -> dict[str, str]:
    """Return the labels of --label. Raises UsageError."""
    try:
        return parse_label_filter(pairs or ())
    except ValueError as error:
        raise UsageError(f"--label: {error}") from None


def reject_with_site(option_values: Mapping[str, object]) -> None:
    """Raise UsageError if any of these options is set, because they cannot be combined with --site."""
    for option, value in option_values.items():
        if value not in (None, False):
            raise UsageError(f"{option} cannot be combined with --site")


def echo(line: str) -> None:
    """Print a line of the result on standard output."""
    typer.echo(without_controls(line))


def echo_stderr(line: str) -> None:
    """Print a line of progress or a warning on standard error."""
    typer.echo(without_controls(line), err=True)


def echo_json(value: object, *, indent: int | None = 2) -> None:
    """Print the result as JSON. `value` may consist of dataclasses, enums and plain values."""
    echo(escape_controls(json.dumps(to_jsonable_python(value, inf_nan_mode="constants"), indent=indent, ensure_ascii=False)))


def console() -> Console:
    """Return the console for tables. It never interprets data as markup.

    On a terminal, output is coloured and as wide as the terminal. In a pipe, it is plain and PIPE_COLUMNS wide.
    """
    width = None if sys.stdout.isatty() or "COLUMNS" in os.environ else PIPE_COLUMNS
    return SafeConsole(markup=False, emoji=False, highlight=False, width=width)
