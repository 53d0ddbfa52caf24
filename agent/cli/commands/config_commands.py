"""`quorate config check|reload|schema|show`: validate or reload the configuration, print its schema, or print its effective values.

Errors in the file are raised as ConfigurationError; `main` prints them and exits 78.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer
import yaml

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import NoAgentReachable
from agent.cli.options import ConfigOption, NodeOption, default_file, echo, echo_json, echo_stderr, local_node, require_configuration
from agent.configuration.effective import effective_configuration
from agent.configuration.engine_section import seen_from
from agent.configuration.group_spec import coordinator_sites, has_sites
from agent.configuration.loader import load, load_with_document
from agent.configuration.model import Configuration
from agent.configuration.notification_files import missing_apprise_errors
from agent.configuration.references.coordination_references import coordination_warnings
from agent.configuration.schema import schema as schema_of_file
from agent.configuration.secrets import value_warnings
from agent.daemon.reload_result import WAIT_TIMEOUT_S, request_reload
from agent.decision.findings import FindingState
from agent.decision.severity import Severity
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError, CoordinationError, QuorateError, UsageError
lazy from agent.configuration import site_loss
lazy from agent.coordination.cluster.coordinator import ClusterCoordinator
lazy from agent.node.wiring import open_coordinator
lazy from agent.preconditions.catalogue import applicable
lazy from agent.preconditions.testing import run_once

app = typer.Typer(help="Validate, reload or show the configuration.", no_args_is_help=True)

FileArgument = Annotated[
    Path | None,
    typer.Argument(metavar="FILE", help=f"The configuration file (default: QUORATE_CONFIG or {DEFAULT_FILE}).", show_default=False),
]
FileOption = Annotated[Path | None, typer.Option("--config", "-c", metavar="FILE", help="The same as FILE.", show_default=False)]


class Output(StrEnum):
    """The output format of `show`."""

    YAML = "yaml"
    JSON = "json"


@app.command()
def check(
    file: FileArgument = None,
    config: FileOption = None,
    node: Annotated[
        str | None,
        typer.Option(
            "--node", metavar="NODE", help="Also check this host's files, users and credentials for that node.", show_default=False
        ),
    ] = None,
) -> None:
    """Validate the configuration file.

    Prints one line per error, and exits 0 if the file is valid, otherwise 78. Valid but risky settings, such as a missing peer key (no
    failsafe mode), are warnings on standard error. Without --node no other file is opened, so any host can validate the file. If
    groups span sites, it also says what the loss of each site would mean.

    With --node, run it as root or as the agent's user. It then also tests the preconditions that need no agent, and warns about obstacles
    to the first start, such as a port in use or a missing program. It logs in with each role to each member's running database (a
    failure on another member is a warning), and verifies that the coordinator accepts the node's credentials.

    Example: quorate config check --node pg1 /etc/quorate/quorate.yaml
    """
    file = _configuration_path(file, config)
    configuration, document = load_with_document(file, os.environ)
    node_name = None if node is None else local_node(configuration, node)
    warnings, errors = asyncio.run(precondition_messages(configuration, node_name or ""))
    file_warnings = (*value_warnings(document), *coordination_warnings(configuration.coordination))
    for warning in (*file_warnings, *missing_apprise_errors(configuration), *warnings):
        echo_stderr(f"{file}: warning: {warning}")
    if has_sites(configuration):
        _report_sites(file, configuration, queries_servers=node_name is not None)
    if errors:
        raise ConfigurationError(errors)
    echo(f"{file} is valid ({_summary(configuration)})")


def _report_sites(file: Path, configuration: Configuration, *, queries_servers: bool) -> None:
    servers = asyncio.run(_coordinator_servers(configuration)) if queries_servers and not coordinator_sites(configuration) else ()
    hosts = servers or site_loss.configured_servers(configuration)
    title = configuration.coordination.title
    hosts_label = f"{title} servers" if servers else f"URLs of {title}"
    for warning in (*site_loss.site_warnings(configuration), *site_loss.server_warnings(configuration, hosts, hosts_label)):
        echo_stderr(f"{file}: warning: {warning}")
    for line in site_loss.site_losses(configuration, hosts):
        echo(line)


async def _coordinator_servers(configuration: Configuration) -> tuple[str, ...]:
    """Return the coordinator's servers, or an empty tuple if it is unreachable, which a precondition reports."""
    with contextlib.suppress(CoordinationError, ConfigurationError):
        coordinator = await open_coordinator(configuration, SystemClock())
        try:
            return await coordinator.servers() if isinstance(coordinator, ClusterCoordinator) else ()
        finally:
            await coordinator.close()
    return ()


def _configuration_path(argument: Path | None, option: Path | None) -> Path:
    if argument is not None and option is not None and argument != option:
        raise UsageError(f"two configuration files were given, {argument} and {option}; specify only one")
    return argument or option or require_configuration(Path(os.environ.get("QUORATE_CONFIG") or default_file()))


async def precondition_messages(configuration: Configuration, node: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the warnings and the errors of the file and, unless it is empty, the node.

    The tests run one at a time, because one may change the effective user.
    """
    warnings: dict[str, None] = {}
    errors: dict[str, None] = {}
    for definition, context in applicable(seen_from(configuration, node) if node else configuration, node, SystemClock()):
        if (definition.in_check or definition.severity) is Severity.INFO:
            continue
        for result in await run_once(definition, context):
            prefix = f"group {result.group}: " if result.group else ""
            if result.state == FindingState.FAILED:
                is_error = definition.in_check is Severity.CRITICAL and result.member in ("", node)
                (errors if is_error else warnings)[prefix + result.line] = None
            elif result.state == FindingState.UNKNOWN:
                warnings[prefix + result.note] = None
    return tuple(warnings), tuple(errors)


@app.command()
def reload(config: ConfigOption = DEFAULT_FILE, node: NodeOption = None) -> None:
    """Reload the configuration of this host's agent.

    The agent rereads the file that it was started with. Run this as root or as the agent's user. Exits 0 once the file is in effect, 78 if
    it is invalid or the agent refuses it, 1 if no agent is running or a removed group is not cleaned up, and 3 if the agent does
    not report.

    Example: quorate config reload
    """
    configuration = load(require_configuration(config), os.environ, skip_plugins=True)
    name = local_node(configuration, node)
    result = asyncio.run(request_reload(configuration.state_dir / name, SystemClock().wall_s()))
    if result is None:
        raise NoAgentReachable(
            f"the agent on {name} did not confirm the reload within {WAIT_TIMEOUT_S:g} s. See its log, and: quorate status"
        )
    if result.problems:
        raise ConfigurationError(result.problems)
    if result.unfinished:
        raise QuorateError("; ".join(result.unfinished))
    echo(f"the agent on {name} has reloaded its configuration")
    for note in result.notes:
        echo(f"  {note}")


@app.command()
def schema() -> None:
    """Print the JSON Schema of the configuration, for editors.

    It includes the options of every check type.

    Example: quorate config schema > schema.json
    """
    typer.echo(json.dumps(schema_of_file(), indent=2, ensure_ascii=False))


@app.command()
def show(
    file: FileArgument = None,
    config: FileOption = None,
    output: Annotated[Output, typer.Option("--output", "-o", help="Output format.")] = Output.YAML,
) -> None:
    """Print the effective configuration.

    It includes all defaults and each member's complete section. Secrets are shown as ********.

    Example: quorate config show --output json /etc/quorate/quorate.yaml
    """
    tree = effective_configuration(load(_configuration_path(file, config), os.environ))
    if output is Output.JSON:
        echo_json(tree)
    else:
        typer.echo(yaml.safe_dump(tree, sort_keys=False, allow_unicode=True, width=140), nl=False)


def _summary(configuration: Configuration) -> str:
    sections = ((configuration.nodes, "node"), (configuration.checks, "check"), (configuration.groups, "group"))
    return ", ".join(f"{len(entries)} {noun}{'' if len(entries) == 1 else 's'}" for entries, noun in sections)
