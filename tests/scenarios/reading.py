"""Read scenario files, and compare what the core decides with what they expect.

A scenario is a YAML file that describes one state of a group, or a sequence of states:

about: a description of the case and its expected result
given: what differs from the healthy base group (building.py defines the keys)
expect: situation, rules (all that match, in order), commands (all, each a name, or a name with the fields that matter)
then:               # later steps; each `given` is merged into those of the earlier steps
  - at: 0.3s
    given: …
    expect: …
"""

import dataclasses
import functools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

import yaml

from agent.decision.command import Command
from agent.decision.decide import Decision
from agent.decision.memory import Memory
from agent.engines.rules import decide
from agent.toolkit.instant import remaining_s
from tests.scenarios.building import Scene, build, memory
from tests.scenarios.consistency import inconsistencies
from tests.scenarios.values import InvalidScenario, Section, merge, resolve

CASES = Path(__file__).parent / "cases"


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a scenario: the complete input at that time, and the expected result."""

    at_s: float
    given: Mapping[str, Any]
    expect: Mapping[str, Any]

    @property
    def scene(self) -> Scene:
        return build(self.given, self.at_s)


@dataclass(frozen=True, slots=True)
class Scenario:
    """The contents of one scenario file."""

    name: str
    about: str
    memory: Memory
    steps: tuple[Step, ...]


@functools.cache
def load(path: Path) -> Scenario:
    """Read one scenario. Raise `InvalidScenario` if it has an unknown key or describes an impossible view."""
    section = Section(path.name, yaml.load(path.read_text(), yaml.CSafeLoader))
    about = section.pop("about")
    initial_memory = memory(resolve(section.pop("memory", {}), 0.0))
    steps = tuple(_steps({"given": section.pop("given", {}), "expect": section.pop("expect")}, section.pop("then", [])))
    section.close()
    if not isinstance(about, str) or not about:
        raise InvalidScenario(f"{path.name}: `about` is missing")
    for step in steps:
        scene = step.scene
        for sentence in inconsistencies(scene.view, scene.now):
            raise InvalidScenario(f"{path.name}: impossible view: {sentence}")
    return Scenario(path.stem, about, initial_memory, steps)


def _steps(first: Mapping[str, Any], later: list[Mapping[str, Any]]) -> Iterator[Step]:
    merged_given: dict[str, Any] = {}
    for raw in [{"at": "0s", **first}, *later]:
        section = Section("a step", raw)
        at_s = float(resolve(section.pop("at"), 0.0))
        merged_given = merge(merged_given, resolve(section.pop("given", {}), at_s))
        expect = resolve(section.pop("expect"), 0.0)
        section.close()
        if not expect:
            raise InvalidScenario("a step that expects nothing proves nothing")
        yield Step(at_s, merged_given, expect)


@functools.cache
def load_all() -> tuple[Scenario, ...]:
    return tuple(load(path) for path in sorted(CASES.glob("*.yaml")))


def run_scenario(scenario: Scenario) -> Iterator[tuple[Step, Decision]]:
    """Yield each step with its decision. The memory is carried from one step to the next."""
    current_memory = scenario.memory
    for step in scenario.steps:
        scene = step.scene
        decision = decide(current_memory, scene.view, scene.now)
        current_memory = decision.memory
        yield step, decision


# ------------------------------------------------------------------ comparison


def differences(step: Step, decision: Decision) -> list[str]:
    """Return one line for each difference between the decision and what the step expects."""
    section = Section("expect", step.expect)
    lines: list[str] = []
    actual_values = {
        "situation": decision.situation.value,
        "rules": [r.name for r in decision.rules],
        "reason": decision.reason,
        "possible": decision.forecast.is_possible,
        "candidates": list(decision.forecast.candidates),
        "blocking": list(decision.forecast.blocking),
    }
    for key, actual in actual_values.items():
        if section.has(key) and section.pop(key) != actual:
            lines.append(f"{key}: {actual!r} instead of {step.expect[key]!r}")
    if section.has("commands"):
        lines += _command_differences(section.pop("commands"), decision.commands)
    ordered_names = {command.stored_as for command in decision.commands}
    unwanted = [name for name in section.pop("never", []) if name in ordered_names]
    lines += [f"{name} must not be ordered" for name in unwanted]
    within_s = section.pop("wakes_within")
    wakes_in_s = remaining_s(decision.wake_at, step.scene.now)
    if within_s is not None and wakes_in_s > within_s + 1e-6:
        lines.append(f"wakes up after {wakes_in_s} s instead of within {within_s} s")
    section.close()
    return lines


def _command_differences(expected: list[Any], commands: tuple[Command, ...]) -> Iterator[str]:
    expected_commands = [(item, {}) if isinstance(item, str) else next(iter(item.items())) for item in expected]
    if [name for name, _ in expected_commands] != [c.stored_as for c in commands]:
        yield f"commands: {commands!r} instead of {[name for name, _ in expected_commands]}"
        return
    for (name, values), command in zip(expected_commands, commands, strict=True):
        for path, value in values.items():
            actual = _to_yaml_value(_field(command, path))
            if actual != value:
                yield f"{name}.{path}: {actual!r} instead of {value!r}"


def _field(value: Any, path: str) -> Any:
    for attribute in path.split("."):
        value = getattr(value, attribute)
    return value


def _to_yaml_value(value: Any) -> Any:
    """Return the value as it would be written in YAML."""
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, tuple | list):
        return [_to_yaml_value(item) for item in value]
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return [_to_yaml_value(getattr(value, f.name)) for f in dataclasses.fields(value)]
    return value
