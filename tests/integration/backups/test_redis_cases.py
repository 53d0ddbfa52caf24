"""Slower tests of Redis backups, with real agents, Redis and restic."""

import asyncio
import json
import signal
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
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
from actions.redis.snapshots import Snapshot, member_tag
from agent.configuration.redis_tls import redis_context
from agent.configuration.sections.instances import Redis, RedisTls
from agent.demo import client
from agent.jobs.restores.redis_source import read_catalogs
from agent.reporting.group_status import has_primary
from agent.toolkit.time_text import format_time
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.redis_group import NAMES, RedisGroup, running_redis_group
from tests.servers.redis_member import RedisMember
from tests.servers.restic import CONFIRMED, PASSWORD, ResticRepositories, document, quorate, replicate, wait_for_value

pytestmark = [pytest.mark.slow, pytest.mark.extended]

APPEND_ONLY = {"appendonly": "yes", "appenddirname": "log", "dbfilename": "cache.rdb", "databases": "32"}


async def back_up(group: RedisGroup, value: str) -> Any:
    await replicate(group, value)
    return (await document(group, "backup", "run", "cache"))["results"]["backups"][0]["snapshot"]


async def wait_for_cleanup(group: RedisGroup) -> None:
    await eventually_async(lambda: not list(group.folder.glob("r?/quorate-job-*")), what="the staged copies are deleted")


async def wait_for_backup_status(group: RedisGroup, expected: str, labels: list[str]) -> None:
    """Wait until the backup check has the status `expected` and the usable snapshots in repository 1 are exactly `labels`."""

    async def is_reported() -> bool:
        status = await client.fetch_status(group.api["r1"])
        repositories = (
            [] if status is None else [(entry.status, repository) for entry in status.backups for repository in entry.repositories[:1]]
        )
        return [(state, [backup.label for backup in repository.backups if backup.is_usable]) for state, repository in repositories] == [
            (expected, labels)
        ]

    await eventually_async(is_reported, what=f"the backup check is {expected} with {labels}")


async def accepts_jobs(group: RedisGroup) -> bool:
    documents = [await client.fetch_status(address) for address in group.api.values()]
    return all(status is not None and any(map(has_primary, status.groups)) for status in documents)


async def test_append_only_data_survives_restore_and_restart(tmp_path: Path) -> None:
    """The keys survive a restore and a restart of all members, although loading takes longer than restart_timeout."""
    repositories = ResticRepositories(tmp_path)
    keys = repositories.keys() | {"restart_timeout": "2s"}
    settings = APPEND_ONLY | {"key-load-delay": "2000"}
    settings["loading-process-events-interval-bytes"] = "1024"
    async with running_redis_group(require_part("Redis"), tmp_path, settings, keys) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        leader = await group.wait_healthy()
        await group.fill(leader, 2000, 0)
        await group.ask(leader, "EVAL", "redis.call('SELECT', 31); redis.call('SET', 'far', 1)", 0)
        wanted = await back_up(group, "wanted")
        await group.ask(leader, "FLUSHALL")
        await back_up(group, "regretted")

        job = await document(group, "restore", "cache", "--to", format_time(wanted["wall_s"]), "--stage-only")
        staged = Address("", 0, socket=group.data_dir(leader) / f"quorate-job-{job['identity']}" / "redis.sock")
        async with connected(staged) as session:
            assert (await session.execute("GET", "a"), (await session.info())["tcp_port"]) == ("wanted", "0")
            with pytest.raises(RedisRefused):
                await session.execute("SET", "a", "changed")
        await wait_for_value(group, "regretted")

        group.end_agent(leader)  # the job continues with a new staged server
        await eventually_async(lambda: group.supervisor.programs[f"agent {leader}"].pid is None, what="the agent has ended")
        group.start_agent(leader)
        await eventually_async(lambda: client.fetch_status(group.api[leader]), what="the agent responds")
        await quorate(group, "job", "confirm", job["identity"], *CONFIRMED)
        await wait_for_value(group, "wanted")
        await wait_for_cleanup(group)

        await group.power_cut()
        await eventually_async(
            lambda: all(group.supervisor.programs[f"agent {n}"].pid is None for n in NAMES), what="the agents have ended"
        )
        for name in NAMES:
            group.start_agent(name)
        assert await group.ask(await group.leader(), "DBSIZE") == 2001
        await wait_for_value(group, "wanted")


@pytest.mark.parametrize(("part", "settings"), [("Redis", APPEND_ONLY), ("Valkey", {})], ids=["Redis", "Valkey"])
async def test_new_hosts(tmp_path: Path, part: str, settings: dict[str, str]) -> None:
    """A group is created from a backup on new hosts. The name is short because tmp_path contains it, and socket paths are limited."""
    repositories = ResticRepositories(tmp_path, 2)
    old = tmp_path / "o"
    new = tmp_path / "n"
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
        await group.wait_healthy()
        await wait_for_value(group, "wanted")
    finally:
        await group.close()


async def test_unusable_backups_are_refused_and_fail_the_drill(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys()) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        leader = await group.wait_healthy()
        await group.ask(leader, "SET", "short-lived", 1, "EX", 3600)
        first = await back_up(group, "present")
        run_id = group.raw_reply(leader, "INFO", "server").partition("run_id:")[2][:40]

        drill = (await document(group, "drill", "cache", "restore"))["results"]
        assert (drill["keys"], drill["backup"], drill["node"] != leader) == (2, first["identity"][:8], True)
        assert None not in (drill["rto_s"], drill["rpo_s"])

        async def assert_refused(cause: str, *args: str, drill_outcome: str = "") -> None:
            jobs = {"refused": await document(group, "restore", "cache", *args, *CONFIRMED, code=1)}
            if drill_outcome:
                jobs[f"{drill_outcome} drill"] = await document(group, "drill", "cache", "restore", code=1)
            for expected, job in jobs.items():
                assert (job["outcome"], cause in job["sentence"]) == (expected.split()[0], True), job["sentence"]
                assert PASSWORD not in json.dumps(job)

        await assert_refused("no snapshot at or before", "--to", format_time(first["wall_s"] - 1))
        repositories.set_password(f"not {PASSWORD}")
        await assert_refused("password", drill_outcome="failed")
        repositories.set_password(PASSWORD)
        repositories.paths[0].rename(tmp_path / "away")
        await assert_refused("cannot open the repository")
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
            await assert_refused(cause, drill_outcome=outcome)

        await wait_for_cleanup(group)
        await wait_for_value(group, "present")
        assert (group.masters(), run_id in group.raw_reply(leader, "INFO", "server")) == ((leader,), True)


async def test_retention_works_despite_the_lock_of_a_killed_restic(tmp_path: Path) -> None:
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
        remaining = {snapshot["hostname"]: snapshot["id"] for snapshot in reversed(json.loads(repositories.run("snapshots", "--json")))}
        assert (set(remaining), remaining["cache"][:8]) == ({"cache", "other"}, new["identity"][:8])
        await wait_for_backup_status(group, "healthy", [remaining["cache"][:8]])


async def test_setup_fails_in_a_repository_that_can_only_be_read(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys()) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        locks = repositories.paths[0] / "locks"
        locks.rmdir()
        locks.symlink_to(tmp_path / "missing")  # permissions would not stop root
        await quorate(group, "backup", "setup", "cache", "--node", "r2", code=1)
        locks.unlink()
        locks.mkdir()
        await quorate(group, "backup", "setup", "cache", "--node", "r2")
        assert list(locks.iterdir()) == []


async def test_missing_restic_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    instance = RedisInstance(node="r1", data_dir=tmp_path, log_file=tmp_path, config_file=tmp_path, local=Address("", 0))
    with pytest.raises(ActionError, match=r"^restic is not installed on r1"):
        await read_catalogs(Restic(instance, "cache", (str(tmp_path),), tmp_path / "restic.env", frozenset()))


async def test_group_fails_over_after_restoring_an_empty_snapshot(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, {"save": "3600 1"}, repositories.keys()) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        await quorate(group, "backup", "run", "cache")
        await replicate(group, "regretted")
        await quorate(group, "restore", "cache", *CONFIRMED)
        leader = await group.wait_healthy()
        assert [await group.ask(name, "DBSIZE") for name in NAMES] == [0, 0, 0]
        await replicate(group, "later")
        group.kill(leader)
        assert await group.ask(await group.leader(other_than=leader), "GET", "a") == "later"


async def test_snapshot_is_taken_over_tls(tmp_path: Path) -> None:
    """The server requires a client certificate and an ACL user, and is a primary without replicas."""
    authority = trustme.CA()
    certificate = authority.issue_cert("redis.example.test")
    ca = tmp_path / "ca.pem"
    pem = tmp_path / "own.pem"
    authority.cert_pem.write_to_path(ca)
    certificate.private_key_and_cert_chain_pem.write_to_path(pem)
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


async def test_older_snapshots_can_still_be_selected_after_a_restore(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    with repositories.env_file.open("a") as file:
        file.write(f"RESTIC_REPOSITORY_FILE={tmp_path}/absent\n")
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys(keep="30d")) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        first = await back_up(group, "wanted")
        old = repositories.store_as_first_release(repositories.run("dump", "latest", "dump.rdb"), "2020-01-01 00:00:00")
        await replicate(group, "regretted")
        await quorate(group, "restore", "cache", *CONFIRMED)
        last = await back_up(group, "regretted")
        labels = repositories.labels()
        assert (len(labels), labels[:2]) == (4, [old, first["identity"][:8]])

        await wait_for_backup_status(group, "healthy", labels)
        for args, label in (((), last["identity"][:8]), (("--backup", old), old), (("--to", "2021-01-01 00:00Z"), old)):
            plan = await quorate(group, "restore", "cache", "--dry-run", *args)
            assert [candidate for candidate in labels if candidate in plan] == [label]
        assert (await document(group, "restore", "cache", "--backup", "0" * 8, *CONFIRMED, code=1))["outcome"] == "refused"
        job = await document(group, "restore", "cache", "--backup", old, *CONFIRMED)
        assert job["results"]["snapshot"]["identity"][:8] == old
        await wait_for_value(group, "wanted")


async def test_damaged_snapshot_is_restored_from_the_second_repository(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path, 2)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys()) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        await back_up(group, "older")
        wanted = await back_up(group, "wanted")
        await replicate(group, "present")
        repositories.damage("data/*/*")
        assert (await document(group, "restore", "cache", "--repo", "1", *CONFIRMED, code=1))["outcome"] == "refused"
        assert (await document(group, "drill", "cache", "restore", code=1))["outcome"] == "failed"
        await wait_for_value(group, "present")

        second_copy = repositories.labels(2)[-1]
        results = (await document(group, "restore", "cache", "--backup", wanted["identity"][:8], *CONFIRMED))["results"]
        assert (results["repo"], results["snapshot"]["identity"][:8]) == (2, second_copy)
        await wait_for_value(group, "wanted")


async def test_damaged_metadata_does_not_silently_select_an_older_snapshot(tmp_path: Path) -> None:
    """restic leaves such a snapshot out of its list, and exits with 0."""
    repositories = ResticRepositories(tmp_path)
    repositories.run("init")
    labels = [repositories.store_as_first_release(b"data", f"2020-01-0{day} 00:00:00") for day in (1, 2)]
    repositories.damage(f"snapshots/{labels[1]}*")
    group = RedisGroup(require_part("Redis"), tmp_path, {}, repositories.keys())
    refusal = await quorate(group, "create", "cache", "--from-backup", "--node", "r1", code=1)
    assert (labels[1] in refusal, refusal.split()[-2:]) == (True, ["--backup", labels[0]])


async def test_cloned_groups_do_not_delete_production_snapshots(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Each group has different ports. The clones retain nothing, so they would delete every snapshot that they could."""
    tmp_path = tmp_path_factory.mktemp("copies")  # short enough for the socket of a restored copy
    repositories = ResticRepositories(tmp_path)

    def new_group(name: str) -> RedisGroup:
        (tmp_path / name).mkdir()
        return RedisGroup(require_part("Redis"), tmp_path / name, {}, repositories.keys(keep="1s"))

    @asynccontextmanager
    async def created(group: RedisGroup, value: str, *args: str) -> AsyncIterator[RedisGroup]:
        await quorate(group, "create", "cache", "--from-backup", "--node", "r1", *args)
        try:
            group.start()
            await group.wait_healthy()
            await wait_for_value(group, value)
            await eventually_async(partial(accepts_jobs, group), what="every agent knows the primary")
            yield group
        finally:
            await group.close()

    (tmp_path / "p").mkdir()
    async with running_redis_group(require_part("Redis"), tmp_path / "p", keys=repositories.keys()) as production:
        await quorate(production, "backup", "setup", "cache", "--node", "r1")
        await back_up(production, "first")
        production_labels = repositories.labels()
        files = repositories.files()
        async with created(new_group("c"), "first", "--copy") as copy:
            assert (await document(copy, "backup", "run", "cache", code=1))["outcome"] == "failed"
            await wait_for_backup_status(copy, "unhealthy", [])
        assert repositories.files() == files

        forgetful = new_group("f")
        await quorate(forgetful, "create", "cache", "--from-backup", "--node", "r1", code=1)
        assert (repositories.files(), list(forgetful.data_dir("r1").glob("*.rdb"))) == (files, [])

        servers = ",".join(f"server=127.0.0.1:{port}" for port in production.ports.values())
        repositories.run("tag", "--remove", servers, *production_labels)  # as if release 0.3.0 had taken it
        production_labels = repositories.labels()
        async with created(new_group("r"), "first") as rehearsal:
            production_labels.append((await back_up(production, "second"))["identity"][:8])
            other = (await back_up(rehearsal, "rehearsed"))["identity"][:8]
        assert repositories.labels() == [*production_labels, other]
        await quorate(production, "restore", "cache", "--backup", other, *CONFIRMED, code=1)
        await quorate(production, "restore", "cache", *CONFIRMED)
        await wait_for_value(production, "second")
        production_labels.append(repositories.labels()[-1])
        await wait_for_backup_status(production, "degraded", production_labels)

    new = new_group("n")
    refusal = await quorate(new, "create", "cache", "--from-backup", "--node", "r1", code=1)
    assert [label for label in repositories.labels() if label in refusal] == [other, production_labels[-1]]
    async with created(new, "second", "--backup", production_labels[-1]):
        latest = (await back_up(new, "third"))["identity"][:8]
    assert repositories.labels() == [*production_labels[:2], other, production_labels[2], latest]


async def test_old_snapshots_with_other_addresses_are_adopted_after_retagging(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    repositories.run("init")
    old = repositories.store_as_first_release(b"data", "2020-01-01 00:00:00")
    (tmp_path / "c").mkdir()
    copy = RedisGroup(require_part("Redis"), tmp_path / "c", {}, repositories.keys())
    files = repositories.files()
    assert "--copy" in await quorate(copy, "create", "cache", "--from-backup", "--copy", "--node", "r1", code=1)
    assert repositories.files() == files

    repositories.run("tag", "--add", f"member={member_tag('r1', '192.0.2.1', 6379)}", old)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys()) as group:
        await wait_for_backup_status(group, "unhealthy", [])
        await eventually_async(partial(accepts_jobs, group), what="every agent knows the primary")
        remedy = (await document(group, "backup", "run", "cache", code=1))["sentence"].rpartition(": restic ")[2]
        repositories.run(*remedy.split())
        new = (await back_up(group, "continued"))["identity"][:8]
        assert repositories.labels() == [new]  # the old snapshot has become this group's, and has expired
        await wait_for_backup_status(group, "healthy", [new])
