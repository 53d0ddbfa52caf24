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
from agent.cli.options import ConfigOption, NodeOption, echo, echo_json, echo_stderr, local_node
from agent.configuration.effective import effective_configuration
from agent.configuration.engine_section import seen_from
from agent.configuration.group_spec import consul_sites, has_sites
from agent.configuration.host_checks import host_problems, missing_users_and_files
from agent.configuration.loader import load, load_with_document
from agent.configuration.model import Configuration
from agent.configuration.notification_files import missing_apprise_errors, notification_file_problems
from agent.configuration.schema import schema as schema_of_file
from agent.configuration.warnings import configuration_warnings, value_warnings
from agent.daemon.reload_result import WAIT_TIMEOUT_S, request_reload
from agent.engines.contract import Findings
from agent.engines.parts import parts_of
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError, CoordinationError, CoordinationRefused, UsageError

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

    With --node, run it as root or as the agent's user. It then warns about obstacles to the first start, such as a port in use or a missing
    program or privilege. It logs in with each role to each member's running database (a failure on another member is a warning), and
    verifies that Consul accepts the node's token.

    Example: quorate config check --node pg1 /etc/quorate/quorate.yaml
    """
    file = _configuration_path(file, config)
    configuration, document = load_with_document(file, os.environ)
    node_name = None if node is None else local_node(configuration, node)
    host_warnings = () if node_name is None else (*host_problems(configuration, node_name), *notification_file_problems(configuration))
    for warning in (
        *configuration_warnings(configuration),
        *value_warnings(document),
        *missing_apprise_errors(configuration),
        *host_warnings,
    ):
        echo_stderr(f"{file}: warning: {warning}")
    if has_sites(configuration):
        _report_sites(file, configuration, queries_consul=node_name is not None)
    if node_name is not None:
        if missing := missing_users_and_files(configuration, node_name):
            raise ConfigurationError(missing)
        findings = _check_servers(seen_from(configuration, node_name), node_name)
        for warning in findings.warnings:
            echo_stderr(f"{file}: warning: {warning}")
        if findings.errors:
            raise ConfigurationError(findings.errors)
    echo(f"{file} is valid ({_summary(configuration)})")


def _report_sites(file: Path, configuration: Configuration, *, queries_consul: bool) -> None:
    from agent.configuration import site_loss  # noqa: PLC0415 - only for a file that has sites

    servers = asyncio.run(_consul_servers(configuration)) if queries_consul and not consul_sites(configuration) else ()
    hosts = servers or site_loss.configured_servers(configuration)
    hosts_label = "Consul servers" if servers else "URLs of Consul"
    for warning in (*site_loss.site_warnings(configuration), *site_loss.consul_server_warnings(configuration, hosts, hosts_label)):
        echo_stderr(f"{file}: warning: {warning}")
    for line in site_loss.site_losses(configuration, hosts):
        echo(line)


async def _consul_servers(configuration: Configuration) -> tuple[str, ...]:
    """Return the Consul servers, or an empty tuple if Consul is unreachable, which `_check_consul` reports."""
    from agent.coordination.consul.coordinator import ConsulCoordinator  # noqa: PLC0415 - only where Consul is configured
    from agent.daemon.wiring import open_coordinator  # noqa: PLC0415 - slow, and not always needed

    with contextlib.suppress(CoordinationError, ConfigurationError):
        coordinator = await open_coordinator(configuration, SystemClock())
        try:
            return await coordinator.servers() if isinstance(coordinator, ConsulCoordinator) else ()
        finally:
            await coordinator.close()
    return ()


def _configuration_path(argument: Path | None, option: Path | None) -> Path:
    if argument is not None and option is not None and argument != option:
        raise UsageError(f"two configuration files were given, {argument} and {option}; specify only one")
    return argument or option or Path(os.environ.get("QUORATE_CONFIG") or DEFAULT_FILE)


def _check_servers(configuration: Configuration, node: str) -> Findings:
    """Check this node's access to Consul and to the servers of every group that it is a member of."""
    groups = [name for name, group in configuration.groups.items() if node in group.members and not group.has_external_failover]
    validators = {name: parts_of(configuration, name).validate for name in groups}

    async def check_all() -> list[Findings]:
        """Run the checks sequentially, because a group's check may change the effective user."""
        consul_findings = [await _check_consul(configuration, node, site) for site in consul_sites(configuration) or (None,)]
        return [
            *consul_findings,
            *[await validate(configuration, name, node) for name, validate in validators.items() if validate is not None],
        ]

    all_findings = asyncio.run(check_all())
    return Findings(
        tuple(fault for findings in all_findings for fault in findings.errors),
        tuple(warning for findings in all_findings for warning in findings.warnings),
    )


async def _check_consul(configuration: Configuration, node: str, site: str | None = None) -> Findings:
    """Check the node's Consul permissions.

    A denied token is an error. An unreachable Consul is only a warning, because an agent can start without it.
    """
    if configuration.coordination.consul is None:
        return Findings()
    from agent.coordination.consul.permissions import check_permissions  # noqa: PLC0415 - only where Consul is configured
    from agent.daemon.wiring import open_coordinator  # noqa: PLC0415 - slow, and not always needed

    key = "coordination.consul" if site is None else f"coordination.consul.sites.{site}"
    coordinator = await open_coordinator(configuration, SystemClock(), site)
    try:
        for name, group in configuration.groups.items():
            if not group.has_external_failover and (node in group.members or node in group.witnesses):
                await check_permissions(coordinator, name, node)
    except CoordinationRefused as error:
        return Findings(errors=(f"{key}: {error}. Use a valid ACL token with the policy in config/consul/policy.hcl",))
    except CoordinationError as error:
        return Findings(warnings=(f"{key}: {error}",))
    finally:
        await coordinator.close()
    return Findings()


@app.command()
def reload(config: ConfigOption = DEFAULT_FILE, node: NodeOption = None) -> None:
    """Reload the configuration of this host's agent.

    The agent rereads the file that it was started with. Run this as root or as the agent's user. Exits 0 once the file is in effect, 78 if
    it is invalid or the agent refuses it, 1 if no agent is running, and 3 if the agent does not report.

    Example: quorate config reload
    """
    configuration = load(config, os.environ, skip_plugins=True)
    name = local_node(configuration, node)
    result = asyncio.run(request_reload(configuration.state_dir / name, SystemClock().wall_s()))
    if result is None:
        raise NoAgentReachable(
            f"the agent on {name} did not confirm the reload within {WAIT_TIMEOUT_S:g} s. See its log, and: quorate status"
        )
    if result.problems:
        raise ConfigurationError(result.problems)
    echo(f"the agent on {name} has reloaded its configuration")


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
