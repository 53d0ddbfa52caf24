import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path
from signal import Signals

import pytest

from agent.demo import supervisor as supervisor_module
from agent.demo.supervisor import Program, Supervisor
from agent.toolkit.system.processes import stat_fields
from tests.polling import eventually, eventually_async, holds_async

SLEEP = ("/bin/sleep", "60")
IGNORES_SIGTERM = ("/bin/sh", "-c", "trap '' TERM; echo ready; while :; do sleep 1; done")


@pytest.fixture
async def supervisor(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Supervisor]:
    monkeypatch.setattr(supervisor_module, "RESTART_PAUSE_S", 0.02)
    new_supervisor = Supervisor()
    yield new_supervisor
    await new_supervisor.close()


def make_program(directory: Path, command: tuple[str, ...], name: str = "p", **environment: str) -> Program:
    return Program(name, command, directory / f"{name}.log", environment)


def state_of(pid: int) -> str:
    """Return the kernel's letter for the state of the process: T if it is frozen, Z for a zombie, and X if it is gone."""
    try:
        return stat_fields(pid)[0].decode()
    except FileNotFoundError, ProcessLookupError:
        return "X"


def is_running(pid: int) -> bool:
    return state_of(pid) not in "ZX"


def process_exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


async def pid_of(program: Program, other_than: int | None = None) -> int:
    pid = await eventually_async(lambda: program.pid if program.pid != other_than else None, 5, "the program is running")
    assert pid is not None
    return pid


async def test_program_runs_in_its_own_session_with_its_log_and_environment(supervisor: Supervisor, tmp_path: Path) -> None:
    (tmp_path / "p.log").write_text("before\n")
    program = make_program(tmp_path, ("/bin/sh", "-c", 'echo "$WORD"; echo err >&2; exec sleep 60'), WORD="a word")
    supervisor.start(program)
    pid = await pid_of(program)
    assert os.getsid(pid) == pid
    await eventually_async(lambda: program.log.read_text() == "before\na word\nerr\n", 5)
    assert Path(f"/proc/{pid}/fd/0").readlink() == Path("/dev/null")


async def test_program_that_exits_is_restarted(supervisor: Supervisor, tmp_path: Path) -> None:
    program = make_program(tmp_path, SLEEP)
    supervisor.start(program)
    first = await pid_of(program)
    assert supervisor.send_signal("p", Signals.SIGKILL)
    second = await pid_of(program, other_than=first)
    assert (process_exists(first), process_exists(second), program.restarts) == (False, True, 1)


async def test_stopped_program_is_not_restarted(supervisor: Supervisor, tmp_path: Path) -> None:
    program = make_program(tmp_path, SLEEP)
    supervisor.start(program)
    pid = await pid_of(program)
    await supervisor.stop("p")
    assert not process_exists(pid)
    assert not supervisor.send_signal("p", Signals.SIGTERM)
    await holds_async(lambda: program.pid is None, 0.1)


async def test_program_that_ignores_sigterm_is_killed(supervisor: Supervisor, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor_module, "STOP_TIMEOUT_S", 0.1)
    program = make_program(tmp_path, IGNORES_SIGTERM)
    supervisor.start(program)
    pid = await pid_of(program)
    await eventually_async(lambda: "ready" in program.log.read_text(), 5)
    await supervisor.stop("p")
    assert not process_exists(pid)


async def test_frozen_program_is_resumed_so_that_it_can_stop(supervisor: Supervisor, tmp_path: Path) -> None:
    program = make_program(tmp_path, SLEEP)
    supervisor.start(program)
    pid = await pid_of(program)
    supervisor.send_signal("p", Signals.SIGSTOP)
    async with asyncio.timeout(3):
        await supervisor.stop("p")
    assert not process_exists(pid)


async def test_program_stopped_during_startup_leaves_no_process(supervisor: Supervisor, tmp_path: Path) -> None:
    program = make_program(tmp_path, ("/bin/sh", "-c", "echo $$; exec sleep 60"))
    supervisor.start(program)
    await asyncio.sleep(0)
    async with asyncio.timeout(3):
        await supervisor.stop("p")
    assert not [pid for pid in program.log.read_text().split() if process_exists(int(pid))]


async def test_close_kills_all_programs_at_once(supervisor: Supervisor, tmp_path: Path) -> None:
    """A program that survived the others even briefly would react to their exit."""
    programs = [make_program(tmp_path, IGNORES_SIGTERM, f"p{number}") for number in range(3)]
    for program in programs:
        supervisor.start(program)
    pids = [await pid_of(program) for program in programs]
    may_stop = asyncio.Event()
    real_stop = supervisor.stop

    async def slow_stop(name: str, number: Signals) -> None:
        await may_stop.wait()
        await real_stop(name, number)

    supervisor.stop = slow_stop  # type: ignore[method-assign,assignment]
    closing = asyncio.create_task(supervisor.close())
    try:
        await eventually_async(lambda: not any(is_running(pid) for pid in pids), 5)
    finally:
        may_stop.set()
        await closing
    assert not [pid for pid in pids if process_exists(pid)]
    await supervisor.close()


async def test_missing_executable_does_not_affect_other_programs(supervisor: Supervisor, tmp_path: Path) -> None:
    supervisor.start(make_program(tmp_path, ("/nowhere/program",), "none"))
    program = make_program(tmp_path, SLEEP)
    supervisor.start(program)
    await pid_of(program)
    assert not supervisor.send_signal("none", Signals.SIGTERM)
    await supervisor.stop("none")


async def test_no_program_reacts_to_anothers_exit_if_close_is_preempted(
    supervisor: Supervisor, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An agent that outlives its watchdog starts a new one, which would be left running."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    watchdog = make_program(tmp_path, ("/bin/sh", "-c", 'exec sleep 60 > "$PIPE"'), "watchdog", PIPE=str(pipe))
    agent = make_program(tmp_path, ("/bin/sh", "-c", 'exec < "$PIPE"; echo connected; read line; echo lost'), "agent", PIPE=str(pipe))
    supervisor.start(watchdog)
    supervisor.start(agent)
    await pid_of(watchdog)
    agent_pid = await pid_of(agent)
    await eventually_async(agent.log.read_text, 5)
    real_send_signal = supervisor.send_signal

    def send_signal_and_pause(name: str, signum: Signals) -> bool:
        was_running = real_send_signal(name, signum)
        if (name, signum) == ("watchdog", Signals.SIGKILL) and was_running:
            eventually(lambda: state_of(agent_pid) in "TZX", 5)
        return was_running

    monkeypatch.setattr(supervisor, "send_signal", send_signal_and_pause)
    await supervisor.close()
    assert agent.log.read_text() == "connected\n"
