"""The `alerts` and `remediations` sections: their models, their validation and their conversion for the decision core. Pure."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from agent.configuration.address import docker_address
from agent.configuration.section import NAME_PATTERN, Name, Section
from agent.policies.matchers import parse_matcher
from agent.policies.remediation import Mode
from agent.toolkit.option_types import AbsolutePath, Duration
from agent.toolkit.security.tls_options import TlsOptions
from checks.network import validated_by

ALL = "all"
"""As the value of `switchover`: every group that the node leads."""
AGENT = "agent"
"""As a key of `confirm`: the state of the node's agent, which needs no configured check."""
LABEL = re.compile(r"\{([A-Za-z_][A-Za-z0-9_]*)\}", re.ASCII)
_URL = re.compile(r"https?://[^\s/?#@]+(/[^\s?#]*)?", re.ASCII)


def validate_target_node(text: str) -> str:
    """Return `text` if it is a node name or a label name in braces. Raises ValueError otherwise."""
    if LABEL.fullmatch(text) is None and re.fullmatch(NAME_PATTERN, text, re.ASCII) is None:
        raise ValueError('expected a node, or "{LABEL}" for the node that the alert\'s label names')
    return text


def validate_alertmanager_url(text: str) -> str:
    """Return the base URL of an Alertmanager without a trailing slash. Raises ValueError if it is invalid."""
    if _URL.fullmatch(text) is None:
        raise ValueError("expected a URL such as http://192.0.2.11:9093")
    return text.rstrip("/")


def validate_confirmation(value: object) -> object:
    """Return the value of a `confirm` entry if it is the keyword `there` or a positive number of nodes. Raises ValueError otherwise."""
    if value != "there" and (not isinstance(value, int) or isinstance(value, bool) or value < 1):
        raise ValueError("expected `there` or a number of nodes")
    return value


Arguments = Annotated[tuple[Annotated[str, Field(min_length=1, max_length=4096)], ...], Field(min_length=1, max_length=64)]
Confirmation = Annotated[int | Literal["there"], BeforeValidator(validate_confirmation)]


class RunBudget(Section):
    """Limit on remediation runs. Once it is reached, further runs need an operator's attention."""

    runs: Annotated[int, Field(ge=1, le=1000)]
    """Maximum number of runs."""
    within: Duration
    """Time window of the limit."""


class Alerts(TlsOptions):
    """Handling of Alertmanager's alerts, and limits for all remediations together."""

    alertmanagers: tuple[Annotated[str, AfterValidator(validate_alertmanager_url)], ...] = ()
    """Alertmanager URLs, queried before each step to confirm that the alert still fires. A URL in an alert is never used."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines with secret headers for the Alertmanagers, such as Authorization."""
    valid_for: Duration = 600.0
    """A run that cannot start within this time after its alert, or after a silence, pause or cooldown, is dropped."""
    mode: Mode = Mode.DRY_RUN
    """Default mode of remediations. dry_run only reports, ask waits for an operator's approval, act runs the steps."""
    at_once: Annotated[int, Field(ge=1, le=100)] = 1
    """Maximum number of runs that execute a step at the same time, across all nodes."""
    most_nodes: Annotated[int, Field(ge=1, le=1000)] = 1
    """If alerts affect more nodes than this, the cause is assumed not to be a single host and nothing is run."""
    budget: RunBudget = RunBudget(runs=6, within=86400.0)
    """Limit on the runs of all remediations together."""


class Restart(Section):
    """Restarts a container or a systemd unit on the node. Set exactly one of `container` and `unit`."""

    container: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]*$")] | None = None
    """Name of the container."""
    host: Annotated[str, AfterValidator(lambda text: text if text == "env" else docker_address(text))] = "unix:///var/run/docker.sock"
    """The container's Docker Engine: unix:///path, tcp://HOST:PORT, context://NAME or env."""
    unit: Annotated[str, Field(pattern=r"^[A-Za-z0-9:_.@\\-]+\.[a-z]+$")] | None = None
    """Name of the systemd unit."""


class FixedCommand(Section):
    """Runs a custom command on the node. Alert labels are never passed as arguments."""

    run: Arguments
    """Absolute path and arguments. No shell is used."""
    timeout: Duration = 60.0
    """A command that takes longer is killed, with its child processes."""


class Call(TlsOptions):
    """An HTTP request sent from another node, for example to a power switch or a provider's API."""

    url: Annotated[str, Field(min_length=8, max_length=1000)]
    """Request URL. Can contain {node}."""
    method: Literal["POST", "PUT"] = "POST"
    """HTTP method."""
    headers_file: Path | None = None
    """File of `Name: value` lines with secret headers."""


class Step(Section):
    """One remediation step. Set exactly one of these keys."""

    restart: Restart | None = None
    """Restart a container or a systemd unit."""
    command: FixedCommand | None = None
    """Run a command."""
    switchover: Name | None = None
    """Switch this group over if the node is its leader. all: every group that the node leads."""
    webhook: Call | None = None
    """Send an HTTP request from another node."""


class Remediation(Section):
    """The automatic response to a confirmed alert."""

    matchers: Annotated[tuple[Annotated[str, validated_by(parse_matcher)], ...], Field(min_length=1)]
    """Label matchers, as in Alertmanager's routes. All must match."""
    node: Annotated[str, AfterValidator(validate_target_node)]
    """Target node, or "{LABEL}" for the node whose name or address is in that alert label."""
    confirm: dict[Name, Confirmation] = Field(default={})
    """Checks that must be unhealthy, each with a number of nodes or `there` (the target). agent: it is unreachable and not a leader."""
    only_while: tuple[Name, ...] = ()
    """Checks that must be healthy, such as those of the instances that serve in the meantime."""
    steps: Annotated[tuple[Step, ...], Field(min_length=1, max_length=10)]
    """Steps in order of escalation. A step runs only if the previous one did not help."""
    settle: Duration = 60.0
    """Time to wait after a step before the checks are evaluated again."""
    cooldown: Duration = 900.0
    """Minimum time until the next run on the same node. It doubles after each unsuccessful run."""
    budget: RunBudget = RunBudget(runs=3, within=86400.0)
    """Limit on runs per node."""
    mode: Mode | None = None
    """dry_run, ask or act. Default: `alerts.mode`."""
