import sys
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout
from actions.command import MAX_LINE_LENGTH, inherited_environment, run_checked, run_program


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


async def test_timeout_reports_the_last_output() -> None:
    with pytest.raises(ActionTimeout, match=r"was killed after the timeout of 2 s: begun"):
        await shell("echo begun; sleep 60", timeout_s=2)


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
