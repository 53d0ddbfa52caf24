import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from pydantic import SecretStr

from agent.configuration.sections.notifications import Webhook
from agent.notifications.dedup import RateLimit
from agent.notifications.incidents import incidents_of
from agent.notifications.notices import Message, Notice, Stage, build_message
from agent.notifications.outbox import MAX_AGE_S, Outbox
from agent.notifications.transports import Address, DeliveryResult, WebhookTransport
from agent.reporting.exposition import render
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level
from tests.polling import eventually_async
from tests.servers.webhook_receiver import Receiver, receiving
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.reporting.samples import document

HIGH_LIMIT = RateLimit(100, 3600.0)


def message(clock: ShiftedClock, subject: str, level: Level = Level.FAIR) -> Message:
    wall_s = clock.wall_s()
    return build_message(subject, "pg1", wall_s, "", (Notice("check.changed", subject, Stage.BEGAN, level, f"{subject} is ill", wall_s),))


@pytest.fixture
async def receiver() -> AsyncIterator[Receiver]:
    async with receiving() as server:
        yield server


@asynccontextmanager
async def running_outbox(
    directory: Path,
    clock: ShiftedClock,
    receiver: Receiver,
    limit: RateLimit = HIGH_LIMIT,
    is_taken_over: Callable[[str], bool] = lambda _: False,
) -> AsyncIterator[Outbox]:
    """Yield a running outbox that delivers to `receiver`."""
    transport = WebhookTransport(Webhook(url=SecretStr(receiver.url)), "pg1")
    outbox = Outbox("ops", "pg1", transport, limit, clock, Metrics(), directory, is_taken_over)
    task = asyncio.create_task(outbox.run())
    try:
        yield outbox
    finally:
        task.cancel()
        await outbox.close()


def subjects(receiver: Receiver) -> list[list[str]]:
    return [[notice["subject"] for notice in body["notices"]] for body in receiver.accepted]


async def test_undelivered_messages_survive_a_restart_and_are_sent_as_one(tmp_path: Path, receiver: Receiver) -> None:
    clock = ShiftedClock()
    receiver.status = 500
    async with running_outbox(tmp_path, clock, receiver) as outbox:
        for subject in ("one", "two"):
            outbox.put(message(clock, subject))
        assert await eventually_async(lambda: outbox.problem) == f"webhook at 127.0.0.1:{receiver.port}: HTTP 500: ok"
    clock.shift_s = 600
    receiver.status = 200
    async with running_outbox(tmp_path, clock, receiver) as outbox:
        await eventually_async(lambda: receiver.accepted and not outbox._queue)
        assert subjects(receiver) == [["one", "two"]]
        assert receiver.accepted[0]["text"].endswith("delayed by 10 min.")
        assert outbox.problem == ""
    async with running_outbox(tmp_path, clock, receiver) as outbox:
        outbox.put(message(clock, "three"))
        await eventually_async(lambda: len(receiver.accepted) > 1)
    assert subjects(receiver) == [["one", "two"], ["three"]]


async def test_expired_messages_and_those_taken_over_by_another_node_are_dropped(tmp_path: Path, receiver: Receiver) -> None:
    clock = ShiftedClock()
    old = message(clock, "old")
    clock.shift_s = MAX_AGE_S + 1
    async with running_outbox(tmp_path, clock, receiver, is_taken_over=lambda identity: identity == "theirs") as outbox:
        for queued in (old, message(clock, "theirs"), message(clock, "mine")):
            outbox.put(queued)
        await eventually_async(lambda: receiver.accepted)
    assert subjects(receiver) == [["mine"]]


@pytest.mark.parametrize("is_taken_over", [False, True], ids=["expired", "taken over"])
async def test_repaired_channel_is_seen_to_work_although_its_messages_are_gone(
    tmp_path: Path, receiver: Receiver, monkeypatch: pytest.MonkeyPatch, is_taken_over: bool
) -> None:
    monkeypatch.setattr("agent.notifications.outbox.FIRST_RETRY_DELAY_S", 0.05)
    clock = ShiftedClock()
    receiver.status = 404
    taken: set[str] = set()
    async with running_outbox(tmp_path, clock, receiver, is_taken_over=taken.__contains__) as outbox:
        outbox.put(message(clock, "one"))
        await eventually_async(lambda: outbox.problem)
        if is_taken_over:
            taken.add("one")
        else:
            clock.shift_s = MAX_AGE_S + 1
        await eventually_async(lambda: receiver.bodies[-1]["notices"][0]["subject"] == "ops on pg1")
        receiver.status = 200
        await eventually_async(lambda: not outbox.problem)
    missing = ("happened", "pg1 could not deliver to this channel, so notifications may be missing")
    resolution = ("over", "pg1 can deliver to this channel again")
    assert [(notice["stage"], notice["sentence"]) for notice in receiver.notices()] == [resolution if is_taken_over else missing]


async def test_new_message_replaces_the_one_that_only_tests_the_channel(tmp_path: Path, receiver: Receiver) -> None:
    """Merged with that one, it would be called delayed."""
    clock = ShiftedClock()
    receiver.status = 429
    taken: set[str] = set()
    async with running_outbox(tmp_path, clock, receiver, is_taken_over=taken.__contains__) as outbox:
        outbox.put(message(clock, "one"))
        await eventually_async(lambda: outbox.problem)
        taken.add("one")
        await eventually_async(lambda: receiver.bodies[-1]["notices"][0]["subject"] == "ops on pg1")
        clock.shift_s = 60
        outbox.put(message(clock, "two"))
        receiver.status = 200
        await eventually_async(lambda: receiver.accepted)
    assert [body["text"] for body in receiver.accepted] == ["[WARNING] two is ill"]


async def test_messages_over_the_rate_limit_are_merged_but_an_outage_is_still_sent(tmp_path: Path, receiver: Receiver) -> None:
    clock = ShiftedClock()
    async with running_outbox(tmp_path, clock, receiver, RateLimit(4, 3600.0)) as outbox:
        for subject in ("one", "two", "three"):
            outbox.put(message(clock, subject))
            await eventually_async(lambda subject=subject: subjects(receiver)[-1:] == [[subject]])  # type: ignore[misc]
        assert receiver.accepted[-1]["text"].endswith("as one message within 60 min.")
        for subject in ("four", "five"):
            outbox.put(message(clock, subject))
        outbox.put(message(clock, "main", Level.BAD))
        await eventually_async(lambda: len(receiver.accepted) > 3)
        assert subjects(receiver)[-1] == ["main", "four", "five"]
        outbox.put(message(clock, "six"))
        outbox.put(message(clock, "main", Level.BAD))
        await eventually_async(lambda: (tmp_path / "notices" / "ops.json").read_text().count('"is_held":true') == 2)
        clock.shift_s = 3601
        outbox.put(message(clock, "eight"))
        await eventually_async(lambda: len(receiver.accepted) > 4)
        assert subjects(receiver)[-1] == ["main", "six", "eight"]


@pytest.mark.parametrize("event", ["group.no_writes", "check.changed"])
async def test_first_page_of_a_problem_is_sent_although_the_rate_limit_is_used_up(tmp_path: Path, receiver: Receiver, event: str) -> None:
    clock = ShiftedClock()
    outage = build_message("outage", "pg1", clock.wall_s(), "", (Notice(event, "main", Stage.BEGAN, Level.BAD, "down", 0.0),))
    async with running_outbox(tmp_path, clock, receiver, RateLimit(1, 3600.0)) as outbox:
        outbox.put(message(clock, "one", Level.BAD))
        await eventually_async(lambda: receiver.accepted)
        outbox.put(outage)
        await eventually_async(lambda: len(receiver.accepted) > 1)
        outbox.put(replace(outage, identity="again"))
        await eventually_async(lambda: '"is_held":true' in (tmp_path / "notices" / "ops.json").read_text())
    assert subjects(receiver) == [["one"], ["main"]]


@pytest.mark.parametrize("status", [400, 403, 500])
async def test_refused_messages_delay_no_other(tmp_path: Path, receiver: Receiver, monkeypatch: pytest.MonkeyPatch, status: int) -> None:
    """Only a new message causes an attempt here, so each one must be delivered in its first."""
    monkeypatch.setattr("agent.notifications.outbox.FIRST_RETRY_DELAY_S", MAX_AGE_S)
    monkeypatch.setattr("agent.notifications.outbox.MAX_RETRY_DELAY_S", MAX_AGE_S)
    clock = ShiftedClock()
    receiver.refuses = ("poison", status)
    async with running_outbox(tmp_path, clock, receiver) as outbox:
        for number in range(5):
            outbox.put(message(clock, f"poison{number}", Level.BAD))
            await eventually_async(lambda number=number: f"poison{number}" in str(receiver.bodies))
            outbox.put(message(clock, f"web{number}"))
            await eventually_async(lambda number=number: len(receiver.accepted) > number)
        assert f"HTTP {status}" in outbox.problem
    assert subjects(receiver) == [[f"web{number}"] for number in range(5)]


class TwoAddresses:
    """A transport to the addresses `working` and `broken`, which records the subjects that each has accepted."""

    def __init__(self):
        self.accepted = {"working": [], "broken": []}
        self.is_repaired = False

    async def addresses(self):
        return tuple(Address(name, name) for name in self.accepted)

    async def send(self, messages, _wall_s):
        accepting = [address for address in messages if address.label == "working" or self.is_repaired]
        for address in accepting:
            self.accepted[address.label] += [notice.subject for notice in messages[address].notices]
        return tuple(DeliveryResult(address.label, address in accepting, "", address not in accepting) for address in messages)


@pytest.mark.parametrize("is_repaired", [False, True])
async def test_broken_address_delays_no_other_and_gets_its_messages_in_order(tmp_path: Path, is_repaired: bool) -> None:
    clock = ShiftedClock()
    transport = TwoAddresses()
    metrics = Metrics()
    metrics.set_channels(["ops"])
    settled = []
    outbox = Outbox("ops", "pg1", transport, HIGH_LIMIT, clock, metrics, tmp_path, on_settled=settled.append)
    for subject in ("one", "two", "three"):
        transport.is_repaired = is_repaired and subject == "three"
        outbox.put(message(clock, subject))
        await outbox._send()
        assert settled[-1] == {subject}, "one address has it, so no other node needs to send it"
    await outbox.close()
    assert transport.accepted == {"working": ["one", "two", "three"], "broken": ["one", "two", "three"] * is_repaired}
    assert bool(outbox.problem) is not is_repaired
    exposition = render(metrics, document()).decode()
    counts = {"sent_total": int(is_repaired), "failed_total": 3 - is_repaired, "waiting": 0 if is_repaired else 3}
    for name, count in counts.items():
        assert f'quorate_notifications_{name}{{channel="ops"}} {count}.0' in exposition


class IncidentService:
    """A transport to one service that keeps incidents, which records the subjects of each delivery."""

    def __init__(self):
        self.deliveries = []

    async def addresses(self):
        return (Address("pager", "pager"),)

    async def send(self, messages, _wall_s):
        incidents = incidents_of(*messages.values())
        self.deliveries.append([incident.message.notices[0].subject for incident in incidents])
        return (DeliveryResult("pager", is_delivered=True, sentence="", problems=tuple(incident.problem for incident in incidents)),)


async def test_many_incidents_are_paced_and_an_outage_overtakes_them(tmp_path: Path) -> None:
    clock = ShiftedClock()
    service = IncidentService()
    outbox = Outbox("ops", "pg1", service, HIGH_LIMIT, clock, Metrics(), tmp_path)
    checks = [Notice("check.changed", f"web{number}", Stage.BEGAN, Level.BAD, "down", 0.0) for number in range(50)]
    outbox.put(build_message("checks", "pg1", 0.0, "", checks))
    await outbox._send()
    outbox.put(build_message("outage", "pg1", 1.0, "", (Notice("group.no_writes", "main", Stage.BEGAN, Level.BAD, "down", 1.0),)))
    for _ in range(3):
        delay_s = await outbox._send()
        clock.shift_s += delay_s + 0.01
    assert service.deliveries == [
        [check.subject for check in checks[:20]],
        ["main"],
        *([check.subject for check in checks[at : at + 20]] for at in (20, 40)),
    ]
    assert clock.shift_s > 20
    assert not outbox._queue
    await outbox.close()
