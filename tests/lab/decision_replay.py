"""Replays the decisions that agents recorded during a test, and checks that the decision core makes the same ones again."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from agent.group.disk.decision_record import load_record
from agent.group.disk.replay import replay
from agent.toolkit.errors import UsageError

LAB_RECORDS = "*/state/*/records/*.json"
"""The pattern for all agents' decision records, relative to a lab's directory or to its saved logs."""


@dataclass(frozen=True, slots=True)
class ReplaySummary:
    """The number of records, their rules and nodes, and a message for each record that is unreadable or replays differently."""

    records: int
    rules: frozenset[str]
    nodes: frozenset[str]
    problems: tuple[str, ...]


def replay_all(files: Iterable[Path]) -> ReplaySummary:
    """Replay the decision records and return a summary. Agents may keep recording meanwhile, unless their ring buffers are full."""
    rules: set[str] = set()
    nodes: set[str] = set()
    problems: list[str] = []
    paths = sorted(files)
    for file in paths:
        try:
            replayed = replay(load_record(file))
        except UsageError as error:
            problems.append(str(error))
            continue
        rules |= set(replayed.record.rules)
        nodes.add(replayed.record.view.node)
        problems += [f"{file}: {difference}" for difference in replayed.differences]
    return ReplaySummary(len(paths), frozenset(rules), frozenset(nodes), tuple(problems))
