"""Replays a decision record and reports where this version of the decision core decides differently. Reads only the record.

The core is pure, so a difference means either that the core has changed or that the record lacks some of its input.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from agent import __version__
from agent.decision.command import Command
from agent.decision.decide import Decision
from agent.engines.rules import ENGINES, decide
from agent.group.disk.decision_record import DecisionRecord, rule_names
from agent.toolkit.codec import Json, to_json
from agent.toolkit.errors import UsageError
from agent.toolkit.text import shorten

MAX_DIFFERENCES = 50
"""More differences than this add no information."""
MAX_VALUE_LENGTH = 120
"""The number of characters of a value that a difference shows."""
MESSAGE_FIELDS = frozenset({"cause", "evidence", "sentence"})
"""Fields that are not compared, because their wording may change between versions."""


@dataclass(frozen=True, slots=True)
class Difference:
    """One difference between two decisions: its path (`place`), the recorded value and the replayed value."""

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
    """Yield the differences between a record and a new decision. The oldest records have no situation."""
    if record.situation and record.situation != decision.situation.value:
        yield Difference("situation", record.situation, decision.situation.value)
    rules = rule_names(decision)
    if record.version == __version__ and record.rules != rules:  # another version may have other names for the same rules
        yield Difference("rules", _format_names(record.rules), _format_names(rules))
    recorded_names = command_names(record.commands)
    replayed_names = command_names(decision.commands)
    if recorded_names != replayed_names:
        yield Difference("commands", _format_names(recorded_names), _format_names(replayed_names))
        return
    for name, recorded, replayed in zip(replayed_names, record.commands, decision.commands, strict=True):
        yield from _json_differences(name, to_json(recorded), to_json(replayed))


def command_names(commands: tuple[Command, ...]) -> tuple[str, ...]:
    """Return the commands' stored names, in order."""
    return tuple(command.stored_as for command in commands)


def _json_differences(path: str, recorded: Json, replayed: Json) -> Iterator[Difference]:
    """Yield the differences between two JSON values, each at the deepest possible path."""
    if isinstance(recorded, dict) and isinstance(replayed, dict):
        for key in sorted((recorded.keys() | replayed.keys()) - MESSAGE_FIELDS):
            yield from _json_differences(f"{path}.{key}", recorded.get(key), replayed.get(key))
    elif isinstance(recorded, list) and isinstance(replayed, list) and len(recorded) == len(replayed):
        for number, (recorded_item, replayed_item) in enumerate(zip(recorded, replayed, strict=True)):
            yield from _json_differences(f"{path}[{number}]", recorded_item, replayed_item)
    elif recorded != replayed:
        yield Difference(path, _format_value(recorded), _format_value(replayed))


def _format_names(names: tuple[str, ...]) -> str:
    return ", ".join(names) or "none"


def _format_value(value: Json) -> str:
    return "nothing" if value is None else shorten(repr(value), MAX_VALUE_LENGTH)
