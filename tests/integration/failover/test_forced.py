"""Tests of `failover`, `recover` and `reinit` with the real CLI, using the commands that `status` recommends."""

import asyncio
import json
import signal
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from agent.reporting.status import GroupStatus
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group

pytestmark = pytest.mark.extended

CONFIRMED = ("--yes", "--accept-data-loss")


@pytest.fixture
async def group(postgres_bin: Path) -> AsyncIterator[TestGroup]:
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as started:
        yield started
        assert started.sampler.overlap_s() <= 0, started.logs()


async def quorate(group: TestGroup, *args: str) -> tuple[int, Any]:
    """Run a command without a terminal. Return its exit code and its JSON output."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "agent", *args, "--config", str(group.cluster.config_file), "--output", "json",
        stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    async with asyncio.timeout(3 * WAIT_LIMIT_S):
        output, _ = await process.communicate()
    assert process.returncode is not None
    return process.returncode, json.loads(output or "null")


async def wait_for_status(group: TestGroup, node: str, condition: Callable[[GroupStatus], object]) -> GroupStatus:
    async def matching() -> GroupStatus | None:
        status = await group.status(node)
        return status if status is not None and condition(status) else None

    try:
        matched = await eventually_async(matching, WAIT_LIMIT_S)
    except AssertionError:
        raise AssertionError(f"{await group.status(node)}\n{group.logs()}") from None
    assert isinstance(matched, GroupStatus)
    return matched


async def recommended_args(group: TestGroup, node: str, kind: str) -> list[str]:
    """Wait until the node's status recommends a command of this type, and return its arguments."""
    status = await wait_for_status(
        group, node, lambda current: current.verdict and current.verdict.step.command.startswith(f"quorate {kind} ")
    )
    assert status.verdict is not None
    return status.verdict.step.command.split()[1:]


async def wait_for_history_entry(group: TestGroup, node: str, reason: str) -> dict[str, Any]:
    async def entry() -> dict[str, Any] | None:
        code, result = await quorate(group, "history", "main", "--verify", "--node", node)
        assert code == 0, result
        return next((item for item in result["history"]["main"] if item["reason"] == reason), None)

    result = await eventually_async(entry, WAIT_LIMIT_S)
    assert isinstance(result, dict)
    return result


async def power_off(group: TestGroup, node: str) -> None:
    await group.cluster.supervisor.stop(f"agent {node}", signal.SIGKILL)
    group.cluster.kill_service(node)


async def test_a_forced_failover_keeps_the_lost_rows_until_reinit(group: TestGroup) -> None:
    old = group.leader
    servers = group.cluster.servers
    code, result = await quorate(group, "failover", "main", "--to", group.others[0], *CONFIRMED)
    assert (code, result["outcome"], f"quorate switchover main --to {group.others[0]}" in result["sentence"]) == (1, "refused", True)
    for name in group.others:
        await power_off(group, name)
    await asyncio.to_thread(servers[old].psql, "CREATE TABLE extra AS SELECT generate_series(1, 1000) AS n")
    await power_off(group, old)
    for name in group.others:
        group.cluster.start_agent(name)

    command = await recommended_args(group, group.others[0], "failover")
    new = command[-1]
    for options, expected in ((("--dry-run",), (0, "planned")), ((), (1, "refused")), (("--yes",), (1, "refused"))):
        code, result = await quorate(group, *command, *options)
        assert (code, result["outcome"], result["identity"]) == (*expected, None)
    outcomes = await asyncio.gather(
        *(quorate(group, *command, *CONFIRMED, "--reason", "disk fire", "--node", name) for name in group.others)
    )
    assert sorted(code for code, _ in outcomes) == [0, 1], outcomes
    assert await asyncio.to_thread(servers[new].psql, "SELECT pg_is_in_recovery()") == "f"
    entry = await wait_for_history_entry(group, new, "failover")
    loss = min(outcomes, key=lambda outcome: outcome[0])[1]["plan"]["loss"]
    assert (entry["leader"], entry["previous_leader"], "disk fire" in entry["sentence"]) == (new, old, True)
    assert (entry["lost_bytes"] or 0) >= (loss["lost_bytes"] or 0)

    group.cluster.start_agent(old)
    await wait_for_status(group, new, lambda current: any(member.is_kept_read_only for member in current.members))
    command = await recommended_args(group, new, "reinit")  # while it starts, the advice is to wait or else to copy it
    assert command == ["reinit", "main", old, "--rewind"]
    await wait_for_status(group, old, lambda current: any(member.name == old and member.state == "standby" for member in current.members))
    assert await asyncio.to_thread(servers[old].psql, "SELECT count(*) FROM extra") == "1000"
    code, result = await quorate(group, *command, *CONFIRMED)
    assert (code, result["outcome"]) == (0, "done"), group.logs()
    assert await asyncio.to_thread(servers[old].psql, "SELECT to_regclass('extra') IS NULL") == "t"
    assert (await wait_for_history_entry(group, new, "reinit"))["lost_bytes"] == result["plan"]["loss"]["lost_bytes"] > 0


async def test_forced_failover_in_strict_mode_reports_failure_while_commits_wait(postgres_bin: Path) -> None:
    """The only other standby is delayed, so it cannot become synchronous."""
    async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"sync_timeout": "never"})) as group:
        servers = group.cluster.servers
        new = group.others[0]

        async def delay(name: str, value: str) -> None:
            await asyncio.to_thread(servers[name].psql, f"ALTER SYSTEM SET recovery_min_apply_delay = '{value}'")
            await asyncio.to_thread(servers[name].psql, "SELECT pg_reload_conf()")

        for name in group.others:
            await delay(name, "1h")
        await wait_for_status(
            group, new, lambda current: current.sync_set == () and current.writes and current.writes.cause == "no_standby"
        )
        await power_off(group, group.leader)
        await delay(new, "0")
        await recommended_args(group, new, "failover")
        code, result = await quorate(group, "failover", "main", "--to", new, *CONFIRMED)
        assert (code, result["outcome"], "sync_timeout" in result["sentence"]) == (1, "failed", True), result
        assert await asyncio.to_thread(servers[new].psql, "SELECT pg_is_in_recovery()") == "f"
        assert await asyncio.to_thread(servers[new].psql, "SHOW synchronous_standby_names") == 'FIRST 1 ("quorate/no standby")'
