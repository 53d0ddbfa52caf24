from __future__ import annotations

import asyncio
import threading
from dataclasses import dataclass, field, replace

import pytest

from actions.redis.aof_position import AofPosition
from agent.decision.lease import Position
from agent.engines.redis.aof_position import RECORD_INTERVAL_S, AofTracker
from agent.toolkit.instant import Instant
from checks.redis.facts import Role, parse_info
from tests.polling import eventually_async

INFO = "role:master\r\nconnected_slaves:0\r\nused_memory:1\r\nmaster_replid:ab\r\nmaster_repl_offset:500\r\ndb0:keys=1\r\n"
APPENDS = "aof_enabled:1\r\naof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0\r\naof_buffer_length:7\r\n"
FACTS = parse_info(INFO + APPENDS)
LIFE = (7, 70)


@dataclass
class Hand:
    """A clock that the test advances, and a position file whose writes block until the test allows them."""

    at: Instant = field(default_factory=lambda: Instant(0, 0))
    noted: list[tuple[int, int, int]] = field(default_factory=list)
    date: AofPosition | None = None
    reads: int = 0
    hangs: threading.Event = field(default_factory=threading.Event)

    def now(self) -> Instant:
        return self.at

    def note(self, *place: int) -> None:
        self.hangs.wait(10)
        self.noted.append(place)  # type: ignore[arg-type]

    def last(self) -> AofPosition | None:
        self.reads += 1
        return self.date


async def test_one_note_at_a_time_and_once_a_second() -> None:
    hand = Hand()
    dates = AofTracker(hand.note, hand.last, hand)  # type: ignore[arg-type]
    dates.record_position(FACTS, 3)
    hand.at = hand.at.after(2 * RECORD_INTERVAL_S)
    dates.record_position(replace(FACTS, history_bytes=600), 3)
    await asyncio.sleep(0)
    hand.hangs.set()
    await eventually_async(lambda: hand.noted == [(3, 500, 7)], 5, "the first is recorded, and the second is skipped as the disk is busy")
    dates.record_position(replace(FACTS, role=Role.REPLICA, unappended_bytes=None, history_bytes=700), 3)
    dates.record_position(replace(FACTS, history_bytes=800), 3)
    dates.record_position(replace(FACTS, history_bytes=900), 3)
    await eventually_async(lambda: len(hand.noted) == 2, 5, "the next is recorded, unless a replica is rewriting its AOF")
    assert hand.noted[1] == (3, 800, 7)


async def test_a_primary_is_noted_during_a_rewrite_and_when_it_has_exited() -> None:
    hand = Hand()
    hand.hangs.set()
    dates = AofTracker(hand.note, hand.last, hand)  # type: ignore[arg-type]
    dates.record_position(FACTS, 3)
    await eventually_async(lambda: len(asyncio.all_tasks()) == 1, 5, "the first is recorded")
    hand.at = hand.at.after(2 * RECORD_INTERVAL_S)
    dates.record_position(replace(FACTS, unappended_bytes=None, history_bytes=700), 3)
    dates.record_position(replace(FACTS, unappended_bytes=None, history_bytes=800), 3)
    dates.record_exit()
    dates.record_exit()
    await eventually_async(lambda: hand.noted == [(3, 500, 7), (3, 700, 7), (3, 793, 0)], 5, "the last position is recorded once")


async def test_what_was_loaded_is_found_once() -> None:
    hand = Hand(date=AofPosition(1, 100, 3, 90))
    dates = AofTracker(hand.note, hand.last, hand)  # type: ignore[arg-type]
    assert await dates.position(LIFE, parse_info(INFO)) is None, "the server has no AOF"
    assert await dates.position(LIFE, replace(FACTS, has_keys=False)) is None
    assert hand.reads == 0
    assert [await dates.position(LIFE, FACTS) for _ in range(2)] == [Position(3, 90)] * 2
    assert hand.reads == 1
    hand.date = None
    assert await dates.position(LIFE, replace(FACTS, replication_id="other")) is None


async def test_the_end_is_noted_last_and_only_for_a_server_that_appends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.engines.redis.aof_position.WRITE_TIMEOUT_S", 60.0)
    hand = Hand()
    dates = AofTracker(hand.note, hand.last, hand)  # type: ignore[arg-type]
    hand.hangs.set()
    dates.record_position(parse_info(INFO), 3)
    await dates.record_stop(lambda: hand.note(3, 400, 0))
    dates.record_position(FACTS, 3)
    await dates.record_stop(lambda: hand.note(3, 600, 0))
    assert hand.noted == [(3, 500, 7), (3, 600, 0)]
