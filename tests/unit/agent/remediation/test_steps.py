import sys
from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.sections.remediations import Call, FixedCommand, Restart, Step
from agent.remediation.steps import execute_step
from tests.servers.static_http import answering_http


async def fake_switchover(group: str, node: str) -> str:
    return f"{group} leaves {node}"


def command(*args: str) -> Step:
    return Step(command=FixedCommand(run=args, timeout=240.0))


async def test_command_gets_literal_arguments_and_not_the_agents_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_SECRET", "x")
    program = "import os, sys; print(sys.argv[1], os.environ.get('QUORATE_SECRET'))"
    assert (
        await execute_step(command(sys.executable, "-c", program, "$(id)"), "n1", fake_switchover)
        == f"{sys.executable} succeeded: $(id) None"
    )


async def test_failed_command_reports_exit_code_and_output() -> None:
    with pytest.raises(ActionError, match="/bin/sh exited with code 3: no room"):
        await execute_step(command("/bin/sh", "-c", "echo no room; exit 3"), "n1", fake_switchover)


async def test_webhook_step_succeeds_or_fails_by_http_status() -> None:
    async with answering_http(200) as url:
        assert await execute_step(Step(webhook=Call(url=f"{url}?node={{node}}")), "n1", fake_switchover) == "the webhook returned HTTP 200"
    async with answering_http(500, "sorry") as url:
        with pytest.raises(ActionError, match="the webhook returned HTTP 500: sorry"):
            await execute_step(Step(webhook=Call(url=url)), "n1", fake_switchover)


async def test_switchover_step_calls_the_switchover_callback() -> None:
    assert await execute_step(Step(switchover="main"), "n1", fake_switchover) == "main leaves n1"


async def test_unreachable_docker_raises_action_error(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match="Docker is unreachable"):
        await execute_step(Step(restart=Restart(container="shop", host=f"unix://{tmp_path}/none.sock")), "n1", fake_switchover)
