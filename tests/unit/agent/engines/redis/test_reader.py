from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from actions.redis.aof_position import AofPosition
from actions.redis.files import HistoryEntry
from agent.decision.lease import Position
from agent.decision.view import Branch, ServiceState
from agent.engines.redis.aof_position import AofTracker
from agent.engines.redis.reader import RedisReader
from checks.network import Failure, ProbeFailed, Reason
from checks.redis.client import Refused
from checks.redis.facts import RedisFacts
from tests.polling import eventually_async
from tests.unit.actions.examples import redis
from tests.unit.agent.stage import ShiftedClock

REPLICA = """\
redis_version:7.0.15
used_memory:1000
loading:0
role:slave
master_host:192.0.2.1
master_port:6379
master_link_status:up
master_last_io_seconds_ago:1
master_sync_in_progress:0
slave_read_repl_offset:500
slave_repl_offset:500
connected_slaves:0
master_replid:aa
master_repl_offset:500
db0:keys=1,expires=0,avg_ttl=0
"""
MASTER = """\
redis_version:7.0.15
used_memory:1000
loading:0
role:master
connected_slaves:2
slave0:ip=192.0.2.1,port=6379,state=online,offset=490,lag=0
slave1:ip=::1,port=1,state=wait_bgsave,offset=0,lag=0
master_replid:bb
master_repl_offset:500
"""
ROLE = pytest.mark.parametrize


@dataclass
class Server:
    """Fakes what the reader observes: the server's process, its INFO output and its files."""

    answer: str | Exception = REPLICA
    life: tuple[int, int] | None = (7, 70)
    oldest_s: float | None = None
    known: dict[str, HistoryEntry] = field(default_factory=lambda: {"aa": HistoryEntry("aa", 3, 2, 90)})
    learnt: list[str] = field(default_factory=list)
    refusal: str = ""
    noted: list[tuple[int, int, int]] = field(default_factory=list)
    date: AofPosition | None = None
    reader: RedisReader = field(init=False)

    def __post_init__(self) -> None:
        self.reader = RedisReader(redis(Path("/nowhere")), {("192.0.2.1", 6379): "r1"}, self._learn)
        self.reader.info = self._info
        self.reader._connection.execute = self._write
        self.reader._find_server = lambda: self.life
        self.reader._oldest_process_age_s = lambda: self.oldest_s
        self.reader._is_sealed = lambda: True
        self.reader._aof = AofTracker(lambda *place: self.noted.append(place), lambda: self.date, ShiftedClock())
        self.reader._acl_probe = SimpleNamespace(denied_command=self._refusal)

    async def _info(self, timeout_s: float) -> str:
        assert timeout_s == 1.0
        if isinstance(self.answer, Exception):
            raise self.answer
        return self.answer

    async def _write(self, *_: object) -> str:
        raise Refused(Failure(Reason.FAILED, "it cannot save"), "MISCONF")

    async def _refusal(self, life: tuple[int, int], timeout_s: float) -> str:
        assert (life, timeout_s) == (self.life, 1.0)
        return self.refusal

    async def _learn(self, facts: RedisFacts) -> HistoryEntry | None:
        self.learnt.append(facts.replication_id)
        return self.known.get(facts.replication_id)


@ROLE(
    ("answer", "refuses"),
    [(MASTER, ""), (MASTER + "rdb_last_bgsave_status:err\n", "cannot_save"), (REPLICA + "rdb_last_bgsave_status:err\n", "")],
)
async def test_only_a_master_that_could_not_save_is_asked_whether_it_takes_writes(answer: str, refuses: str) -> None:
    assert (await Server(answer, known={"bb": HistoryEntry("bb", 3, 2, 90)}).reader.read(1.0)).refusal_cause == refuses


async def test_a_master_that_dies_while_its_timeline_is_asked_is_none() -> None:
    """Otherwise its replicas would discard their data to follow a leader with an unknown history."""
    server = Server(MASTER)
    assert (await server.reader.read(1.0)).state is ServiceState.PRIMARY, "it is alive, and was promoted outside quorate"

    async def die(_: RedisFacts) -> HistoryEntry | None:
        server.answer = ProbeFailed(Reason.REFUSED, "it refuses connections")
        return None

    server.reader._resolve_timeline = die
    server.reader._history_entry = None
    assert (await server.reader.read(1.0)).state is ServiceState.STARTING


async def test_a_replica() -> None:
    server = Server()
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.position, seen.history) == (ServiceState.STANDBY, Position(3, 500), (Branch(2, 90),))
    assert (seen.upstream, seen.receiving, seen.sealed) == ("r1", True, True)
    await server.reader.read(1.0)
    assert server.learnt == ["aa"], "a known replication ID is not looked up again"


async def test_a_master_and_its_replicas() -> None:
    server = Server(MASTER)
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.position, seen.sentence) == (ServiceState.PRIMARY, Position(0, 0), "accepts writes")
    assert [(r.name, r.streaming, r.flushed_lsn) for r in seen.replicas] == [("r1", True, 490)]
    assert seen.unknown_replicas == ("[::1]:1",), "a non-member is reported but never counted"
    server.known["bb"] = HistoryEntry("bb", 4, 3, 400)
    assert (await server.reader.read(1.0)).position == Position(4, 500)


@pytest.mark.parametrize(
    ("change", "position"),
    [
        (("master_replid:aa", "master_replid:zz"), Position(0, 500)),
        (("master_replid:aa\nmaster_repl_offset:500", "master_replid:zz\nmaster_repl_offset:0"), Position(0, 1)),
        (("master_replid:aa\nmaster_repl_offset:500\ndb0:keys=1", "master_replid:zz\nmaster_repl_offset:0\nx"), Position(0, 0)),
        (("master_repl_offset:500\ndb0:keys=1", "master_repl_offset:0\nx"), Position(3, 1)),
    ],
)
async def test_data_without_a_known_history_counts_more_than_none(change: tuple[str, str], position: Position) -> None:
    seen = await Server(REPLICA.replace(*change)).reader.read(1.0)
    assert seen.position == position
    assert bool(seen.replication_id) is (position != Position(0, 0)), "an empty server has no data to compare"


async def test_what_it_loads_from_its_append_only_file_is_as_old_as_the_note_says() -> None:
    appends = REPLICA + "aof_enabled:1\naof_rewrite_in_progress:0\naof_rewrite_scheduled:0\n"
    server = Server(appends)
    seen = await server.reader.read(1.0)
    assert (seen.position, seen.is_reloaded) == (Position(3, 500), False)
    await eventually_async(lambda: server.noted == [(3, 500, 0)], 5, "the position is recorded")
    server.answer = appends.replace("replid:aa", "replid:zz")
    server.life = (8, 80)
    server.date = AofPosition(1, 100, 3, 490)
    seen = await server.reader.read(1.0)
    assert (seen.position, seen.is_reloaded, seen.is_position_final) == (Position(3, 490), True, False)
    server.life = (8, 85)
    server.date = AofPosition(1, 100, 3, 495, is_final=True)
    seen = await server.reader.read(1.0)
    assert (seen.position, seen.is_reloaded, seen.is_position_final) == (Position(3, 495), True, True)
    server.life = (9, 90)
    server.date = None
    seen = await server.reader.read(1.0)
    assert (seen.position, seen.is_reloaded) == (Position(0, 500), True)


async def test_a_replica_of_nobody_has_no_upstream() -> None:
    nobody = REPLICA.replace("192.0.2.1\nmaster_port:6379\nmaster_link_status:up", "127.0.0.1\nmaster_port:0\nmaster_link_status:down")
    seen = await Server(nobody).reader.read(1.0)
    assert (seen.upstream, seen.receiving) == (None, False)
    stranger = await Server(REPLICA.replace("192.0.2.1", "192.0.2.9")).reader.read(1.0)
    assert stranger.upstream == "an unknown server"


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        (("loading:0", "loading:0\nrdb_last_bgsave_status:err"), "RDB snapshot could not be written"),
        (("loading:0", "loading:0\naof_last_write_status:err"), "append-only file could not be written"),
        (("loading:0", "loading:0\nmaxmemory:900\nmaxmemory_policy:noeviction"), "maxmemory"),
        (("sync_in_progress:0", "sync_in_progress:1"), "full synchronisation"),
        (("loading:0", "loading:0\nmaster_replid2:ab"), "partial resync"),
    ],
)
async def test_each_ailment_has_its_own_sentence(change: tuple[str, str], sentence: str) -> None:
    seen = await Server(REPLICA.replace(*change)).reader.read(1.0)
    assert (seen.state, sentence in seen.sentence) == (ServiceState.STANDBY, True), seen.sentence


async def test_one_that_loads_is_on_its_way() -> None:
    seen = await Server(REPLICA.replace("loading:0", "loading:1\nloading_eta_seconds:9")).reader.read(1.0)
    assert (seen.state, seen.sentence) == (
        ServiceState.STARTING,
        "Redis is loading its dataset and cannot serve requests yet (about 9 s left)",
    )


def failed(reason: Reason) -> Callable[[], Exception]:
    return lambda: ProbeFailed(reason, "so it is")


@pytest.mark.parametrize(
    ("error", "before", "after"),
    [
        (failed(Reason.TIMEOUT), ServiceState.STARTING, ServiceState.HUNG),
        (failed(Reason.REFUSED), ServiceState.STARTING, ServiceState.STARTING),
        (failed(Reason.LOCAL), ServiceState.STARTING, ServiceState.STARTING),
        (failed(Reason.LOGIN), ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (failed(Reason.FULL), ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (failed(Reason.CLOSED), ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (lambda: Refused(Failure(Reason.FAILED, "busy with a script"), "BUSY"), ServiceState.HUNG, ServiceState.HUNG),
    ],
)
async def test_what_silence_means(error: Callable[[], Any], before: ServiceState, after: ServiceState) -> None:
    server = Server(error())
    assert (await server.reader.read(1.0)).state is before
    server.answer = REPLICA
    await server.reader.read(1.0)
    server.answer = error()
    assert (await server.reader.read(1.0)).state is after
    server.life = (8, 80)
    assert (await server.reader.read(1.0)).state is before, "the new process has not responded yet"


async def test_a_silent_server_is_busy_if_it_says_so_or_uses_the_cpu() -> None:
    running = (os.getpid(), 1)
    gone = (2**22 + 1, 1)
    says_busy = Refused(Failure(Reason.FAILED, "busy with a script"), "BUSY")
    for life, answer, is_busy in (
        (gone, says_busy, True),
        (running, failed(Reason.TIMEOUT)(), True),
        (gone, failed(Reason.TIMEOUT)(), False),
    ):
        server = Server(life=life)
        await server.reader.read(1.0)
        server.answer = answer
        seen = await server.reader.read(1.0)
        assert (seen.state, seen.is_busy) == (ServiceState.HUNG, is_busy)


async def test_nonsense_is_no_reason_to_act() -> None:
    assert (await Server("role:slave").reader.read(1.0)).state is ServiceState.UNKNOWN


async def test_one_that_does_not_run() -> None:
    server = Server(life=None)
    assert (await server.reader.read(1.0)).state is ServiceState.DOWN
    server.reader.final_position = Position(3, 600)
    assert (await server.reader.read(1.0)).position == Position(3, 600)
    server.oldest_s = 0.5
    assert (await server.reader.read(1.0)).state is ServiceState.STARTING
    server.oldest_s = 5.0
    assert (await server.reader.read(1.0)).state is ServiceState.CRASHED
    server.life = (7, 70)
    await server.reader.read(1.0)
    assert server.reader.final_position is None
