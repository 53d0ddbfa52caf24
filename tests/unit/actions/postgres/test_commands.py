import os
import pwd
import stat
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout
from actions.instance import Login
from actions.postgres.commands import OUTPUT_LIMIT_BYTES, ProgramResult, find_program, run
from actions.postgres.instance import PostgresInstance
from agent.toolkit.system.program import Tail
from tests.plugins.left_out import does_not_apply
from tests.polling import WAIT_LIMIT_S
from tests.unit.actions.examples import instance


def with_program(directory: Path, script: str) -> PostgresInstance:
    """Return an instance whose program `tool` is this shell script."""
    path = directory / "tool"
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(path.stat().st_mode | stat.S_IXUSR)
    return instance(bin_dir=directory)


async def test_result_has_the_exit_code_and_the_output_of_both_streams(program_dir: Path) -> None:
    result = await run(with_program(program_dir, "echo out; echo 'tool: error: no' >&2; echo later; exit 3"), "tool", timeout_s=5)
    assert result.code == 3
    assert result.output.splitlines() == ["out", "tool: error: no", "later"]
    assert result.error_line == "tool: error: no"


def test_error_line_prefers_an_error_then_the_last_line_then_the_exit_code() -> None:
    assert ProgramResult(1, "a\nFATAL:  b\nc\n").error_line == "FATAL:  b"
    assert ProgramResult(1, "a\nb\n\n").error_line == "b"
    assert ProgramResult(7, "").error_line == "exit code 7"


async def test_password_is_passed_in_the_environment_and_inherited_pg_variables_are_not(
    program_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PGHOST", "elsewhere")
    monkeypatch.setenv("PGSERVICE", "other")
    tool = with_program(program_dir, 'echo "$PGPASSWORD|$PGHOST|$PGSERVICE|$LC_ALL|$*"')
    result = await run(tool, "tool", "a b", "$HOME", timeout_s=WAIT_LIMIT_S, login=Login("u", "hunter2"))
    assert result.output == "hunter2|||C|a b $HOME\n"


async def test_program_of_another_user_gets_nothing_that_points_to_roots_home(monkeypatch: pytest.MonkeyPatch) -> None:
    """libpq fails a TLS connection if it may not look for ~/.postgresql/postgresql.crt."""
    if os.geteuid() != 0:
        does_not_apply("only root can run a program as another user")
    for name, value in {"HOME": "/home/admin", "USER": "root", "LOGNAME": "root", "XDG_CACHE_HOME": "/home/admin/.cache"}.items():
        monkeypatch.setenv(name, value)
    unprivileged = instance(bin_dir=Path("/bin"), os_user="nobody")
    result = await run(unprivileged, "sh", "-c", 'echo "$HOME|$USER|$LOGNAME|$XDG_CACHE_HOME"', timeout_s=WAIT_LIMIT_S)
    assert result.output == f"{pwd.getpwnam('nobody').pw_dir}|nobody|nobody|\n"


async def test_missing_program_is_reported_clearly(program_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ActionError, match=r"cannot run .*: No such file"):
        await run(instance(bin_dir=program_dir), "pg_nothing", timeout_s=WAIT_LIMIT_S)
    monkeypatch.setenv("PATH", str(program_dir))
    with pytest.raises(ActionError, match=r"not on PATH; set postgres\.bin_dir"):
        find_program(instance(), "pg_nothing")
    with_program(program_dir, "")
    assert find_program(instance(), "tool") == program_dir / "tool"


async def test_callers_output_buffer_is_filled_even_on_timeout(program_dir: Path) -> None:
    output = Tail(OUTPUT_LIMIT_BYTES)
    with pytest.raises(ActionTimeout):
        await run(with_program(program_dir, "echo need to copy; sleep 60"), "tool", timeout_s=2, output=output)
    assert "need to copy" in output.text
