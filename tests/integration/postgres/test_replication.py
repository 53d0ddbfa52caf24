"""Tests of StopReceiving and Follow with real servers: a final position never advances, and a following standby streams."""

import asyncio
import os
import signal
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from actions.base import ActionAbandoned, ActionError, ActionTimeout, CancellableWait
from actions.postgres import files
from actions.postgres.files import read_history
from actions.postgres.instance import Upstream, parse_lsn, slot_name
from actions.postgres.process import current_postmaster
from actions.postgres.promotion import Promote
from actions.postgres.replication import Follow, StopReceiving
from agent.toolkit.text import format_lsn
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.freezing import freeze
from tests.servers.misbehaving import hung
from tests.servers.postgres import PostgresServer, chown_to_os_user, free_port, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, shorten_deadline, standby_of

VERSIONS = oldest_and_newest()
SLOW_RETRY = {"wal_retrieve_retry_interval": "5min"}
"""A long retry interval, so that fast reconnects in these tests cannot come from a test setting."""


@dataclass
class Group:
    """A primary and two streaming standbys."""

    a: Member
    b: Member
    c: Member


@pytest.fixture(params=VERSIONS[-1:])
async def group(request: pytest.FixtureRequest) -> AsyncIterator[Group]:
    async with AsyncExitStack() as stack:
        yield await make_group(stack, request.param)


@pytest.fixture
async def oldest_group() -> AsyncIterator[Group]:
    """Provide a group on the oldest Postgres version only."""
    async with AsyncExitStack() as stack:
        yield await make_group(stack, VERSIONS[0])


async def make_group(stack: AsyncExitStack, version: str) -> Group:
    primary = stack.enter_context(new_server(version, settings=SLOW_RETRY))
    primary.start()
    standbys = [stack.enter_context(standby_of(primary, node, settings=SLOW_RETRY)) for node in ("b", "c")]
    primary.wait_streaming(2)
    primary.psql("CREATE TABLE t AS SELECT generate_series(1, 100) AS i")
    members = [
        await stack.enter_async_context(member(server, node)) for server, node in zip((primary, *standbys), ("a", "b", "c"), strict=True)
    ]
    for node in members[1:]:
        await eventually_async(lambda node=node: row_count(node) == 100)  # type: ignore[misc]
    return Group(*members)


def row_count(node: Member) -> int:
    return int(node.server.psql("SELECT count(*) FROM pg_class WHERE relname = 't'")) and int(node.server.psql("SELECT count(*) FROM t"))


def stop_receiving(node: Member) -> StopReceiving:
    return StopReceiving(node.instance, node.session)


def follow(node: Member, upstream: Member) -> Follow:
    return Follow(node.instance, node.session, upstream.upstream)


async def promote(node: Member) -> None:
    await node.do(Promote(node.instance, node.session))


# ------------------------------------------------------------------ stop receiving


@pytest.mark.extended
async def test_final_position_does_not_advance_after_stop_receiving(group: Group) -> None:
    await group.b.session.rows("SELECT 1")
    position = await group.b.do(stop_receiving(group.b))
    group.a.server.psql("INSERT INTO t SELECT generate_series(1, 1000)")
    group.c.server.psql("SELECT 1")
    await eventually_async(lambda: row_count(group.c) == 1100)
    assert row_count(group.b) == 100
    assert position.timeline == 1
    assert position == await group.b.do(stop_receiving(group.b))


@pytest.mark.extended
async def test_final_position_includes_wal_received_while_replay_is_paused(oldest_group: Group) -> None:
    b = oldest_group.b
    b.server.psql("SELECT pg_wal_replay_pause()")
    oldest_group.a.server.psql("INSERT INTO t SELECT generate_series(1, 1000)")
    written = parse_lsn(oldest_group.a.server.psql("SELECT pg_current_wal_lsn()"))
    await eventually_async(lambda: parse_lsn(b.server.psql("SELECT pg_last_wal_receive_lsn()")) >= written)
    position = await b.do(stop_receiving(b))
    assert position.lsn >= written
    b.server.psql("SELECT pg_wal_replay_resume()")
    await eventually_async(lambda: row_count(b) == 1100)


async def set_delay(node: Member, delay: str) -> None:
    node.server.psql(f"ALTER SYSTEM SET recovery_min_apply_delay = '{delay}'")
    node.server.psql("SELECT pg_reload_conf()")
    await eventually_async(lambda: node.server.psql("SHOW recovery_min_apply_delay") == delay)


@pytest.mark.extended
async def test_delayed_standby_stops_at_once_and_follows_after_its_delay(oldest_group: Group) -> None:
    """The WAL receiver for the new timeline starts only when replay reaches it, so Follow must not time out before that."""
    b = oldest_group.b.with_settings(follow_timeout_s=20.0)
    await set_delay(b, "1h")
    oldest_group.a.server.psql("INSERT INTO t SELECT generate_series(1, 10)")
    delayed = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'RecoveryApplyDelay'"
    await eventually_async(lambda: b.server.psql(delayed) == "1")
    await b.do(stop_receiving(b))
    assert row_count(b) == 100
    await eventually_async(lambda: row_count(oldest_group.c) == 110)
    await oldest_group.c.do(stop_receiving(oldest_group.c))
    await promote(oldest_group.c)
    following = asyncio.create_task(b.do(follow(b, oldest_group.c)))
    await asyncio.wait({following}, timeout=1.2 * b.instance.follow_timeout_s)
    assert not following.done(), following.exception()
    await set_delay(b, "0")
    await following
    assert row_count(b) == 110
    await b.session.disconnect()


@pytest.mark.extended
async def test_stop_receiving_also_stops_a_receiver_that_is_still_connecting(oldest_group: Group) -> None:
    """pg_stat_wal_receiver does not show such a receiver, so relying on that view would report a final position too early."""
    b = oldest_group.b
    async with hung() as port:
        b.server.psql(f"ALTER SYSTEM SET primary_conninfo = 'host=127.0.0.1 port={port}'")
        b.server.psql("SELECT pg_reload_conf()")
        connecting = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'walreceiver'"
        await eventually_async(lambda: b.server.psql(connecting) == "1")
        await eventually_async(lambda: b.server.psql("SELECT count(*) FROM pg_stat_wal_receiver") == "0")
        await b.do(stop_receiving(b))
        assert b.server.psql(connecting) == "0"


@pytest.mark.extended
async def test_waiting_for_an_unresponsive_leader_can_be_cancelled(oldest_group: Group) -> None:
    """A leader may fail right after its election. A standby that is connecting to it must be free at once, not after 10 s."""
    b = oldest_group.b
    before = files.read_role_settings(b.server.data_dir)
    async with hung() as port:
        guard = replace(b.guard, wait=CancellableWait())
        action = Follow(replace(b.instance, query_timeout_s=0.2), b.session, Upstream("a", "127.0.0.1", port))
        following = asyncio.create_task(action.apply(guard))
        await eventually_async(lambda: "did not respond" in action.timeout_reason())
        assert files.read_role_settings(b.server.data_dir) == before, "the upstream's history is still unknown"
        started_s = time.monotonic()
        guard.wait.cancel("a leads no more")
        with pytest.raises(ActionAbandoned, match="a leads no more"):
            await following
        await b.do(stop_receiving(b))
        assert time.monotonic() - started_s < b.instance.follow_timeout_s


@pytest.mark.extended
async def test_stop_receiving_fails_on_a_primary(oldest_group: Group) -> None:
    with pytest.raises(ActionError, match="is a primary"):
        await stop_receiving(oldest_group.a).apply(oldest_group.a.guard)


@pytest.mark.extended
async def test_promotion_does_not_branch_from_a_timeline_that_the_standby_never_reached(group: Group) -> None:
    """Postgres targets any timeline whose history file it has, even if it never reached it, and would record it as the parent."""
    b = group.b
    before = await b.do(stop_receiving(b))
    group.a.server.psql("INSERT INTO t SELECT generate_series(1, 1000)")
    later_lsn = group.a.server.psql("SELECT pg_current_wal_lsn()")
    history = files.history_path(b.server.data_dir, 2)
    history.write_text(f"1\t{later_lsn}\tno recovery target specified\n")
    chown_to_os_user(history)
    b.server.psql("SELECT pg_reload_conf()")
    await eventually_async(lambda: "new target timeline is 2" in b.server.log())
    old_postmaster = current_postmaster(b.server.data_dir)
    position = await b.do(stop_receiving(b))
    assert current_postmaster(b.server.data_dir) != old_postmaster
    assert position == before
    promoted = await b.do(Promote(b.instance, b.session, highest_timeline=2))
    assert (promoted.timeline, promoted.parent_timeline) == (3, 1)
    assert before.lsn <= promoted.switch_lsn < parse_lsn(later_lsn)
    assert read_history(b.server.data_dir, 3) == ((1, promoted.switch_lsn),)


# ------------------------------------------------------------------ follow


@pytest.mark.extended
async def test_standby_follows_a_newly_promoted_primary(group: Group) -> None:
    group.a.server.kill()
    await group.b.do(stop_receiving(group.b))
    await group.c.do(stop_receiving(group.c))
    await promote(group.b)
    await group.c.do(follow(group.c, group.b))
    group.b.server.psql("INSERT INTO t VALUES (0)")
    await eventually_async(lambda: row_count(group.c) == 101)
    assert await follow(group.c, group.b).is_done()
    assert await group.c.do(follow(group.c, group.b)) is None


@pytest.mark.extended
async def test_receiver_is_recognised_after_it_switches_timeline(group: Group) -> None:
    """After the switch it shows its conninfo with quotes. Regression: Follow did not recognise that and waited 10 s."""
    c = group.c.with_settings(sender_timeout_s=6.0)
    assert "'" in c.instance.primary_conninfo(group.b.upstream)
    group.a.server.kill()
    await group.b.do(stop_receiving(group.b))
    await c.do(stop_receiving(c))
    await promote(group.b)
    await c.do(follow(c, group.b))
    settled = "SELECT received_tli = 2 AND wait_event = 'WalReceiverMain' FROM pg_stat_wal_receiver JOIN pg_stat_activity USING (pid)"
    await eventually_async(lambda: c.server.psql(settled) == "t")
    assert await follow(c, group.b).is_done()
    await c.session.disconnect()


@pytest.mark.extended
async def test_receiver_that_is_busy_writing_counts_as_streaming(oldest_group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actions.postgres.replication.RECEIVER_POLLS", 10_000)  # on a busy machine a single write can take seconds
    await oldest_group.b.do(follow(oldest_group.b, oldest_group.a))
    ended = asyncio.Event()

    async def write_continuously() -> None:
        while not ended.is_set():
            await oldest_group.a.session.rows("INSERT INTO public.t SELECT generate_series(1, 200) RETURNING 1")

    writing = asyncio.create_task(write_continuously())
    try:
        for _ in range(300):
            assert await follow(oldest_group.b, oldest_group.a).is_done()
    finally:
        ended.set()
        await writing


@pytest.mark.extended
async def test_follow_succeeds_as_soon_as_the_upstream_starts(oldest_group: Group) -> None:
    a = oldest_group.a
    b = oldest_group.b
    await b.do(stop_receiving(b))
    a.server.stop()
    action = follow(b, a)
    following = asyncio.ensure_future(action.apply(b.guard))
    await eventually_async(lambda: bool(action.timeout_reason()))
    a.server.start()
    started_s = time.perf_counter()
    await following
    assert time.perf_counter() - started_s < WAIT_LIMIT_S


@pytest.mark.extended
async def test_follow_waits_for_a_receiver_with_the_new_settings(oldest_group: Group) -> None:
    """The old receiver keeps streaming from the same upstream until the startup process restarts it."""
    a = oldest_group.a
    b = oldest_group.b
    await b.do(follow(b, a))
    changed = b.with_settings(sender_timeout_s=7.0)
    startup = int(b.server.psql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"))
    freeze(startup)
    try:
        following = asyncio.ensure_future(changed.do(follow(changed, a)))
        await eventually_async(lambda: "wal_sender_timeout=7000" in b.server.psql("SHOW primary_conninfo"))
        done, _ = await asyncio.wait({following}, timeout=1.0)
        assert not done
    finally:
        os.kill(startup, signal.SIGCONT)
    await following
    assert "wal_sender_timeout=7000" in b.server.psql("SELECT conninfo FROM pg_stat_wal_receiver")
    await changed.session.disconnect()


@pytest.mark.extended
async def test_standby_creates_its_upstream_slot_and_drops_local_member_slots(oldest_group: Group) -> None:
    a = oldest_group.a
    b = oldest_group.b
    c = oldest_group.c
    slots = "SELECT coalesce(string_agg(slot_name, ' ' ORDER BY slot_name), '') FROM pg_replication_slots"
    b.server.psql("SELECT pg_create_physical_replication_slot('quorate_c', true)")
    b.server.psql("SELECT pg_create_physical_replication_slot('users_own', true)")
    await b.do(stop_receiving(b))
    await b.do(follow(b, a))
    await c.do(stop_receiving(c))
    await c.do(follow(c, a))
    assert a.server.psql(slots) == "quorate_b quorate_c"
    assert b.server.psql(slots) == "users_own"
    assert b.server.psql("SELECT slot_name FROM pg_stat_wal_receiver") == "quorate_b"


@pytest.mark.extended
async def test_standby_follows_without_a_slot_if_none_is_free(oldest_group: Group) -> None:
    a = oldest_group.a
    b = oldest_group.b
    for number in range(10):
        a.server.psql(f"SELECT pg_create_physical_replication_slot('other_{number}')")
    await b.do(stop_receiving(b))
    await b.do(follow(b, a))
    assert b.server.psql("SHOW primary_slot_name") == ""


@pytest.mark.extended
async def test_password_is_only_in_a_private_file_outside_the_data_directory(oldest_group: Group) -> None:
    b = oldest_group.b
    (b.server.data_dir / "postgresql.auto.conf").write_text("")
    await b.do(stop_receiving(b))
    await b.do(follow(b, oldest_group.a))
    assert (b.instance.passfile.stat().st_mode & 0o777) == 0o600
    files_with_password = [path.name for path in b.server.data_dir.rglob("*") if path.is_file() and b"replicator-pw" in path.read_bytes()]
    assert not files_with_password
    assert "replicator-pw" not in b.server.log()
    assert "replicator-pw" not in b.server.psql("SHOW primary_conninfo")


@pytest.mark.extended
async def test_follow_fails_at_once_for_a_standby_past_the_timeline_switch(oldest_group: Group) -> None:
    a = oldest_group.a
    b = oldest_group.b
    c = oldest_group.c
    await b.do(stop_receiving(b))
    a.server.psql("INSERT INTO t SELECT generate_series(1, 1000)")
    await eventually_async(lambda: row_count(c) == 1100)
    await promote(b)
    started_s = time.perf_counter()
    with pytest.raises(ActionError, match=r"b left timeline 1 at 0/\w+, but this standby continued to 0/\w+ and needs a rewind"):
        await follow(c, b).apply(c.guard)
    assert time.perf_counter() - started_s < WAIT_LIMIT_S
    assert "follow" not in c.steps


async def follow_briefly(standby: Member, upstream: Upstream) -> None:
    """Run Follow, and shorten its timeout to one second as soon as it reports an obstacle."""
    action = Follow(standby.instance, standby.session, upstream)
    following = asyncio.create_task(action.apply(standby.guard))
    await eventually_async(lambda: action.timeout_reason() or following.done())
    shorten_deadline(action, 1.0)
    await following


@pytest.mark.extended
async def test_refused_follow_times_out_even_if_no_wal_was_ever_received(oldest_group: Group) -> None:
    """Regression: every poll of the replay position counted as progress, so the cause of the failure was never reported."""
    b = oldest_group.b
    await b.do(stop_receiving(b))
    b.server.stop()
    b.server.start()
    unknown_login = type(b.instance.replication)("nobody_at_all", "x")
    reconfigured = b.with_settings(replication=unknown_login)
    with pytest.raises(ActionTimeout, match=r"cannot connect to .* as nobody_at_all"):
        await follow_briefly(reconfigured, oldest_group.a.upstream)


@pytest.mark.extended
async def test_standby_refuses_an_upstream_on_an_older_timeline(oldest_group: Group) -> None:
    a = oldest_group.a
    b = oldest_group.b
    c = oldest_group.c
    await b.do(stop_receiving(b))
    await promote(b)
    await c.do(stop_receiving(c))
    await c.do(follow(c, b))
    with pytest.raises(ActionError, match="a is on timeline 1, which is older than the local timeline 2"):
        await follow(c, a).apply(c.guard)


@pytest.mark.extended
async def test_standby_refuses_an_upstream_of_another_cluster(oldest_group: Group) -> None:
    with PostgresServer(bin_dir=oldest_group.a.server.bin_dir) as other_cluster:
        other_cluster.initdb()
        other_cluster.start()
        other = Upstream("x", other_cluster.host, other_cluster.port)
        with pytest.raises(ActionError, match="x belongs to a different cluster"):
            await Follow(oldest_group.b.instance, oldest_group.b.session, other).apply(oldest_group.b.guard)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("user", "message"),
    [("nobody_at_all", "cannot connect to .* as nobody_at_all"), ("replicator", "did not respond|Connection refused|refused")],
)
async def test_follow_timeout_reports_the_cause(oldest_group: Group, user: str, message: str) -> None:
    b = oldest_group.b
    login = type(b.instance.replication)(user, "x" if user != "replicator" else b.instance.replication.password)
    reconfigured = b.with_settings(replication=login)
    upstream = oldest_group.a.upstream if user != "replicator" else Upstream("a", "127.0.0.1", free_port())
    with pytest.raises(ActionTimeout, match=message):
        await follow_briefly(reconfigured, upstream)


@pytest.mark.extended
async def test_placeholder_history_does_not_hide_the_real_timeline_history(oldest_group: Group) -> None:
    a = oldest_group.a
    b = oldest_group.b
    c = oldest_group.c
    await c.do(stop_receiving(c))
    await asyncio.to_thread(files.create_placeholders, c.server.data_dir, 3)
    assert files.known_histories(c.server.data_dir) == (2, 3)
    await b.do(stop_receiving(b))
    await promote(b)
    await c.do(follow(c, b))  # returns as soon as WAL arrives, which may still be on timeline 1
    await eventually_async(lambda: files.newest_timeline(c.server.data_dir) == 2)
    assert files.known_histories(c.server.data_dir) == (2,)
    assert a.server.pid() is not None


def test_similar_node_names_get_distinct_slot_names() -> None:
    names = ["a-b", "a_b", "a--b", "a_-b", "x" * 63, "x" * 62 + "y", "x" * 62]
    slots = {slot_name(name) for name in names}
    assert len(slots) == len(names)
    assert all(len(slot) <= 63 and Path(slot).name == slot for slot in slots)
    assert format_lsn(parse_lsn("1A/BEEF")) == "1A/BEEF"
