from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout
from actions.command import MAX_LINE_LENGTH, inherited_environment, run_checked, run_program
from tests.polling import eventually, eventually_async


async def command(*words: str, timeout_s: float = 10.0) -> str:
    return await run_checked(f"command {words[0]}", words, inherited_environment(), timeout_s)


async def shell(script: str, timeout_s: float = 10.0) -> str:
    return await command("/bin/sh", "-c", script, timeout_s=timeout_s)


async def test_its_words_are_not_expanded() -> None:
    assert await command("/bin/echo", "$PATH", "; id", "*") == "$PATH ; id *"


async def test_the_end_of_what_it_prints_is_kept_bounded_and_printable() -> None:
    said = await shell("yes x | head -c 300000; echo; printf 'last\\033[31m'; printf '%0500d' 7 >&2")
    assert said.startswith("last?[31m000")
    assert len(said) == MAX_LINE_LENGTH


async def test_one_that_fails_says_how_and_its_last_words() -> None:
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


async def test_one_that_takes_too_long_is_killed_with_all_that_it_started(tmp_path: Path) -> None:
    script = f"sleep 60 & echo $! > {tmp_path}/child; echo begun; wait"
    with pytest.raises(ActionTimeout, match=r"was killed after the timeout of 2 s: begun"):
        await shell(script, timeout_s=2)
    child = int((tmp_path / "child").read_text(encoding="ascii"))
    assert eventually(lambda: not is_alive(child))


async def test_one_that_is_cancelled_is_killed_too(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    running = asyncio.create_task(shell(f"echo $$ > {pid_file}.new; mv {pid_file}.new {pid_file}; exec sleep 60"))
    await eventually_async(pid_file.exists)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    pid = int(pid_file.read_text(encoding="ascii"))
    assert eventually(lambda: not is_alive(pid))


async def test_what_it_leaves_running_does_not_hold_it_up() -> None:
    async with asyncio.timeout(60):
        left = int(await shell("sleep 60 & echo $!"))
    assert is_alive(left)
    os.kill(left, 9)


async def test_a_program_gets_its_words_and_no_secret_of_the_agents(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "secret")
    said = tmp_path / "said"
    script = f"import os, sys; open({str(said)!r}, 'w').write(' '.join(sys.argv[1:]) + str('CONSUL_HTTP_TOKEN' in os.environ))"
    assert await run_program((sys.executable, "-c", script, "pg1", "$HOME;"), 20.0) == f"{sys.executable} succeeded"
    assert said.read_text() == "pg1 $HOME;False"


async def test_a_program_that_fails_hangs_or_is_not_there() -> None:
    with pytest.raises(ActionError, match="exited with code 3: no right"):
        await run_program((sys.executable, "-c", "import sys; print('no right'); sys.exit(3)"), 20.0)
    with pytest.raises(ActionTimeout, match=r"timeout of 0\.2 s"):
        await run_program((sys.executable, "-c", "import time; time.sleep(60)"), 0.2)
    with pytest.raises(ActionError, match=r"cannot run .*: No such file"):
        await run_program(("/nowhere/power-off",), 20.0)
