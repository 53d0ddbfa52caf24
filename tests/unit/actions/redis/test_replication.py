"""Tests that need no server. Those with one are in tests/integration/test_action_redis.py."""

from __future__ import annotations

from typing import cast

import pytest

from actions.base import ActionError
from actions.redis.files import HistoryEntry
from actions.redis.instance import Address
from actions.redis.replication import publish_timeline, query_timeline, read_published_timeline
from actions.redis.session import RedisSession
from agent.toolkit.resp import Reply


class Title:
    """A session that stores only the server's process title setting."""

    said = "{title} {listen-addr} {server-mode}"
    role = "master"

    async def execute(self, *words: str) -> Reply:
        if words[1] == "SET":
            self.said = words[3]
            return "OK"
        return [words[2], self.said]

    async def info(self) -> dict[str, str]:
        return {"role": self.role, "master_replid": "ab"}


async def test_a_timeline_is_said_in_the_title_and_read_again() -> None:
    title = Title()
    session = cast("RedisSession", title)
    assert await read_published_timeline(session) is None
    line = HistoryEntry("ab", 7, 6, 12345)
    await publish_timeline(session, line)
    assert await read_published_timeline(session) == line
    title.role = "slave"
    assert await read_published_timeline(session) is None, "a title that a later run inherited from a rewritten file is ignored"


async def test_who_does_not_answer_says_nothing() -> None:
    with pytest.raises(ActionError, match="cannot connect to"):
        await query_timeline(Address("127.0.0.1", 1), 1.0)
