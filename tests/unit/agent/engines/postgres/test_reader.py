from __future__ import annotations

import asyncio
import os
import pwd
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from actions.postgres.instance import Upstream
from agent.decision.lease import Position
from agent.decision.view import Branch, ServiceState
from agent.engines.postgres import reader as postgres_reader
from agent.engines.postgres.reader import OfflineStatus, PostgresReader, parse_sync_names
from checks.network import ProbeFailed, Reason
from checks.postgres.client import Connection
from checks.postgres.facts import PostgresFacts, ReceiverFacts, ReplicaFacts
from tests.unit.actions.examples import instance
from tests.unit.agent.reporting.samples import StillClock

FACTS = PostgresFacts(
    server_version=160000,
    system_identifier="7",
    in_recovery=True,
    timeline=2,
    lsn=500,
    received_lsn=500,
    replayed_lsn=490,
    replay_age_s=0.1,
    receiver=ReceiverFacts("streaming", "127.0.0.1", 5433, 2, 500, 500, 0.1),
    replicas=(),
    primary_conninfo="host=127.0.0.1 port=5433 user=replicator",
    synchronous_standby_names="",
    default_read_only=False,
    sees_all=True,
)
OFFLINE = OfflineStatus(Position(2, 480), (Branch(1, 90),), "7")


@dataclass
class Server:
    """Fakes what the reader observes: a data directory, a postmaster process, and the server's replies."""

    data_dir: Path
    answer: PostgresFacts | Exception = FACTS
    oldest_s: float | None = None
    offline: OfflineStatus = OFFLINE
    offline_asked: int = 0
    newest_timeline: int = 0
    is_ours: bool | None = True
    settings: dict[str, int] = field(default_factory=lambda: {"max_connections": 100, "max_wal_senders": 10})
    found: str = ""
    ends_first: bool = False
    process: subprocess.Popen[bytes] | None = None
    clock: StillClock = field(default_factory=StillClock)
    reader: PostgresReader = field(init=False)

    def __post_init__(self) -> None:
        upstreams = {name: Upstream(name, "127.0.0.1", 5433 if name == "pg2" else 1) for name in ("pg2", "pg3", "pg4")}
        self.reader = PostgresReader(instance(node="pg1", data_dir=self.data_dir), upstreams, lambda _: self.found, self.clock)
        for name in ("_connect", "_minimum_settings", "_read_files"):
            setattr(self.reader, name, getattr(self, name))
        self.reader._oldest_process_age_s = lambda: self.oldest_s
        self.reader._history = lambda t: (Branch(t - 1, 90),)

    async def _connect(self) -> Connection:
        if self.ends_first:
            self.ends_first = False
            raise ProbeFailed(Reason.CLOSED, "it was idle for too long")
        if isinstance(self.answer, ProbeFailed):
            raise self.answer
        if isinstance(self.answer, TimeoutError):
            await asyncio.Event().wait()
        return cast("Connection", self)

    async def _minimum_settings(self) -> dict[str, int]:
        return {"max_connections": 100, "max_wal_senders": 10}

    async def _read_files(self) -> OfflineStatus:
        self.offline_asked += 1
        return self.offline

    def run(self) -> int:
        """Start a process in the data directory, record it in postmaster.pid, and return its PID."""
        self.stop()
        self.process = subprocess.Popen(["/bin/sleep", "60"], cwd=self.data_dir)
        (self.data_dir / "postmaster.pid").write_text(f"{self.process.pid}\n{self.data_dir}\n")
        return self.process.pid

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    (tmp_path / "PG_VERSION").write_text("16\n")
    one = Server(tmp_path)

    async def read_facts(connection: Any, _timeout_s: float) -> PostgresFacts:
        assert isinstance(connection.answer, PostgresFacts)
        return connection.answer

    async def read_numbers(connection: Any, names: tuple[str, ...], _timeout_s: float) -> dict[str, int]:
        return {name: connection.settings[name] for name in names}

    monkeypatch.setattr(postgres_reader, "read_facts", read_facts)
    monkeypatch.setattr(postgres_reader, "read_integer_settings", read_numbers)
    monkeypatch.setattr(postgres_reader, "reachable_timeline", lambda _, timeline, _lsn: max(timeline, one.newest_timeline))
    monkeypatch.setattr(postgres_reader, "was_started_with", lambda *_: one.is_ours)
    yield one
    one.stop()


# ---------------------------------------------------------------------------------------------------- finding the postmaster


async def test_the_postmaster_is_who_the_lock_file_names_and_stands_there(server: Server, tmp_path: Path) -> None:
    assert server.reader.main_pid() is None
    pid = server.run()
    assert server.reader.main_pid() == pid
    (tmp_path / "postmaster.pid").write_text(f"{os.getpid()}\n")
    assert server.reader.main_pid() is None, "a process in another directory has reused the PID"


@pytest.mark.parametrize("content", ["", "\n", "none\n", "-7\n", "999999999\n", "\udcff"])
async def test_a_lock_file_that_names_nobody(server: Server, tmp_path: Path, content: str) -> None:
    (tmp_path / "postmaster.pid").write_text(content, errors="surrogateescape")
    assert server.reader.main_pid() is None


def test_a_dead_postmaster_that_nobody_has_reaped_is_none(server: Server) -> None:
    server.run()
    assert server.process is not None
    server.process.kill()
    os.waitid(os.P_PID, server.process.pid, os.WEXITED | os.WNOWAIT)
    assert server.reader.main_pid() is None


# ---------------------------------------------------------------------------------------------------- stopped


async def test_a_stopped_server_is_read_from_its_files_once(server: Server, tmp_path: Path) -> None:
    for _ in range(2):
        seen = await server.reader.read(1.0)
        assert (seen.state, seen.position, seen.history, seen.system_identifier) == (ServiceState.DOWN, *vars_of(OFFLINE))
        assert (seen.sealed, seen.initialised) == (False, True)
    assert server.offline_asked == 1
    (tmp_path / "standby.signal").touch()
    assert (await server.reader.read(1.0)).sealed
    server.run()
    await server.reader.read(1.0)
    server.stop()
    await server.reader.read(1.0)
    assert server.offline_asked == 2, "the server ran in between"


async def test_data_that_a_rewind_left_half_done_is_none(server: Server) -> None:
    """Regression test: after an agent died at the end of a rewind, its member stayed down, because nothing triggered a new base backup."""
    server.offline = OfflineStatus(None, (), None, initialised=False)
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.initialised, seen.position) == (ServiceState.DOWN, False, None)


def vars_of(offline: OfflineStatus) -> tuple[object, ...]:
    return offline.position, offline.history, offline.system_identifier


async def test_files_that_could_not_be_read_are_asked_again(server: Server) -> None:
    server.offline = OfflineStatus(None, (), None)
    assert (await server.reader.read(1.0)).position is None
    server.offline = OFFLINE
    assert (await server.reader.read(1.0)).position == OFFLINE.position


async def test_an_empty_folder_holds_no_data(server: Server, tmp_path: Path) -> None:
    (tmp_path / "PG_VERSION").unlink()
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.initialised, seen.sentence) == (ServiceState.DOWN, False, "the data directory is not initialised")
    assert server.offline_asked == 0


@pytest.mark.parametrize(("oldest_s", "state"), [(0.2, ServiceState.STARTING), (1.0, ServiceState.CRASHED), (60.0, ServiceState.CRASHED)])
async def test_processes_without_a_postmaster_are_remains_unless_they_are_young(
    server: Server, oldest_s: float, state: ServiceState
) -> None:
    server.oldest_s = oldest_s
    assert (await server.reader.read(1.0)).state is state
    assert server.offline_asked == 0


# ---------------------------------------------------------------------------------------------------- missing permissions


@contextmanager
def as_nobody() -> Iterator[None]:
    """Switch temporarily to the user `nobody` if running as root, because root bypasses file permissions."""
    if os.geteuid() != 0:
        yield
        return
    os.seteuid(pwd.getpwnam("nobody").pw_uid)
    try:
        yield
    finally:
        os.seteuid(0)


async def test_a_folder_that_may_not_be_read_is_unknown(tmp_path: Path) -> None:
    inner = tmp_path / "closed"
    inner.mkdir()
    (inner / "data").mkdir()
    inner.chmod(0)
    one = Server(inner / "data")
    with as_nobody():
        seen = await one.reader.read(1.0)
        assert one.reader.main_pid() is None
    inner.chmod(0o700)
    assert (seen.state, "no permission" in seen.sentence) == (ServiceState.UNKNOWN, True)


async def test_a_postmaster_that_may_not_be_looked_at_is_not_taken_for_none() -> None:
    """`down` counts as proof that the server accepts no writes, and there is no such proof here."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        (Path(folder) / "PG_VERSION").write_text("16\n")
        (Path(folder) / "postmaster.pid").write_text("1\n")
        one = Server(Path(folder), ProbeFailed(Reason.REFUSED, "it refuses"))
        with as_nobody():
            seen = await one.reader.read(1.0)
    assert seen.state not in (ServiceState.DOWN, ServiceState.STANDBY)


# ---------------------------------------------------------------------------------------------------- running


async def test_a_standby_is_what_it_says(server: Server, tmp_path: Path) -> None:
    server.run()
    (tmp_path / "standby.signal").touch()
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.position, seen.history) == (ServiceState.STANDBY, Position(2, 500), (Branch(1, 90),))
    assert (seen.upstream, seen.receiving, seen.sealed, seen.system_identifier) == ("pg2", True, True, "7")


async def test_a_full_disk_is_told_whether_it_runs_or_not(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_bavail=1, f_frsize=4096))
    full = f"the file system of {server.data_dir} is full (4.0 KiB free)"
    assert (await server.reader.read(1)).unhealthy_reason == full
    server.run()
    assert (await server.reader.read(1)).unhealthy_reason == full


@pytest.mark.parametrize(("newest", "timeline"), [(0, 2), (2, 2), (3, 3)])
async def test_a_standby_is_on_the_timeline_that_it_received_last(server: Server, newest: int, timeline: int) -> None:
    server.run()
    server.newest_timeline = newest
    assert (await server.reader.read(1.0)).position == Position(timeline, 500)
    server.answer = replace(FACTS, in_recovery=False, receiver=None)
    assert (await server.reader.read(1.0)).position == Position(2, 500), "a primary reports its own timeline"


@pytest.mark.parametrize(
    ("conninfo", "upstream"),
    [
        ("host=127.0.0.1 port=5433", "pg2"),
        ("host=127.0.0.1 port=9", "an unknown server"),
        ("host=10.0.0.1,10.0.0.2 port=5432,5433", "an unknown server"),
        ("host=127.0.0.1 port=none", "an unknown server"),
        ("no conninfo at all", "an unknown server"),
        ("host=127.0.0.1 port=5433 application_name=pg1", "an unknown server"),
        ("", None),
        (None, None),
    ],
)
async def test_whom_it_receives_from(server: Server, conninfo: str | None, upstream: str | None) -> None:
    server.run()
    server.answer = replace(FACTS, primary_conninfo=conninfo)
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.upstream) == (ServiceState.STANDBY, upstream)


@pytest.mark.parametrize("receiver", [None, replace(cast("ReceiverFacts", FACTS.receiver), status="waiting")])
async def test_a_receiver_that_does_not_stream_receives_nothing(server: Server, receiver: ReceiverFacts | None) -> None:
    server.run()
    server.answer = replace(FACTS, receiver=receiver)
    assert not (await server.reader.read(1.0)).receiving


def replica(name: str, state: str | None, sync: str | None, flushed: int | None = 7) -> ReplicaFacts:
    return ReplicaFacts(name, state, sync, 9, flushed, 5, 4, 0.1, 100, "12:00")


async def test_a_primary_shows_its_standbys_and_whom_commits_wait_for(server: Server) -> None:
    server.run()
    server.answer = replace(
        FACTS,
        in_recovery=False,
        receiver=None,
        replicas=(
            replica("quorate/pg2", "streaming", "sync"),
            replica("quorate/pg3", "catchup", "async", None),
            replica("quorate/PG4", "streaming", "quorum"),
            replica("pg4", "streaming", "async"),
            replica("walreceiver", "streaming", "async"),
        ),
        synchronous_standby_names='FIRST 1 ("quorate/pg2")',
    )
    seen = await server.reader.read(1.0)
    assert seen.state is ServiceState.PRIMARY
    assert [(r.name, r.streaming, r.flushed_lsn, r.is_sync) for r in seen.replicas] == [
        ("pg2", True, 7, True),
        ("pg3", False, 0, False),
        ("pg4", True, 7, True),
    ]
    assert {(r.sender_pid, r.reply_stamp, r.last_alive_at) for r in seen.replicas} == {(100, "12:00", None)}
    assert (seen.sync_names, seen.sync_effective_lsn) == (("pg2",), None)
    server.reader.effective_sync = (("pg2",), 77)
    assert (await server.reader.read(1.0)).sync_effective_lsn == 77
    server.reader.effective_sync = (("pg3",), 77)
    assert (await server.reader.read(1.0)).sync_effective_lsn is None
    assert seen.unknown_replicas == ("pg4 from this host", "walreceiver from this host"), "a copy of a member's data is not a member"


async def test_a_member_whose_agent_is_of_an_older_version_streams_as_its_node(server: Server) -> None:
    server.run()
    server.reader.streams = replace(server.reader.streams, reported_names={"pg2": "", "pg3": "quorate/pg3"})
    streams = (replica("pg2", "streaming", "sync"), replica("pg3", "streaming", "async"))
    server.answer = replace(FACTS, in_recovery=False, receiver=None, replicas=streams, synchronous_standby_names="pg2, pg3")
    seen = await server.reader.read(1.0)
    assert ([r.name for r in seen.replicas], seen.sync_names) == (["pg2"], ("pg2", "?pg3"))
    server.answer = replace(FACTS, primary_conninfo="host=127.0.0.1 port=5433 application_name=pg1")
    assert (await server.reader.read(1.0)).upstream == "pg2", "the older agent knows only the plain name"


# ---------------------------------------------------------------------------------------------------- health problems


async def test_a_standby_whose_settings_are_too_low_has_to_be_started_anew(server: Server) -> None:
    """Regression test: such a standby appeared healthy, but crashed when it was promoted."""
    server.run()
    server.answer = replace(FACTS, is_replay_paused=True)
    server.settings["max_connections"] = 50
    seen = await server.reader.read(1.0)
    assert seen.restart_reason == seen.unhealthy_reason == "max_connections is 50, lower than the primary's 100"
    server.settings["max_connections"] = 100
    server.run()
    seen = await server.reader.read(1.0)
    assert (seen.restart_reason, seen.unhealthy_reason) == ("", "WAL replay is paused. To resume it, run SELECT pg_wal_replay_resume()")


@pytest.mark.parametrize(("is_ours", "must"), [(True, False), (False, True), (None, False)])
async def test_a_standby_that_somebody_else_started_has_no_name_that_counts(server: Server, is_ours: bool | None, must: bool) -> None:
    server.run()
    server.is_ours = is_ours
    assert bool((await server.reader.read(1.0)).restart_reason) is must
    server.answer = replace(FACTS, in_recovery=False, receiver=None)
    assert not (await server.reader.read(1.0)).restart_reason, "a primary needs no restart"


async def test_what_somebody_should_look_at_lets_nobody_else_lead(server: Server) -> None:
    server.run()
    server.found = "it could not follow pg2"
    seen = await server.reader.read(1.0)
    assert (seen.warning, seen.unhealthy_reason) == ("it could not follow pg2", "")


async def test_a_connection_that_somebody_ended_says_nothing_of_the_server(server: Server) -> None:
    """idle_session_timeout or an operator may close the connection, so only the reply on a new connection counts."""
    server.run()
    server.ends_first = True
    assert (await server.reader.read(1.0)).state is ServiceState.STANDBY


# ---------------------------------------------------------------------------------------------------- unresponsive servers


@pytest.mark.parametrize(
    ("reason", "before", "after"),
    [
        (Reason.TIMEOUT, ServiceState.STARTING, ServiceState.HUNG),
        (Reason.FULL, ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (Reason.GARBAGE, ServiceState.STARTING, ServiceState.HUNG),
        (Reason.STARTING, ServiceState.STARTING, ServiceState.STARTING),
        (Reason.STOPPING, ServiceState.STARTING, ServiceState.STARTING),
        (Reason.REFUSED, ServiceState.STARTING, ServiceState.STARTING),
        (Reason.CLOSED, ServiceState.STARTING, ServiceState.STARTING),
        (Reason.LOGIN, ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (Reason.LOCAL, ServiceState.UNKNOWN, ServiceState.UNKNOWN),
        (Reason.TLS, ServiceState.UNKNOWN, ServiceState.UNKNOWN),
    ],
)
async def test_what_a_silence_means(server: Server, reason: Reason, before: ServiceState, after: ServiceState) -> None:
    """A server counts as hung only if this same postmaster responded before, and then stops responding without giving a reason."""
    server.run()
    server.answer = ProbeFailed(reason, "it says so")
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.sentence) == (before, "it says so")
    server.answer = FACTS
    await server.reader.read(1.0)
    server.answer = ProbeFailed(reason, "it says so")
    assert (await server.reader.read(1.0)).state is after
    server.run()
    assert (await server.reader.read(1.0)).state is before, "the new postmaster has not responded yet"


async def test_no_answer_in_time_is_told_with_the_time(server: Server) -> None:
    server.run()
    await server.reader.read(1.0)
    server.answer = TimeoutError()
    seen = await server.reader.read(0.02)
    assert (seen.state, seen.sentence) == (ServiceState.HUNG, "Postgres did not respond within 0.02 s")


WAITS = replace(FACTS, in_recovery=False, receiver=None, awaits_wal=True)


async def stalls(server: Server, *looks: tuple[float, PostgresFacts]) -> list[bool]:
    """For each pair, advance the clock by its seconds and poll with its facts. Return whether each poll found the server unhealthy."""
    seen = []
    for seconds, answer in looks:
        server.clock.instant = server.clock.instant.after(seconds)
        server.answer = answer
        seen.append(bool((await server.reader.read(1.0)).unhealthy_reason))
    return seen


async def test_a_primary_whose_wal_disk_hangs_had_better_not_lead(server: Server) -> None:
    """Regression test: clients waited indefinitely, and nothing detected it.

    The server does not count as hung, because without a failover candidate it should keep serving reads, and the disk may recover.
    """
    server.run()
    assert await stalls(server, (0, WAITS), (5, WAITS), (4.9, WAITS), (0.1, WAITS), (1, WAITS)) == [False, False, False, True, True]
    seen = await server.reader.read(1.0)
    assert (seen.state, seen.unhealthy_reason) == (
        ServiceState.PRIMARY,
        "WAL writes have been stalled for 10 s while sessions are waiting for them",
    )
    assert await stalls(server, (0, replace(WAITS, lsn=501)), (9, replace(WAITS, lsn=501))) == [False, False], "WAL advances again"


@pytest.mark.parametrize(
    "between",
    [replace(WAITS, awaits_wal=False), replace(WAITS, lsn=501), replace(FACTS, awaits_wal=True)],
    ids=["no session waits", "WAL advances", "was a standby"],
)
async def test_a_slow_or_idle_disk_does_not_hang(server: Server, between: PostgresFacts) -> None:
    server.run()
    assert not any(await stalls(server, (0, WAITS), (9, between), (9, WAITS), (9, WAITS)))


# ---------------------------------------------------------------------------------------------------- commits and positions


@pytest.mark.parametrize(
    ("setting", "names"),
    [
        ("", ()),
        ('FIRST 1 ("pg2")', ("pg2",)),
        ('FIRST 2 ("pg2", "pg-3")', ("pg2", "pg-3")),
        ("ANY 1 (a,b)", ("a", "b")),
        ("FIRST 1 ()", ()),
    ],
)
def test_the_names_that_commits_wait_for(setting: str, names: tuple[str, ...]) -> None:
    assert parse_sync_names(setting) == names


def test_the_setting_may_be_of_the_users_own_making() -> None:
    assert parse_sync_names("pg2") == ("pg2",)
    assert parse_sync_names('"pg2", pg3') == ("pg2", "pg3")
    assert parse_sync_names("*") == ("*",)


@pytest.mark.parametrize(
    ("in_recovery", "offline", "shown"),
    [
        (False, Position(2, 480), Position(2, 500)),
        (False, Position(2, 520), Position(2, 520)),
        (False, Position(3, 100), Position(3, 100)),
        (True, Position(2, 480), Position(2, 480)),
    ],
)
async def test_a_crashed_primary_has_at_least_what_it_was_seen_to_have(
    server: Server, in_recovery: bool, offline: Position, shown: Position
) -> None:
    """pg_control can be a whole checkpoint behind. A gap of 22 MB was measured, whereas a standby may lag by only 1 MB."""
    server.answer = replace(FACTS, in_recovery=in_recovery, timeline=2, lsn=500)
    server.run()
    await server.reader.read(1.0)
    server.stop()
    server.offline = OfflineStatus(offline, (), "7")
    assert (await server.reader.read(1.0)).position == shown


@pytest.mark.parametrize(("flushed_lsn", "cause"), [(500, "standby_replay"), (499, "standby_flush")])
async def test_commits_are_blocked_only_when_the_same_one_keeps_waiting(server: Server, flushed_lsn: int, cause: str) -> None:
    server.run()
    standby = ReplicaFacts("quorate/pg2", "streaming", "sync", 500, flushed_lsn, 400, 100, 0.1, 9, "")
    seen = []
    for commit in ("a", "b", "c", "c", "c", None):
        server.answer = replace(FACTS, in_recovery=False, replicas=(standby,), waiting_commit=commit)
        seen.append((await server.reader.read(1.0)).refusal_cause)
        server.clock.instant = server.clock.instant.after(2.0)
    assert seen == ["", "", "", "", cause, ""]


@pytest.mark.parametrize(("age", "cause"), [(2_144_483_646, ""), (2_144_483_647, "wraparound")])
async def test_writes_are_refused_from_the_age_at_which_postgres_stops_assigning_ids(server: Server, age: int, cause: str) -> None:
    server.run()
    server.answer = replace(FACTS, in_recovery=False)
    server.reader.refusals.transaction_age = age
    assert (await server.reader.read(1.0)).refusal_cause == cause
