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
AOF_INFO = "aof_enabled:1\r\naof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0\r\naof_buffer_length:7\r\n"
FACTS = parse_info(INFO + AOF_INFO)
PROCESS_ID = (7, 70)


@dataclass
class FakeClockAndDisk:
    """A clock that the test advances, and a position file whose writes block until the test allows them."""

    instant: Instant = field(default_factory=lambda: Instant(0, 0))
    recorded: list[tuple[int, int, int]] = field(default_factory=list)
    stored_position: AofPosition | None = None
    reads: int = 0
    write_allowed: threading.Event = field(default_factory=threading.Event)

    def now(self) -> Instant:
        return self.instant

    def write_position(self, *position: int) -> None:
        self.write_allowed.wait(10)
        self.recorded.append(position)  # type: ignore[arg-type]

    def read_position(self) -> AofPosition | None:
        self.reads += 1
        return self.stored_position


async def test_position_is_recorded_by_one_write_at_a_time_and_at_most_once_a_second() -> None:
    fake = FakeClockAndDisk()
    tracker = AofTracker(fake.write_position, fake.read_position, fake)  # type: ignore[arg-type]
    tracker.record_position(FACTS, 3)
    fake.instant = fake.instant.after(2 * RECORD_INTERVAL_S)
    tracker.record_position(replace(FACTS, history_bytes=600), 3)
    await asyncio.sleep(0)
    fake.write_allowed.set()
    await eventually_async(
        lambda: fake.recorded == [(3, 500, 7)], 5, "the first is recorded, and the second is skipped as the disk is busy"
    )
    tracker.record_position(replace(FACTS, role=Role.REPLICA, unappended_bytes=None, history_bytes=700), 3)
    tracker.record_position(replace(FACTS, history_bytes=800), 3)
    tracker.record_position(replace(FACTS, history_bytes=900), 3)
    await eventually_async(lambda: len(fake.recorded) == 2, 5, "the next is recorded, unless a replica is rewriting its AOF")
    assert fake.recorded[1] == (3, 800, 7)


async def test_primarys_position_is_recorded_during_a_rewrite_and_on_exit() -> None:
    fake = FakeClockAndDisk()
    fake.write_allowed.set()
    tracker = AofTracker(fake.write_position, fake.read_position, fake)  # type: ignore[arg-type]
    tracker.record_position(FACTS, 3)
    await eventually_async(lambda: len(asyncio.all_tasks()) == 1, 5, "the first is recorded")
    fake.instant = fake.instant.after(2 * RECORD_INTERVAL_S)
    tracker.record_position(replace(FACTS, unappended_bytes=None, history_bytes=700), 3)
    tracker.record_position(replace(FACTS, unappended_bytes=None, history_bytes=800), 3)
    tracker.record_exit()
    tracker.record_exit()
    await eventually_async(lambda: fake.recorded == [(3, 500, 7), (3, 700, 7), (3, 793, 0)], 5, "the last position is recorded once")


async def test_position_of_the_loaded_aof_is_read_only_once() -> None:
    fake = FakeClockAndDisk(stored_position=AofPosition(1, 100, 3, 90))
    tracker = AofTracker(fake.write_position, fake.read_position, fake)  # type: ignore[arg-type]
    assert await tracker.position(PROCESS_ID, parse_info(INFO)) is None, "the server has no AOF"
    assert await tracker.position(PROCESS_ID, replace(FACTS, has_keys=False)) is None
    assert fake.reads == 0
    assert [await tracker.position(PROCESS_ID, FACTS) for _ in range(2)] == [Position(3, 90)] * 2
    assert fake.reads == 1
    fake.stored_position = None
    assert await tracker.position(PROCESS_ID, replace(FACTS, replication_id="other")) is None


async def test_stop_is_recorded_last_and_only_if_aof_is_enabled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.engines.redis.aof_position.WRITE_TIMEOUT_S", 60.0)
    fake = FakeClockAndDisk()
    tracker = AofTracker(fake.write_position, fake.read_position, fake)  # type: ignore[arg-type]
    fake.write_allowed.set()
    tracker.record_position(parse_info(INFO), 3)
    await tracker.record_stop(lambda: fake.write_position(3, 400, 0))
    tracker.record_position(FACTS, 3)
    await tracker.record_stop(lambda: fake.write_position(3, 600, 0))
    assert fake.recorded == [(3, 500, 7), (3, 600, 0)]
