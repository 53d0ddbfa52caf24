"""Tests that need no server. Those with one are in tests/integration/redis/test_actions.py."""

from typing import cast

import pytest

from actions.base import ActionError
from actions.redis.files import HistoryEntry
from actions.redis.instance import Address
from actions.redis.replication import publish_timeline, query_timeline, read_published_timeline
from actions.redis.session import RedisSession
from agent.toolkit.clients.redis_client import Reply


class FakeSession:
    """A session that stores only the server's process title setting."""

    template = "{title} {listen-addr} {server-mode}"
    role = "master"

    async def execute(self, *args: str) -> Reply:
        if args[1] == "SET":
            self.template = args[3]
            return "OK"
        return [args[2], self.template]

    async def info(self) -> dict[str, str]:
        return {"role": self.role, "master_replid": "ab"}


async def test_timeline_is_published_in_the_process_title_and_read_back() -> None:
    fake = FakeSession()
    session = cast("RedisSession", fake)
    assert await read_published_timeline(session) is None
    entry = HistoryEntry("ab", 7, 6, 12345)
    await publish_timeline(session, entry)
    assert await read_published_timeline(session) == entry
    fake.role = "slave"
    assert await read_published_timeline(session) is None, "a title that a later run inherited from a rewritten file is ignored"


async def test_timeline_query_fails_for_an_unreachable_server() -> None:
    with pytest.raises(ActionError, match="cannot connect to"):
        await query_timeline(Address("127.0.0.1", 1), 1.0)
