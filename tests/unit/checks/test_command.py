import asyncio
import os
import signal
import sys
from pathlib import Path

import pytest

from checks import command as command_module
from checks.base import RunLog
from checks.command import output_of, run_command
from checks.network import ProbeFailed, Progress
from tests.polling import eventually, eventually_async
from tests.process_state import is_alive


async def run(script: str, **environment: str) -> bytes:
    return await output_of("the command", (sys.executable, "-c", script), environment, Progress(RunLog()))


async def test_command_gets_a_minimal_environment_and_its_output_is_returned(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_PEER_KEY", "hunter2")
    output = await run("import os; print(os.environ.get('QUORATE_PEER_KEY'), os.environ['OWN'], 'PATH' in os.environ)", OWN="mine")
    assert output.split() == [b"None", b"mine", b"True"]


@pytest.mark.parametrize(
    ("script", "sentence"),
    [
        ("raise SystemExit(3)", "the command exited with code 3$"),
        (
            "import sys; sys.stderr.write('log in first\\n\\n'); print('hunter2'); sys.exit(1)",
            "the command exited with code 1: log in first$",
        ),
        ("print('x' * 3000)", "the command printed more than"),
    ],
)
async def test_failed_command_is_reported_with_its_cause(script: str, sentence: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command_module, "OUTPUT_LIMIT_BYTES", 2000)
    with pytest.raises(ProbeFailed, match=sentence):
        await run(script)


@pytest.mark.parametrize("command", [("no-such-program",), ("/etc/hostname",), ("a\0b",)])
async def test_command_that_cannot_be_started_is_reported(command: tuple[str, ...]) -> None:
    with pytest.raises(ProbeFailed, match="cannot run the command: "):
        await output_of("the command", command, {}, Progress(RunLog()))


async def test_cancellation_kills_the_command_and_its_children(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    script = f"""
import os, pathlib, subprocess, sys, time
child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"])
pathlib.Path({str(pids)!r}).write_text(f"{{os.getpid()}} {{child.pid}}")
time.sleep(60)
"""
    task = asyncio.create_task(run(script))
    while not (pids.exists() and len(pids.read_text().split()) == 2):  # noqa: ASYNC110 (another process writes the file)
        await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    eventually(lambda: not any(is_alive(pid) for pid in pids.read_text().split()), what="the command and its child have exited")


async def test_unkillable_command_is_not_waited_for(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """A program that accesses a dead network share cannot be killed either."""
    monkeypatch.setattr(os, "killpg", lambda *_: None)
    args = ("sh", "-c", f"echo $$ > {tmp_path}/pid; exec sleep 600")
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(2):
            await run_command("it", args, {}, Progress(RunLog()))
    pid = int((tmp_path / "pid").read_text())
    os.kill(pid, signal.SIGKILL)
    await eventually_async(lambda: not Path(f"/proc/{pid}").exists())
