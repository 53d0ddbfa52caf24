"""The `alerts` and `remediations` sections: their models, their validation and their conversion for the decision core. Pure."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from agent.configuration.address import docker_address, host_and_port, is_only_here
from agent.configuration.document import Document, Problem
from agent.configuration.document import Path as Place
from agent.configuration.section import NAME_PATTERN, Name, Section
from agent.configuration.wording import nearest
from agent.policies.matchers import parse_matcher
from agent.policies.remediation import THERE, Budget, Limits, Mode, RemediationSpec
from agent.policies.remediation_turn import StepKind
from agent.toolkit.option_types import AbsolutePath, Duration
from agent.toolkit.tls_options import TlsOptions
from checks.network import as_written

if TYPE_CHECKING:
    from agent.configuration.model import Configuration, Node

ALL = "all"
"""Every group that a node leads."""
AGENT = "agent"
"""In `confirm`: the node's own agent, which no check has to ask."""
LABEL = re.compile(r"\{([A-Za-z_][A-Za-z0-9_]*)\}", re.ASCII)
_URL = re.compile(r"https?://[^\s/?#@]+(/[^\s?#]*)?", re.ASCII)


def place(text: str) -> str:
    """The text itself, if it names a node or, in braces, a label that does."""
    if LABEL.fullmatch(text) is None and re.fullmatch(NAME_PATTERN, text, re.ASCII) is None:
        raise ValueError('expected a node, or "{LABEL}" for the node that the alert\'s label names')
    return text


def address(text: str) -> str:
    """An address that is asked below."""
    if _URL.fullmatch(text) is None:
        raise ValueError("expected a URL such as http://192.0.2.11:9093")
    return text.rstrip("/")


def sureness(given: object) -> object:
    """`there` or a number of nodes."""
    if given != "there" and (not isinstance(given, int) or isinstance(given, bool) or given < 1):
        raise ValueError("expected `there` or a number of nodes")
    return given


Words = Annotated[tuple[Annotated[str, Field(min_length=1, max_length=4096)], ...], Field(min_length=1, max_length=64)]
Sureness = Annotated[int | Literal["there"], BeforeValidator(sureness)]


class RunBudget(Section):
    """Limit on remediation runs. Once it is reached, further runs need an operator's attention."""

    runs: Annotated[int, Field(ge=1, le=1000)]
    """Maximum number of runs."""
    within: Duration
    """Time window of the limit."""


class Alerts(TlsOptions):
    """Handling of Alertmanager's alerts, and limits for all remediations together."""

    alertmanagers: tuple[Annotated[str, AfterValidator(address)], ...] = ()
    """Alertmanager URLs, queried before each step to confirm that the alert still fires. A URL in an alert is never used."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines with secret headers for the Alertmanagers, such as Authorization."""
    valid_for: Duration = 600.0
    """A remediation that cannot start within this time after its alert is dropped."""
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
    host: Annotated[str, AfterValidator(docker_address)] = "unix:///var/run/docker.sock"
    """Address of the container's Docker Engine."""
    unit: Annotated[str, Field(pattern=r"^[A-Za-z0-9:_.@\\-]+\.[a-z]+$")] | None = None
    """Name of the systemd unit."""


class FixedCommand(Section):
    """Runs a custom command on the node. Alert labels are never passed as arguments."""

    run: Words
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

    matchers: Annotated[tuple[Annotated[str, as_written(parse_matcher)], ...], Field(min_length=1)]
    """Label matchers, as in Alertmanager's routes. All must match."""
    node: Annotated[str, AfterValidator(place)]
    """Target node, or "{LABEL}" for the node whose name or address is in that alert label."""
    confirm: dict[Name, Sureness] = Field(default={})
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


# ------------------------------------------------------------------ for the core


def limits_of(configuration: Configuration) -> Limits:
    """What holds for all of them."""
    given = configuration.alerts
    return Limits(given.valid_for, given.at_once, given.most_nodes, _budget(given.budget))


def remediation_specs(configuration: Configuration) -> tuple[RemediationSpec, ...]:
    """Every remediation by name."""
    return tuple(_spec(name, each, configuration.alerts.mode) for name, each in sorted(configuration.remediations.items()))


def _spec(name: str, given: Remediation, mode: Mode) -> RemediationSpec:
    return RemediationSpec(
        name=name,
        matchers=tuple(parse_matcher(text) for text in given.matchers),
        steps=len(given.steps),
        node=given.node,
        confirm={check: THERE if wanted == "there" else wanted for check, wanted in given.confirm.items()},
        only_while=given.only_while,
        mode=given.mode or mode,
        settle_s=given.settle,
        cooldown_s=given.cooldown,
        budget=_budget(given.budget),
    )


def places_of(configuration: Configuration) -> Mapping[str, frozenset[str]]:
    """By node, the names and addresses by which an alert may mean it. An address of every host means none."""
    return {name: frozenset({name, *_addresses(node)}) for name, node in configuration.nodes.items()}


def _addresses(node: Node) -> Iterator[str]:
    return (host for host in (node.address, host_and_port(node.api)[0]) if not is_only_here(host))


def way_of(step: Step) -> StepKind | None:
    """What it does; None: nothing, or several things."""
    given = [way for way in StepKind if getattr(step, way.value) is not None]
    return given[0] if len(given) == 1 else None


def action_of(step: Step | None, *, in_full: bool = False) -> str:
    """The step as a verb phrase. Arguments and URLs may contain secrets, so `in_full` is only for a user who can read the file."""
    if step is None:
        return "run a step"
    if step.restart is not None:
        return f"restart {step.restart.unit or f'container {step.restart.container}'}"
    if step.command is not None:
        return f"run {shlex.join(step.command.run) if in_full else step.command.run[0]}"
    if step.switchover is not None:
        return "switch over all groups" if step.switchover == ALL else f"switch over group {step.switchover}"
    return f"send {step.webhook.method} {step.webhook.url}" if in_full and step.webhook is not None else "call the webhook"


def checks_asked(configuration: Configuration) -> frozenset[str]:
    """Those that remediations look at, as far as somebody configured them."""
    asked = {check for each in configuration.remediations.values() for check in (*each.confirm, *each.only_while)}
    return frozenset(asked & configuration.checks.keys())


def _budget(given: RunBudget) -> Budget:
    return Budget(given.runs, given.within)


# ------------------------------------------------------------------ what is wrong


def judge_remediations(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Each mistake at its place."""
    checks = document.names("checks")
    for name, given in configuration.remediations.items():
        base: Place = ("remediations", name)
        if LABEL.fullmatch(given.node) is None and given.node not in configuration.nodes:
            yield Problem((*base, "node"), f"unknown node {given.node}{nearest(given.node, configuration.nodes)}")
        for number, check in enumerate(given.only_while):
            if check not in checks:
                yield Problem((*base, "only_while", number), f"unknown check {check}{nearest(check, checks)}")
        for check, wanted in given.confirm.items():
            if sentence := _unsure(check, wanted, checks, configuration):
                yield Problem((*base, "confirm", check), sentence)
        if not given.confirm and (given.mode or configuration.alerts.mode) is Mode.ACT:
            yield Problem(
                base, "mode act requires confirmation of the alert; list checks under `confirm`, or set mode to ask", ((*base, "confirm"),)
            )
        for number, step in enumerate(given.steps):
            yield from _step((*base, "steps", number), step, configuration)
    if configuration.remediations and not configuration.alerts.alertmanagers:
        yield Problem(
            ("alerts", "alertmanagers"),
            "remediations require at least one Alertmanager URL, because each alert is confirmed there before a step runs",
            (("alerts",),),
        )


def _unsure(check: str, wanted: int | str, checks: Sequence[str], configuration: Configuration) -> str:
    """Why this check could never confirm anything; empty: it can."""
    if check not in checks:
        if check != AGENT:
            return f"unknown check {check}{nearest(check, (*checks, AGENT))}"
        return "" if wanted == "there" else "expected `there`, because all nodes get an agent's state from the same coordinator"
    runs = configuration.checks.get(check)
    nodes = configuration.nodes if runs is None or runs.on is None else runs.on
    return f"only {len(nodes)} nodes run this check" if isinstance(wanted, int) and wanted > len(nodes) else ""


def _step(path: Place, step: Step, configuration: Configuration) -> Iterator[Problem]:
    if way_of(step) is None:
        yield Problem(path, f"expected exactly one of {', '.join(StepKind)}")
    if step.restart is not None and (step.restart.container is None) == (step.restart.unit is None):
        yield Problem((*path, "restart"), "expected container or unit")
    if step.restart is not None and (group := _leader_of(step.restart.container or step.restart.unit, configuration)) is not None:
        sentence = f"group {group} manages this service and restarts it within seconds; remove this step, or use switchover"
        yield Problem((*path, "restart"), sentence)
    if step.command is not None and not step.command.run[0].startswith("/"):
        yield Problem((*path, "command", "run", 0), "expected an absolute path")
    if step.switchover is not None and step.switchover not in (ALL, *configuration.groups):
        yield Problem((*path, "switchover"), f"unknown group {step.switchover}{nearest(step.switchover, configuration.groups)}")


def _leader_of(name: str | None, configuration: Configuration) -> str | None:
    """The group whose service this is."""
    for group, section in configuration.groups.items():
        of = section.section()
        if of is not None and name is not None and name in {of.others.get("unit"), of.others.get("container")}:
            return group
    return None
