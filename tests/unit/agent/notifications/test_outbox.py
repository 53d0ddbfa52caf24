from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from pydantic import SecretStr

from agent.configuration.notifications import Webhook
from agent.notifications.dedup import RateLimit
from agent.notifications.notices import Message, Notice, Stage, build_message
from agent.notifications.outbox import MAX_AGE_S, Outbox
from agent.notifications.transports import DeliveryResult, WebhookTransport
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level
from tests.polling import eventually_async
from tests.servers.notice_receiver import Receiver, receiving
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.stage import ShiftedClock

MANY = RateLimit(100, 3600.0)


def message(clock: ShiftedClock, subject: str, level: Level = Level.FAIR) -> Message:
    wall_s = clock.wall_s()
    return build_message(subject, "pg1", wall_s, "", (Notice("check.changed", subject, Stage.BEGAN, level, f"{subject} is ill", wall_s),))


@pytest.fixture
async def people() -> AsyncIterator[Receiver]:
    async with receiving() as one:
        yield one


@asynccontextmanager
async def sending(
    folder: Path, clock: ShiftedClock, people: Receiver, limit: RateLimit = MANY, is_others: Callable[[str], bool] = lambda _: False
) -> AsyncIterator[Outbox]:
    """Yield a running outbox that delivers to `receiver`."""
    way = WebhookTransport(Webhook(url=SecretStr(people.url)), "pg1")
    outbox = Outbox("ops", way, limit, clock, Metrics(), folder, is_others)
    running = asyncio.create_task(outbox.run())
    try:
        yield outbox
    finally:
        running.cancel()
        await outbox.close()


def subjects(people: Receiver) -> list[list[str]]:
    return [[notice["subject"] for notice in body["notices"]] for body in people.taken]


async def test_what_is_refused_waits_on_disk_and_comes_as_one_after_a_restart(tmp_path: Path, people: Receiver) -> None:
    clock = ShiftedClock()
    people.status = 500
    async with sending(tmp_path, clock, people) as outbox:
        for subject in ("one", "two"):
            outbox.put(message(clock, subject))
        await eventually_async(lambda: len(people.bodies) > 1)
        assert outbox.problem == f"webhook at 127.0.0.1:{people.port}: HTTP 500: ok"
    clock.shift_s = 600
    people.status = 200
    async with sending(tmp_path, clock, people) as outbox:
        await eventually_async(lambda: people.taken)
        assert subjects(people) == [["one", "two"]]
        assert people.taken[0]["text"].endswith("delayed by 10 min.")
        assert outbox.problem == ""
    async with sending(tmp_path, clock, people) as outbox:
        outbox.put(message(clock, "three"))
        await eventually_async(lambda: len(people.taken) > 1)
    assert subjects(people) == [["one", "two"], ["three"]]


async def test_what_nobody_took_for_an_hour_is_dropped_and_what_another_node_sends_too(tmp_path: Path, people: Receiver) -> None:
    clock = ShiftedClock()
    old = message(clock, "old")
    clock.shift_s = MAX_AGE_S + 1
    async with sending(tmp_path, clock, people, is_others=lambda identity: identity == "theirs") as outbox:
        for each in (old, message(clock, "theirs"), message(clock, "mine")):
            outbox.put(each)
        await eventually_async(lambda: people.taken)
    assert subjects(people) == [["mine"]]


async def test_too_many_come_as_one_and_an_outage_comes_all_the_same(tmp_path: Path, people: Receiver) -> None:
    clock = ShiftedClock()
    async with sending(tmp_path, clock, people, RateLimit(4, 3600.0)) as outbox:
        for subject in ("one", "two", "three"):
            outbox.put(message(clock, subject))
            await eventually_async(lambda subject=subject: subjects(people)[-1:] == [[subject]])  # type: ignore[misc]
        assert people.taken[-1]["text"].endswith("as one message within 60 min.")
        for subject in ("four", "five"):
            outbox.put(message(clock, subject))
        outbox.put(message(clock, "main", Level.BAD))
        await eventually_async(lambda: len(people.taken) > 3)
        assert subjects(people)[-1] == ["main", "four", "five"]
        outbox.put(message(clock, "six"))
        outbox.put(message(clock, "seven", Level.BAD))
        await eventually_async(lambda: (tmp_path / "notices" / "ops.json").read_text().count('"is_held":true') == 2)
        clock.shift_s = 3601
        outbox.put(message(clock, "eight"))
        await eventually_async(lambda: len(people.taken) > 4)
        assert subjects(people)[-1] == ["seven", "six", "eight"]


class TwoPeople:
    """A transport with two addresses, one of which fails on the first attempt."""

    def __init__(self) -> None:
        self.asked: list[frozenset[str]] = []

    async def send(self, message: Message, wall_s: float, done: frozenset[str] = frozenset()) -> tuple[DeliveryResult, ...]:
        assert message.notices[0].wall_s <= wall_s
        self.asked.append(done)
        both = (
            DeliveryResult("json", is_delivered=True, sentence="", address_hash="here"),
            DeliveryResult("json", len(self.asked) > 1, "is away", "away"),
        )
        return tuple(each for each in both if each.address_hash not in done)


async def test_whoever_has_a_message_does_not_get_it_again(tmp_path: Path) -> None:
    clock = ShiftedClock()
    way = TwoPeople()
    metrics = Metrics()
    settled: list[frozenset[str]] = []
    outbox = Outbox("ops", way, MANY, clock, metrics, tmp_path, on_settled=settled.append)
    running = asyncio.create_task(outbox.run())
    outbox.put(message(clock, "one"))
    await eventually_async(lambda: way.asked)
    assert settled == [frozenset({"one"})], "one address has it, so no other node needs to send it"
    outbox.put(message(clock, "two"))  # a new message triggers an immediate retry
    await eventually_async(lambda: len(way.asked) > 2)
    running.cancel()
    await outbox.close()
    assert way.asked == [frozenset(), frozenset({"here"}), frozenset()]
    told = metrics.exposition(document())[0].decode()
    for line in ('sent_total{channel="ops"} 2.0', 'failed_total{channel="ops"} 1.0', 'waiting{channel="ops"} 0.0'):
        assert f"quorate_notifications_{line}" in told
