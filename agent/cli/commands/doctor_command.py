"""`quorate doctor`: list what keeps the setup from being ready for production. It only reads."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient
from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.options import ClientOptions, Output, client_command, echo, echo_json, require_known
from agent.configuration.model import Configuration
from agent.decision.findings import Finding, FindingState, Source
from agent.decision.severity import Severity
from agent.preconditions.catalogue import REMOVED_NAMES, applicable, by_result_name
from agent.preconditions.definition import Precondition
from agent.preconditions.testing import run_once
from agent.reporting.findings import merged
from agent.reporting.status import EXIT_CODES, Level, StatusDocument, from_json
from agent.setup.compose.override import SIDECAR
from agent.setup.compose.stack import read_adoption
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.system.machine import runs_in_container
from agent.toolkit.text import pluralise

MAX_PARALLEL_REQUESTS = 16
NOTE_LABELS: Mapping[str, str] = {FindingState.ACCEPTED: "accepted", FindingState.FAILED: "suggestion"}
STACK_FILE = Path("quorate/quorate.yaml")
"""Where `init` writes the configuration of a Compose stack."""
DOCTOR_IN_STACK = f"docker compose exec {SIDECAR} quorate doctor"

app = typer.Typer()


@dataclass(frozen=True, slots=True)
class Entry:
    """A result that has not passed. `sentence` says what is wrong and what follows from it, or why the test could not run."""

    topic: str
    sentence: str
    remedy: str
    is_critical: bool
    """Data or the service would be lost in an ordinary failure."""
    name: str
    state: str


@client_command(app)
def doctor(
    *,
    options: ClientOptions,
    ignore: Annotated[
        list[str] | None, typer.Option("--ignore", metavar="TOPIC", help="Accept this topic or precondition. Repeatable.")
    ] = None,
    offline: Annotated[bool, typer.Option("--offline", help="Examine only the file, without contacting any server.")] = False,
) -> None:
    """Show whether the setup is ready for production.

    Examines the configuration, every agent and the coordinator, and changes nothing. Each finding has its consequence and its remedy. The
    exit code is 0 without findings, 1 with warnings, and 2 if a finding is critical. What is accepted, could not be tested or is only a
    suggestion is listed, but does not count.

    Example: quorate doctor --ignore async_durability
    """
    definitions = by_result_name()
    ignored = set(ignore or ()) - REMOVED_NAMES
    for topic in ignored:
        require_known("topic", topic, sorted({*definitions, *(entry.topic for entry in definitions.values() if entry.topic)}))
    results = _results(options, offline=offline)
    listed = [finding for finding in _findings(results, definitions) if not ignored & {finding.topic, finding.name}]
    suggestions = {name for name, entry in definitions.items() if entry.in_doctor is Severity.INFO}
    notes = [finding for finding in listed if finding.state != FindingState.FAILED or finding.name in suggestions]
    findings = sorted((finding for finding in listed if finding not in notes), key=lambda f: not f.is_critical)
    if options.output is Output.JSON:
        echo_json({"ready": not findings, "findings": [*map(asdict, findings)], "notes": [*map(asdict, notes)]})
    else:
        for line in _lines(findings, notes, offline=offline):
            echo(line)
    if findings:
        raise typer.Exit(EXIT_CODES[Level.BAD if findings[0].is_critical else Level.FAIR])


def _results(options: ClientOptions, *, offline: bool) -> tuple[Finding, ...]:
    """Return all results."""
    is_in_stack_directory = options.config == DEFAULT_FILE and not os.path.lexists(DEFAULT_FILE) and not runs_in_container(os.environ)
    if is_in_stack_directory and os.access(STACK_FILE, os.F_OK) and read_adoption(STACK_FILE) is not None:
        raise ConfigurationError((f"this directory has a Compose stack. Run: {DOCTOR_IN_STACK}",))
    configuration = options.configuration()
    statuses = None if offline else _statuses(configuration, options.client(configuration))
    return *asyncio.run(_own_results(configuration, statuses)), *_reported_results(statuses or {})


def _lines(findings: list[Entry], notes: list[Entry], *, offline: bool) -> Iterator[str]:
    for finding in findings:
        yield f"{'critical' if finding.is_critical else 'warning'} [{finding.topic}] {finding.sentence}"
        yield f"  {finding.remedy}"
    for note in notes:
        yield f"{NOTE_LABELS.get(note.state, 'not tested')} [{note.name}] {note.sentence}"
        if note.state == FindingState.FAILED:
            yield f"  {note.remedy}"
    if findings:
        yield f"{pluralise(len(findings), 'finding')}. To accept a risk, add --ignore TOPIC"
    else:
        yield "no findings in the file; the agents and the coordinator were not examined" if offline else "no findings"


def _statuses(configuration: Configuration, client: ApiClient) -> dict[str, StatusDocument | str]:
    def read(node: str) -> StatusDocument | str:
        try:
            return from_json(client.only(node).get("/api/v1/status").body)
        except (NoAgentReachable, Refused) as error:
            return str(error)

    with ThreadPoolExecutor(MAX_PARALLEL_REQUESTS) as pool:
        return dict(zip(configuration.nodes, pool.map(read, configuration.nodes), strict=True))


async def _own_results(configuration: Configuration, statuses: Mapping[str, StatusDocument | str] | None) -> list[Finding]:
    tests = applicable(configuration, "", SystemClock(), statuses=statuses)
    return [result for results in await asyncio.gather(*(run_once(*test) for test in tests)) for result in results]


def _reported_results(statuses: Mapping[str, StatusDocument | str]) -> Iterator[Finding]:
    """Yield each agent's own results, and then those that it has heard from others, which this host may be unable to reach."""
    documents = [status for status in statuses.values() if isinstance(status, StatusDocument)]
    yield from (result for document in documents for result in document.preconditions)
    yield from (
        result for document in documents for group in document.groups for result in group.findings if result.source == Source.PRECONDITION
    )


def _findings(results: tuple[Finding, ...], definitions: Mapping[str, Precondition]) -> list[Entry]:
    """Return the results that have not passed, each once. A newer agent may report a precondition that is not defined here."""
    distinct: dict[tuple[str, ...], Finding] = {}
    for result in results:
        is_same_everywhere = result.name in definitions and not definitions[result.name].scope.is_published
        if result.state != FindingState.PASSED:
            distinct.setdefault((result.name, result.group, result.subject, "" if is_same_everywhere else result.node), result)
    return [_entry(result, definitions.get(result.name)) for result in merged(distinct.values())]


def _entry(result: Finding, definition: Precondition | None) -> Entry:
    is_critical = Severity.CRITICAL in (result.severity, None if definition is None else definition.in_doctor)
    return Entry(
        topic=result.name if definition is None else definition.topic or result.name,
        sentence=f"group {result.group}: {result.problem}" if result.group else result.problem,
        remedy=result.remedy or "See docs/preconditions.md",
        is_critical=is_critical and result.state == FindingState.FAILED,
        name=result.name,
        state=result.state,
    )
