"""`quorate remediation` lists, approves, pauses and resumes remediations, and tests which ones an alert would trigger."""

from __future__ import annotations

import sys
from http import HTTPStatus
from pathlib import Path
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient
from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import NobodyAnswered, Refused
from agent.cli.operator_requests import ReasonOption, who
from agent.cli.options import Asked, ConfigOption, Output, asking, load_configuration, say, say_json
from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.remediation_references import action_of, node_aliases, remediation_specs
from agent.policies.alert_message import MAX_BYTES, TRUNCATED, AlertMessage, BadMessage, parse_message
from agent.reporting.status import RemediationStatus, StatusDocument, format_elapsed, state_label
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.secrets import hide_secrets

app = typer.Typer(help="Manage automatic remediation of alerts.", no_args_is_help=True)


@asking(app, "list")
def list_runs(*, asked: Asked) -> None:
    """List the latest run of each remediation on each node.

    Unfinished runs come first. A run that needs approval is followed by its steps, as this host's configuration defines them.

    Example: quorate remediation list
    """
    configuration = asked.configuration()
    runs = _runs(asked.client(configuration))
    if asked.output is Output.JSON:
        say_json(runs)
    elif not runs:
        say("no alert has triggered a remediation yet")
    else:
        for run in runs:
            say(line_of(run, SystemClock().wall_s()))
            if run.state == "asks":
                _say_steps(configuration, run)


def _runs(client: ApiClient) -> tuple[RemediationStatus, ...]:
    return client.read(tuple[RemediationStatus, ...], "/api/v1/remediations")


def _say_steps(configuration: Configuration, run: RemediationStatus) -> None:
    """Print the remaining steps with their arguments, which the agents do not publish. One approval covers all of them."""
    remediation = configuration.remediations.get(run.remediation)
    for number, step in enumerate(() if remediation is None else remediation.steps, 1):
        if number > run.steps_taken:
            say(f"  step {number} for {run.node}: {hide_secrets(action_of(step, in_full=True))}")


def line_of(run: RemediationStatus, wall_s: float) -> str:
    """Return a one-line description of the run."""
    todo = f". To approve: quorate remediation approve {run.identity}" if run.state == "asks" else ""
    why = f": {run.sentence}" if run.sentence else ""
    alert = f"alert {run.alert}, {format_elapsed(wall_s - run.arrived_wall_s)} ago"
    return f"{run.identity}  {run.remediation} on {run.node} ({alert}), {state_label(run.state)}{why}{todo}"


@asking(app, prints=False)
def approve(
    run: Annotated[str, typer.Argument(metavar="RUN", help="ID of the run, as shown by `list` and in the log.", show_default=False)],
    *,
    asked: Asked,
) -> None:
    """Approve a run that is waiting for approval.

    Prints the approved steps, which `list` shows beforehand. All conditions are checked again before each step.

    Example: quorate remediation approve 6d3f520c6d00bf23
    """
    if not run.isalnum():
        raise UsageError(f"{run!r} is not a valid run ID. See: quorate remediation list")
    configuration = asked.configuration()
    client = asked.client(configuration)
    found = [each for each in _runs(client) if each.identity == run]
    client.post(f"/api/v1/remediations/{run}/approve", {"who": who()})
    say("approved")
    for each in found:
        _say_steps(configuration, each)


@asking(app, prints=False)
def pause(reason: ReasonOption = "", *, asked: Asked) -> None:
    """Pause all remediations on all nodes.

    A step that is already running finishes.

    Example: quorate remediation pause --reason "storage work until 15:00"
    """
    _pause("pause", reason, asked)
    say("remediations are paused. To resume: quorate remediation resume")


@asking(app, prints=False)
def resume(reason: ReasonOption = "", *, asked: Asked) -> None:
    """Resume remediations after a pause.

    Example: quorate remediation resume
    """
    _pause("resume", reason, asked)
    say("remediations are resumed")


def _pause(word: str, reason: str, asked: Asked) -> None:
    """Send the pause or resume request to every coordinator, because each one stores its own pause."""
    configuration = asked.configuration()
    client = asked.client(configuration)
    answers = []
    failures = []
    for nodes in _nodes_by_coordinator(configuration):
        try:
            not_paused = (HTTPStatus.CONFLICT,) if word == "resume" else ()
            answer = client.among(nodes).post(f"/api/v1/remediations/{word}", {"who": who(), "why": reason}, also=not_paused)
            if answer.status in not_paused and _is_paused(client.only(answer.node)):
                raise Refused(f"{answer.node} refused the request: {answer.sentence}")
            answers.append(answer)
        except NobodyAnswered as error:
            failures.append(f"remediations may not be {word}d on {', '.join(nodes)}: {error}")
    if failures:
        raise NobodyAnswered("; ".join(failures) + (f". They are {word}d on the other nodes" if answers else ""))
    if all(answer.status == HTTPStatus.CONFLICT for answer in answers):
        raise Refused(f"{answers[0].node} refused the request: {answers[0].sentence}")


def _is_paused(client: ApiClient) -> bool:
    remediations = client.read(StatusDocument, "/api/v1/status").remediations
    return remediations is not None and bool(remediations.paused)


def _nodes_by_coordinator(configuration: Configuration) -> list[tuple[str, ...]]:
    """Group the nodes by the coordinator they use. A local coordinator is a file on each host, and a site may have its own Consul."""
    if configuration.coordination.local is None:
        return sorted({nodes_sharing_coordinator(configuration, name) for name in configuration.nodes})
    hosts = {name: node.api.rpartition(":")[0] for name, node in configuration.nodes.items()}
    return sorted({tuple(name for name in hosts if hosts[name] == host) for host in hosts.values()})


@app.command(name="try")
def try_message(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="An Alertmanager webhook payload, or - for standard input.")],
    config: ConfigOption = DEFAULT_FILE,
) -> None:
    """Show which remediations an alert would trigger.

    Nothing is sent or run.

    Example: quorate remediation try alert.json
    """
    import asyncio  # noqa: PLC0415 - only this command needs these

    from agent.remediation.intake import match_alerts_cooperatively  # noqa: PLC0415 - slow, and not always needed

    configuration = load_configuration(config)
    message = _message(file)
    firing = [alert.labels for alert in message.alerts if alert.is_firing]
    calls = asyncio.run(match_alerts_cooperatively(SystemClock(), remediation_specs(configuration), node_aliases(configuration), firing))
    if message.is_truncated:
        say(TRUNCATED)
    for (name, node), alert in calls.wanted.items():
        say(f"{alert} would trigger {name} on {node}")
    for sentence in calls.lost:
        say(sentence)
    if not calls.wanted and not calls.lost:
        say(f"no remediation matches (firing alerts: {len(firing)})")


def _message(file: Path) -> AlertMessage:
    try:
        if str(file) == "-":
            text = sys.stdin.buffer.read(MAX_BYTES + 1)
        else:
            with file.open("rb") as opened:
                text = opened.read(MAX_BYTES + 1)
        return parse_message(text)
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}") from None
    except BadMessage as error:
        raise UsageError(f"{file}: {error}") from None
