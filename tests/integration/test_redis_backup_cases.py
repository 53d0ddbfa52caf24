"""The slower cases of Redis backups, with real agents, Redis and restic."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trustme

from actions.base import ActionError
from actions.instance import Login
from actions.redis.dump import dump
from actions.redis.instance import Address, RedisInstance
from actions.redis.lifecycle import Start
from actions.redis.restic import Restic
from actions.redis.session import RedisRefused, connected
from actions.redis.snapshots import Snapshot
from agent.configuration.instances import Redis, RedisTls
from agent.configuration.redis_tls import redis_context
from agent.demo import client
from agent.toolkit.time_text import format_time
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.redis_group import NAMES, RedisGroup, running_redis_group
from tests.servers.redis_member import RedisMember
from tests.servers.restic import CONFIRMED, PASSWORD, ResticRepositories, document, everybody_has, quorate, replicate

pytestmark = pytest.mark.slow

APPEND_ONLY = {"appendonly": "yes", "appenddirname": "log", "dbfilename": "cache.rdb", "databases": "32"}


async def back_up(group: RedisGroup, value: str) -> Any:
    await replicate(group, value)
    return (await document(group, "backup", "run", "cache"))["results"]["backups"][0]["snapshot"]


async def leaves_nothing(group: RedisGroup) -> None:
    await eventually_async(lambda: not list(group.folder.glob("r?/quorate-job-*")), what="the staged copies are deleted")


async def test_append_only(tmp_path: Path) -> None:
    """The keys survive a restore and a restart of all members, although loading takes longer than restart_timeout."""
    repositories = ResticRepositories(tmp_path)
    keys, settings = repositories.keys() | {"restart_timeout": "2s"}, APPEND_ONLY | {"key-load-delay": "2000"}
    settings["loading-process-events-interval-bytes"] = "1024"
    async with running_redis_group(require_part("Redis"), tmp_path, settings, keys) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        leader = await group.whole()
        await group.fill(leader, 2000, 0)
        await group.ask(leader, "EVAL", "redis.call('SELECT', 31); redis.call('SET', 'far', 1)", 0)
        wanted = await back_up(group, "wanted")
        await group.ask(leader, "FLUSHALL")
        await back_up(group, "regretted")

        job = await document(group, "restore", "cache", "--to", format_time(wanted["wall_s"]), "--stage-only")
        staged = Address("", 0, socket=group.data_dir(leader) / f"quorate-job-{job['identity']}" / "redis.sock")
        async with connected(staged) as session:
            assert (await session.do("GET", "a"), (await session.info())["tcp_port"]) == ("wanted", "0")
            with pytest.raises(RedisRefused):
                await session.do("SET", "a", "changed")
        await everybody_has(group, "regretted")

        group.end_agent(leader)  # the job continues with a new staged server
        await eventually_async(lambda: group.supervisor.programs[f"agent {leader}"].pid is None, what="the agent has ended")
        group.start_agent(leader)
        await eventually_async(lambda: client.ask_status(group.api[leader]), what="the agent responds")
        await quorate(group, "job", "confirm", job["identity"], *CONFIRMED)
        await everybody_has(group, "wanted")
        await leaves_nothing(group)

        await group.power_cut()
        await eventually_async(
            lambda: all(group.supervisor.programs[f"agent {n}"].pid is None for n in NAMES), what="the agents have ended"
        )
        for name in NAMES:
            group.start_agent(name)
        assert await group.ask(await group.leader(), "DBSIZE") == 2001
        await everybody_has(group, "wanted")


@pytest.mark.parametrize(("part", "settings"), [("Redis", APPEND_ONLY), ("Valkey", {})], ids=["Redis", "Valkey"])
async def test_new_hosts(tmp_path: Path, part: str, settings: dict[str, str]) -> None:
    repositories, (old, new) = ResticRepositories(tmp_path, 2), (tmp_path / "o", tmp_path / "n")
    old.mkdir()
    new.mkdir()
    async with running_redis_group(require_part(part), old, settings, repositories.keys()) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        await back_up(group, "wanted")
        assert "running" in await quorate(group, "create", "cache", "--from-backup", "--node", "r1", code=1)
    repositories.paths[0].rename(tmp_path / "lost")

    group = RedisGroup(require_part(part), new, settings, repositories.keys())
    try:
        group.start(("r1", "r3"))
        assert "from repository 2" in await quorate(group, "create", "cache", "--from-backup", "--node", "r2")
        assert "already contains" in await quorate(group, "create", "cache", "--from-backup", "--node", "r2", code=1)
        group.start(("r2",))
        await group.whole()
        await everybody_has(group, "wanted")
    finally:
        await group.close()


async def test_refusals_and_drills(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys()) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        leader = await group.whole()
        await group.ask(leader, "SET", "short-lived", 1, "EX", 3600)
        first = await back_up(group, "present")
        run_id = group.said(leader, "INFO", "server").partition("run_id:")[2][:40]

        drill = (await document(group, "drill", "cache", "restore"))["results"]
        assert (drill["keys"], drill["backup"], drill["node"] != leader) == (2, first["identity"][:8], True)
        assert None not in (drill["rto_s"], drill["rpo_s"])

        async def refused(cause: str, *words: str, drill_outcome: str = "") -> None:
            jobs = {"refused": await document(group, "restore", "cache", *words, *CONFIRMED, code=1)}
            if drill_outcome:
                jobs[f"{drill_outcome} drill"] = await document(group, "drill", "cache", "restore", code=1)
            for expected, job in jobs.items():
                assert (job["outcome"], cause in job["sentence"]) == (expected.split()[0], True), job["sentence"]
                assert PASSWORD not in json.dumps(job)

        await refused("no snapshot at or before", "--to", format_time(first["wall_s"] - 1))
        repositories.set_password(f"not {PASSWORD}")
        await refused("password", drill_outcome="failed")
        repositories.set_password(PASSWORD)
        repositories.paths[0].rename(tmp_path / "away")
        await refused("cannot open the repository")
        await quorate(group, "backup", "run", "cache", code=1)
        (tmp_path / "away").rename(repositories.paths[0])

        content = repositories.run("dump", "latest", "dump.rdb")
        for cause, snapshot, data, outcome in (
            ("disk space", Snapshot(0, 2, 1 << 60, 1), content, "refused"),
            ("memory", Snapshot(0, 2, 1, 1 << 60), content, "refused"),
            ("has 2 keys, but had 3", Snapshot(0, 3, 1, 1), content, "failed"),
            ("failed to load", Snapshot(0, 2, 1, 1), content[:-20], "failed"),
        ):
            repositories.run("backup", "--stdin", "--stdin-filename=dump.rdb", "--host=cache", f"--tag={snapshot.tags}", stdin=data)
            await refused(cause, drill_outcome=outcome)

        await leaves_nothing(group)
        await everybody_has(group, "present")
        assert (group.masters(), run_id in group.said(leader, "INFO", "server")) == ((leader,), True)


async def test_retention_after_a_killed_restic(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys(keep="30d")) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        for host in ("cache", "other"):
            tags = f"--tag={Snapshot(0, 1, 1, 1).tags}"
            repositories.run("backup", "--stdin", f"--host={host}", tags, "--time=2020-01-01 00:00:00", stdin=b"old")
        command = repositories.command("backup", "--stdin", "--quiet")
        killed = await asyncio.create_subprocess_exec(*command, stdin=subprocess.PIPE, env=repositories.environment)
        try:
            await eventually_async(lambda: list(repositories.paths[0].glob("locks/" + "?" * 64)), what="restic holds a lock")
        finally:
            killed.send_signal(signal.SIGKILL)
            await killed.wait()

        new = await back_up(group, "new")
        left = {each["hostname"]: each["id"] for each in reversed(json.loads(repositories.run("snapshots", "--json")))}
        assert (set(left), left["cache"][:8]) == ({"cache", "other"}, new["identity"][:8])

        async def is_healthy() -> bool:
            status = await client.ask_status(group.api["r1"])
            found = [] if status is None else [(each.status, each.repositories) for each in status.backups]
            return [(state, [b.label for r in repos for b in r.backups]) for state, repos in found] == [("healthy", [left["cache"][:8]])]

        await eventually_async(is_healthy, what="the backup check shows the snapshot")


async def test_missing_restic(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    instance = RedisInstance(node="r1", data_dir=tmp_path, log_file=tmp_path, config_file=tmp_path, local=Address("", 0))
    with pytest.raises(ActionError, match=r"^restic is not installed on r1"):
        await Restic(instance, "cache", (str(tmp_path),), tmp_path / "restic.env").find(None, None, print)


async def test_an_empty_snapshot_then_a_failover(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, {"save": "3600 1"}, repositories.keys()) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        await quorate(group, "backup", "run", "cache")
        await replicate(group, "regretted")
        await quorate(group, "restore", "cache", *CONFIRMED)
        leader = await group.whole()
        assert [await group.ask(name, "DBSIZE") for name in NAMES] == [0, 0, 0]
        await replicate(group, "later")
        group.kill(leader)
        assert await group.ask(await group.leader(but=leader), "GET", "a") == "later"


async def test_a_snapshot_over_tls(tmp_path: Path) -> None:
    """The server requires a client certificate and an ACL user, and is a primary without replicas."""
    authority = trustme.CA()
    own, ca, pem = authority.issue_cert("redis.example.test"), tmp_path / "ca.pem", tmp_path / "own.pem"
    authority.cert_pem.write_to_path(ca)
    own.private_key_and_cert_chain_pem.write_to_path(pem)
    settings = {"tls-ca-cert-file": str(ca), "tls-cert-file": str(pem), "tls-key-file": str(pem), "port": "0"}
    tls = RedisTls(ca=ca, cert=pem)
    with RedisMember(require_part("Redis"), "n1", settings) as member:
        with member.instance.config_file.open("a") as file:
            file.write(f"tls-port {member.port}\nuser default off\nuser ann on >hunter2 ~* &* +@all\n")
        context = redis_context(Redis(data_dir=tmp_path, config_file=tmp_path, tls=tls))
        member.instance = replace(member.instance, local=Address("127.0.0.1", member.port, Login("ann", "hunter2"), tls=context))
        await member.do(Start(member.instance))
        await member.ask("REPLICAOF", "NO", "ONE")
        await member.ask("MSET", "a", 1, "b", 2)
        snapshot = await dump(member.instance, tls.client_tls, tmp_path / "dump.rdb")
    assert (snapshot.keys, snapshot.size_bytes) == (2, (tmp_path / "dump.rdb").stat().st_size)
