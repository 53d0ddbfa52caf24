"""Real agents and Postgres servers on etcd: a full database, a restore, a lost server, and the move from another coordinator."""

import asyncio
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from agent.demo import client
from agent.demo.cluster import GROUP
from agent.reporting.status import GroupStatus
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.etcd import EtcdCluster, etcd_cluster
from tests.servers.group import ClusterOptions, TestGroup, running_group

pytestmark = [pytest.mark.extended, pytest.mark.timeout(600)]
MANUAL = (Path(__file__).parents[3] / "docs" / "etcd.md").read_text()


def options(postgres_bin: Path, kind: str, urls: tuple[str, ...]) -> ClusterOptions:
    return ClusterOptions(postgres_bin, lease={}, coordination={kind: {"url": list(urls)}})


async def quorate(group: TestGroup, *arguments: str) -> tuple[int, str]:
    command = (sys.executable, "-m", "agent", *arguments, "-c", str(group.cluster.config_file), "--node", group.leader)
    result = await asyncio.to_thread(subprocess.run, command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    print(result.stdout, result.stderr)  # noqa: T201 - shown if the test fails
    return result.returncode, result.stdout


async def succeed(group: TestGroup, *arguments: str) -> None:
    """Repeat the command until it is accepted, because it may come before every node has reported."""

    async def has_succeeded() -> bool:
        return (await quorate(group, *arguments))[0] == 0

    await eventually_async(has_succeeded, 2 * WAIT_LIMIT_S)


async def until(group: TestGroup, condition: Callable[[GroupStatus], object], node: str = "") -> GroupStatus:
    async def status() -> GroupStatus | None:
        found = await group.status(node or group.leader)
        return found if found is not None and condition(found) else None

    return await eventually_async(status, 2 * WAIT_LIMIT_S)


async def failed_preconditions(group: TestGroup) -> dict[str, str]:
    status = await eventually_async(lambda: client.fetch_status(group.cluster.api[group.leader]))
    return {result.name: result.severity for result in status.preconditions if result.state == "failed" and result.name.startswith("etcd")}


async def until_failed(group: TestGroup, expected: dict[str, str]) -> None:
    async def matches() -> bool:
        return await failed_preconditions(group) == expected

    await eventually_async(matches, 2 * WAIT_LIMIT_S, f"the failed preconditions are {expected}")


async def assert_undisturbed_and_able_to_fail_over(group: TestGroup, before: tuple[str, int]) -> None:
    assert await group.wait_healthy(2 * WAIT_LIMIT_S) == group.leader
    assert interruptions(group) == before
    group.cluster.servers[group.leader].psql("INSERT INTO quorate_demo VALUES (71)")
    group.cluster.kill_service(group.leader)
    successor = await group.new_leader(WAIT_LIMIT_S)
    await eventually_async(lambda: group.sampler.members[successor].running)
    assert group.cluster.servers[successor].psql("SELECT count(*) FROM quorate_demo") == "1"
    assert group.sampler.overlap_s() == 0


def interruptions(group: TestGroup) -> tuple[str, int]:
    """Return when the primary started, and how many writes it has rejected."""
    return group.cluster.servers[group.leader].psql("SELECT pg_postmaster_start_time()"), group.sampler.members[group.leader].rejections


def grow(etcd: EtcdCluster, share_of_quota: float) -> None:
    """Rewrite one key until the database has this size, or is full."""
    while etcd.status(etcd.servers[0])["dbSize"] < 8_000_000 * share_of_quota:
        if etcd.etcdctl("put", "other", stdin="x" * 400_000, check=False).returncode:
            return


async def test_growing_database_is_reported_and_the_primary_survives_until_the_manual_repairs_it(postgres_bin: Path) -> None:
    with etcd_cluster(servers=1, flags=("--quota-backend-bytes=8000000",)) as etcd:
        async with running_group(options(postgres_bin, "etcd", etcd.urls)) as group:
            before = interruptions(group)
            await asyncio.to_thread(grow, etcd, 0.35)
            await until_failed(group, {"etcd_compaction": "warning"})
            await asyncio.to_thread(grow, etcd, 2)
            await until_failed(group, {"etcd_compaction": "critical", "etcd_alarms": "critical"})
            assert "docs/etcd.md#a-full-database" in (await quorate(group, "status"))[1]

            commands = re.findall(r"^\$ (.*)", MANUAL.partition("### A full database")[2].partition("\n## ")[0], re.MULTILINE)
            environment = {"PATH": os.environ["PATH"], "ETCDCTL_ENDPOINTS": ",".join(etcd.urls)}
            await asyncio.to_thread(subprocess.run, ("sh", "-ec", "\n".join(commands)), env=environment, check=True, timeout=WAIT_LIMIT_S)
            await until_failed(group, {})
            await assert_undisturbed_and_able_to_fail_over(group, before)


@pytest.mark.parametrize(("version", "flags"), [("etcd", ()), ("etcd 3.6", ("--bump-revision=1000000", "--mark-compacted"))])
async def test_restore_is_noticed_and_recovered(postgres_bin: Path, tmp_path: Path, version: str, flags: tuple[str, ...]) -> None:
    """The snapshot names a former leader, whose session is valid again."""
    with etcd_cluster(version, servers=1) as etcd:
        async with running_group(options(postgres_bin, "etcd", etcd.urls)) as group:
            etcd.etcdctl("snapshot", "save", str(tmp_path / "snapshot"))
            await succeed(group, "switchover", GROUP, "--yes")
            group.leader = await group.wait_healthy()
            await eventually_async(lambda: group.leader in group.sampler.wrote())
            before = interruptions(group)

            await asyncio.to_thread(etcd.restore, tmp_path / "snapshot", *flags)
            command = f"quorate recover {GROUP} --to {group.leader}"
            await until(group, lambda status: status.verdict and status.verdict.step and status.verdict.step.command == command)
            await succeed(group, *command.split()[1:], "--yes")
            await assert_undisturbed_and_able_to_fail_over(group, before)


async def test_lost_server_degrades_the_group_while_jobs_and_silences_work(postgres_bin: Path) -> None:
    with etcd_cluster() as etcd:
        async with running_group(options(postgres_bin, "etcd", etcd.urls)) as group:
            etcd.servers[0].kill()
            await until_failed(group, {"etcd_tolerance": "critical"})
            check = next(iter(yaml.safe_load(group.cluster.config_file.read_text())["checks"]))
            await succeed(group, "silence", check, "--for", "1h", "--reason", "moving etcd")

            async def reasons_on_another_node() -> list[str]:
                return [silence.why for silence in (await client.fetch_status(group.cluster.api[group.others[0]])).silences]

            assert await eventually_async(reasons_on_another_node) == ["moving etcd"]

            etcd.servers[0].start()
            await until_failed(group, {})
            await group.wait_healthy()
            await succeed(group, "restart", GROUP, group.others[0], "--yes")
            findings = json.loads((await quorate(group, "doctor", "--output", "json"))[1])["findings"]
            assert [finding["topic"] for finding in findings if finding["topic"].startswith(("etcd", "consul"))] == ["etcd_authentication"]


async def test_servers_that_are_not_one_cluster_are_reported(postgres_bin: Path) -> None:
    with etcd_cluster(servers=1) as first, etcd_cluster(servers=1) as second:
        async with running_group(options(postgres_bin, "etcd", first.urls + second.urls)) as group:
            await until_failed(group, {"etcd_tolerance": "critical"})


async def test_group_moves_from_consul_to_etcd_as_the_manual_says(postgres_bin: Path) -> None:
    """The group has the longer lease of step 2 from the start."""
    with loopback_cluster(require_part("Consul"), servers=1) as consul, etcd_cluster(servers=1) as etcd:
        async with running_group(replace(options(postgres_bin, "consul", consul.urls), lease={"ttl": "30s", "renew": "1s"})) as group:
            before = interruptions(group)
            tree = yaml.safe_load(group.cluster.config_file.read_text())
            group.cluster.config_file.write_text(yaml.safe_dump(tree | {"coordination": {"etcd": {"url": list(etcd.urls)}}}))
            for node in (*group.others, group.leader):
                await group.cluster.supervisor.stop(f"agent {node}")
                group.cluster.start_agent(node)
                await until(group, lambda _: True, node)
            consul.kill()
            await succeed(group, "recover", GROUP, "--to", group.leader, "--yes")
            await assert_undisturbed_and_able_to_fail_over(group, before)
