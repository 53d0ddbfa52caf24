"""Resolves and validates what remediations refer to in the rest of the configuration."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence

from agent.configuration.address import host_and_port, is_only_here
from agent.configuration.document import Document, Problem
from agent.configuration.document import Path as Place
from agent.configuration.model import Configuration, Node
from agent.configuration.remediations import AGENT, ALL, LABEL, Remediation, RunBudget, Step
from agent.configuration.wording import nearest
from agent.policies.matchers import parse_matcher
from agent.policies.remediation import THERE, Budget, Limits, Mode, RemediationSpec
from agent.policies.remediation_turn import StepKind


def limits_of(configuration: Configuration) -> Limits:
    """Return the limits that apply to all remediations together."""
    given = configuration.alerts
    return Limits(given.valid_for, given.at_once, given.most_nodes, _budget(given.budget))


def remediation_specs(configuration: Configuration) -> tuple[RemediationSpec, ...]:
    """Return the specs of all remediations, sorted by name."""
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
    """Return, for each node, the names and addresses by which an alert can refer to it. Loopback addresses identify no node."""
    return {name: frozenset({name, *_addresses(node)}) for name, node in configuration.nodes.items()}


def _addresses(node: Node) -> Iterator[str]:
    return (host for host in (node.address, host_and_port(node.api)[0]) if not is_only_here(host))


def way_of(step: Step) -> StepKind | None:
    """Return the step's type, or None unless exactly one is set."""
    given = [way for way in StepKind if getattr(step, way.value) is not None]
    return given[0] if len(given) == 1 else None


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


def checks_asked(configuration: Configuration) -> frozenset[str]:
    """Return the checks that the configured remediations refer to."""
    asked = {check for each in configuration.remediations.values() for check in (*each.confirm, *each.only_while)}
    return frozenset(asked & configuration.checks.keys())


def _budget(given: RunBudget) -> Budget:
    return Budget(given.runs, given.within)


def judge_remediations(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Yield the errors in the `remediations` section."""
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
    """Return why this `confirm` entry could never confirm an alert, or "" if it can."""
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
    """Return the group that manages the unit or container `name`, or None if there is none."""
    for group, section in configuration.groups.items():
        of = section.section()
        if of is not None and name is not None and name in {of.others.get("unit"), of.others.get("container")}:
            return group
    return None
