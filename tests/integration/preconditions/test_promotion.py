"""Breaks on real servers what a promotion needs, and repairs it."""

import json
import os
import subprocess

import pytest

from agent.configuration.loader import parse
from agent.preconditions import testing
from agent.preconditions.definition import Context
from agent.preconditions.definitions.postgres_promotion import data_directory_permissions, rewind_privileges
from agent.preconditions.definitions.promotion import data_disk, remote_fence
from agent.preconditions.definitions.redis_promotion import redis_commands
from agent.toolkit.clock import SystemClock
from tests.features import require_mounts
from tests.plugins.left_out import require_part
from tests.servers.postgres import PostgresFailed
from tests.servers.redis import RedisServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]


def make_test(precondition, engine, section, name=None, **group):
    """Return a function that tests the precondition on node a, and returns each subject's state."""
    nodes = {name: {"address": address, "api": f"{address}:8480"} for name, address in {"a": "192.0.2.1", "b": "192.0.2.2"}.items()}
    groups = {"main": {"engine": engine, "members": ["a", "b"], engine: section, **group}}
    tree = {"coordination": {"consul": {"url": "http://127.0.0.1:1"}}, "nodes": nodes, "groups": groups}
    tester = testing.Tester(precondition, Context(parse(json.dumps(tree, default=str), "quorate.yaml", {}), "a", SystemClock(), "main"))

    async def run():
        await tester.run(counts_at_once=True)
        return {result.subject: result.state for result in tester.results if name in (None, result.name)}

    return run


def succeeds(*command):
    return subprocess.run(command, check=False).returncode == 0


def redis_section(directory, **keys):
    return {"data_dir": directory, "config_file": directory / "redis.conf", **keys}


async def test_a_full_or_read_only_data_disk_is_named_until_it_is_repaired(tmp_path) -> None:
    require_mounts()
    assert succeeds("mount", "-t", "tmpfs", "-o", "size=40m", "none", tmp_path)
    try:
        run = make_test(data_disk, "redis", redis_section(tmp_path))
        (tmp_path / "log").write_bytes(bytes(20 << 20))
        assert await run() == {str(tmp_path): "failed"}
        (tmp_path / "log").unlink()
        assert await run() == {str(tmp_path): "passed"}
        assert succeeds("mount", "-o", "remount,ro", tmp_path)
        assert await run() == {str(tmp_path): "failed"}
    finally:
        assert succeeds("umount", tmp_path)


async def test_a_forbidden_redis_command_is_named_and_none_is_executed() -> None:
    with RedisServer(require_part("Redis")) as server:
        run = make_test(redis_commands, "redis", redis_section(server.directory, port=server.port))
        assert await run() == {"": "unknown"}
        server.start()
        server.do("ACL", "SETUSER", "default", "-replicaof")
        assert await run() == {"REPLICAOF": "failed"}
        server.do("ACL", "SETUSER", "default", "+replicaof")
        assert await run() == {"": "passed"}
        assert "cmdstat_replicaof:calls=0" in server.do("INFO", "commandstats")


def postgres_section(server, **keys):
    logins = {"admin": {"user": "postgres"}, "replication": {"user": "replicator"}}
    return {"data_dir": server.data_dir, "socket_dir": server.socket_dir, "port": server.port, **logins, **keys}


async def test_a_mode_with_which_postgres_would_not_start_is_named(postgres, tmp_path) -> None:
    run = make_test(data_directory_permissions, "postgres", postgres_section(postgres), "data_directory_mode")
    for mode, state in ((0o2770, "failed"), (0o704, "failed"), (0o2750, "passed"), (0o700, "passed")):
        postgres.data_dir.chmod(mode)
        assert await run() == {"": state}
    assert await make_test(data_directory_permissions, "postgres", postgres_section(postgres, data_dir=tmp_path))() == {}


async def test_a_file_that_fails_a_base_backup_is_named(postgres, make_postgres) -> None:
    run = make_test(data_directory_permissions, "postgres", postgres_section(postgres), "readable_data_files")
    (postgres.data_dir / "conf.d").mkdir(0o755)
    copy = postgres.data_dir / "conf.d" / "old.bak"
    copy.touch(0o600 if os.geteuid() == 0 else 0)
    assert await run() == {"": "failed"}
    with pytest.raises(PostgresFailed, match=r"old\.bak"):
        make_postgres().base_backup_from(postgres)
    copy.chmod(0o644)
    assert await run() == {"": "passed"}


async def test_a_revoked_privilege_of_the_rewind_role_is_named(postgres) -> None:
    run = make_test(rewind_privileges, "postgres", postgres_section(postgres, rewind={"user": "quorate_rewind"}))
    postgres.psql("REVOKE EXECUTE ON FUNCTION pg_read_binary_file(text) FROM quorate_rewind")
    assert await run() == {"": "failed"}
    postgres.psql("GRANT EXECUTE ON FUNCTION pg_read_binary_file(text) TO quorate_rewind")
    assert await run() == {"": "passed"}


async def test_a_renamed_container_is_named_before_it_has_to_be_fenced(docker, tmp_path) -> None:
    fence = {"docker": {"engine": docker.host, "containers": {"a": "fenced-a", "b": "fenced-b"}}}
    run = make_test(remote_fence, "redis", redis_section(tmp_path), remote_fence=fence)
    docker.create("fenced-old", "exec sleep 600")
    assert await run() == {"b": "failed"}
    docker.cli("rename", "fenced-old", "fenced-b")
    assert await run() == {"b": "passed"}
    docker.remove("fenced-b")
