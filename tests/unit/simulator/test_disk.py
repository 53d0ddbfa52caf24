import inspect
from dataclasses import replace

import pytest

from agent.decision.high_water_mark import HighWaterMark
from agent.group.disk.journal import JournalOutcome
from agent.group.disk.state_directory import GroupState, Writer
from agent.toolkit.files import StorageError
from tests.simulator.agent_process import AgentProcess
from tests.simulator.disk import SimulatedJournal, SimulatedStateStorage
from tests.simulator.plan import GROUP
from tests.unit.simulator.worlds import world_of

WRITER = Writer("boot", "h1", "life")


def new_agent() -> AgentProcess:
    world = world_of()
    return world.new_agent(world.hosts["h1"])


def save_state(agent: AgentProcess, state: GroupState, *, durable: bool) -> bool:
    """Save the state on the agent's loop, let the simulation run until it is done, and return whether it succeeded."""
    task = agent.loop.create_task(SimulatedStateStorage(agent.scheduler, agent.host.disk, WRITER).save(GROUP, state, durable))
    agent.run_due()
    agent.scheduler.run_until(agent.scheduler.now_s + 2.0)
    return bool(task.result())


def load_state(agent: AgentProcess) -> GroupState:
    return SimulatedStateStorage(agent.scheduler, agent.host.disk, WRITER).load(GROUP)


def test_state_that_was_never_saved_loads_as_lost() -> None:
    assert load_state(new_agent()).lost


def test_only_durable_saves_survive_a_power_cut() -> None:
    agent = new_agent()
    state = GroupState(highest=HighWaterMark(3, 1))
    assert save_state(agent, state, durable=True)
    assert save_state(agent, replace(state, highest=HighWaterMark(3, 9)), durable=False)
    assert load_state(agent).highest == HighWaterMark(3, 9)
    agent.host.disk.power_cut()
    assert load_state(agent).highest == HighWaterMark(3, 1)


def test_erased_state_directory_loads_as_lost() -> None:
    agent = new_agent()
    save_state(agent, GroupState(highest=HighWaterMark(3, 1)), durable=True)
    agent.host.disk.erase()
    assert load_state(agent).lost
    assert load_state(agent).highest == HighWaterMark()


def test_save_to_a_full_disk_fails_and_stores_nothing() -> None:
    agent = new_agent()
    agent.host.disk.is_full = True
    assert not save_state(agent, GroupState(highest=HighWaterMark(3, 1)), durable=False)
    with pytest.raises(StorageError):
        save_state(agent, GroupState(highest=HighWaterMark(3, 1)), durable=True)
    assert load_state(agent).lost


def test_journal_writes_take_time_and_fail_on_a_full_disk() -> None:
    agent = new_agent()
    journal = SimulatedJournal(agent.scheduler, agent.host.disk)

    async def write() -> float:
        started_s = agent.scheduler.now_s
        entry = await journal.begin("Promote", 1, GROUP)
        await journal.step(entry, "seal")
        await journal.end(entry, JournalOutcome.DONE, "")
        return agent.scheduler.now_s - started_s

    task = agent.loop.create_task(write())
    agent.run_due()
    agent.scheduler.run_until(1.0)
    assert task.result() > 0
    agent.host.disk.is_full = True
    refused = agent.loop.create_task(write())
    agent.run_due()
    agent.scheduler.run_until(2.0)
    assert isinstance(refused.exception(), StorageError)


def test_journal_begin_is_a_coroutine_function() -> None:
    assert inspect.iscoroutinefunction(SimulatedJournal.begin)
