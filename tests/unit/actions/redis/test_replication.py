"""Without a server; with one: tests/integration/test_action_redis.py."""

from __future__ import annotations

from typing import cast

import pytest

from actions.base import ActionError
from actions.redis.files import Line
from actions.redis.instance import Address
from actions.redis.replication import ask_timeline, publish, published
from actions.redis.session import RedisSession
from agent.toolkit.resp import Reply


class Title:
    """A server's setting of its process title."""

    said = "{title} {listen-addr} {server-mode}"
    role = "master"

    async def do(self, *words: str) -> Reply:
        if words[1] == "SET":
            self.said = words[3]
            return "OK"
        return [words[2], self.said]

    async def info(self) -> dict[str, str]:
        return {"role": self.role, "master_replid": "ab"}


async def test_a_timeline_is_said_in_the_title_and_read_again() -> None:
    title = Title()
    session = cast("RedisSession", title)
    assert await published(session) is None
    line = Line("ab", 7, 6, 12345)
    await publish(session, line)
    assert await published(session) == line
    title.role = "slave"
    assert await published(session) is None, "what a rewritten file gave to a later life says nothing"


async def test_who_does_not_answer_says_nothing() -> None:
    with pytest.raises(ActionError, match="cannot connect to"):
        await ask_timeline(Address("127.0.0.1", 1), 1.0)
