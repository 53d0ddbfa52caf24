from dataclasses import replace

import pytest

from agent.decision.command import FenceService, RenewLease, SetSyncNames
from agent.decision.memory import Memory
from agent.engines.rules import decide
from agent.group.disk import replay as replay_module
from agent.group.disk.decision_record import DecisionRecord
from agent.group.disk.decision_recorder import build_record
from agent.group.disk.replay import replay
from agent.toolkit.codec import dumps, loads
from agent.toolkit.errors import UsageError
from tests.unit.agent.reporting.samples import NOW, leading_view

LATER = NOW.after(1.5)
"""A time at which the leader's renewal is due."""


@pytest.fixture
def record() -> DecisionRecord:
    """Return a decision record as an agent stores it, after encoding and decoding."""
    view = leading_view()
    decision = decide(Memory(), view, LATER)
    assert [type(command) for command in decision.commands] == [RenewLease, SetSyncNames]
    return loads(DecisionRecord, dumps(build_record(Memory(), view, LATER, decision, 0.0)))


def differences_of(record: DecisionRecord) -> list[tuple[str, str, str]]:
    return [(difference.place, difference.recorded, difference.replayed) for difference in replay(record).differences]


def test_replay_reproduces_the_recorded_decision(record: DecisionRecord) -> None:
    replayed = replay(record)
    assert (replayed.record, replayed.differences) == (record, ())
    assert replayed.decision.commands == record.commands


def test_different_situation_and_rules_are_reported(record: DecisionRecord) -> None:
    differences = differences_of(replace(record, situation="crashed", rules=()))
    assert differences == [("situation", "crashed", "leading"), ("rules", "none", ", ".join(record.rules))]


def test_record_without_situation_and_rules_is_compared_by_its_commands_only(record: DecisionRecord) -> None:
    assert differences_of(replace(record, version="0.0.9", situation="", rules=())) == []
    assert differences_of(replace(record, version="0.0.9", situation="", rules=(), commands=())) == [
        ("commands", "none", "RenewLease, SetSyncNames")
    ]


def test_different_command_is_reported_by_name(record: DecisionRecord) -> None:
    assert differences_of(replace(record, commands=(FenceService(3, "x"),))) == [("commands", "FenceService", "RenewLease, SetSyncNames")]


def test_different_field_value_is_reported_with_its_path(record: DecisionRecord) -> None:
    renewal, names = record.commands
    assert isinstance(renewal, RenewLease)
    changed = replace(renewal.record, sequence=999, voters=("a",), promotions=())
    differences = differences_of(replace(record, commands=(replace(renewal, epoch=0, record=changed), names)))
    assert ("RenewLease.epoch", "0", str(renewal.epoch)) in differences
    assert ("RenewLease.record.sequence", "999", str(renewal.record.sequence)) in differences
    assert any(path == "RenewLease.record.voters" for path, _, _ in differences)


def test_length_and_number_of_differences_are_limited(record: DecisionRecord, monkeypatch: pytest.MonkeyPatch) -> None:
    renewal, names = record.commands
    assert isinstance(renewal, RenewLease)
    differences = differences_of(replace(record, commands=(replace(renewal, record=replace(renewal.record, holder="x" * 1000)), names)))
    assert [len(recorded) for _, recorded, _ in differences] == [replay_module.MAX_VALUE_LENGTH]
    monkeypatch.setattr(replay_module, "MAX_DIFFERENCES", 1)
    assert len(differences_of(replace(record, situation="crashed", rules=(), commands=()))) == 1


def test_unknown_engine_raises_a_usage_error(record: DecisionRecord) -> None:
    group = replace(record.view.group, engine="oracle")
    with pytest.raises(UsageError, match="engine oracle"):
        replay(replace(record, view=replace(record.view, group=group)))
