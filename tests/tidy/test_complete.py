"""Every command has an executor, every state has a scenario and a runbook heading, and every queried metric exists."""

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
    types = (value for value in vars(command).values() if isinstance(value, type) and issubclass(value, Command))
    return {entry for entry in types if entry is not Command}


def metrics() -> set[str]:
    """Return the names of all metrics: those of the built-in checks, and those found as string literals in the metric table."""
    measured = {describe(kind, entry).metric for kind in known_kinds() for entry in (HEADROOM, *load_kind(kind).measurements)}
    nodes = ast.walk(code.module(METRICS).tree)
    return measured | {
        node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str) and METRIC_NAME.fullmatch(node.value)
    }


def texts(*directories: str) -> Iterator[str]:
    return (code.text_of(path) for path in code.files() if path.startswith(directories))


def test_every_command_has_an_executor() -> None:
    code.assert_no_problems(
        f"{entry.__name__}: no entry in EXECUTORS" for entry in sorted(commands() - set(EXECUTORS), key=lambda entry: entry.__name__)
    )
    assert set(EXECUTORS) == commands()


def test_every_command_is_a_frozen_value_with_a_resource() -> None:
    for entry in commands():
        assert dataclasses.is_dataclass(entry), entry
        assert entry.__dataclass_params__.frozen, entry  # type: ignore[attr-defined]  # an internal attribute of dataclasses
        assert isinstance(entry.resource, Resource), entry


def test_every_situation_has_a_runbook_heading() -> None:
    headings = re.findall(r"^#+ .*$", code.existing_text(RUNBOOK), re.MULTILINE)
    heading_words = {word for heading in headings for word in re.findall(r"\w+", heading)}
    code.assert_no_problems(
        f"{RUNBOOK}: no heading with `{entry.value}`" for entry in (*Situation, *SentinelSituation) if entry.value not in heading_words
    )


def test_every_situation_has_a_scenario() -> None:
    scenario_text = "\n".join(texts("tests/scenarios/"))
    covered = {entry for entry in Situation if re.search(rf"\b{entry.value}\b|\bSituation\.{entry.name}\b", scenario_text)}
    code.assert_no_problems(f"tests/scenarios: none with the situation `{entry.value}`" for entry in Situation if entry not in covered)


def test_alerts_and_panels_read_only_metrics_that_exist() -> None:
    queried = {name for text in texts("alerts/", "grafana/") for name in METRIC_NAME.findall(text)}
    exported = {f"{name}{suffix}" for name in metrics() for suffix in ("", "_total", "_bucket", "_sum", "_count", "_created")}
    code.assert_no_problems(f"{name}: queried by an alert or a panel, but never exported" for name in sorted(queried - exported))


def test_at_most_ten_scenarios_are_exempt_from_the_comparison_of_downtimes() -> None:
    exempt = [file.stem for file in (code.ROOT / "tests/lab/scenarios").rglob("*.yaml") if "\ndowntime_differs:" in file.read_text()]
    assert 0 < len(exempt) <= 10, exempt
