"""`quorate remediation` lists, approves, pauses and resumes remediations, and tests which ones an alert would trigger."""

from __future__ import annotations

import sys
from http import HTTPStatus
from pathlib import Path
from typing import Annotated
lazy import asyncio

import typer

from agent.cli.api_client import ApiClient, Seen
from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.operator_requests import ReasonOption, operator_name
from agent.cli.options import ClientOptions, ConfigOption, Output, client_command, echo, echo_json, load_configuration
from agent.configuration.group_spec import nodes_by_coordinator
from agent.configuration.model import Configuration
from agent.configuration.references.remediation_references import action_of, node_aliases, remediation_specs
from agent.policies.alert_message import MAX_BYTES, TRUNCATED, AlertMessage, BadMessage, parse_message
from agent.reporting.status import RemediationStatus, StatusDocument
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.security.masking import mask
from agent.toolkit.units import format_elapsed
lazy from agent.remediation.intake import match_alerts_cooperatively

app = typer.Typer(help="Manage automatic remediation of alerts.", no_args_is_help=True)


@client_command(app, "list")
def list_runs(*, options: ClientOptions) -> None:
    """List the latest run of each remediation on each node.

    Unfinished runs come first. A run that needs approval is followed by its steps, as this host's configuration defines them.

    Example: quorate remediation list
    """
    configuration = options.configuration()
    runs = _runs(options.client(configuration))
    if options.output is Output.JSON:
        echo_json(runs)
    elif not runs:
        echo("no alert has triggered a remediation yet")
    else:
        for run in runs:
            echo(format_run(run, SystemClock().wall_s()))
            if run.state == "asks":
                _print_steps(configuration, run)
            for earlier in run.earlier:
                elapsed = format_elapsed(SystemClock().wall_s() - earlier.arrived_wall_s)
                echo(f"  earlier run {earlier.identity} ({elapsed} ago): {earlier.sentence}")


def _runs(client: ApiClient) -> tuple[RemediationStatus, ...]:
    return client.read(tuple[RemediationStatus, ...], "/api/v1/remediations")


def _print_steps(configuration: Configuration, run: RemediationStatus) -> None:
    """Print the remaining steps with their arguments, which the agents do not publish. One approval covers all of them."""
    remediation = configuration.remediations.get(run.remediation)
    for number, step in enumerate(() if remediation is None else remediation.steps, 1):
        if number > run.steps_taken:
            echo(f"  step {number} for {run.node}: {mask(action_of(step, in_full=True))}")


def format_run(run: RemediationStatus, wall_s: float) -> str:
    """Return a one-line description of the run."""
    approval_hint = f". To approve: quorate remediation approve {run.identity}" if run.state == "asks" else ""
    reason = f": {run.sentence}" if run.sentence else ""
    alert = f"alert {run.alert}, {format_elapsed(wall_s - run.arrived_wall_s)} ago"
    return f"{run.identity}  {run.remediation} on {run.node} ({alert}), {run.label}{reason}{approval_hint}"


@client_command(app, prints=False)
def approve(
    run: Annotated[str, typer.Argument(metavar="RUN", help="ID of the run, as shown by `list` and in the log.", show_default=False)],
    *,
    options: ClientOptions,
) -> None:
    """Approve a run that is waiting for approval.

    Prints the approved steps, which `list` shows beforehand. All conditions are checked again before each step.

    Example: quorate remediation approve 6d3f520c6d00bf23
    """
    if not run.isalnum():
        raise UsageError(f"{run!r} is not a valid run ID. See: quorate remediation list")
    configuration = options.configuration()
    client = options.client(configuration)
    matching_runs = [entry for entry in _runs(client) if entry.identity == run]
    seen = next((Seen({"steps_taken": entry.steps_taken}) for entry in matching_runs), None)
    client.post(f"/api/v1/remediations/{run}/approve", {"who": operator_name()}, seen=seen)
    echo("approved")
    for entry in matching_runs:
        _print_steps(configuration, entry)


@client_command(app, prints=False)
def pause(reason: ReasonOption = "", *, options: ClientOptions) -> None:
    """Pause all remediations on all nodes.

    A step that is already running finishes.

    Example: quorate remediation pause --reason "storage work until 15:00"
    """
    _set_paused("pause", reason, options)
    echo("remediations are paused. To resume: quorate remediation resume")


@client_command(app, prints=False)
def resume(reason: ReasonOption = "", *, options: ClientOptions) -> None:
    """Resume remediations after a pause.

    Example: quorate remediation resume
    """
    _set_paused("resume", reason, options)
    echo("remediations are resumed")


def _set_paused(action: str, reason: str, options: ClientOptions) -> None:
    """Send the pause or resume request to one agent for each coordinator, because each coordinator stores the pause state separately."""
    configuration = options.configuration()
    client = options.client(configuration)
    responses = []
    failures = []
    for nodes in nodes_by_coordinator(configuration):
        try:
            not_paused = (HTTPStatus.CONFLICT,) if action == "resume" else ()
            seen = Seen({"paused": _pause_of(client.among(nodes))}) if action == "resume" else None  # a late pause does no harm
            response = client.among(nodes).post(
                f"/api/v1/remediations/{action}", {"who": operator_name(), "why": reason}, seen=seen, also_accept=not_paused
            )
            if response.status in not_paused and _pause_of(client.only(response.node)):
                raise Refused(f"{response.node} refused the request: {response.sentence}")
            responses.append(response)
        except NoAgentReachable as error:
            failures.append(f"remediations may not be {action}d on {', '.join(nodes)}: {error}")
    if failures:
        raise NoAgentReachable("; ".join(failures) + (f". They are {action}d on the other nodes" if responses else ""))
    if all(response.status == HTTPStatus.CONFLICT for response in responses):
        raise Refused(f"{responses[0].node} refused the request: {responses[0].sentence}")


def _pause_of(client: ApiClient) -> str:
    remediations = client.read(StatusDocument, "/api/v1/status").remediations
    return "" if remediations is None else remediations.paused


@app.command(name="try")
def try_message(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="An Alertmanager webhook payload, or - for standard input.")],
    config: ConfigOption = DEFAULT_FILE,
) -> None:
    """Show which remediations an alert would trigger.

    Nothing is sent or run.

    Example: quorate remediation try alert.json
    """
    configuration = load_configuration(config)
    message = _read_message(file)
    firing = [alert.labels for alert in message.alerts if alert.is_firing]
    matches = asyncio.run(match_alerts_cooperatively(SystemClock(), remediation_specs(configuration), node_aliases(configuration), firing))
    if message.is_truncated:
        echo(TRUNCATED)
    for (name, node), alert in matches.wanted.items():
        echo(f"{alert} would trigger {name} on {node}")
    for sentence in matches.lost:
        echo(sentence)
    if not matches.wanted and not matches.lost:
        echo(f"no remediation matches (firing alerts: {len(firing)})")


def _read_message(file: Path) -> AlertMessage:
    try:
        if str(file) == "-":
            text = sys.stdin.buffer.read(MAX_BYTES + 1)
        else:
            with file.open("rb") as stream:
                text = stream.read(MAX_BYTES + 1)
        return parse_message(text)
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}") from None
    except BadMessage as error:
        raise UsageError(f"{file}: {error}") from None
