from __future__ import annotations

import inspect
from dataclasses import replace

import pytest

from agent.decision.high_water_mark import HighWaterMark
from agent.group.disk.journal import JournalOutcome
from agent.group.disk.state_folder import GroupState, Writer
from agent.simulation.disk import SimulatedJournal, SimulatedStateStorage
from agent.simulation.life import AgentProcess
from agent.simulation.plan import GROUP
from agent.toolkit.files import StorageError
from tests.unit.agent.simulation.worlds import world_of

WRITER = Writer("boot", "h1", "life")


def a_life() -> AgentProcess:
    world = world_of()
    return AgentProcess(world.hosts["h1"], 1)


def saved(life: AgentProcess, state: GroupState, *, durable: bool) -> bool:
    """Save the state on the agent's loop, let the simulation run until it is done, and return whether it succeeded."""
    task = life.loop.create_task(SimulatedStateStorage(life, WRITER).save(GROUP, state, durable))
    life.run_due()
    life.world.run_until(life.world.now_s + 2.0)
    return bool(task.result())


def loaded(life: AgentProcess) -> GroupState:
    return SimulatedStateStorage(life, WRITER).load(GROUP)


def test_what_was_never_written_is_lost() -> None:
    assert loaded(a_life()).lost


def test_what_is_durable_outlives_a_power_cut_and_a_mere_height_does_not() -> None:
    life = a_life()
    state = GroupState(highest=HighWaterMark(3, 1))
    assert saved(life, state, durable=True)
    assert saved(life, replace(state, highest=HighWaterMark(3, 9)), durable=False)
    assert loaded(life).highest == HighWaterMark(3, 9)
    life.host.disk.power_cut()
    assert loaded(life).highest == HighWaterMark(3, 1)


def test_a_lost_folder_knows_nothing() -> None:
    life = a_life()
    saved(life, GroupState(highest=HighWaterMark(3, 1)), durable=True)
    life.host.disk.erase()
    assert loaded(life).lost
    assert loaded(life).highest == HighWaterMark()


def test_a_full_disk_keeps_nothing_and_says_so() -> None:
    life = a_life()
    life.host.disk.is_full = True
    assert not saved(life, GroupState(highest=HighWaterMark(3, 1)), durable=False)
    with pytest.raises(StorageError):
        saved(life, GroupState(highest=HighWaterMark(3, 1)), durable=True)
    assert loaded(life).lost


def test_the_journal_takes_its_time_and_a_full_disk_refuses_it() -> None:
    life = a_life()
    journal = SimulatedJournal(life)

    async def write() -> float:
        began_s = life.world.now_s
        entry = await journal.begin("Promote", 1, GROUP)
        await journal.step(entry, "seal")
        await journal.end(entry, JournalOutcome.DONE, "")
        return life.world.now_s - began_s

    task = life.loop.create_task(write())
    life.run_due()
    life.world.run_until(1.0)
    assert task.result() > 0
    life.host.disk.is_full = True
    refused = life.loop.create_task(write())
    life.run_due()
    life.world.run_until(2.0)
    assert isinstance(refused.exception(), StorageError)


def test_no_life_no_loop() -> None:
    assert inspect.iscoroutinefunction(SimulatedJournal.begin)
