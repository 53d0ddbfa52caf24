import sys

import pytest
from pydantic import ValidationError

from checks.base import RunLog, Status
from checks.cloudspace.facts import Phase, ProviderFacts
from checks.cloudspace.provider_exec import ExecOptions
from checks.network import ProbeFailed, Progress


async def query(script: str, **options: object) -> ProviderFacts:
    config = {"type": "exec", "command": [sys.executable, "-c", script], **options}
    return await ExecOptions.model_validate(config).connect("alpha-east").query(Progress(RunLog()))


async def test_command_gets_the_cloudspace_name_and_its_output_is_parsed() -> None:
    script = 'import os; print(\'{"phase": "%s", "region": "%s"}\' % (os.environ[\'SAYS\'], os.environ[\'QUORATE_CLOUDSPACE\']))'
    facts = await query(script, env={"SAYS": "Upgrading"})
    assert (facts.state, facts.region, facts.pools) == (Phase.UPGRADING, "alpha-east", ())


@pytest.mark.parametrize(
    ("printed", "problem"),
    [
        ("phase: ready", "Invalid JSON"),
        ('{"phse": "ready"}', "phse: "),
        ('{"pools": [{"name": "a", "wanted": -1}]}', r"pools\.0\.wanted: "),
        ('{"pools": [{"wanted": 1}]}', r"pools\.0\.name: "),
    ],
)
async def test_invalid_output_makes_the_status_unknown(printed: str, problem: str) -> None:
    with pytest.raises(ProbeFailed, match=f"printed invalid output .{problem}") as caught:
        await query(f"print({printed!r})")
    assert caught.value.failure.status is Status.UNKNOWN


async def test_failing_command_counts_as_an_unreachable_provider() -> None:
    with pytest.raises(ProbeFailed, match="exited with code 7") as caught:
        await query("raise SystemExit(7)")
    assert caught.value.failure.status is Status.UNHEALTHY


def test_command_must_be_a_nonempty_list() -> None:
    for command in ([], "cat /etc/hostname"):
        with pytest.raises(ValidationError):
            ExecOptions.model_validate({"type": "exec", "command": command})
