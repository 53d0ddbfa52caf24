"""Tests of Start, Stop, Fence and Seal with real servers: after any crash, only a promotion makes a server writable."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from actions import instance_action
from actions.base import ActionError, ActionTimeout
from actions.postgres.action import PostgresAction
from actions.postgres.files import is_sealed
from actions.postgres.instance import Upstream
from actions.postgres.keep import discard_saved_files, save_own_files
from actions.postgres.lifecycle import Fence, Seal, Start, Stop
from actions.postgres.offline import ControlState, read_offline
from actions.postgres.process import current_postmaster, processes_of
from actions.postgres.promotion import Promote
from actions.postgres.replication import Follow, StopReceiving
from tests.polling import PATIENCE_S, eventually_async
from tests.servers.postgres import OS_USER, PostgresServer, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of

VERSIONS = oldest_and_newest()


@pytest.fixture(params=VERSIONS[-1:])
def server(request: pytest.FixtureRequest) -> Iterator[PostgresServer]:
    """Provide an initialised cluster that is not started."""
    with new_server(request.param) as made:
        yield made


@pytest.fixture
async def node(server: PostgresServer) -> AsyncIterator[Member]:
    async with member(server, "n1") as one:
        yield one


@pytest.fixture
async def one() -> AsyncIterator[Member]:
    """Provide a member on the oldest Postgres version that is not started."""
    with new_server(VERSIONS[0]) as made:
        async with member(made, "n1") as each:
            yield each


def in_recovery(server: PostgresServer) -> bool:
    return server.psql("SELECT pg_is_in_recovery()") == "t"


async def promoted(node: Member) -> None:
    await node.do(Start(node.instance, node.session))
    await node.do(Promote(node.instance, node.session))


# ------------------------------------------------------------------ start


async def test_a_start_is_read_only_and_keeps_foreign_settings(node: Member) -> None:
    auto = node.server.data_dir / "postgresql.auto.conf"
    auto.write_text(
        "# a comment\nwork_mem = '5MB'\nprimary_conninfo = 'host=old'\nsynchronous_standby_names = 'n2'\nPrimary_ConnInfo = 'host=older'\n"
    )
    postmaster = await node.do(Start(node.instance, node.session))
    assert in_recovery(node.server)
    assert is_sealed(node.server.data_dir)
    assert node.server.psql("SHOW work_mem") == "5MB"
    assert node.server.psql("SHOW primary_conninfo") == ""
    assert node.server.psql("SHOW synchronous_standby_names") == "n2"
    assert "# a comment" in auto.read_text()
    assert postmaster == current_postmaster(node.server.data_dir)
    assert (node.server.data_dir / "standby.signal").stat().st_uid == node.server.data_dir.stat().st_uid


@asynccontextmanager
async def aimed(version: str) -> AsyncIterator[tuple[Member, Upstream]]:
    """Yield a stopped standby with a leftover point-in-time recovery target, and its upstream, which has a later row."""
    with new_server(version) as primary:
        primary.start()
        primary.psql("CREATE TABLE t AS SELECT 1 AS i")
        with standby_of(primary, "n2") as standby:
            standby.stop()
            with (standby.data_dir / "postgresql.auto.conf").open("a") as auto:
                auto.write("recovery_target_name = 'then'\nrecovery_target_timeline = 'current'\n")
            primary.psql("SELECT pg_create_restore_point('then')")
            primary.psql("INSERT INTO t VALUES (2)")
            async with member(standby, "n2") as two:
                yield two, Upstream("n1", primary.host, primary.port)


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_a_start_takes_no_recovery_target_that_was_left_behind(version: str) -> None:
    async with aimed(version) as (two, upstream):
        await two.do(Start(two.instance, two.session, upstream=upstream))
        await eventually_async(lambda: two.server.psql("SELECT count(*) FROM t") == "2")


async def test_a_standby_that_somebody_started_with_a_recovery_target_is_stopped() -> None:
    async with aimed(VERSIONS[0]) as (two, upstream):
        changes: list[PostgresAction[Any]] = [
            StopReceiving(two.instance, two.session),
            Follow(two.instance, two.session, upstream),
            Promote(two.instance, two.session),
        ]
        for change in changes:
            two.server.start()
            with pytest.raises(ActionError, match="started with recovery_target_name"):
                await change.apply(two.guard)
            await eventually_async(lambda: not processes_of(two.server.data_dir))


async def test_a_start_outlives_its_starter(one: Member) -> None:
    postmaster = await one.do(Start(one.instance, one.session))
    assert os.getsid(postmaster.pid) != os.getsid(0)
    assert os.getpgid(postmaster.pid) != os.getpgid(0)


async def test_a_second_start_changes_nothing(one: Member) -> None:
    first = await one.do(Start(one.instance, one.session))
    assert await one.do(Start(one.instance, one.session)) == first
    assert one.steps == ["start"]


async def test_a_running_primary_is_not_called_started(one: Member) -> None:
    await promoted(one)
    with pytest.raises(ActionError, match="accepts writes"):
        await Start(one.instance, one.session).apply(one.guard)


async def test_a_start_after_sigkill(node: Member) -> None:
    await promoted(node)
    node.server.psql("CREATE TABLE t AS SELECT 1 AS i")
    node.server.kill()
    assert (node.server.data_dir / "postmaster.pid").exists()
    await node.do(Start(node.instance, node.session))
    assert in_recovery(node.server)
    assert node.server.psql("SELECT i FROM t") == "1"


async def test_a_lock_file_that_names_a_stranger_does_not_block(one: Member) -> None:
    await promoted(one)
    one.server.kill()
    lock = one.server.data_dir / "postmaster.pid"
    account = {} if OS_USER is None else {"user": OS_USER}
    stranger = subprocess.Popen(["/bin/sleep", "60"], cwd="/", **account)  # noqa: ASYNC220
    try:
        lock.write_text(f"{stranger.pid}\n" + lock.read_text().split("\n", 1)[1])
        await one.do(Start(one.instance, one.session))
        assert stranger.poll() is None
    finally:
        stranger.kill()
        stranger.wait()


async def test_a_failed_start_says_the_servers_own_words(one: Member) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", one.server.port))
        taken.listen()
        with pytest.raises(ActionError, match=r"failed to start: .*could not create any TCP/IP sockets"):
            await Start(one.instance, one.session).apply(one.guard)


async def test_half_a_cluster_is_not_started(one: Member) -> None:
    save_own_files(one.server.data_dir)
    with pytest.raises(ActionError, match="needs a new base backup"):
        await Start(one.instance, one.session).apply(one.guard)
    assert (await read_offline(one.instance)).state is ControlState.ABSENT
    discard_saved_files(one.server.data_dir)
    (one.server.data_dir / "global" / "pg_control").unlink()
    with pytest.raises(ActionError, match="not contain a complete database cluster"):
        await Start(one.instance, one.session).apply(one.guard)


async def test_a_link_in_place_of_a_file_is_not_followed(one: Member, tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.write_text("untouched")
    auto = one.server.data_dir / "postgresql.auto.conf"
    auto.unlink()
    auto.symlink_to(victim)
    with pytest.raises(ActionError):
        await Start(one.instance, one.session).apply(one.guard)
    assert victim.read_text() == "untouched"


# ------------------------------------------------------------------ seal


async def test_a_sealed_primary_started_by_hand_takes_no_writes(node: Member) -> None:
    await promoted(node)
    node.server.kill()
    node.server.start()
    with pytest.raises(RuntimeError, match="read-only transaction"):
        node.server.psql("CREATE TABLE t (i int)")
    assert in_recovery(node.server)


async def test_a_sealed_primary_whose_backend_is_killed_comes_back_read_only(node: Member) -> None:
    await promoted(node)
    backend = (await node.session.connection(2)).info.backend_pid
    os.kill(backend, signal.SIGKILL)

    def answers_again() -> bool:
        try:
            return in_recovery(node.server)
        except RuntimeError:
            return False

    await eventually_async(answers_again)


async def test_seal(one: Member) -> None:
    one.server.start()
    assert not is_sealed(one.server.data_dir)
    await one.do(Seal(one.instance, one.session))
    one.server.stop()
    one.server.start()
    assert in_recovery(one.server)


# ------------------------------------------------------------------ stop and fence


async def test_a_clean_stop_names_the_position_that_a_standby_has_replayed(node: Member) -> None:
    node.server.start()
    with standby_of(node.server, "n2") as standby:
        node.server.wait_streaming(1)
        stopped = await node.do(Stop(node.instance, node.session))
        replayed = int(standby.psql("SELECT pg_last_wal_replay_lsn() - '0/0'::pg_lsn"))
    assert stopped.clean
    assert stopped.state is ControlState.SHUT_DOWN
    assert stopped.timeline == 1
    assert stopped.at_least_lsn == replayed > stopped.checkpoint_lsn


async def test_a_stop_that_hangs_is_ended_by_force(one: Member) -> None:
    await promoted(one)
    hasty = one.with_settings(stop_timeout_s=0.3)
    one.server.signal_postmaster(signal.SIGSTOP)
    stopped = await hasty.do(Stop(hasty.instance, hasty.session))
    assert not stopped.clean
    assert processes_of(one.server.data_dir) == ()


async def test_a_stop_of_what_is_down_reads_where_it_ended(one: Member) -> None:
    stopped = await one.do(Stop(one.instance, one.session))
    assert stopped.clean


async def test_a_fence_leaves_nothing_even_of_a_frozen_server(node: Member) -> None:
    await promoted(node)
    node.server.signal_all(signal.SIGSTOP)
    await node.do(Fence(node.instance, node.session, budget_s=0.5))


async def test_a_fence_that_leaves_something_says_so(one: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    await promoted(one)
    monkeypatch.setattr(instance_action, "kill_tree", lambda *_: None)
    with pytest.raises(ActionError, match="after SIGKILL"):
        await Fence(one.instance, one.session, budget_s=0.1).apply(one.guard)


# ------------------------------------------------------------------ session


async def test_a_frozen_server_does_not_hold_a_question_beyond_its_deadline(one: Member) -> None:
    await promoted(one)
    await one.session.rows("SELECT 1")
    one.server.signal_all(signal.SIGSTOP)
    began = time.perf_counter()
    with pytest.raises(ActionTimeout):
        await one.session.rows("SELECT 1", timeout_s=0.2)
    with pytest.raises(ActionTimeout):
        await one.session.rows("SELECT 1", timeout_s=0.2)
    assert time.perf_counter() - began < PATIENCE_S
    one.server.signal_all(signal.SIGCONT)
    assert (await one.session.rows("SELECT 1"))[0][0] == 1


async def test_a_session_survives_a_restart_of_its_server(one: Member) -> None:
    await one.do(Start(one.instance, one.session))
    await one.session.rows("SELECT 1")
    one.server.stop("immediate")
    one.server.start()
    assert (await one.session.rows("SELECT 1"))[0][0] == 1


async def test_nobody_there_is_one_clear_sentence(one: Member) -> None:
    with pytest.raises(ActionError, match=r"cannot connect to .*No such file"):
        await one.session.rows("SELECT 1")
