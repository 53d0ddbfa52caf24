from __future__ import annotations

import sys

import pytest
from pydantic import ValidationError

from checks.base import RunLog, Status
from checks.cloudspace.facts import Phase, ProviderFacts
from checks.cloudspace.provider_exec import ExecOptions
from checks.network import ProbeFailed, Progress


async def ask(script: str, **options: object) -> ProviderFacts:
    given = {"type": "exec", "command": [sys.executable, "-c", script], **options}
    return await ExecOptions.model_validate(given).connect("alpha-east").query(Progress(RunLog()))


async def test_it_is_told_which_cloudspace_and_prints_its_facts() -> None:
    script = 'import os; print(\'{"phase": "%s", "region": "%s"}\' % (os.environ[\'SAYS\'], os.environ[\'QUORATE_CLOUDSPACE\']))'
    facts = await ask(script, env={"SAYS": "Upgrading"})
    assert (facts.state, facts.region, facts.pools) == (Phase.UPGRADING, "alpha-east", ())


@pytest.mark.parametrize(
    ("printed", "why"),
    [
        ("phase: ready", "Invalid JSON"),
        ('{"phse": "ready"}', "phse: "),
        ('{"pools": [{"name": "a", "wanted": -1}]}', r"pools\.0\.wanted: "),
        ('{"pools": [{"wanted": 1}]}', r"pools\.0\.name: "),
    ],
)
async def test_what_makes_no_sense_is_the_commands_fault(printed: str, why: str) -> None:
    with pytest.raises(ProbeFailed, match=f"printed invalid output .{why}") as caught:
        await ask(f"print({printed!r})")
    assert caught.value.failure.status is Status.UNKNOWN


async def test_a_command_that_fails_is_a_provider_that_does_not_answer() -> None:
    with pytest.raises(ProbeFailed, match="exited with code 7") as caught:
        await ask("raise SystemExit(7)")
    assert caught.value.failure.status is Status.UNHEALTHY


def test_a_command_is_a_list() -> None:
    for command in ([], "cat /etc/hostname"):
        with pytest.raises(ValidationError):
            ExecOptions.model_validate({"type": "exec", "command": command})
