import asyncio
import json
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import cast

import pytest
import structlog

from agent.configuration.loader import parse
from agent.coordination.history import RecordedOutage
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.event_kind import ConditionKind, EventKind
from agent.notifications import dispatcher
from agent.notifications.conditions import AlertCondition
from agent.notifications.dedup import EVENT_BATCH_DELAY_S, KEY_PREFIX, VersionedLog, parse_logs
from agent.notifications.dispatcher import TAKEOVER_AFTER_S, ChannelDispatcher
from agent.notifications.incidents import incidents_of
from agent.notifications.notices import Message, Notice
from agent.notifications.outbox import Outbox
from agent.reporting.events import Event, EventLog
from agent.reporting.status import Level
from agent.toolkit.errors import CoordinationError
from tests.unit.agent.node_harness import FaultyCoordinator, ShiftedClock

DOWN = AlertCondition(
    ConditionKind.NO_WRITES, "main", is_failing=True, resolved_text="main takes writes again", level=Level.BAD, sentence="main takes none"
)
UP = replace(DOWN, is_failing=False)
ALL_NODES = frozenset({"pg1", "pg2"})


@dataclass
class FakeOutbox:
    """An outbox that only records its messages. test_outbox.py tests the real one."""

    is_taken_over: Callable[[str], bool]
    on_settled: Callable[[frozenset[str]], None]
    on_delivered: Callable[[tuple[Notice, ...]], None]
    messages: list[Message] = field(default_factory=list)
    delivers: bool = True

    def put(self, message: Message) -> None:
        self.messages.append(message)
        if self.delivers:
            self.on_settled(frozenset({message.identity}))
            self.on_delivered(message.all_notices)


@dataclass
class Node:
    """One node's dispatcher. It reads the shared log of sent notifications only when the test tells it to."""

    dispatcher: ChannelDispatcher
    outbox: FakeOutbox
    coordinator: FaultyCoordinator

    @property
    def sent_stages(self) -> list[str]:
        return [notice.stage.value for message in self.outbox.messages for notice in message.notices]

    async def read_sent_log(self) -> None:
        self.dispatcher.set_sent_log(parse_logs(await self.coordinator.read(KEY_PREFIX, 5)).get("ops", VersionedLog()))


@dataclass
class NodePair:
    """Two nodes with one store and one clock."""

    clock: ShiftedClock
    nodes: tuple[Node, Node]
    recorded: list[RecordedOutage]

    async def poll(
        self, condition: AlertCondition, after_s: float, reachable: frozenset[str] = ALL_NODES, *, is_connected: bool = True
    ) -> None:
        """Advance the clock by `after_s`, and poll on both nodes at the same time."""
        self.clock.shift_s += after_s
        await asyncio.gather(*(node.dispatcher.poll((condition,), reachable, is_disconnected=not is_connected) for node in self.nodes))
        for node in self.nodes if is_connected else ():
            await node.read_sent_log()

    @property
    def sent_stages(self) -> list[str]:
        return [stage for node in self.nodes for stage in node.sent_stages]


@pytest.fixture
async def pair(tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[NodePair]:
    keys = {"webhook": {"url": "http://192.0.2.1/"}, **getattr(request, "param", {})}
    channel = parse(
        json.dumps({"checks": {"web": {"type": "tcp", "address": "192.0.2.1:80"}}, "notifications": {"ops": keys}}), "test", {}
    ).notifications["ops"]
    clock = ShiftedClock()
    nodes = []
    recorded: list[RecordedOutage] = []

    async def read_outages(_group: str) -> list[RecordedOutage]:
        return recorded

    store = await LocalCoordinator.open(tmp_path / "store.sqlite", clock)
    for name in sorted(ALL_NODES):
        coordinator = FaultyCoordinator(store)
        outboxes = cast("list[FakeOutbox]", [])

        def make_outbox(*callbacks, outboxes: list[FakeOutbox] = outboxes) -> Outbox:
            outboxes.append(FakeOutbox(*callbacks))
            return cast("Outbox", outboxes[0])

        nodes.append(
            Node(ChannelDispatcher("ops", name, channel, "", clock, coordinator, make_outbox, read_outages, name), outboxes[0], coordinator)
        )
    yield NodePair(clock, (nodes[0], nodes[1]), recorded)
    await store.close()


async def test_only_one_of_two_nodes_notifies_of_a_condition_that_both_see(pair: NodePair) -> None:
    for condition in (DOWN, UP, DOWN):
        await pair.poll(condition, 0)
        await pair.poll(condition, 11)
        await pair.poll(condition, 11)
    assert sorted(pair.sent_stages) == ["began", "began", "over"]


async def test_both_nodes_notify_during_a_coordinator_outage_and_only_one_afterwards(pair: NodePair) -> None:
    for node in pair.nodes:
        node.coordinator.outage_error = CoordinationError("nobody answers")
    await pair.poll(DOWN, 0, is_connected=False)
    await pair.poll(DOWN, 11, is_connected=False)
    await pair.poll(DOWN, 11, is_connected=False)
    assert pair.sent_stages == ["began", "began"]
    for node in pair.nodes:
        node.coordinator.outage_error = None
    await pair.poll(DOWN, 1)  # now they record what they have sent
    await pair.poll(DOWN, 1)
    await pair.poll(UP, 0)
    await pair.poll(UP, 11)
    await pair.poll(UP, 11)
    assert sorted(pair.sent_stages) == ["began", "began", "over"]


async def test_message_that_one_node_cannot_deliver_is_taken_over_by_the_other(pair: NodePair) -> None:
    for node in pair.nodes:
        node.outbox.delivers = False
    await pair.poll(DOWN, 0)
    await pair.poll(DOWN, 11)
    first, second = sorted(pair.nodes, key=lambda node: not node.sent_stages)
    (message,) = first.outbox.messages
    await pair.poll(DOWN, 1)
    await pair.poll(DOWN, TAKEOVER_AFTER_S - 2)
    assert second.outbox.messages == []
    await pair.poll(DOWN, 2)
    assert second.outbox.messages == [message]
    assert first.outbox.is_taken_over(message.identity)
    second.outbox.on_settled(frozenset({message.identity}))
    await pair.poll(DOWN, 1)
    assert first.outbox.is_taken_over(message.identity), "it was sent"
    await pair.poll(DOWN, 10 * TAKEOVER_AFTER_S)
    assert (len(first.outbox.messages), len(second.outbox.messages)) == (1, 1)


def event(audit: EventLog, kind: EventKind) -> Event:
    return audit.note(kind, "main", 3, "pg2 leads")


async def test_leader_change_is_notified_once_unless_its_outage_was_already_notified(pair: NodePair) -> None:
    """In a Sentinel group, every node logs the change of leader."""
    audit = EventLog(pair.clock, structlog.get_logger())
    for node in pair.nodes:
        node.dispatcher.on_event(event(audit, EventKind.LEADER_CHANGED))
        node.dispatcher.on_event(event(audit, EventKind.ROUTE_CHANGED))
    await pair.poll(UP, EVENT_BATCH_DELAY_S + 1)
    await pair.poll(UP, EVENT_BATCH_DELAY_S + 1)
    assert pair.sent_stages == ["happened"], "the channel is not subscribed to VIP changes"
    await pair.poll(DOWN, 0)
    await pair.poll(DOWN, 11)
    for node in pair.nodes:
        node.dispatcher.on_event(event(audit, EventKind.LEADER_CHANGED))
    await pair.poll(UP, 0)
    await pair.poll(UP, 11)
    assert sorted(pair.sent_stages) == ["began", "happened", "over"]


async def test_leader_change_with_a_loss_is_notified_although_its_outage_was(pair: NodePair) -> None:
    audit = EventLog(pair.clock, structlog.get_logger())
    await pair.poll(DOWN, 0)
    await pair.poll(DOWN, 11)
    pair.nodes[0].dispatcher.on_event(audit.note(EventKind.LEADER_CHANGED, "main", 3, "pg2 leads", lost_bytes=677))
    await pair.poll(UP, 0)
    await pair.poll(UP, 11)
    assert sorted(pair.sent_stages) == ["began", "happened", "over"]


@pytest.mark.parametrize("pair", [{"events": ["group.no_writes"], "severity": "critical"}], indirect=True)
@pytest.mark.parametrize(
    ("downtime_s", "was_paged", "stages"), [(105.0, False, ["happened"]), (9.0, False, []), (105.0, True, ["began", "over"])]
)
async def test_outage_that_no_node_could_report_is_notified_when_it_has_ended(pair: NodePair, downtime_s, was_paged, stages) -> None:
    if was_paged:
        await pair.poll(DOWN, 0)
        await pair.poll(DOWN, 11)
    audit = EventLog(pair.clock, structlog.get_logger())
    pair.nodes[1].dispatcher.on_event(audit.note(EventKind.OUTAGE_ENDED, "main", 3, "pg2 serves", downtime_s=downtime_s))
    for after_s in (0, 4, 11):
        await pair.poll(UP, after_s)
    assert pair.sent_stages == stages


async def test_resolution_has_the_length_from_the_history(pair: NodePair) -> None:
    await pair.poll(DOWN, 0)
    await pair.poll(DOWN, 11)
    now_s = pair.clock.wall_s()
    pair.recorded += [RecordedOutage(now_s - 500, now_s - 400, "earlier"), RecordedOutage(now_s - 83, now_s, "power cut")]
    await pair.poll(UP, 0)
    await pair.poll(UP, 11)
    (last,) = (notice for node in pair.nodes for message in node.outbox.messages for notice in message.notices if notice.stage == "over")
    assert last.sentence == f"{UP.resolved_text} after 83 s of downtime"


async def test_event_from_before_the_channel_existed_is_not_notified(pair: NodePair) -> None:
    old = event(EventLog(pair.clock, structlog.get_logger()), EventKind.LEADER_CHANGED)
    pair.clock.shift_s += 61
    pair.nodes[0].dispatcher.on_event(old)
    await pair.poll(UP, EVENT_BATCH_DELAY_S + 1)
    assert pair.sent_stages == []


async def test_events_that_arrive_during_a_write_are_kept_even_if_the_queue_is_full(pair, monkeypatch):
    node = pair.nodes[0]
    audit = EventLog(pair.clock, structlog.get_logger())
    monkeypatch.setattr(dispatcher, "MAX_PENDING_EVENTS", 2)

    def leader_changes(*epochs):
        for epoch in epochs:
            audit.note(EventKind.LEADER_CHANGED, "main", epoch, f"epoch {epoch}")
            node.dispatcher.on_event(audit.recent()[-1])

    async def during_the_write(_transaction):
        node.coordinator.before_transact = None
        leader_changes(3, 4)

    leader_changes(1, 2)
    pair.clock.shift_s += 60
    node.coordinator.before_transact = during_the_write
    await node.dispatcher.poll((), ALL_NODES, is_disconnected=False)
    await pair.poll(UP, 600)
    assert [(len(message.notices), message.more) for message in node.outbox.messages] == [(2, 0), (2, 0)]


@pytest.mark.parametrize(
    ("pair", "stages"),
    [
        ({"severity": "critical"}, [None, "began", "over"]),
        ({"severity": "warning", "labels": {"team": ["shop", "data"]}}, ["began", "began", None]),
        ({"labels": {"team": "shop", "tier": 1}}, [None, None, None]),
    ],
    indirect=["pair"],
)
async def test_channel_receives_only_its_severities_and_labels(pair: NodePair, stages: list[str | None]) -> None:
    down = replace(DOWN, event=ConditionKind.CHECK, labels={"team": "shop"})
    degraded = replace(down, level=Level.FAIR, is_down=False)
    sent = []
    for condition in (degraded, down, degraded):
        for after_s in (0, 61):
            await pair.poll(condition, after_s)
        notices = [notice for node in pair.nodes for message in node.outbox.messages for notice in message.notices]
        assert all(notice.labels == {"team": "shop"} for notice in notices)
        sent.append(notices[0].stage if notices else None)
        for node in pair.nodes:
            node.outbox.messages.clear()
    assert sent == stages


@pytest.mark.parametrize("delay_s", [0.0, 1.5])
async def test_failovers_to_different_nodes_at_the_same_time_are_one_message(pair: NodePair, delay_s: float) -> None:
    audit = EventLog(pair.clock, structlog.get_logger())

    async def fail_over(node: Node, group: str, polls: int) -> None:
        node.dispatcher.on_event(audit.note(EventKind.LEADER_CHANGED, group, 3, "a new leader"))
        for _ in range(polls):
            await pair.poll(UP, 0.5)

    await fail_over(pair.nodes[0], "main", int(delay_s * 2))
    await fail_over(pair.nodes[1], "cache", 20)
    await fail_over(pair.nodes[0], "edge", 20)
    subjects = [sorted(notice.subject for notice in message.notices) for node in pair.nodes for message in node.outbox.messages]
    assert sorted(subjects) == [["cache", "main"], ["edge"]]


async def test_failovers_make_one_message_although_the_watch_of_the_log_hangs(pair: NodePair) -> None:
    """That happens if the lost host has also led the coordinator."""
    audit = EventLog(pair.clock, structlog.get_logger())
    for node, group in zip(pair.nodes, ("main", "cache"), strict=True):
        node.dispatcher.on_event(audit.note(EventKind.LEADER_CHANGED, group, 3, "a new leader"))
    for _ in range(6):
        pair.clock.shift_s += 1
        for node in pair.nodes:
            await node.dispatcher.poll((UP,), ALL_NODES, is_disconnected=False)
    subjects = [[notice.subject for notice in message.notices] for node in pair.nodes for message in node.outbox.messages]
    assert subjects == [["main", "cache"]]


async def test_leader_change_is_notified_once_by_another_node_if_its_own_agent_ends(pair: NodePair) -> None:
    audit = EventLog(pair.clock, structlog.get_logger())
    ended, other = pair.nodes
    ended.dispatcher.on_event(audit.note(EventKind.LEADER_CHANGED, "main", 3, "a new leader"))
    await pair.poll(UP, 0)
    pair.nodes = (other,)
    counts = []
    for after_s in (0, 20, 11, 4, 40, 40):
        await pair.poll(UP, after_s)
        counts.append(len(other.outbox.messages))
    assert counts == [0, 0, 0, 1, 1, 1]


async def test_page_that_is_taken_over_after_its_resolution_is_resolved_again(pair: NodePair) -> None:
    """The receiver would otherwise keep the incident open. Both nodes name it alike, although their configurations differ."""
    dead, survivor = pair.nodes
    dead.outbox.delivers = False
    for after_s in (0, 11):
        pair.clock.shift_s += after_s
        await dead.dispatcher.poll((DOWN,), ALL_NODES, is_disconnected=False)
    for after_s in (0, 11, TAKEOVER_AFTER_S, 1, 1, 11):
        pair.clock.shift_s += after_s
        await survivor.read_sent_log()
        await survivor.dispatcher.poll((UP,), frozenset({"pg2"}), is_disconnected=False)
    assert survivor.sent_stages == ["over", "began", "over"]
    assert {incident.keys for node in pair.nodes for message in node.outbox.messages for incident in incidents_of(message)} == {
        incidents_of(dead.outbox.messages[0])[0].keys
    }


async def test_check_that_escalates_opens_a_second_incident_and_its_resolution_closes_both(pair: NodePair) -> None:
    degraded = replace(DOWN, event=ConditionKind.CHECK, subject="web", level=Level.FAIR, is_down=False)
    unhealthy = replace(degraded, level=Level.BAD, is_down=True)
    for condition in (degraded, unhealthy, replace(degraded, is_failing=False)):
        await pair.poll(condition, 0)
        await pair.poll(condition, 61)
    warning, page, resolution = (incidents_of(message)[0] for node in pair.nodes for message in node.outbox.messages)
    assert warning.keys != page.keys
    assert (resolution.is_over, resolution.keys) == (True, (*warning.keys, *page.keys))
