from __future__ import annotations

import asyncio

import pytest

from checks.redis import client as redis_client
from checks.redis.client import AnswerTooLong, bounded


async def test_each_answer_has_its_own_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(redis_client, "MOST_BYTES", 1 << 20)
    reader = bounded(asyncio.StreamReader())
    answer = b"x" * 1_000_000
    for _ in range(3):
        reader.begin()
        reader.feed_data(answer)
        assert await reader.readexactly(len(answer)) == answer
    reader.feed_data(answer)
    with pytest.raises(AnswerTooLong, match=r"limit of 1 MiB"):
        await reader.readexactly(len(answer))
