from __future__ import annotations

import sys
from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.remediations import Call, FixedCommand, Restart, Step
from agent.remediation.steps import execute_step
from tests.servers.http_answers import answering_http


async def switch(group: str, node: str) -> str:
    return f"{group} leaves {node}"


def command(*words: str) -> Step:
    return Step(command=FixedCommand(run=words, timeout=240.0))


async def test_a_command_gets_its_words_as_they_are_and_nothing_of_the_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_SECRET", "x")
    program = "import os, sys; print(sys.argv[1], os.environ.get('QUORATE_SECRET'))"
    assert await execute_step(command(sys.executable, "-c", program, "$(id)"), "n1", switch) == f"{sys.executable} succeeded: $(id) None"


async def test_a_command_that_fails_says_how() -> None:
    with pytest.raises(ActionError, match="/bin/sh exited with code 3: no room"):
        await execute_step(command("/bin/sh", "-c", "echo no room; exit 3"), "n1", switch)


async def test_a_webhook_is_told_the_node() -> None:
    async with answering_http(200) as url:
        assert await execute_step(Step(webhook=Call(url=f"{url}?node={{node}}")), "n1", switch) == "the webhook returned HTTP 200"
    async with answering_http(500, "sorry") as url:
        with pytest.raises(ActionError, match="the webhook returned HTTP 500: sorry"):
            await execute_step(Step(webhook=Call(url=url)), "n1", switch)


async def test_another_leader_is_only_asked_for() -> None:
    assert await execute_step(Step(switchover="main"), "n1", switch) == "main leaves n1"


async def test_an_engine_that_does_not_answer_is_a_sentence(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match="Docker is unreachable"):
        await execute_step(Step(restart=Restart(container="shop", host=f"unix://{tmp_path}/none.sock")), "n1", switch)
