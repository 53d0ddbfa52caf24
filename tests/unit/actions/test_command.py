from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout
from actions.command import MAX_LINE_LENGTH, inherited_environment, run_checked, run_program
from tests.polling import eventually, eventually_async


async def command(*args: str, timeout_s: float = 10.0) -> str:
    return await run_checked(f"command {args[0]}", args, inherited_environment(), timeout_s)


async def shell(script: str, timeout_s: float = 10.0) -> str:
    return await command("/bin/sh", "-c", script, timeout_s=timeout_s)


async def test_arguments_are_not_expanded() -> None:
    assert await command("/bin/echo", "$PATH", "; id", "*") == "$PATH ; id *"


async def test_last_output_line_is_truncated_and_made_printable() -> None:
    output = await shell("yes x | head -c 300000; echo; printf 'last\\033[31m'; printf '%0500d' 7 >&2")
    assert output.startswith("last?[31m000")
    assert len(output) == MAX_LINE_LENGTH


async def test_failure_reports_the_exit_status_and_the_last_output() -> None:
    with pytest.raises(ActionError, match=r"^command /bin/sh exited with code 3: no space$"):
        await shell("echo no space >&2; exit 3")
    with pytest.raises(ActionError, match="was killed by signal 9"):
        await shell("kill -9 $$")
    with pytest.raises(ActionError, match="cannot run command /nowhere/x: No such file"):
        await command("/nowhere/x")


def is_alive(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


async def test_timeout_kills_the_command_and_its_children(tmp_path: Path) -> None:
    script = f"sleep 60 & echo $! > {tmp_path}/child; echo begun; wait"
    with pytest.raises(ActionTimeout, match=r"was killed after the timeout of 2 s: begun"):
        await shell(script, timeout_s=2)
    child = int((tmp_path / "child").read_text(encoding="ascii"))
    assert eventually(lambda: not is_alive(child))


async def test_cancelled_command_is_killed(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    task = asyncio.create_task(shell(f"echo $$ > {pid_file}.new; mv {pid_file}.new {pid_file}; exec sleep 60"))
    await eventually_async(pid_file.exists)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    pid = int(pid_file.read_text(encoding="ascii"))
    assert eventually(lambda: not is_alive(pid))


async def test_background_process_does_not_delay_the_commands_result() -> None:
    async with asyncio.timeout(60):
        leftover_pid = int(await shell("sleep 60 & echo $!"))
    assert is_alive(leftover_pid)
    os.kill(leftover_pid, 9)


async def test_program_gets_its_arguments_but_not_the_agents_secrets(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "secret")
    output_file = tmp_path / "said"
    script = f"import os, sys; open({str(output_file)!r}, 'w').write(' '.join(sys.argv[1:]) + str('CONSUL_HTTP_TOKEN' in os.environ))"
    assert await run_program((sys.executable, "-c", script, "pg1", "$HOME;"), 20.0) == f"{sys.executable} succeeded"
    assert output_file.read_text() == "pg1 $HOME;False"


async def test_failing_hanging_or_missing_program_is_reported() -> None:
    with pytest.raises(ActionError, match="exited with code 3: no right"):
        await run_program((sys.executable, "-c", "import sys; print('no right'); sys.exit(3)"), 20.0)
    with pytest.raises(ActionTimeout, match=r"timeout of 0\.2 s"):
        await run_program((sys.executable, "-c", "import time; time.sleep(60)"), 0.2)
    with pytest.raises(ActionError, match=r"cannot run .*: No such file"):
        await run_program(("/nowhere/power-off",), 20.0)
