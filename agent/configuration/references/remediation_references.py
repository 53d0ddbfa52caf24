"""Resolves and validates what remediations refer to in the rest of the configuration."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence

from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.model import Configuration, Node
from agent.configuration.parsing.document import Document, Problem
from agent.configuration.parsing.document import Path as Place
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.sections.remediations import AGENT, ALL, LABEL, Remediation, RunBudget, Step
from agent.policies.matchers import parse_matcher
from agent.policies.remediation import TARGET_NODE, Budget, Limits, Mode, RemediationSpec
from agent.policies.step_assignment import StepKind


def limits_of(configuration: Configuration) -> Limits:
    """Return the limits that apply to all remediations together."""
    alerts = configuration.alerts
    return Limits(alerts.valid_for, alerts.at_once, alerts.most_nodes, _budget(alerts.budget))


def remediation_specs(configuration: Configuration) -> tuple[RemediationSpec, ...]:
    """Return the specs of all remediations, sorted by name."""
    return tuple(_spec(name, remediation, configuration.alerts.mode) for name, remediation in sorted(configuration.remediations.items()))


def _spec(name: str, remediation: Remediation, mode: Mode) -> RemediationSpec:
    return RemediationSpec(
        name=name,
        matchers=tuple(parse_matcher(text) for text in remediation.matchers),
        steps=len(remediation.steps),
        node=remediation.node,
        confirm={check: TARGET_NODE if required == "there" else required for check, required in remediation.confirm.items()},
        only_while=remediation.only_while,
        mode=remediation.mode or mode,
        settle_s=remediation.settle,
        cooldown_s=remediation.cooldown,
        budget=_budget(remediation.budget),
    )


def node_aliases(configuration: Configuration) -> Mapping[str, frozenset[str]]:
    """Return, for each node, the names and addresses by which an alert can refer to it. Loopback addresses identify no node."""
    return {name: frozenset({name, *_addresses(node)}) for name, node in configuration.nodes.items()}


def _addresses(node: Node) -> Iterator[str]:
    return (host for host in (node.address, host_and_port(node.api)[0]) if not is_local_only(host))


def step_kind(step: Step) -> StepKind | None:
    """Return the step's type, or None unless exactly one is set."""
    kinds = [kind for kind in StepKind if getattr(step, kind.value) is not None]
    return kinds[0] if len(kinds) == 1 else None


def action_of(step: Step | None, *, in_full: bool = False) -> str:
    """Describe the step as a verb phrase. Arguments and URLs may contain secrets, so `in_full` is only for users who can read the file."""
    if step is None:
        return "run a step"
    if step.restart is not None:
        return f"restart {step.restart.unit or f'container {step.restart.container}'}"
    if step.command is not None:
        return f"run {shlex.join(step.command.run) if in_full else step.command.run[0]}"
    if step.switchover is not None:
        return "switch over all groups" if step.switchover == ALL else f"switch over group {step.switchover}"
    return f"send {step.webhook.method} {step.webhook.url}" if in_full and step.webhook is not None else "call the webhook"


def checks_used_by_remediations(configuration: Configuration) -> frozenset[str]:
    """Return the checks that the configured remediations refer to."""
    names = {check for remediation in configuration.remediations.values() for check in (*remediation.confirm, *remediation.only_while)}
    return frozenset(names & configuration.checks.keys())


def _budget(budget: RunBudget) -> Budget:
    return Budget(budget.runs, budget.within)


def validate_remediations(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Yield the errors in the `remediations` section."""
    checks = document.names("checks")
    for name, remediation in configuration.remediations.items():
        base: Place = ("remediations", name)
        if LABEL.fullmatch(remediation.node) is None and remediation.node not in configuration.nodes:
            yield Problem((*base, "node"), f"unknown node {remediation.node}{did_you_mean(remediation.node, configuration.nodes)}")
        for index, check in enumerate(remediation.only_while):
            if check not in checks:
                yield Problem((*base, "only_while", index), f"unknown check {check}{did_you_mean(check, checks)}")
        for check, required in remediation.confirm.items():
            if sentence := _confirmation_error(check, required, checks, configuration):
                yield Problem((*base, "confirm", check), sentence)
        if not remediation.confirm and (remediation.mode or configuration.alerts.mode) is Mode.ACT:
            yield Problem(
                base, "mode act requires confirmation of the alert; list checks under `confirm`, or set mode to ask", ((*base, "confirm"),)
            )
        for index, step in enumerate(remediation.steps):
            yield from _step_problems((*base, "steps", index), step, configuration)
    if configuration.remediations and not configuration.alerts.alertmanagers:
        yield Problem(
            ("alerts", "alertmanagers"),
            "remediations require at least one Alertmanager URL, because each alert is confirmed there before a step runs",
            (("alerts",),),
        )


def _confirmation_error(check: str, required: int | str, checks: Sequence[str], configuration: Configuration) -> str:
    """Return why this `confirm` entry could never confirm an alert, or "" if it can."""
    if check not in checks:
        if check != AGENT:
            return f"unknown check {check}{did_you_mean(check, (*checks, AGENT))}"
        return "" if required == "there" else "expected `there`, because all nodes get an agent's state from the same coordinator"
    entry = configuration.checks.get(check)
    nodes = configuration.nodes if entry is None or entry.on is None else entry.on
    return f"only {len(nodes)} nodes run this check" if isinstance(required, int) and required > len(nodes) else ""


def _step_problems(path: Place, step: Step, configuration: Configuration) -> Iterator[Problem]:
    if step_kind(step) is None:
        yield Problem(path, f"expected exactly one of {', '.join(StepKind)}")
    if step.restart is not None and (step.restart.container is None) == (step.restart.unit is None):
        yield Problem((*path, "restart"), "expected container or unit")
    if step.restart is not None and (group := _group_managing(step.restart.container or step.restart.unit, configuration)) is not None:
        sentence = f"group {group} manages this service and restarts it within seconds; remove this step, or use switchover"
        yield Problem((*path, "restart"), sentence)
    if step.command is not None and not step.command.run[0].startswith("/"):
        yield Problem((*path, "command", "run", 0), "expected an absolute path")
    if step.switchover is not None and step.switchover not in (ALL, *configuration.groups):
        yield Problem((*path, "switchover"), f"unknown group {step.switchover}{did_you_mean(step.switchover, configuration.groups)}")


def _group_managing(name: str | None, configuration: Configuration) -> str | None:
    """Return the group that manages the unit or container `name`, or None if there is none."""
    for group, settings in configuration.groups.items():
        engine_section = settings.section()
        if (
            engine_section is not None
            and name is not None
            and name in {engine_section.extra_values.get("unit"), engine_section.extra_values.get("container")}
        ):
            return group
    return None
