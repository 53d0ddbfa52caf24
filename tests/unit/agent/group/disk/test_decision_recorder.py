from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.decision.command import Command, FenceService, RenewLease, StartService
from agent.decision.decide import Decision
from agent.decision.memory import Memory
from agent.decision.situation import Situation
from agent.engines.rules import decide
from agent.group.disk.decision_record import DecisionRecord, RecordRing, load_record
from agent.group.disk.decision_recorder import ROUTINE_WITHIN_S, Recorder
from tests.unit.agent.reporting.samples import NOW, ManualClock, leading_view, record


class RecorderHarness:
    """A recorder and the files that it has written."""

    def __init__(self, state_dir: Path) -> None:
        self.records_dir = state_dir / "records"
        self.ring = RecordRing.open(state_dir)
        self.recorder = Recorder(self.ring, ManualClock())

    def decide(self, *commands: Command, situation: Situation | None = None, memory: Memory | None = None, now=NOW, view=None) -> Decision:
        decision = decide(Memory(), leading_view(), NOW)
        decision = replace(decision, commands=commands, situation=situation or decision.situation, memory=memory or decision.memory)
        self.recorder.on_decision(view or leading_view(), decision, now)
        return decision

    async def records(self) -> list[DecisionRecord]:
        await self.ring.flush()
        return [load_record(file) for file in sorted(self.records_dir.glob("*.json"))]


@pytest.fixture
async def recording(tmp_path: Path) -> AsyncIterator[RecorderHarness]:
    harness = RecorderHarness(tmp_path)
    yield harness
    await harness.ring.close()


async def test_decision_is_recorded_with_all_its_inputs(recording: RecorderHarness) -> None:
    decision = recording.decide(FenceService(3, "x"))
    (stored,) = await recording.records()
    assert (stored.view, stored.now, stored.memory) == (leading_view(), NOW, Memory())
    assert (stored.commands, stored.sentence) == (decision.commands, decision.reason)
    assert (stored.situation, stored.rules) == (decision.situation.value, tuple(rule.name for rule in decision.rules))
    assert (stored.wall_s, stored.version != "") == (ManualClock().wall_s(), True)


async def test_record_has_the_memory_from_before_the_decision(recording: RecorderHarness) -> None:
    new_memory = Memory(situation=Situation.LEADING, situation_since=NOW)
    recording.decide(memory=new_memory)
    recording.decide(StartService(1))
    assert [r.memory for r in await recording.records()] == [Memory(), new_memory]


async def test_command_is_recorded_again_only_after_a_long_pause_or_in_a_new_epoch(recording: RecorderHarness) -> None:
    for step in range(4):
        recording.decide(StartService(1), now=NOW.after(step * ROUTINE_WITHIN_S / 2))
        recording.decide()
    recording.decide(StartService(1), RenewLease(3, record()))
    recording.decide(RenewLease(3, record()), now=NOW.after(2 * ROUTINE_WITHIN_S))
    recording.decide(StartService(1), view=replace(leading_view(), highest_epoch=9))
    assert [[command.stored_as for command in stored.commands] for stored in await recording.records()] == [
        ["StartService"],
        ["StartService", "RenewLease"],
        ["RenewLease"],
        ["StartService"],
    ]


async def test_new_situation_is_recorded(recording: RecorderHarness) -> None:
    recording.decide(situation=Situation.LEADING)
    recording.decide(situation=Situation.CRASHED)
    assert len(await recording.records()) == 2


async def test_recorded_rule_is_the_one_that_gives_the_reason(recording: RecorderHarness) -> None:
    decision = decide(Memory(), leading_view(), NOW)
    busy = replace(decision.rules[0], name="lease-busy", sentence="One at a time.", is_waiting=True)
    acting = replace(decision.rules[0], name="fence-hung", sentence="It hangs.")
    recording.recorder.on_decision(leading_view(), replace(decision, rules=(busy, acting)), NOW)
    (stored,) = await recording.records()
    assert (stored.rule, stored.sentence) == ("fence-hung", "It hangs.")


async def test_recording_to_a_closed_ring_does_not_fail(recording: RecorderHarness) -> None:
    await recording.ring.close()
    recording.decide(StartService(1))
    assert await recording.records() == []
