"""Tests that differences in ACL users and modules between real Redis servers are reported."""

import hashlib
import json
from dataclasses import replace
from pathlib import Path

import pytest

from actions.redis.instance import Address
from actions.redis.session import connected
from agent.decision.view import Inventory, RedisAccess
from agent.engines.redis.inventory import read_access
from tests.integration.redis.test_failover import run_cli, wait_for_output
from tests.plugins.left_out import require_part
from tests.servers.redis import RedisServer
from tests.servers.redis_group import running_redis_group
from tests.unit.agent.preconditions.running import compare_inventories

pytestmark = pytest.mark.slow


async def access_of(server: RedisServer, rules: str, key: bytes | None = b"key") -> RedisAccess:
    server.do("ACL", "SETUSER", "shop", *rules.split())
    async with connected(Address("127.0.0.1", server.port)) as session:
        access = await read_access(session, key)
    server.do("ACL", "DELUSER", "shop")
    return access


def findings(primary: RedisAccess, replica: RedisAccess) -> list[str]:
    return [sentence for _, sentence in compare_inventories("redis", Inventory(redis=primary), Inventory(redis=replica))]


async def test_acl_differences_are_reported_but_reordered_rules_are_not() -> None:
    with RedisServer(require_part("Redis")) as server:
        server.start()
        rules = "on >one >two ~a ~b +get +set"
        primary = await access_of(server, rules)
        assert findings(primary, await access_of(server, "reset +set +get ~b ~a >two >one on")) == []
        for change, kind in (("<two", "passwords"), ("off", "rules"), ("-set", "rules"), ("~c", "rules"), ("(~c +get)", "rules")):
            replica = await access_of(server, f"{rules} {change}")
            assert findings(primary, replica) == [f"ACL users differ between pg1 and pg2 (different {kind}: shop)"]
        assert findings(replace(primary, modules=(*primary.modules, "ReJSON 20609")), primary) == [
            "modules differ between pg1 and pg2 (only on pg1: ReJSON 20609)"
        ]

        for key in (None, b"another key"):
            assert findings(primary, await access_of(server, rules, key)) == ["cannot compare the passwords of ACL users"]
        assert await access_of(server, ">one", None) == await access_of(server, ">two", None)
        assert (await access_of(server, rules, b"another key")).users != primary.users

        server.do("ACL", "SETUSER", "default", "-acl|list")
        (finding,) = findings(primary, await access_of(server, rules))
        assert finding.startswith("cannot compare the ACL users of pg2")


@pytest.mark.extended
async def test_status_warns_of_differing_acl_users_and_publishes_no_password_hash(tmp_path: Path) -> None:
    key_file = tmp_path / "peer.key"
    key_file.write_text("k" * 32)
    key_file.chmod(0o600)
    async with running_redis_group(require_part("Redis"), tmp_path, sections={"api": {"peer_key_file": str(key_file)}}) as group:
        leader = await group.wait_healthy()
        assert json.loads(await run_cli(group, "status", "--output", "json"))["groups"][0]["warnings"] == []
        group.raw_reply(leader, "ACL", "SETUSER", "shop", "on", ">opensesame")
        group.raw_reply(min(set(group.ports) - {leader}), "ACL", "SETUSER", "shop", "on", ">another")
        await wait_for_output(group, "status", f"(only on {leader}: shop)")
        await wait_for_output(group, "status", "(different passwords: shop)")
        published = (await run_cli(group, "status", "--output", "json") + group.logs()).encode()
        published += b"".join(file.read_bytes() for file in tmp_path.glob("coordination.sqlite*"))
        assert b"login_digest" in published
        assert b"opensesame" not in published
        assert hashlib.sha256(b"opensesame").hexdigest()[:8].encode() not in published
