"""Changes the passwords of a real Redis, and checks that exactly those changes are reported which a restart would undo."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.preconditions import testing
from agent.preconditions.definition import Context
from agent.preconditions.definitions.redis_passwords import redis_saved_passwords
from agent.toolkit.clock import SystemClock
from tests.servers.redis import RedisServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]

OLD = "old-password"
NEW = 'a "new" pässword\\'


@pytest.fixture
def server(redis_binary: Path) -> Iterator[RedisServer]:
    with RedisServer(redis_binary, password=OLD) as redis:
        yield redis


async def findings(server: RedisServer, logins: tuple[str, ...] = ("admin", "monitor", "replication")) -> dict[str, str]:
    """Return the severity of each failure, or the state of another result that has not passed, by subject."""
    section = {"data_dir": server.directory, "config_file": server.directory / "redis.conf", "port": server.port}
    keys = section | {login: {"user": "default", "password": server.password} for login in logins}
    groups = {"main": {"engine": "redis", "members": ["a"], "redis": keys}}
    text = json.dumps({"coordination": {"consul": {}}, "nodes": {"a": {}}, "groups": groups}, default=str)
    tester = testing.Tester(redis_saved_passwords, Context(parse(text, "quorate.yaml", {}), "a", SystemClock(), "main"))
    await tester.run(counts_at_once=True)
    assert not any(OLD in result.line or "pässword" in result.line for result in tester.results)
    return {result.subject: result.severity if result.state == "failed" else result.state for result in tester.results if result.is_listed}


async def test_a_password_that_is_only_in_memory_is_reported_until_it_is_saved(server: RedisServer) -> None:
    server.start()
    assert await findings(server) == {}
    server.do("CONFIG", "SET", "requirepass", NEW, "masterauth", NEW)
    server.password = NEW
    assert await findings(server) == {"logins": "critical"}
    assert await findings(server, ("admin", "monitor")) == {"logins": "critical", "masterauth": "critical"}
    server.do("CONFIG", "REWRITE")
    assert await findings(server, ("admin", "monitor")) == {}
    for rule in (">application", "<application"):
        server.do("ACL", "SETUSER", "shop", "on", ">other", rule)
        assert await findings(server) == {"users": "warning"}
        server.do("CONFIG", "REWRITE")
        assert await findings(server) == {}


async def test_an_edit_of_requirepass_does_not_count_once_redis_has_written_the_default_user(server: RedisServer) -> None:
    server.start()
    server.do("CONFIG", "REWRITE")
    server.do("CONFIG", "SET", "requirepass", "edited")
    file = server.directory / "redis.conf"
    file.write_text(f"{file.read_text()}requirepass edited\n")
    server.password = "edited"
    assert await findings(server) == {"logins": "critical"}


async def test_included_files_and_the_acl_file_are_read_as_redis_does(server: RedisServer) -> None:
    acl_file = server.directory / "users.acl"
    acl_file.write_text(f"user default on nopass >first >{OLD} <first ~* &* +@all\nuser locked off\n")
    (server.directory / "acl.include").write_text("# the user's own\nACLFILE 'users.acl'\n")
    server.settings |= {"requirepass": "ignored", "include": f"{server.directory}/*.include"}
    server.start()
    assert await findings(server) == {}
    server.do("ACL", "SETUSER", "default", "resetpass", f">{NEW}")
    server.password = NEW
    server.do("CONFIG", "REWRITE")
    assert await findings(server) == {"logins": "critical"}
    server.do("ACL", "SAVE")
    assert await findings(server) == {}
    acl_file.unlink()
    assert await findings(server) == {"": "unknown"}
