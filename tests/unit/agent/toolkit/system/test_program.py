import asyncio
import os
from pathlib import Path

import pytest

from agent.toolkit.system.program import Tail, run_to_end
from tests.polling import eventually, eventually_async, holds_async
from tests.process_state import is_alive

LIMIT_BYTES = 64


def shell(script: str) -> tuple[str, ...]:
    return ("/bin/sh", "-c", script)


async def run(script: str, timeout_s: float = 10.0, output: Tail | None = None) -> int:
    return await run_to_end(shell(script), os.environ, timeout_s, Tail(LIMIT_BYTES) if output is None else output)


async def test_result_is_the_exit_code_or_the_negated_signal() -> None:
    assert await run("exit 3") == 3
    assert await run("kill -9 $$") == -9


async def test_output_includes_both_streams() -> None:
    output = Tail(LIMIT_BYTES)
    await run("echo out; echo err >&2", output=output)
    assert output.text == "out\nerr\n"


async def test_timeout_kills_the_whole_process_group(tmp_path: Path) -> None:
    """The program's children are killed with it, and the output so far is kept."""
    output = Tail(LIMIT_BYTES)
    with pytest.raises(TimeoutError):
        await run(f"sleep 60 & echo $! > {tmp_path}/child; echo working; wait", 0.5, output)
    assert output.text == "working\n"
    child = int((tmp_path / "child").read_text())
    await eventually_async(lambda: not is_alive(child))


@pytest.mark.parametrize("is_starting", [False, True])
async def test_cancelled_program_has_ended_when_the_cancellation_returns(tmp_path: Path, is_starting: bool) -> None:
    """A program already runs before the thread that starts it has reported back."""
    pid_file = tmp_path / "own"
    task = asyncio.ensure_future(run(f"echo $$ > {pid_file}; exec sleep 60", 60))
    await asyncio.sleep(0)
    eventually(lambda: pid_file.exists() and pid_file.read_text().strip())  # blocks the loop
    if not is_starting:
        await holds_async(lambda: not task.done(), 0.1, "the program runs")
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not is_alive(int(pid_file.read_text()))


async def test_daemon_left_running_does_not_delay_the_result(tmp_path: Path) -> None:
    """This is how pg_ctl leaves a server: in its own session, with our pipe still open."""
    output = Tail(LIMIT_BYTES)
    daemonize = f"setsid sh -c 'echo $$ > {tmp_path}/left; exec sleep 60' &"
    assert await run(f"{daemonize} while [ ! -s {tmp_path}/left ]; do :; done; echo done", output=output) == 0
    leftover_pid = int((tmp_path / "left").read_text())
    try:
        assert output.text == "done\n"
        assert is_alive(leftover_pid)
    finally:
        os.kill(leftover_pid, 9)


async def test_background_process_in_the_same_group_survives_a_normal_exit(tmp_path: Path) -> None:
    """A program that exits normally has left the process running on purpose, so its group is not killed."""
    assert await run(f"sleep 60 & echo $! > {tmp_path}/left") == 0
    leftover_pid = int((tmp_path / "left").read_text())
    try:
        await holds_async(lambda: is_alive(leftover_pid), 0.2, "the background process is alive")
    finally:
        os.kill(leftover_pid, 9)


async def test_captured_output_is_bounded() -> None:
    output = Tail(LIMIT_BYTES)
    await run("head -c 300000 /dev/zero | tr '\\0' x; echo end", output=output)
    assert len(output.content) == LIMIT_BYTES
    assert output.text.endswith("x" * (LIMIT_BYTES - 4) + "end\n")


async def test_failure_to_start_leaks_no_pipe() -> None:
    before = len(list(Path("/proc/self/fd").iterdir()))
    with pytest.raises(FileNotFoundError):
        await run_to_end(("/nowhere/tool",), {}, 1.0, Tail(LIMIT_BYTES))
    assert len(list(Path("/proc/self/fd").iterdir())) == before
