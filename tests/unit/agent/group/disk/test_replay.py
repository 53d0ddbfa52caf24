from __future__ import annotations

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


def places(record: DecisionRecord) -> list[tuple[str, str, str]]:
    return [(each.path, each.recorded, each.replayed) for each in replay(record).differences]


def test_what_was_recorded_is_decided_again(record: DecisionRecord) -> None:
    replayed = replay(record)
    assert (replayed.record, replayed.differences) == (record, ())
    assert replayed.decision.commands == record.commands


def test_another_situation_and_other_rules_are_differences(record: DecisionRecord) -> None:
    found = places(replace(record, situation="crashed", rules=()))
    assert found == [("situation", "crashed", "leading"), ("rules", "none", ", ".join(record.rules))]


def test_an_older_record_tells_its_commands_only(record: DecisionRecord) -> None:
    assert places(replace(record, situation="", rules=())) == []
    assert places(replace(record, situation="", rules=(), commands=())) == [("commands", "none", "RenewLease, SetSyncNames")]


def test_another_command_is_a_difference_by_name(record: DecisionRecord) -> None:
    assert places(replace(record, commands=(FenceService(3, "x"),))) == [("commands", "FenceService", "RenewLease, SetSyncNames")]


def test_the_same_command_with_another_value_is_a_difference_with_its_place(record: DecisionRecord) -> None:
    renewal, names = record.commands
    assert isinstance(renewal, RenewLease)
    longer = replace(renewal.record, sequence=999, voters=("a",), promotions=())
    found = places(replace(record, commands=(replace(renewal, epoch=0, record=longer), names)))
    assert ("RenewLease.epoch", "0", str(renewal.epoch)) in found
    assert ("RenewLease.record.sequence", "999", str(renewal.record.sequence)) in found
    assert any(place == "RenewLease.record.voters" for place, _, _ in found)


def test_what_is_told_is_bounded(record: DecisionRecord, monkeypatch: pytest.MonkeyPatch) -> None:
    renewal, names = record.commands
    assert isinstance(renewal, RenewLease)
    found = places(replace(record, commands=(replace(renewal, record=replace(renewal.record, holder="x" * 1000)), names)))
    assert [len(recorded) for _, recorded, _ in found] == [replay_module.MAX_VALUE_LENGTH]
    monkeypatch.setattr(replay_module, "MAX_DIFFERENCES", 1)
    assert len(places(replace(record, situation="crashed", rules=(), commands=()))) == 1


def test_the_service_of_another_version_is_one_sentence(record: DecisionRecord) -> None:
    group = replace(record.view.group, engine="oracle")
    with pytest.raises(UsageError, match="engine oracle"):
        replay(replace(record, view=replace(record.view, group=group)))
