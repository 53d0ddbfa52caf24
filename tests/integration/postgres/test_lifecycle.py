"""Tests of Start, Stop, Fence and Seal with real servers: after any crash, only a promotion makes a server writable."""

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
from actions.postgres.lifecycle import Fence, Seal, Start, Stop
from actions.postgres.offline import ControlState, read_offline
from actions.postgres.process import current_postmaster, processes_of
from actions.postgres.promotion import Promote
from actions.postgres.replication import Follow, StopReceiving
from actions.postgres.saved_files import discard_saved_files, save_own_files
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import OS_USER, PostgresServer, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of

VERSIONS = oldest_and_newest()


@pytest.fixture(params=VERSIONS[-1:])
def server(request: pytest.FixtureRequest) -> Iterator[PostgresServer]:
    """Provide an initialised cluster that is not started."""
    with new_server(request.param) as cluster:
        yield cluster


@pytest.fixture
async def node(server: PostgresServer) -> AsyncIterator[Member]:
    async with member(server, "n1") as new_member:
        yield new_member


@pytest.fixture
async def oldest() -> AsyncIterator[Member]:
    """Provide a member on the oldest Postgres version that is not started."""
    with new_server(VERSIONS[0]) as cluster:
        async with member(cluster, "n1") as node:
            yield node


def in_recovery(server: PostgresServer) -> bool:
    return server.psql("SELECT pg_is_in_recovery()") == "t"


async def start_and_promote(node: Member) -> None:
    await node.do(Start(node.instance, node.session))
    await node.do(Promote(node.instance, node.session))


# ------------------------------------------------------------------ start


async def test_start_is_read_only_and_keeps_unrelated_settings(node: Member) -> None:
    auto_conf = node.server.data_dir / "postgresql.auto.conf"
    auto_conf.write_text(
        "# a comment\nwork_mem = '5MB'\nprimary_conninfo = 'host=old'\nsynchronous_standby_names = 'n2'\nPrimary_ConnInfo = 'host=older'\n"
    )
    postmaster = await node.do(Start(node.instance, node.session))
    assert in_recovery(node.server)
    assert is_sealed(node.server.data_dir)
    assert node.server.psql("SHOW work_mem") == "5MB"
    assert node.server.psql("SHOW primary_conninfo") == ""
    assert node.server.psql("SHOW synchronous_standby_names") == "n2"
    assert "# a comment" in auto_conf.read_text()
    assert postmaster == current_postmaster(node.server.data_dir)
    assert (node.server.data_dir / "standby.signal").stat().st_uid == node.server.data_dir.stat().st_uid


@asynccontextmanager
async def standby_with_recovery_target(version: str) -> AsyncIterator[tuple[Member, Upstream]]:
    """Yield a stopped standby with a leftover recovery target, and its upstream. The upstream has a row written after that target."""
    with new_server(version) as primary:
        primary.start()
        primary.psql("CREATE TABLE t AS SELECT 1 AS i")
        with standby_of(primary, "n2") as standby:
            standby.stop()
            with (standby.data_dir / "postgresql.auto.conf").open("a") as auto_conf:
                auto_conf.write("recovery_target_name = 'then'\nrecovery_target_timeline = 'current'\n")
            primary.psql("SELECT pg_create_restore_point('then')")
            primary.psql("INSERT INTO t VALUES (2)")
            async with member(standby, "n2") as restored:
                yield restored, Upstream("n1", primary.host, primary.port)


@pytest.mark.extended
@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_start_ignores_a_leftover_recovery_target(version: str) -> None:
    async with standby_with_recovery_target(version) as (restored, upstream):
        await restored.do(Start(restored.instance, restored.session, upstream=upstream))
        await eventually_async(lambda: restored.server.psql("SELECT count(*) FROM t") == "2")


@pytest.mark.extended
async def test_standby_started_manually_with_a_recovery_target_is_stopped() -> None:
    async with standby_with_recovery_target(VERSIONS[0]) as (restored, upstream):
        changes: list[PostgresAction[Any]] = [
            StopReceiving(restored.instance, restored.session),
            Follow(restored.instance, restored.session, upstream),
            Promote(restored.instance, restored.session),
        ]
        for change in changes:
            restored.server.start()
            with pytest.raises(ActionError, match="started with recovery_target_name"):
                await change.apply(restored.guard)
            await eventually_async(lambda: not processes_of(restored.server.data_dir))


@pytest.mark.extended
async def test_server_starts_in_its_own_session_and_process_group(oldest: Member) -> None:
    postmaster = await oldest.do(Start(oldest.instance, oldest.session))
    assert os.getsid(postmaster.pid) != os.getsid(0)
    assert os.getpgid(postmaster.pid) != os.getpgid(0)


@pytest.mark.extended
async def test_second_start_changes_nothing(oldest: Member) -> None:
    first = await oldest.do(Start(oldest.instance, oldest.session))
    assert await oldest.do(Start(oldest.instance, oldest.session)) == first
    assert oldest.steps == ["start"]


@pytest.mark.extended
async def test_start_fails_on_a_running_primary(oldest: Member) -> None:
    await start_and_promote(oldest)
    with pytest.raises(ActionError, match="accepts writes"):
        await Start(oldest.instance, oldest.session).apply(oldest.guard)


@pytest.mark.extended
async def test_start_after_sigkill_is_read_only_and_keeps_the_data(node: Member) -> None:
    await start_and_promote(node)
    node.server.psql("CREATE TABLE t AS SELECT 1 AS i")
    node.server.kill()
    assert (node.server.data_dir / "postmaster.pid").exists()
    await node.do(Start(node.instance, node.session))
    assert in_recovery(node.server)
    assert node.server.psql("SELECT i FROM t") == "1"


@pytest.mark.extended
async def test_stale_pid_file_naming_another_process_does_not_block_start(oldest: Member) -> None:
    await start_and_promote(oldest)
    oldest.server.kill()
    lock = oldest.server.data_dir / "postmaster.pid"
    account = {} if OS_USER is None else {"user": OS_USER}
    other_process = subprocess.Popen(["/bin/sleep", "60"], cwd="/", **account)  # noqa: ASYNC220
    try:
        lock.write_text(f"{other_process.pid}\n" + lock.read_text().split("\n", 1)[1])
        await oldest.do(Start(oldest.instance, oldest.session))
        assert other_process.poll() is None
    finally:
        other_process.kill()
        other_process.wait()


@pytest.mark.extended
async def test_failed_start_reports_the_server_error(oldest: Member) -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", oldest.server.port))
        listener.listen()
        with pytest.raises(ActionError, match=r"failed to start: .*could not create any TCP/IP sockets"):
            await Start(oldest.instance, oldest.session).apply(oldest.guard)


async def test_incomplete_data_directory_is_not_started(oldest: Member) -> None:
    save_own_files(oldest.server.data_dir)
    with pytest.raises(ActionError, match="needs a new base backup"):
        await Start(oldest.instance, oldest.session).apply(oldest.guard)
    assert (await read_offline(oldest.instance)).state is ControlState.ABSENT
    discard_saved_files(oldest.server.data_dir)
    (oldest.server.data_dir / "global" / "pg_control").unlink()
    with pytest.raises(ActionError, match="not contain a complete database cluster"):
        await Start(oldest.instance, oldest.session).apply(oldest.guard)


async def test_start_does_not_follow_a_symlinked_configuration_file(oldest: Member, tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.write_text("untouched")
    auto_conf = oldest.server.data_dir / "postgresql.auto.conf"
    auto_conf.unlink()
    auto_conf.symlink_to(victim)
    with pytest.raises(ActionError):
        await Start(oldest.instance, oldest.session).apply(oldest.guard)
    assert victim.read_text() == "untouched"


# ------------------------------------------------------------------ seal


@pytest.mark.extended
async def test_sealed_primary_started_manually_is_read_only(node: Member) -> None:
    await start_and_promote(node)
    node.server.kill()
    node.server.start()
    with pytest.raises(RuntimeError, match="read-only transaction"):
        node.server.psql("CREATE TABLE t (i int)")
    assert in_recovery(node.server)


@pytest.mark.extended
async def test_sealed_primary_restarts_read_only_after_a_backend_crash(node: Member) -> None:
    await start_and_promote(node)
    backend = (await node.session.connection(2)).info.backend_pid
    os.kill(backend, signal.SIGKILL)

    def is_back_in_recovery() -> bool:
        try:
            return in_recovery(node.server)
        except RuntimeError:
            return False

    await eventually_async(is_back_in_recovery)


@pytest.mark.extended
async def test_sealed_server_is_a_standby_after_restart(oldest: Member) -> None:
    oldest.server.start()
    assert not is_sealed(oldest.server.data_dir)
    await oldest.do(Seal(oldest.instance, oldest.session))
    oldest.server.stop()
    oldest.server.start()
    assert in_recovery(oldest.server)


# ------------------------------------------------------------------ stop and fence


@pytest.mark.extended
async def test_clean_stop_returns_the_position_that_the_standby_replayed(node: Member) -> None:
    node.server.start()
    with standby_of(node.server, "n2") as standby:
        node.server.wait_streaming(1)
        stopped = await node.do(Stop(node.instance, node.session))
        replayed = int(standby.psql("SELECT pg_last_wal_replay_lsn() - '0/0'::pg_lsn"))
    assert stopped.clean
    assert stopped.state is ControlState.SHUT_DOWN
    assert stopped.timeline == 1
    assert stopped.at_least_lsn == replayed > stopped.checkpoint_lsn


@pytest.mark.extended
async def test_hanging_stop_kills_the_server(oldest: Member) -> None:
    await start_and_promote(oldest)
    short_timeout = oldest.with_settings(stop_timeout_s=0.3)
    oldest.server.signal_postmaster(signal.SIGSTOP)
    stopped = await short_timeout.do(Stop(short_timeout.instance, short_timeout.session))
    assert not stopped.clean
    assert processes_of(oldest.server.data_dir) == ()


async def test_stop_of_a_stopped_server_reports_a_clean_shutdown(oldest: Member) -> None:
    stopped = await oldest.do(Stop(oldest.instance, oldest.session))
    assert stopped.clean


@pytest.mark.extended
async def test_fence_kills_all_processes_of_a_frozen_server(node: Member) -> None:
    await start_and_promote(node)
    node.server.signal_all(signal.SIGSTOP)
    assert node.server.processes()
    await node.do(Fence(node.instance, node.session, budget_s=0.5))
    assert node.server.processes() == ()


@pytest.mark.extended
async def test_fence_fails_if_a_process_survives(oldest: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    await start_and_promote(oldest)
    monkeypatch.setattr(instance_action, "kill_tree", lambda *_, **__: None)
    with pytest.raises(ActionError, match="after SIGKILL"):
        await Fence(oldest.instance, oldest.session, budget_s=0.1).apply(oldest.guard)


# ------------------------------------------------------------------ session


@pytest.mark.extended
async def test_query_to_a_frozen_server_times_out(oldest: Member) -> None:
    await start_and_promote(oldest)
    await oldest.session.rows("SELECT 1")
    oldest.server.signal_all(signal.SIGSTOP)
    started_s = time.perf_counter()
    with pytest.raises(ActionTimeout):
        await oldest.session.rows("SELECT 1", timeout_s=0.2)
    with pytest.raises(ActionTimeout):
        await oldest.session.rows("SELECT 1", timeout_s=0.2)
    assert time.perf_counter() - started_s < WAIT_LIMIT_S
    oldest.server.signal_all(signal.SIGCONT)
    assert (await oldest.session.rows("SELECT 1"))[0][0] == 1


@pytest.mark.extended
async def test_session_survives_a_server_restart(oldest: Member) -> None:
    await oldest.do(Start(oldest.instance, oldest.session))
    await oldest.session.rows("SELECT 1")
    oldest.server.stop("immediate")
    oldest.server.start()
    assert (await oldest.session.rows("SELECT 1"))[0][0] == 1


async def test_query_to_a_stopped_server_raises_a_clear_error(oldest: Member) -> None:
    with pytest.raises(ActionError, match=r"cannot connect to .*No such file"):
        await oldest.session.rows("SELECT 1")
