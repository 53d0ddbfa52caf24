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

from __future__ import annotations

import dataclasses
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
from tests.scenarios.consistency import objections
from tests.scenarios.words import Words, WrongScenario, merge, resolve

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


def load(path: Path) -> Scenario:
    """Read one scenario. Raise `InvalidScenario` if it has an unknown key or describes an impossible view."""
    words = Words(path.name, yaml.safe_load(path.read_text(encoding="utf-8")))
    about = words.take("about")
    said = memory(resolve(words.take("memory", {}), 0.0))
    steps = tuple(_steps({"given": words.take("given", {}), "expect": words.take("expect")}, words.take("then", [])))
    words.close()
    if not isinstance(about, str) or not about:
        raise WrongScenario(f"{path.name}: `about` is missing")
    for step in steps:
        scene = step.scene
        for sentence in objections(scene.view, scene.now):
            raise WrongScenario(f"{path.name}: impossible view: {sentence}")
    return Scenario(path.stem, about, said, steps)


def _steps(first: Mapping[str, Any], later: list[Mapping[str, Any]]) -> Iterator[Step]:
    so_far: dict[str, Any] = {}
    for raw in [{"at": "0s", **first}, *later]:
        words = Words("a step", raw)
        at_s = float(resolve(words.take("at"), 0.0))
        so_far = merge(so_far, resolve(words.take("given", {}), at_s))
        expect = resolve(words.take("expect"), 0.0)
        words.close()
        if not expect:
            raise WrongScenario("a step that expects nothing proves nothing")
        yield Step(at_s, so_far, expect)


def load_all() -> list[Scenario]:
    return [load(path) for path in sorted(CASES.glob("*.yaml"))]


def play(scenario: Scenario) -> Iterator[tuple[Step, Decision]]:
    """Yield each step with its decision. The memory is carried from one step to the next."""
    kept = scenario.memory
    for step in scenario.steps:
        scene = step.scene
        decision = decide(kept, scene.view, scene.now)
        kept = decision.memory
        yield step, decision


# ------------------------------------------------------------------ comparison


def differences(step: Step, decision: Decision) -> list[str]:
    """Return one line for each difference between the decision and what the step expects."""
    words = Words("expect", step.expect)
    found: list[str] = []
    plain = {
        "situation": decision.situation.value,
        "rules": [r.name for r in decision.rules],
        "reason": decision.reason,
        "possible": decision.forecast.is_possible,
        "candidates": list(decision.forecast.candidates),
        "blocking": list(decision.forecast.blocking),
    }
    for word, actual in plain.items():
        if words.has(word) and words.take(word) != actual:
            found.append(f"{word}: {actual!r} instead of {step.expect[word]!r}")
    if words.has("commands"):
        found += _command_differences(words.take("commands"), decision.commands)
    ordered_names = {command.stored_as for command in decision.commands}
    unwanted = [name for name in words.take("never", []) if name in ordered_names]
    found += [f"{name} must not be ordered" for name in unwanted]
    within_s = words.take("wakes_within")
    left_s = remaining_s(decision.wake_at, step.scene.now)
    if within_s is not None and left_s > within_s + 1e-6:
        found.append(f"wakes up after {left_s} s instead of within {within_s} s")
    words.close()
    return found


def _command_differences(expected: list[Any], ordered: tuple[Command, ...]) -> Iterator[str]:
    wanted = [(item, {}) if isinstance(item, str) else next(iter(item.items())) for item in expected]
    if [name for name, _ in wanted] != [c.stored_as for c in ordered]:
        yield f"commands: {ordered!r} instead of {[name for name, _ in wanted]}"
        return
    for (name, values), command in zip(wanted, ordered, strict=True):
        for path, value in values.items():
            actual = _plain(_field(command, path))
            if actual != value:
                yield f"{name}.{path}: {actual!r} instead of {value!r}"


def _field(value: Any, path: str) -> Any:
    for word in path.split("."):
        value = getattr(value, word)
    return value


def _plain(value: Any) -> Any:
    """Return the value as it would be written in YAML."""
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, tuple | list):
        return [_plain(item) for item in value]
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return [_plain(getattr(value, f.name)) for f in dataclasses.fields(value)]
    return value
