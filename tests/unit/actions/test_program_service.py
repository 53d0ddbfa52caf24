import asyncio
import os
import pwd
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout
from actions.program_service import privileges_for, run_service_command, start_program, wait_for_port
from agent.demo.throwaway_postgres import free_port


def test_program_starts_in_its_directory_and_its_own_session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SECRET", "x")
    directory = tmp_path / "own"
    log = tmp_path / "log"
    directory.mkdir()
    child = start_program(
        ("/bin/sh", "-c", "pwd; echo ${SECRET:-none}; echo $$; ps -o sid= -p $$ || cat /proc/$$/stat"), directory, log, {}
    )
    assert child.wait(10) == 0
    lines = log.read_text().split()
    assert lines[:3] == [str(directory), "none", str(child.pid)]
    assert str(child.pid) in lines[3:]


def test_missing_program_is_reported_in_one_line(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match=r"^cannot run /no/such: No such file"):
        start_program(("/no/such",), tmp_path, tmp_path / "log", {})


async def test_failed_service_command_is_reported_with_its_last_output() -> None:
    await run_service_command(("/bin/true",), 5, {})
    with pytest.raises(ActionError, match=r"^/bin/sh exited with code 3: no room$"):
        await run_service_command(("/bin/sh", "-c", "echo no room; exit 3"), 5, {})
    with pytest.raises(ActionError, match="cannot run"):
        await run_service_command(("/no/such",), 5, {})
    with pytest.raises(ActionTimeout, match=r"timeout of 0\.05 s"):
        await run_service_command(("/bin/sleep", "60"), 0.05, {})


def test_privileges_are_empty_for_the_current_user_and_fail_for_an_unknown_one() -> None:
    assert privileges_for(None) == {}
    assert privileges_for(pwd.getpwuid(os.geteuid()).pw_name) == {}
    with pytest.raises(ActionError, match="user nobody-here does not exist"):
        privileges_for("nobody-here")


async def test_wait_for_port_returns_once_the_port_opens_or_times_out() -> None:
    port = free_port()
    waiting = asyncio.create_task(wait_for_port("127.0.0.1", port, 10))
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", port)
    await waiting
    server.close()
    with pytest.raises(ActionTimeout, match="did not accept connections"):
        await wait_for_port("127.0.0.1", free_port(), 0.05)
