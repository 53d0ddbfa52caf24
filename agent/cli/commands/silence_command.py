"""`quorate silence` silences checks for a time, ends silences, and lists them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from fnmatch import fnmatchcase
from typing import Annotated

import typer

from agent.cli.errors import NoAgentReachable
from agent.cli.operator_requests import ReasonOption, operator_name
from agent.cli.options import ClientOptions, LabelOption, Output, client_command, echo, echo_json, label_filter, require_known
from agent.configuration.check_labels import labels_of
from agent.configuration.group_spec import nodes_by_coordinator
from agent.configuration.model import Configuration
from agent.reporting.status import MAX_SILENCE_S, SilenceStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.units import parse_duration_s
from checks.network import join_some

app = typer.Typer()

PATH = "/api/v1/silences"
CHECKS_HELP = "Names of checks, or patterns such as 'shop-*'."


@client_command(app)
def silence(
    patterns: Annotated[list[str] | None, typer.Argument(metavar="[CHECK]...", help=CHECKS_HELP, show_default=False)] = None,
    duration: Annotated[str | None, typer.Option("--for", metavar="DURATION", help="How long, such as 30m or 2h; at most 30d.")] = None,
    reason: ReasonOption = "",
    labels: LabelOption = None,
    *,
    end: Annotated[bool, typer.Option("--end", help="End the silence of these checks now.")] = False,
    options: ClientOptions,
) -> None:
    """Silence checks during maintenance, or list the silences.

    A silenced check keeps running, but causes no notification, alert or remediation on any node. Failovers, gates and traffic splits are
    not affected. A new silence of a check replaces its previous one.

    Example: quorate silence shop --for 1h --reason "upgrade"
    """
    configuration = options.configuration()
    checks = _matching_checks(patterns or (), label_filter(labels), configuration)
    if not checks and duration is None and not end:
        silences = options.client(configuration).read(tuple[SilenceStatus, ...], PATH)
    elif not checks or end == (duration is not None):
        raise UsageError("expected the names of checks or --label, and one of --for and --end, as in: quorate silence shop --for 1h")
    else:
        body: dict[str, object] = {"checks": checks, "who": operator_name(), "why": reason}
        if duration is not None:
            body["duration_s"] = _duration_s(duration)
        silences = _send(configuration, options, f"{PATH}/end" if end else PATH, body)
    if options.output is Output.JSON:
        echo_json(silences)
    else:
        _print(checks, {entry.check: entry for entry in silences})


def _matching_checks(patterns: Collection[str], labels: Mapping[str, str], configuration: Configuration) -> list[str]:
    checks = set(configuration.checks if labels and not patterns else ())
    for pattern in patterns:
        matches = {name for name in configuration.checks if fnmatchcase(name, pattern)}
        if not matches:
            require_known("check", pattern, configuration.checks)
        checks |= matches
    labelled = sorted(name for name in checks if labels.items() <= labels_of(configuration.checks[name].labels).items())
    if labels and not labelled:
        used = sorted({f"{name}={value}" for check in configuration.checks.values() for name, value in labels_of(check.labels).items()})
        raise UsageError(f"--label: no check matches; the labels in use are: {join_some(used, limit=20) or 'none'}")
    return labelled


def _duration_s(text: str) -> float:
    try:
        duration_s = parse_duration_s(text)
    except ValueError as error:
        raise UsageError(f"--for: {error}") from None
    if not 0 < duration_s <= MAX_SILENCE_S:
        raise UsageError("--for: expected more than 0s and at most 30d")
    return duration_s


def _send(configuration: Configuration, options: ClientOptions, path: str, body: Mapping[str, object]) -> tuple[SilenceStatus, ...]:
    """Send the request to one agent for each coordinator, and return the silences that are then in force."""
    client = options.client(configuration)
    responses = []
    failures = []
    for nodes in nodes_by_coordinator(configuration):
        try:
            responses.append(client.among(nodes).post(path, body, is_repeatable=True))
        except NoAgentReachable as error:
            failures.append(f"the change may not have reached {', '.join(nodes)}: {error}")
    if failures:
        raise NoAgentReachable("; ".join(failures) + (". It has reached the other nodes" if responses else ""))
    return responses[0].parsed(tuple[SilenceStatus, ...])


def _print(checks: Collection[str], silences: dict[str, SilenceStatus]) -> None:
    wall_s = SystemClock().wall_s()
    for check in checks or silences:
        echo(f"{check} is {silences[check].describe(wall_s) if check in silences else 'not silenced'}")
    if not checks and not silences:
        echo("no check is silenced")
