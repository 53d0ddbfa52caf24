import os
import threading
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from actions.instance_process import Process
from actions.redis.aof_position import AofPosition
from actions.redis.files import HistoryEntry
from agent.decision.lease import Position
from agent.decision.view import Branch, ServiceState
from agent.engines import local_server
from agent.engines.local_server import Processes
from agent.engines.overload import RESPONSE_LIMIT_S
from agent.engines.redis import reader as redis_reader
from agent.engines.redis.aof_position import AofTracker
from agent.engines.redis.reader import RedisReader
from checks.network import Failure, ProbeFailed, Reason
from checks.redis.client import Refused
from checks.redis.facts import RedisFacts
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.unit.actions.examples import redis
from tests.unit.agent.node_harness import ShiftedClock

REPLICA_INFO = """\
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
MASTER_INFO = """\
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
parametrize = pytest.mark.parametrize


@pytest.fixture(autouse=True)
def sealed_files(monkeypatch):
    monkeypatch.setattr(redis_reader, "is_sealed", lambda _: True)
    monkeypatch.setattr(local_server, "MIN_DISK_TIMEOUT_S", WAIT_LIMIT_S)


@dataclass
class FakeServer:
    """Fakes what the reader observes: the server's process, its INFO output and its files."""

    reply: str | Exception = REPLICA_INFO
    process_id: tuple[int, int] | None = (7, 70)
    oldest_process_age_s: float | None = None
    known_history: dict[str, HistoryEntry] = field(default_factory=lambda: {"aa": HistoryEntry("aa", 3, 2, 90)})
    resolved_ids: list[str] = field(default_factory=list)
    refusal: str = ""
    recorded_positions: list[tuple[int, int, int]] = field(default_factory=list)
    aof_position: AofPosition | None = None
    reader: RedisReader = field(init=False)

    def __post_init__(self) -> None:
        self.reader = RedisReader(redis(Path("/nowhere")), {("192.0.2.1", 6379): "r1"}, self._resolve_timeline)
        self.reader.info = self._info
        self.reader._connection.execute = self._write
        self.reader.server.processes = self._processes
        self.reader._aof = AofTracker(lambda *position: self.recorded_positions.append(position), lambda: self.aof_position, ShiftedClock())
        self.reader._acl_probe = SimpleNamespace(denied_command=self._denied_command)

    async def _processes(self, _timeout_s):
        return Processes(self.process_id and Process(*self.process_id), self.oldest_process_age_s)

    async def _info(self, timeout_s: float) -> str:
        assert timeout_s in (1.0, RESPONSE_LIMIT_S)
        if isinstance(self.reply, Exception):
            raise self.reply
        return self.reply

    async def _write(self, *_: object) -> str:
        raise Refused(Failure(Reason.FAILED, "it cannot save"), "MISCONF")

    async def _denied_command(self, process_id: tuple[int, int], timeout_s: float) -> str:
        assert (process_id, timeout_s) == (self.process_id, 1.0)
        return self.refusal

    async def _resolve_timeline(self, facts: RedisFacts) -> HistoryEntry | None:
        self.resolved_ids.append(facts.replication_id)
        return self.known_history.get(facts.replication_id)


@parametrize(
    ("answer", "refuses"),
    [(MASTER_INFO, ""), (MASTER_INFO + "rdb_last_bgsave_status:err\n", "cannot_save"), (REPLICA_INFO + "rdb_last_bgsave_status:err\n", "")],
)
async def test_only_a_master_whose_save_failed_is_checked_for_refusing_writes(answer: str, refuses: str) -> None:
    assert (await FakeServer(answer, known_history={"bb": HistoryEntry("bb", 3, 2, 90)}).reader.read(1.0)).refusal_cause == refuses


@parametrize(("info_s", "cause"), [(0.0, "other"), (0.6, "")])
async def test_write_that_times_out_counts_as_blocked_only_if_other_commands_are_quick(info_s: float, cause: str) -> None:
    server = FakeServer(MASTER_INFO + "blocked_clients:1\n", known_history={"bb": HistoryEntry("bb", 3, 2, 90)})
    clock = server.reader._clock = ShiftedClock()

    async def info(_: float) -> str:
        clock.shift_s += info_s
        return server.reply

    async def write(*_: object) -> str:
        raise ProbeFailed(Reason.TIMEOUT, "it did not respond")

    server.reader.info = info
    server.reader._connection.execute = write
    assert (await server.reader.read(1.0)).refusal_cause == cause


async def test_master_that_dies_during_the_timeline_lookup_is_not_reported_as_primary() -> None:
    """Otherwise its replicas would discard their data to follow a leader with an unknown history."""
    server = FakeServer(MASTER_INFO)
    assert (await server.reader.read(1.0)).state is ServiceState.PRIMARY, "it is alive, and was promoted outside quorate"

    async def die(_: RedisFacts) -> HistoryEntry | None:
        server.reply = ProbeFailed(Reason.REFUSED, "it refuses connections")
        return None

    server.reader._resolve_timeline = die
    server.reader._history_entry = None
    assert (await server.reader.read(1.0)).state is ServiceState.STARTING


async def test_replica_status_has_its_position_history_and_upstream() -> None:
    server = FakeServer()
    status = await server.reader.read(1.0)
    assert (status.state, status.position, status.history) == (ServiceState.STANDBY, Position(3, 500), (Branch(2, 90),))
    assert (status.upstream, status.receiving, status.sealed) == ("r1", True, True)
    await server.reader.read(1.0)
    assert server.resolved_ids == ["aa"], "a known replication ID is not looked up again"


async def test_master_status_lists_member_replicas_and_unknown_replicas() -> None:
    server = FakeServer(MASTER_INFO)
    status = await server.reader.read(1.0)
    assert (status.state, status.position, status.sentence) == (ServiceState.PRIMARY, Position(0, 0), "accepts writes")
    assert [(replica.name, replica.streaming, replica.flushed_lsn) for replica in status.replicas] == [("r1", True, 490)]
    assert status.unknown_replicas == ("[::1]:1",), "a non-member is reported but never counted"
    server.known_history["bb"] = HistoryEntry("bb", 4, 3, 400)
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
async def test_data_with_an_unknown_history_ranks_above_an_empty_server(change: tuple[str, str], position: Position) -> None:
    status = await FakeServer(REPLICA_INFO.replace(*change)).reader.read(1.0)
    assert status.position == position
    assert bool(status.replication_id) is (position != Position(0, 0)), "an empty server has no data to compare"


async def test_position_after_loading_the_aof_is_the_recorded_one() -> None:
    info_with_aof = REPLICA_INFO + "aof_enabled:1\naof_rewrite_in_progress:0\naof_rewrite_scheduled:0\n"
    server = FakeServer(info_with_aof)
    status = await server.reader.read(1.0)
    assert (status.position, status.is_reloaded) == (Position(3, 500), False)
    await eventually_async(lambda: server.recorded_positions == [(3, 500, 0)], 5, "the position is recorded")
    server.reply = info_with_aof.replace("replid:aa", "replid:zz")
    server.process_id = (8, 80)
    server.aof_position = AofPosition(1, 100, 3, 490)
    status = await server.reader.read(1.0)
    assert (status.position, status.is_reloaded, status.is_position_final) == (Position(3, 490), True, False)
    server.process_id = (8, 85)
    server.aof_position = AofPosition(1, 100, 3, 495, is_final=True)
    status = await server.reader.read(1.0)
    assert (status.position, status.is_reloaded, status.is_position_final) == (Position(3, 495), True, True)
    server.process_id = (9, 90)
    server.aof_position = None
    status = await server.reader.read(1.0)
    assert (status.position, status.is_reloaded) == (Position(0, 500), True)


async def test_detached_replica_has_no_upstream_and_a_foreign_master_is_unknown() -> None:
    detached_info = REPLICA_INFO.replace(
        "192.0.2.1\nmaster_port:6379\nmaster_link_status:up", "127.0.0.1\nmaster_port:0\nmaster_link_status:down"
    )
    status = await FakeServer(detached_info).reader.read(1.0)
    assert (status.upstream, status.receiving) == (None, False)
    unknown_upstream = await FakeServer(REPLICA_INFO.replace("192.0.2.1", "192.0.2.9")).reader.read(1.0)
    assert unknown_upstream.upstream == "an unknown server"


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
async def test_each_problem_has_its_own_message(change: tuple[str, str], sentence: str) -> None:
    status = await FakeServer(REPLICA_INFO.replace(*change)).reader.read(1.0)
    assert (status.state, sentence in status.sentence) == (ServiceState.STANDBY, True), status.sentence


async def test_server_that_is_loading_its_dataset_is_starting() -> None:
    status = await FakeServer(REPLICA_INFO.replace("loading:0", "loading:1\nloading_eta_seconds:9")).reader.read(1.0)
    assert (status.state, status.sentence) == (
        ServiceState.STARTING,
        "Redis is loading its dataset and cannot serve requests yet (about 9 s left)",
    )


def probe_failure(reason: Reason) -> Callable[[], Exception]:
    return lambda: ProbeFailed(reason, "so it is")


@pytest.mark.parametrize(
    ("error", "state_without_reply", "state_after_reply"),
    [
        (probe_failure(Reason.TIMEOUT), ServiceState.STARTING, ServiceState.HUNG),
        (probe_failure(Reason.REFUSED), ServiceState.STARTING, ServiceState.STARTING),
        (probe_failure(Reason.LOCAL), ServiceState.STARTING, ServiceState.STARTING),
        (probe_failure(Reason.LOGIN), ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (probe_failure(Reason.FULL), ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (probe_failure(Reason.CLOSED), ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (lambda: Refused(Failure(Reason.FAILED, "busy with a script"), "BUSY"), ServiceState.HUNG, ServiceState.HUNG),
    ],
)
async def test_state_after_a_failed_probe_depends_on_the_reason_and_on_earlier_replies(
    error: Callable[[], Any], state_without_reply: ServiceState, state_after_reply: ServiceState
) -> None:
    server = FakeServer(error())
    assert (await server.reader.read(1.0)).state is state_without_reply
    server.reply = REPLICA_INFO
    await server.reader.read(1.0)
    server.reply = error()
    assert (await server.reader.read(1.0)).state is state_after_reply
    server.process_id = (8, 80)
    assert (await server.reader.read(1.0)).state is state_without_reply, "the new process has not responded yet"


async def test_unresponsive_server_is_busy_if_it_replies_busy_or_uses_the_cpu() -> None:
    running = (os.getpid(), 1)
    gone = (2**22 + 1, 1)
    busy_reply = Refused(Failure(Reason.FAILED, "busy with a script"), "BUSY")
    for process_id, reply, is_busy in (
        (gone, busy_reply, True),
        (running, probe_failure(Reason.TIMEOUT)(), True),
        (gone, probe_failure(Reason.TIMEOUT)(), False),
    ):
        server = FakeServer(process_id=process_id)
        await server.reader.read(1.0)
        server.reply = reply
        status = await server.reader.read(1.0)
        assert (status.state, status.is_busy) == (ServiceState.HUNG, is_busy)


async def test_incomplete_info_output_gives_an_unknown_state() -> None:
    assert (await FakeServer("role:slave").reader.read(1.0)).state is ServiceState.UNKNOWN


async def test_server_without_a_main_process_is_down_starting_or_crashed_by_its_remaining_processes() -> None:
    server = FakeServer(process_id=None)
    assert (await server.reader.read(1.0)).state is ServiceState.DOWN
    server.reader.final_position = Position(3, 600)
    assert (await server.reader.read(1.0)).position == Position(3, 600)
    server.oldest_process_age_s = 0.5
    assert (await server.reader.read(1.0)).state is ServiceState.STARTING
    server.oldest_process_age_s = 5.0
    assert (await server.reader.read(1.0)).state is ServiceState.CRASHED
    server.process_id = (7, 70)
    await server.reader.read(1.0)
    assert server.reader.final_position is None


async def test_only_a_primary_that_remains_one_outlasts_a_stall_of_its_files(monkeypatch):
    server = FakeServer(MASTER_INFO, known_history={"bb": HistoryEntry("bb", 3, 2, 90)})
    before = await server.reader.read(1.0)
    release = threading.Event()
    monkeypatch.setattr(redis_reader, "is_sealed", lambda _: release.wait(WAIT_LIMIT_S))
    monkeypatch.setattr(local_server, "MIN_DISK_TIMEOUT_S", 0)

    view = await server.reader.read(1.0)
    assert (replace(view, findings=()), [finding.name for finding in view.findings]) == (before, ["stalled_files"])
    for server.reply in (MASTER_INFO.replace(":bb", ":cc"), REPLICA_INFO):
        view = await server.reader.read(1.0)
        assert (view.state, view.position) == (ServiceState.UNKNOWN, None)
    server.process_id = None
    view = await server.reader.read(1.0)
    assert (view.state, view.is_waiting_for_disk) == (ServiceState.DOWN, True)
    release.set()
