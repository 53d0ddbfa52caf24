"""`quorate doctor`: list what keeps the setup from being ready for production. It only reads."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient
from agent.cli.doctor_findings import Finding, Topic, configuration_findings, status_findings
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.options import ClientOptions, Output, client_command, echo, echo_json, require_known
from agent.configuration.group_spec import consul_sites
from agent.configuration.model import Configuration
from agent.reporting.status import EXIT_CODES, Level, StatusDocument, from_json
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.text import pluralise

MAX_PARALLEL_REQUESTS = 16
MIN_CONSUL_SERVERS = 3

app = typer.Typer()


@client_command(app)
def doctor(
    *,
    options: ClientOptions,
    ignore: Annotated[list[str] | None, typer.Option("--ignore", metavar="TOPIC", help="Accept this risk. Repeatable.")] = None,
    offline: Annotated[bool, typer.Option("--offline", help="Examine only the file, without contacting the agents or Consul.")] = False,
) -> None:
    """Show whether the setup is ready for production.

    Examines the configuration, every agent and Consul, and changes nothing. Each finding has its consequence and its remedy. The exit code
    is 0 without findings, 1 with warnings, and 2 if a finding is critical.

    Example: quorate doctor --ignore async_durability
    """
    ignored = set(ignore or ())
    for topic in ignored:
        require_known("topic", topic, [known.value for known in Topic])
    configuration = options.configuration()
    found = [*configuration_findings(configuration)]
    if not offline:
        found += _agent_findings(configuration, options.client(configuration))
        found += asyncio.run(_consul_findings(configuration))
    findings = sorted((finding for finding in dict.fromkeys(found) if finding.topic not in ignored), key=lambda f: not f.is_critical)
    if options.output is Output.JSON:
        echo_json({"ready": not findings, "findings": [asdict(finding) for finding in findings]})
    else:
        for line in _lines(findings, offline=offline):
            echo(line)
    if findings:
        raise typer.Exit(EXIT_CODES[Level.BAD if findings[0].is_critical else Level.FAIR])


def _lines(findings: list[Finding], *, offline: bool) -> Iterator[str]:
    for finding in findings:
        yield f"{'critical' if finding.is_critical else 'warning'} [{finding.topic}] {finding.sentence}"
        yield f"  {finding.remedy}"
    if findings:
        yield f"{pluralise(len(findings), 'finding')}. To accept a risk, add --ignore TOPIC"
    else:
        yield "no findings in the file; the agents and Consul were not examined" if offline else "no findings"


def _agent_findings(configuration: Configuration, client: ApiClient) -> Iterator[Finding]:
    def read(node: str) -> StatusDocument | Finding:
        try:
            return from_json(client.only(node).get("/api/v1/status").body)
        except (NoAgentReachable, Refused) as error:
            sentence = f"node {node} could not be examined: {error}"
            return Finding(Topic.AGENT_UNREACHABLE, sentence, "Start its agent, or pass --token-file", is_critical=True)

    with ThreadPoolExecutor(MAX_PARALLEL_REQUESTS) as pool:
        results = dict(zip(configuration.nodes, pool.map(read, configuration.nodes), strict=True))
    yield from (result for result in results.values() if isinstance(result, Finding))
    yield from status_findings(configuration, {node: result for node, result in results.items() if isinstance(result, StatusDocument)})


async def _consul_findings(configuration: Configuration) -> list[Finding]:
    if configuration.coordination.consul is None:
        return []
    return [finding for site in consul_sites(configuration) or (None,) for finding in await _examine_consul(configuration, site)]


async def _examine_consul(configuration: Configuration, site: str | None) -> list[Finding]:
    from agent.coordination.consul.coordinator import ConsulCoordinator  # noqa: PLC0415 - only where Consul is configured
    from agent.daemon.wiring import open_coordinator  # noqa: PLC0415 - slow, and not always needed

    name = "Consul" if site is None else f"Consul in {site}"
    coordinator = await open_coordinator(configuration, SystemClock(), site)
    assert isinstance(coordinator, ConsulCoordinator)
    try:
        servers = await coordinator.servers()
        setting_warnings = await coordinator.setting_warnings()
        is_open = await coordinator.is_readable_without_token()
    except CoordinationError as error:
        return [Finding(Topic.CONSUL_UNREACHABLE, f"{name} could not be examined: {error}", "Run this on a node", is_critical=True)]
    finally:
        await coordinator.close()
    findings = [Finding(Topic.CONSUL_TIMING, warning, "Use the settings in docs/install.md#consul") for warning in setting_warnings]
    if len(servers) < MIN_CONSUL_SERVERS:
        sentence = f"{name} has {pluralise(len(servers), 'server')}, so no failover is possible while one is down"
        findings.append(Finding(Topic.CONSUL_SERVERS, sentence, "Run three servers, on separate hosts", is_critical=True))
    if is_open:
        sentence = f"{name} answers requests without a token, so anyone who can reach it can cause a failover"
        findings.append(Finding(Topic.CONSUL_ACLS, sentence, "Enable ACLs (docs/security.md#consul-with-access-control-and-tls)"))
    return findings
