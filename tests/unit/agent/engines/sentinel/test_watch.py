"""Tests how the watch interprets replies and failures. tests/integration/redis/test_sentinel.py uses real Sentinels."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from agent.configuration.sections.instances import Sentinel
from agent.engines.sentinel.names import MemberNames
from agent.engines.sentinel.rules import PollOutcome, SentinelView
from agent.engines.sentinel.watch import SentinelWatch, login_of, parse_switch_master, view_of
from agent.toolkit.clients.redis_client import load_redis
from agent.toolkit.instant import Instant
from checks.redis.client import Login
from checks.sentinel.facts import InstanceFacts, SentinelFacts
from tests.plugins.steady_clock import LoopClock
from tests.polling import eventually_async
from tests.servers.misbehaving import answering, hung, refused

NOW = Instant(10, 10)
INSTANCE = InstanceFacts("a:1", is_down=False, is_linked=True, priority=0, offset_bytes=0, heard_s=0.1)
FACTS = SentinelFacts("a:1", 4, is_down=True, is_failing_over=False, is_tilted=False, others=2, quorum=2, refusal="", instances=(INSTANCE,))


@pytest.mark.parametrize(
    ("text", "address"),
    [("m 192.0.2.1 1 192.0.2.2 2", "192.0.2.2:2"), ("other 192.0.2.1 1 192.0.2.2 2", None), ("m 1", None), (7, None)],
)
def test_switch_master_message_gives_the_new_address_of_this_master(text: object, address: str | None) -> None:
    assert parse_switch_master(text, "m") == address


def test_view_keeps_the_time_at_which_the_master_was_first_reported() -> None:
    first = view_of(FACTS, SentinelView("s", PollOutcome.UNREACHABLE, NOW, NOW, "no answer"), NOW.after(1))
    assert (first.outcome, first.problem, first.master, first.epoch, first.sentinels, first.is_down) == (
        PollOutcome.RESPONDED,
        "",
        "a:1",
        4,
        3,
        True,
    )
    assert first.since == NOW.after(1)
    assert view_of(FACTS, first, NOW.after(2)).since == NOW.after(1)


def test_unreadable_password_file_falls_back_to_no_credentials() -> None:
    settings = Sentinel(sentinels=("127.0.0.1:1",), user="u", password_file=Path("/nowhere"))
    assert login_of(settings) == Login()


@asynccontextmanager
async def running_watch(port: int) -> AsyncIterator[SentinelWatch]:
    await load_redis()
    settings = Sentinel(sentinels=(f"127.0.0.1:{port}",), every=0.05)
    watch = SentinelWatch(settings.sentinels[0], settings, LoopClock(), lambda: None, lambda _: None, lambda: 0.05, MemberNames(()))
    task = asyncio.create_task(watch.run())
    try:
        yield watch
        assert not task.done()
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


async def test_refused_connection_counts_as_rejected() -> None:
    with refused() as port:
        async with running_watch(port) as watch:
            await eventually_async(lambda: watch.view.outcome is PollOutcome.REJECTED)
            assert "refuses connections" in watch.view.problem


async def test_hanging_sentinel_counts_as_unreachable() -> None:
    async with hung() as port, running_watch(port) as watch:
        await eventually_async(lambda: "did not respond within" in watch.view.problem)
        assert watch.view.outcome is PollOutcome.UNREACHABLE


async def test_server_that_speaks_another_protocol_counts_as_rejected() -> None:
    async with answering(b"HTTP/1.1 400 Bad Request\r\n\r\n") as port, running_watch(port) as watch:
        await eventually_async(lambda: watch.view.outcome is PollOutcome.REJECTED)
