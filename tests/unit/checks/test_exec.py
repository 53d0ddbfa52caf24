import asyncio
import os
from pathlib import Path

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.exec import ExecCheck, ExecFacts, ExecOptions, Measure
from tests.polling import eventually_async
from tests.process_state import is_alive


async def probe(script: str, timeout_s: float = 20.0, **options: object) -> Result:
    check = ExecCheck(Level.LIVENESS, ExecOptions.model_validate({"command": ["/bin/sh", "-c", script], **options}))
    return await check.probe(timeout_s, RunLog())


@pytest.mark.parametrize(
    ("script", "status", "sentence"),
    [
        ("echo 'DISK OK - free space: / 3326 MB'", "healthy", "DISK OK - free space: / 3326 MB"),
        ("echo 'WARN - 3 users'; exit 1", "degraded", "WARN - 3 users"),
        ("printf 'CRIT\\a\\nmore\\n'; exit 2", "unhealthy", "CRIT"),
        ("echo 'usage: ...'; exit 3", "unknown", "usage: ..."),
        ("echo no such option >&2; exit 64", "unknown", "sh exited with code 64, expected 0, 1, 2 or 3: no such option"),
        ("kill -9 $$", "unknown", "sh was killed by SIGKILL"),
        ("kill -40 $$", "unknown", "sh was killed by signal 40"),
        ("exit 2", "unhealthy", "sh exited with code 2 and no output"),
    ],
)
async def test_exit_code_determines_the_status(script: str, status: str, sentence: str) -> None:
    result = await probe(script)
    assert (result.status, result.sentence) == (Status(status), sentence)


async def test_performance_data_becomes_facts() -> None:
    result = await probe("echo 'OK | time=0.1s;1;2'; echo 'tried port=5432'; echo 'with retries=3 | size=5B'; echo left=3")
    assert result.facts == ExecFacts(0, (Measure("time", 0.1, "s", "1", "2"), Measure("size", 5.0, "B"), Measure("left", 3.0)))


async def test_timed_out_command_is_unhealthy_and_its_children_are_killed(tmp_path: Path) -> None:
    result = await probe(f"sleep 600 & echo $! > {tmp_path}/pid; wait", timeout_s=1.0)
    assert result.status is Status.UNHEALTHY
    child = int((tmp_path / "pid").read_text())
    await eventually_async(lambda: not is_alive(child), 10, "the command's child has exited too")


async def test_missing_program_makes_the_status_unknown() -> None:
    check = ExecCheck(Level.LIVENESS, ExecOptions.model_validate({"command": ["/nowhere/check_disk", "-w", "10%"]}))
    result = await check.probe(5.0, RunLog())
    assert (result.status, result.sentence) == (Status.UNKNOWN, "cannot run check_disk: No such file or directory")


async def test_command_does_not_inherit_the_agents_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PGPASSWORD", "hunter2")
    assert (await probe("echo ${PGPASSWORD:-none} $KIND", env={"KIND": "b"})).sentence == "none b"
    assert os.environ["PGPASSWORD"] == "hunter2"
    await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("script", "status", "sentence"),
    [
        ("exec yes", Status.UNKNOWN, "sh printed more than 1 MiB"),
        ("exec yes >&2", Status.UNKNOWN, "sh printed more than 16 MiB to standard error"),
        ("echo OK; yes warning | head -c 400000 >&2", Status.HEALTHY, "OK"),
        ("yes warning | head -n 50000 >&2; echo the cause >&2; exit 2", Status.UNHEALTHY, "the cause"),
    ],
)
async def test_large_output_is_not_a_timeout(script: str, status: Status, sentence: str) -> None:
    result = await probe(script)
    assert (result.status, result.sentence) == (status, sentence)
