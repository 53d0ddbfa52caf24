"""Replays a decision record and reports where this version of the decision core decides differently. Reads only the record.

The core is pure, so a difference means either that the core has changed or that the record lacks some of its input.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from agent.decision.command import Command
from agent.decision.decide import Decision
from agent.engines.rules import ENGINES, decide
from agent.group.disk.decision_record import DecisionRecord, rule_names
from agent.toolkit.codec import Json, to_json
from agent.toolkit.errors import UsageError
from agent.toolkit.words import shorten

MAX_DIFFERENCES = 50
"""More differences than this add no information."""
MAX_SHOWN = 120
"""The number of characters of a value that a difference shows."""
MESSAGES = frozenset({"cause", "evidence", "sentence"})
"""Fields that are not compared, because their wording may change between versions."""


@dataclass(frozen=True, slots=True)
class Difference:
    """One difference between two decisions: its path, the recorded value and the replayed value."""

    place: str
    recorded: str
    replayed: str

    def __str__(self) -> str:
        return f"{self.place}: recorded {self.recorded}, now {self.replayed}"


@dataclass(frozen=True, slots=True)
class Replayed:
    """A record and the decision that the current core makes on its input. `differences` is empty if they agree."""

    record: DecisionRecord
    decision: Decision
    differences: tuple[Difference, ...]


def replay(record: DecisionRecord) -> Replayed:
    """Run the decision core on the record's input. Raises `UsageError` if this version does not know the record's engine."""
    engine = record.view.group.engine
    if engine not in ENGINES:
        raise UsageError(f"the record uses engine {engine}, which this version does not support")
    decision = decide(record.memory, record.view, record.now)
    return Replayed(record, decision, tuple(islice(_differences(record, decision), MAX_DIFFERENCES)))


def _differences(record: DecisionRecord, decision: Decision) -> Iterator[Difference]:
    """Yield the differences between a record and a new decision. For an older record, only the commands can be compared."""
    if record.situation and record.situation != decision.situation.value:
        yield Difference("situation", record.situation, decision.situation.value)
    rules = rule_names(decision)
    if record.situation and record.rules != rules:
        yield Difference("rules", _listed(record.rules), _listed(rules))
    then = command_names(record.commands)
    now = command_names(decision.commands)
    if then != now:
        yield Difference("commands", _listed(then), _listed(now))
        return
    for name, recorded, replayed in zip(now, record.commands, decision.commands, strict=True):
        yield from _places(name, to_json(recorded), to_json(replayed))


def command_names(commands: tuple[Command, ...]) -> tuple[str, ...]:
    """Return the commands' stored names, in order."""
    return tuple(command.stored_as for command in commands)


def _places(path: str, then: Json, now: Json) -> Iterator[Difference]:
    """Yield the differences between two JSON values, each at the deepest possible path."""
    if isinstance(then, dict) and isinstance(now, dict):
        for key in sorted((then.keys() | now.keys()) - MESSAGES):
            yield from _places(f"{path}.{key}", then.get(key), now.get(key))
    elif isinstance(then, list) and isinstance(now, list) and len(then) == len(now):
        for number, (one, other) in enumerate(zip(then, now, strict=True)):
            yield from _places(f"{path}[{number}]", one, other)
    elif then != now:
        yield Difference(path, _shown(then), _shown(now))


def _listed(names: tuple[str, ...]) -> str:
    return ", ".join(names) or "none"


def _shown(value: Json) -> str:
    return "nothing" if value is None else shorten(repr(value), MAX_SHOWN)
