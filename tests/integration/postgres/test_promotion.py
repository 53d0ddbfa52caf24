"""Tests of Promote and SetSyncNames with real servers: immediate seal, synchronous first commit, unused timeline number."""

import asyncio
import contextlib
import errno
import os
import signal
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import psycopg
import pytest

from actions.base import ActionError, ActionTimeout, ActionTooLate, Guard
from actions.postgres import files
from actions.postgres.files import create_placeholders, is_sealed, known_histories, newest_timeline, read_history
from actions.postgres.instance import parse_lsn
from actions.postgres.lifecycle import Start, Stop
from actions.postgres.process import processes_of
from actions.postgres.promotion import Promote, PromotionResult
from actions.postgres.replication import Follow, StopReceiving
from actions.postgres.sync_names import SetSyncNames
from tests.polling import eventually_async, holds_async
from tests.servers.freezing import freeze
from tests.servers.postgres import oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, shorten_deadline, standby_of

VERSIONS = oldest_and_newest()
STEPS = ["set_sync_names", "place_history", "promote", "seal"]


@dataclass
class Pair:
    """A primary and its streaming standby."""

    a: Member
    b: Member


@pytest.fixture(params=VERSIONS[-1:])
async def pair(request: pytest.FixtureRequest) -> AsyncIterator[Pair]:
    async with AsyncExitStack() as stack:
        yield await make_pair(stack, request.param)


@pytest.fixture
async def oldest_pair() -> AsyncIterator[Pair]:
    async with AsyncExitStack() as stack:
        yield await make_pair(stack, VERSIONS[0])


@pytest.fixture
async def lone_standby() -> AsyncIterator[Member]:
    """Provide a running, sealed standby without an upstream."""
    with new_server(VERSIONS[0]) as server:
        async with member(server, "n1") as node:
            await node.do(Start(node.instance, node.session))
            node.steps.clear()
            yield node


async def make_pair(stack: AsyncExitStack, version: str) -> Pair:
    primary = stack.enter_context(new_server(version))
    primary.start()
    standby = stack.enter_context(standby_of(primary, "b"))
    primary.wait_streaming(1)
    return Pair(await stack.enter_async_context(member(primary, "a")), await stack.enter_async_context(member(standby, "b")))


def promote(node: Member, *, names: tuple[str, ...] = (), **options: object) -> Promote:
    return Promote(node.instance, node.session, sync_names=names, **options)  # type: ignore[arg-type]


async def stop_receiving(node: Member) -> int:
    return (await node.do(StopReceiving(node.instance, node.session))).lsn


def is_writable(node: Member) -> bool:
    return node.server.psql("SELECT pg_is_in_recovery()") == "f"


# ------------------------------------------------------------------ promote


@pytest.mark.extended
async def test_promotion_runs_all_steps_and_starts_a_sealed_timeline(pair: Pair) -> None:
    pair.a.server.kill()
    position = await stop_receiving(pair.b)
    pair.b.steps.clear()
    timestamps: list[tuple[str, float]] = []

    async def record_step(step: str) -> None:
        timestamps.append((step, time.perf_counter()))

    action = promote(pair.b, names=("c",))
    promoted = await action.apply(Guard(permit=lambda: None, step=record_step))
    timestamps.append(("end", time.perf_counter()))
    assert await pair.b.is_done(action)
    assert promoted == PromotionResult(2, 1, promoted.switch_lsn, waited_from_start=True)
    assert promoted.switch_lsn >= position
    assert read_history(pair.b.server.data_dir, 2) == ((1, promoted.switch_lsn),)
    assert is_sealed(pair.b.server.data_dir)
    assert [step for step, _ in timestamps] == [*STEPS, "end"]
    assert timestamps[-1][1] - timestamps[0][1] < 3


@pytest.mark.extended
async def test_first_commit_after_promotion_waits_for_the_sync_standby(pair: Pair) -> None:
    """A connected client that writes as early as possible gets no acknowledgement without the synchronous standby."""
    pair.a.server.psql("CREATE TABLE t (i int)")
    written = parse_lsn(pair.a.server.psql("SELECT pg_current_wal_lsn()"))
    await eventually_async(lambda: parse_lsn(pair.b.server.psql("SELECT pg_last_wal_replay_lsn()")) >= written)
    await stop_receiving(pair.b)
    acknowledged = 0
    client = await psycopg.AsyncConnection.connect(pair.b.server.socket_dsn(), autocommit=True)

    async def insert_forever() -> None:
        nonlocal acknowledged
        while True:
            try:
                await client.execute("INSERT INTO t VALUES (1)")
            except psycopg.errors.ReadOnlySqlTransaction:
                continue
            acknowledged += 1

    inserting = asyncio.ensure_future(insert_forever())
    await pair.b.do(promote(pair.b, names=("nobody-here",)))
    waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    await eventually_async(lambda: pair.b.server.psql(waiting) == "1" or inserting.done())
    assert acknowledged == 0
    pair.b.server.kill()
    with contextlib.suppress(psycopg.Error):
        await inserting
    await client.close()


@pytest.mark.extended
async def test_server_is_sealed_as_soon_as_it_accepts_writes(pair: Pair) -> None:
    """Regression: the server was writable and unsealed for 5 to 10 ms when only the Promote action restored the seal."""
    await stop_receiving(pair.b)
    running = asyncio.ensure_future(promote(pair.b).apply(pair.b.guard))
    async with await psycopg.AsyncConnection.connect(pair.b.server.socket_dsn(), autocommit=True) as client:
        while True:
            row = await (await client.execute("SELECT pg_is_in_recovery()")).fetchone()
            if row == (False,):
                break
    await eventually_async(lambda: is_sealed(pair.b.server.data_dir), within_s=0.05)
    await running


@pytest.mark.extended
async def test_a_promotion_that_cannot_be_sealed_is_undone(lone_standby: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    def raise_disk_full(_: Path) -> None:
        raise OSError(errno.ENOSPC, "No space left on device", "standby.signal")

    monkeypatch.setattr(files, "seal", raise_disk_full)
    with pytest.raises(ActionError, match="No space left"):
        await promote(lone_standby).apply(lone_standby.guard)
    assert processes_of(lone_standby.server.data_dir) == ()


@pytest.mark.extended
async def test_repeated_promotion_seals_an_unsealed_primary(lone_standby: Member) -> None:
    """A kill -9 right after the promotion leaves the primary unsealed."""
    first = await lone_standby.do(promote(lone_standby))
    # A retry cannot know that all commits waited: some may have been acknowledged under different sync names.
    assert await lone_standby.do(promote(lone_standby)) == replace(first, waited_from_start=False)
    (lone_standby.server.data_dir / "standby.signal").unlink()
    assert not await lone_standby.is_done(promote(lone_standby))
    assert await lone_standby.do(promote(lone_standby)) == replace(first, waited_from_start=False)


@pytest.mark.extended
async def test_promotion_is_refused_without_a_valid_lease(lone_standby: Member) -> None:
    def permit() -> None:
        raise ActionTooLate("the lease is over")

    with pytest.raises(ActionTooLate):
        await promote(lone_standby).apply(Guard(permit=permit, step=lone_standby.guard.step))
    await holds_async(lambda: not is_writable(lone_standby), 0.5)


@pytest.mark.extended
async def test_lease_expiry_during_promotion_fences_the_server(lone_standby: Member) -> None:
    calls = 0

    def permit() -> None:
        nonlocal calls
        calls += 1
        if calls > 1:
            raise ActionTooLate("the lease is over")

    with pytest.raises(ActionTooLate):
        await promote(lone_standby).apply(Guard(permit=permit, step=lone_standby.guard.step))
    assert processes_of(lone_standby.server.data_dir) == ()


@pytest.mark.extended
async def test_promotion_fails_if_the_server_restarted_after_fences_were_armed(lone_standby: Member) -> None:
    async def restart(step: str) -> None:
        if step == "promote":
            lone_standby.server.stop("immediate")
            lone_standby.server.start()

    with pytest.raises(ActionError, match="has restarted"):
        await promote(lone_standby).apply(Guard(step=restart))
    assert not is_writable(lone_standby)
    await lone_standby.do(promote(lone_standby))


@pytest.mark.extended
async def test_stopped_server_is_not_promoted(lone_standby: Member) -> None:
    lone_standby.server.kill()
    with pytest.raises(ActionError, match="not running"):
        await promote(lone_standby).apply(lone_standby.guard)


@pytest.mark.extended
async def test_promotion_timeout_kills_the_server(oldest_pair: Pair) -> None:
    """Replay is stalled. If the promotion completed later, nothing would seal the server."""
    b = oldest_pair.b
    await stop_receiving(b)
    freeze(int(b.server.psql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")))
    action = promote(b)
    promoting = asyncio.create_task(action.apply(b.guard))
    await eventually_async(lambda: action._is_requested or promoting.done())
    shorten_deadline(action, 0.7)
    with pytest.raises(ActionTimeout, match="replay of the received WAL"):
        await promoting
    assert processes_of(b.server.data_dir) == ()


@pytest.mark.extended
async def test_promotion_does_not_time_out_while_replay_makes_progress() -> None:
    """If it were killed on timeout, the server would restart from its last checkpoint and time out again."""
    async with AsyncExitStack() as stack:
        settings = {"shared_buffers": "128MB", "max_wal_size": "4GB", "checkpoint_timeout": "30min"}
        a = stack.enter_context(new_server(VERSIONS[0], settings=settings))
        a.start()
        server = stack.enter_context(standby_of(a, "b", settings=settings))
        a.wait_streaming(1)
        b = await stack.enter_async_context(member(server, "b"))
        a.psql("CREATE TABLE t (i int, x text, y float)")
        a.psql("CREATE INDEX ON t (x)")
        server.psql("SELECT pg_wal_replay_pause()")
        await asyncio.to_thread(a.psql, "INSERT INTO t SELECT i, md5(i::text), random() FROM generate_series(1, 500000) i")
        written = parse_lsn(a.psql("SELECT pg_current_wal_lsn()"))
        await eventually_async(lambda: parse_lsn(server.psql("SELECT pg_last_wal_receive_lsn()")) >= written)
        a.kill()
        await stop_receiving(b)
        startup = int(server.psql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"))
        short_timeout = b.with_settings(promote_timeout_s=3.0)
        promoting = asyncio.create_task(short_timeout.timed(promote(short_timeout)))
        for _ in range(40):  # let replay advance in small steps
            os.kill(startup, signal.SIGSTOP)
            await asyncio.wait({promoting}, timeout=0.1)
            os.kill(startup, signal.SIGCONT)
            await asyncio.wait({promoting}, timeout=0.005)
        _, elapsed_ms = await promoting
        assert elapsed_ms > 3000, "there was too little to replay for this test"
        assert server.psql("SELECT count(*) FROM t") == "500000"


async def test_promotion_skips_used_timeline_numbers_and_standbys_follow(pair: Pair) -> None:
    with standby_of(pair.a.server, "c") as other:
        async with member(other, "c") as c:
            pair.a.server.wait_streaming(2)
            pair.a.server.kill()
            await stop_receiving(pair.b)
            promoted = await pair.b.do(promote(pair.b, highest_timeline=4))
            assert (promoted.timeline, promoted.parent_timeline) == (5, 1)
            await c.do(Follow(c.instance, c.session, pair.b.upstream))
            pair.b.server.psql("CREATE TABLE t AS SELECT 1 AS i")
            await eventually_async(lambda: other.psql("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1")
            assert newest_timeline(other.data_dir) == 5
            for node in (pair.b, c):  # both must restart despite the skipped timeline numbers
                node.server.stop()
                node.server.start()
                assert node.server.psql("SELECT pg_is_in_recovery()") == "t"


@pytest.mark.extended
async def test_start_removes_placeholder_histories_of_an_aborted_promotion(lone_standby: Member) -> None:
    """With a placeholder history file, Postgres would wait forever for WAL of that timeline."""
    await asyncio.to_thread(create_placeholders, lone_standby.server.data_dir, 3)
    await lone_standby.do(Stop(lone_standby.instance, lone_standby.session))
    assert known_histories(lone_standby.server.data_dir) == (2, 3)
    await lone_standby.do(Start(lone_standby.instance, lone_standby.session))
    assert known_histories(lone_standby.server.data_dir) == ()


# ------------------------------------------------------------------ sync names


@pytest.mark.extended
async def test_sync_names_are_in_effect_when_the_action_returns(pair: Pair) -> None:
    a = pair.a
    effective_lsn, _ = await a.timed(SetSyncNames(a.instance, a.session, ("b",)))
    assert a.server.psql("SELECT sync_state FROM pg_stat_replication WHERE application_name = 'b'") == "sync"
    assert effective_lsn <= parse_lsn(a.server.psql("SELECT pg_current_wal_lsn()"))
    a.server.psql("CREATE TABLE t (i int)")
    pair.b.server.kill()
    client = await psycopg.AsyncConnection.connect(a.server.socket_dsn(), autocommit=True)
    commit = asyncio.ensure_future(client.execute("INSERT INTO t VALUES (1)"))
    waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    await eventually_async(lambda: a.server.psql(waiting) == "1" or commit.done())
    assert not commit.done()
    await a.do(SetSyncNames(a.instance, a.session, ()))
    await asyncio.wait_for(commit, 60)
    await client.close()


@pytest.mark.extended
async def test_every_commit_after_the_effective_lsn_waits_for_the_new_sync_standby(pair: Pair) -> None:
    """Every commit acknowledged without the new standby is below effective_lsn, so the standby has all commits above it."""
    a = pair.a
    a.server.psql("CREATE TABLE t (i int)")
    acknowledged: list[int] = []
    stop = asyncio.Event()

    async def write() -> None:
        """Record the WAL position before each acknowledged commit."""
        async with await psycopg.AsyncConnection.connect(a.server.socket_dsn(), autocommit=True) as client:
            while not stop.is_set():
                row = await (await client.execute("SELECT pg_current_wal_insert_lsn()")).fetchone()
                await client.execute("INSERT INTO t VALUES (1)")
                acknowledged.append(parse_lsn(str(row[0] if row else "0/0")))

    pair.b.server.signal_all(signal.SIGSTOP)
    writing = asyncio.ensure_future(write())
    await eventually_async(lambda: len(acknowledged) > 5)
    effective_lsn = await SetSyncNames(a.instance, a.session, ("b",)).apply(a.guard)
    await holds_async(lambda: True, 0.3)
    assert [lsn for lsn in acknowledged if lsn >= effective_lsn] == []
    stop.set()
    pair.b.server.signal_all(signal.SIGCONT)
    await asyncio.wait_for(writing, 60)


@pytest.mark.extended
async def test_commit_blocked_during_a_sync_names_change_resumes_at_once(pair: Pair) -> None:
    """WAL senders release commits when their standby replies. That is rare on an idle server, so the action must cause a reply."""
    a = pair.a
    for server, setting in ((a.server, "wal_sender_timeout = 0"), (pair.b.server, "wal_receiver_status_interval = 0")):
        server.psql(f"ALTER SYSTEM SET {setting}")
        server.psql("SELECT pg_reload_conf()")
    a.server.psql("CREATE TABLE t (i int)")
    stop = asyncio.Event()

    async def write() -> None:
        async with await psycopg.AsyncConnection.connect(a.server.socket_dsn(), autocommit=True) as client:
            while not stop.is_set():
                await client.execute("INSERT INTO t VALUES (1)")

    writing = asyncio.ensure_future(write())
    for names in (("b",), (), ("b",)):
        await SetSyncNames(a.instance, a.session, names).apply(a.guard)
    stop.set()
    await asyncio.wait_for(writing, 60)


@pytest.mark.extended
async def test_spread_checkpoint_does_not_block_a_sync_names_change(pair: Pair) -> None:
    """After a promotion Postgres spreads a checkpoint over minutes. The checkpointer reloads settings between two pages."""
    b = pair.b
    pair.a.server.psql("CREATE TABLE t AS SELECT generate_series(1, 20000) AS i")
    written = parse_lsn(pair.a.server.psql("SELECT pg_current_wal_lsn()"))
    await eventually_async(lambda: parse_lsn(b.server.psql("SELECT pg_last_wal_replay_lsn()")) >= written)
    pair.a.server.kill()
    await b.do(promote(b))
    busy = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'checkpointer' AND wait_event = 'CheckpointWriteDelay'"
    await eventually_async(lambda: b.server.psql(busy) == "1")
    for names in (("c",), ("d",), ()):
        await b.do(SetSyncNames(b.instance, b.session, names))
    assert b.server.psql(busy) == "1", "the checkpoint ended too early for this test"


@pytest.mark.extended
async def test_sync_names_change_waits_for_every_wal_sender_to_reload(pair: Pair) -> None:
    """A stale sender would release commits by the old, shorter list, although its standby has the same position in both."""
    a = pair.a
    await a.do(SetSyncNames(a.instance, a.session, ("b",)))
    sender = int(a.server.psql("SELECT pid FROM pg_stat_replication WHERE application_name = 'b'"))
    os.kill(sender, signal.SIGSTOP)
    short_timeout = SetSyncNames(a.instance, a.session, ("b", "c"))
    short_timeout.timeout_s = 0.7
    try:
        with pytest.raises(ActionTimeout):
            await short_timeout.apply(a.guard)
    finally:
        os.kill(sender, signal.SIGCONT)
    assert a.server.psql("SHOW synchronous_standby_names") == 'FIRST 2 ("b", "c")', "no temporary name may remain in the list"
    await a.do(SetSyncNames(a.instance, a.session, ("b", "c")))


@pytest.mark.extended
async def test_sync_names_are_quoted_and_may_be_empty(oldest_pair: Pair) -> None:
    a = oldest_pair.a
    await a.do(SetSyncNames(a.instance, a.session, ('we"ird', "b")))
    assert a.server.psql("SHOW synchronous_standby_names") == 'FIRST 2 ("we""ird", "b")'
    await a.do(SetSyncNames(a.instance, a.session, ()))
    assert a.server.psql("SHOW synchronous_standby_names") == ""


@pytest.mark.extended
async def test_setting_sync_names_fails_on_a_standby(oldest_pair: Pair) -> None:
    with pytest.raises(ActionError, match="on a standby"):
        await SetSyncNames(oldest_pair.b.instance, oldest_pair.b.session, ("a",)).apply(oldest_pair.b.guard)


@pytest.mark.extended
async def test_overridden_synchronous_standby_names_is_reported(oldest_pair: Pair) -> None:
    a = oldest_pair.a
    a.server.stop()
    config = a.server.config_file
    a.server.run(
        "pg_ctl",
        "start",
        "-w",
        "-s",
        "-D",
        str(a.server.data_dir),
        "-l",
        str(a.server.log_file),
        "-o",
        f"-c config_file={config} -c synchronous_standby_names=x",
    )
    with pytest.raises(ActionError, match="synchronous_standby_names: it is overridden"):
        await SetSyncNames(a.instance, a.session, ("b",)).apply(a.guard)
