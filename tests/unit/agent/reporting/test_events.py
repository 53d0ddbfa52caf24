import asyncio

import pytest

from agent.decision.event_kind import EventKind
from agent.reporting.events import MAX_EVENTS, MAX_FIELDS, MAX_LISTENERS, MAX_QUEUED, MAX_TEXT_LENGTH, Event, EventLog, TooManyListeners
from tests.unit.agent.reporting.samples import WALL_S, ManualClock


class RecordingLog:
    """A logger that records its lines."""

    def __init__(self) -> None:
        self.lines: list[tuple[str, dict[str, object]]] = []

    def info(self, event: str, **fields: object) -> None:
        self.lines.append((event, fields))

    def warning(self, event: str, **fields: object) -> None:
        self.lines.append((event, {**fields, "level": "warning"}))


@pytest.fixture
def log() -> RecordingLog:
    return RecordingLog()


@pytest.fixture
def audit(log: RecordingLog) -> EventLog:
    return EventLog(ManualClock(), log)


def record_event(audit: EventLog, sentence: str = "it happened") -> Event:
    return audit.note(EventKind.LEASE_TAKEN, "pg-main", 3, sentence)


def test_an_event_is_kept_and_logged(audit: EventLog, log: RecordingLog) -> None:
    event = audit.note(EventKind.SERVICE_FENCED, "pg-main", 3, "it ran out", layer="watchdog")
    assert audit.recent() == (event,)
    assert (event.number, event.kind, event.wall_s, event.fields) == (1, EventKind.SERVICE_FENCED, WALL_S, {"layer": "watchdog"})
    assert log.lines == [("service.fenced", {"group": "pg-main", "epoch": 3, "sentence": "it ran out", "fields": {"layer": "watchdog"}})]


def test_event_names_have_the_form_noun_dot_verb() -> None:
    assert all(len(kind.value.split(".")) == 2 and kind.value.islower() for kind in EventKind)


def test_only_the_newest_events_are_kept(audit: EventLog) -> None:
    for _ in range(MAX_EVENTS + 5):
        record_event(audit)
    assert [audit.recent()[0].number, audit.recent()[-1].number, len(audit.recent())] == [6, MAX_EVENTS + 5, MAX_EVENTS]
    assert [e.number for e in audit.recent(after=MAX_EVENTS + 3)] == [MAX_EVENTS + 4, MAX_EVENTS + 5]


def test_texts_and_fields_are_bounded(audit: EventLog) -> None:
    event = audit.note(EventKind.LEASE_VACATED, None, None, "x" * 9999, **{f"f{n}": "y" * 9999 for n in range(99)})
    assert len(event.sentence) == MAX_TEXT_LENGTH
    assert len(event.fields) == MAX_FIELDS
    assert {len(str(v)) for v in event.fields.values()} == {MAX_TEXT_LENGTH}


async def test_listener_receives_only_new_events(audit: EventLog) -> None:
    record_event(audit, "before")
    with audit.listen() as listener:
        assert await listener.next(0.01) is None
        waiting = asyncio.create_task(listener.next(5))
        await asyncio.wait({waiting}, timeout=0)
        record_event(audit, "after")
        event = await waiting
        assert event is not None
        assert event.sentence == "after"
    assert not audit.listeners


async def test_listener_can_replay_stored_events_after_a_number(audit: EventLog) -> None:
    for _ in range(3):
        record_event(audit)
    with audit.listen(after=1) as listener:
        assert [getattr(await listener.next(0.01), "number", None) for _ in range(3)] == [2, 3, None]


async def test_slow_listener_loses_the_oldest_events(audit: EventLog) -> None:
    with audit.listen() as listener:
        for _ in range(MAX_QUEUED + 3):
            record_event(audit)
        first = await listener.next(0.01)
        assert first is not None
        assert (first.number, listener.dropped) == (4, 3)


def test_listener_count_is_limited_and_closing_one_frees_a_slot(audit: EventLog) -> None:
    listeners = [audit.listen() for _ in range(MAX_LISTENERS)]
    with pytest.raises(TooManyListeners, match="limit is 16"):
        audit.listen()
    with listeners[0]:
        pass
    audit.listen()


def test_warn_stores_the_event_and_logs_it_as_a_warning() -> None:
    log = RecordingLog()
    audit = EventLog(ManualClock(), log)
    event = audit.warn(EventKind.SERVICE_DIED, "pg-main", 3, "it crashed")
    assert audit.recent() == (event,)
    assert [(name, fields["level"]) for name, fields in log.lines] == [("service.died", "warning")]


@pytest.mark.parametrize("kind", [EventKind.SERVICE_DIED, EventKind.COMMAND_FAILED, EventKind.SIGNPOST_FAILED, EventKind.WATCHDOG_LOST])
def test_a_failure_is_logged_as_a_warning(kind: EventKind, audit: EventLog, log: RecordingLog) -> None:
    audit.note(kind, None, None, "it failed")
    assert log.lines == [(kind.value, {"sentence": "it failed", "level": "warning"})]
