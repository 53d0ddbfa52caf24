"""Every command has an executor, every state has a scenario and a runbook heading, and every queried metric exists."""

from __future__ import annotations

import ast
import dataclasses
import re
from collections.abc import Iterator

from agent.decision import command
from agent.decision.command import Command, Resource
from agent.decision.situation import SentinelSituation, Situation
from agent.group.commands.executor import EXECUTORS
from checks.loading import known_kinds, load_kind
from checks.measuring import HEADROOM, describe
from tests.tidy import code

METRICS = "agent/reporting/metric_table.py"
RUNBOOK = "alerts/README.md"
METRIC_NAME = re.compile(r"quorate_[a-z][a-z0-9_]*[a-z0-9]")


def commands() -> set[type[Command]]:
    """Return all command types."""
    found = (value for value in vars(command).values() if isinstance(value, type) and issubclass(value, Command))
    return {each for each in found if each is not Command}


def metrics() -> set[str]:
    """Return the names of the built-in measurements and of the metric table. Those are whole string literals, so a search finds them."""
    measured = {describe(kind, each).metric for kind in known_kinds() for each in (HEADROOM, *load_kind(kind).measurements)}
    nodes = ast.walk(code.module(METRICS).tree)
    return measured | {
        node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str) and METRIC_NAME.fullmatch(node.value)
    }


def texts(*folders: str) -> Iterator[str]:
    return (code.text_of(path) for path in code.files() if path.startswith(folders))


def test_every_command_has_an_executor() -> None:
    code.want_none(
        f"{each.__name__}: no entry in EXECUTORS" for each in sorted(commands() - set(EXECUTORS), key=lambda each: each.__name__)
    )
    assert set(EXECUTORS) == commands()


def test_every_command_is_a_frozen_value_with_a_resource() -> None:
    for each in commands():
        assert dataclasses.is_dataclass(each), each
        assert each.__dataclass_params__.frozen, each  # type: ignore[attr-defined]  # an internal attribute of dataclasses
        assert isinstance(each.resource, Resource), each


def test_every_situation_has_a_runbook_heading() -> None:
    headings = re.findall(r"^#+ .*$", code.existing_text(RUNBOOK), re.MULTILINE)
    said = {word for heading in headings for word in re.findall(r"\w+", heading)}
    code.want_none(f"{RUNBOOK}: no heading with `{each.value}`" for each in (*Situation, *SentinelSituation) if each.value not in said)


def test_every_situation_has_a_scenario() -> None:
    told = "\n".join(texts("tests/scenarios/"))
    named = {each for each in Situation if re.search(rf"\b{each.value}\b|\bSituation\.{each.name}\b", told)}
    code.want_none(f"tests/scenarios: none with the situation `{each.value}`" for each in Situation if each not in named)


def test_alerts_and_panels_read_only_metrics_that_exist() -> None:
    read = {name for text in texts("alerts/", "grafana/") for name in METRIC_NAME.findall(text)}
    known = {f"{name}{suffix}" for name in metrics() for suffix in ("", "_total", "_bucket", "_sum", "_count", "_created")}
    code.want_none(f"{name}: queried by an alert or a panel, but never exported" for name in sorted(read - known))
