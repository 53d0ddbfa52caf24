from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import cast

import pytest
import structlog

from agent.configuration.notifications import Channel
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.event_kind import ConditionKind, EventKind
from agent.notifications import dispatcher
from agent.notifications.dedup import EVENT_BATCH_DELAY_S, KEY_PREFIX, VersionedLog, parse_logs
from agent.notifications.dispatcher import TAKEOVER_AFTER_S, ChannelDispatcher
from agent.notifications.notices import Message
from agent.notifications.outbox import Outbox
from agent.notifications.troubles import AlertCondition
from agent.reporting.events import Event, EventLog
from agent.reporting.status import Level
from agent.toolkit.errors import CoordinationError
from tests.unit.agent.stage import ShiftedClock, Wires

DOWN = AlertCondition(
    ConditionKind.NO_WRITES, "main", is_failing=True, resolved_text="main takes writes again", level=Level.BAD, sentence="main takes none"
)
UP = replace(DOWN, is_failing=False)
ALL = frozenset({"pg1", "pg2"})


@dataclass
class Put:
    """An outbox that only records its messages. test_outbox.py tests the real one."""

    is_others: Callable[[str], bool]
    settled: Callable[[frozenset[str]], None]
    messages: list[Message] = field(default_factory=list)
    gets_through: bool = True

    def put(self, message: Message) -> None:
        self.messages.append(message)
        if self.gets_through:
            self.settled(frozenset({message.identity}))


@dataclass
class Node:
    """One node's dispatcher. It reads the shared log of sent notifications only when the test tells it to."""

    desk: ChannelDispatcher
    outbox: Put
    wires: Wires

    @property
    def said(self) -> list[str]:
        return [notice.stage.value for message in self.outbox.messages for notice in message.notices]

    async def reads(self) -> None:
        self.desk.set_sent_log(parse_logs(await self.wires.read(KEY_PREFIX, 5)).get("ops", VersionedLog()))


@dataclass
class Both:
    """Two nodes with one store and one clock."""

    clock: ShiftedClock
    nodes: tuple[Node, Node]

    async def look(self, standing: AlertCondition, after_s: float, living: frozenset[str] = ALL, *, reads: bool = True) -> None:
        """Advance the clock by `after_s`, and poll on both nodes at the same time."""
        self.clock.shift_s += after_s
        await asyncio.gather(*(node.desk.poll((standing,), living, is_disconnected=not reads) for node in self.nodes))
        for node in self.nodes if reads else ():
            await node.reads()

    @property
    def said(self) -> list[str]:
        return [word for node in self.nodes for word in node.said]


@pytest.fixture
async def both(tmp_path: Path) -> AsyncIterator[Both]:
    clock = ShiftedClock()
    nodes = []
    store = await LocalCoordinator.open(tmp_path / "store.sqlite", clock)
    for name in sorted(ALL):
        wires = Wires(store)
        made = cast("list[Put]", [])

        def make(is_others: Callable[[str], bool], settled: Callable[[frozenset[str]], None], made: list[Put] = made) -> Outbox:
            made.append(Put(is_others, settled))
            return cast("Outbox", made[0])

        nodes.append(Node(ChannelDispatcher("ops", name, Channel(), "", clock, wires, make), made[0], wires))
    yield Both(clock, (nodes[0], nodes[1]))
    await store.close()


async def test_of_two_that_see_the_same_one_tells(both: Both) -> None:
    for standing in (DOWN, UP, DOWN):
        await both.look(standing, 0)
        await both.look(standing, 11)
        await both.look(standing, 11)
    assert sorted(both.said) == ["began", "began", "over"]


async def test_without_the_coordinator_both_tell_and_afterwards_one(both: Both) -> None:
    for node in both.nodes:
        node.wires.away = CoordinationError("nobody answers")
    await both.look(DOWN, 0, reads=False)
    await both.look(DOWN, 11, reads=False)
    await both.look(DOWN, 11, reads=False)
    assert both.said == ["began", "began"]
    for node in both.nodes:
        node.wires.away = None
    await both.look(DOWN, 1)  # now they record what they have sent
    await both.look(DOWN, 1)
    await both.look(UP, 0)
    await both.look(UP, 11)
    await both.look(UP, 11)
    assert sorted(both.said) == ["began", "began", "over"]


async def test_what_one_cannot_send_the_other_one_does(both: Both) -> None:
    for node in both.nodes:
        node.outbox.gets_through = False
    await both.look(DOWN, 0)
    await both.look(DOWN, 11)
    first, second = sorted(both.nodes, key=lambda node: not node.said)
    (message,) = first.outbox.messages
    await both.look(DOWN, 1)
    await both.look(DOWN, TAKEOVER_AFTER_S - 2)
    assert second.outbox.messages == []
    await both.look(DOWN, 2)
    assert second.outbox.messages == [message]
    assert first.outbox.is_others(message.identity)
    second.outbox.settled(frozenset({message.identity}))
    await both.look(DOWN, 1)
    assert first.outbox.is_others(message.identity), "it was sent"
    await both.look(DOWN, 10 * TAKEOVER_AFTER_S)
    assert (len(first.outbox.messages), len(second.outbox.messages)) == (1, 1)


def event(audit: EventLog, kind: EventKind) -> Event:
    return audit.note(kind, "main", 3, "pg2 leads")


async def test_a_new_leader_is_told_once_and_not_at_all_after_an_outage_that_was(both: Both) -> None:
    """In a Sentinel group, every node logs the change of leader."""
    audit = EventLog(both.clock, structlog.get_logger())
    for node in both.nodes:
        node.desk.on_event(event(audit, EventKind.LEADER_CHANGED))
        node.desk.on_event(event(audit, EventKind.ROUTE_CHANGED))
    await both.look(UP, EVENT_BATCH_DELAY_S + 1)
    await both.look(UP, EVENT_BATCH_DELAY_S + 1)
    assert both.said == ["happened"], "the channel is not subscribed to VIP changes"
    await both.look(DOWN, 0)
    await both.look(DOWN, 11)
    for node in both.nodes:
        node.desk.on_event(event(audit, EventKind.LEADER_CHANGED))
    await both.look(UP, 0)
    await both.look(UP, 11)
    assert sorted(both.said) == ["began", "happened", "over"]


async def test_what_happened_before_there_was_a_channel_is_no_news(both: Both) -> None:
    old = event(EventLog(both.clock, structlog.get_logger()), EventKind.LEADER_CHANGED)
    both.clock.shift_s += 61
    both.nodes[0].desk.on_event(old)
    await both.look(UP, EVENT_BATCH_DELAY_S + 1)
    assert both.said == []


async def test_events_that_arrive_during_a_write_are_kept_even_if_the_queue_is_full(both, monkeypatch):
    node = both.nodes[0]
    audit = EventLog(both.clock, structlog.get_logger())
    monkeypatch.setattr(dispatcher, "MAX_PENDING_EVENTS", 2)

    def leader_changes(*epochs):
        for epoch in epochs:
            audit.note(EventKind.LEADER_CHANGED, "main", epoch, f"epoch {epoch}")
            node.desk.on_event(audit.recent()[-1])

    leader_changes(1, 2)
    both.clock.shift_s += 60
    writing = asyncio.create_task(node.desk.poll((), ALL, is_disconnected=False))
    await asyncio.sleep(0)
    leader_changes(3, 4)
    await writing
    await both.look(UP, 600)
    assert [(len(message.notices), message.more) for message in node.outbox.messages] == [(2, 0), (2, 0)]
