"""Tests of the watchdog with a real Postgres: what it kills, how fast, and what it leaves alone."""

import asyncio
import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest

from agent.group.fences.watchdog_client import WatchdogClient
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import WatchdogError
from agent.watchdog import evidence
from agent.watchdog.deadline_file import DeadlineFile
from agent.watchdog.evidence import is_writable
from tests.features import require_root
from tests.polling import eventually_async, holds_async
from tests.servers.postgres import PostgresServer, chown_to_os_user, copy_new_cluster
from tests.servers.watchdog_requests import fence_now, kill_watchdog, reports_of, spawned_watchdog

CLOCK = SystemClock()
PR_SET_CHILD_SUBREAPER = 36
BUDGET_S = 0.5
LEASE_S = 1.0
MakePostgres = Callable[[], PostgresServer]


@pytest.fixture(autouse=True)
def _become_subreaper() -> Iterator[None]:
    """Adopt orphaned processes. PID 1 may take seconds to reap a killed postmaster, and Postgres cannot restart until then."""
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    yield
    reap()
    libc.prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


def reap() -> None:
    """Reap this process's zombie Postgres children, and no others."""
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            text = stat.read_text()
            if f"(postgres) Z {os.getpid()} " in text:
                os.waitpid(int(text.split()[0]), os.WNOHANG)


async def start(server: PostgresServer, *, wait: bool = True) -> None:
    reap()
    await asyncio.to_thread(server.start, wait=wait)


@pytest.fixture
def state_dir() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="q-wd-", dir="/tmp") as directory:
        yield Path(directory)
        kill_watchdog(Path(directory))


@pytest.fixture
async def client(state_dir: Path) -> AsyncIterator[WatchdogClient]:
    async with spawned_watchdog(state_dir) as connection:
        yield connection


async def wait_for(condition: Callable[[], object], what: str) -> None:
    await eventually_async(lambda: asyncio.to_thread(condition), what=what)


async def wait_for_fences(client: WatchdogClient, times: int, group: str = "pg") -> None:
    """Wait until the watchdog has fenced the group `times` times, and assert that it has not done so more often."""

    async def fences() -> int:
        return next(report.fences for report in await reports_of(client) if report.group == group)

    async def has_enough_fences() -> bool:
        return await fences() >= times

    await eventually_async(has_enough_fences, 20, f"fence {times}")
    assert await fences() == times


def uid_of(server: PostgresServer) -> int:
    return server.data_dir.stat().st_uid


async def register(client: WatchdogClient, server: PostgresServer, group: str = "pg") -> None:
    await client.register(group, server.data_dir, uid_of(server), BUDGET_S)


async def arm(client: WatchdogClient, epoch: int = 1, ahead_s: float = LEASE_S, group: str = "pg") -> None:
    await client.hand_over(group, epoch, CLOCK.now().after(ahead_s), f"n{time.monotonic_ns()}", 30.0)


def seal(server: PostgresServer) -> None:
    signal_file = server.data_dir / "standby.signal"
    signal_file.touch()
    chown_to_os_user(signal_file)


async def start_armed(client: WatchdogClient, server: PostgresServer, epoch: int = 1, ahead_s: float = LEASE_S, group: str = "pg") -> None:
    """Start a primary as the agent does: register, start sealed, arm the watchdog, then promote."""
    await register(client, server, group)
    seal(server)
    await start(server)
    await arm(client, epoch, ahead_s, group)
    promotion = asyncio.ensure_future(asyncio.to_thread(server.psql, "SELECT pg_promote()"))
    while not promotion.done():  # on a busy machine the promotion can outlast the deadline
        await asyncio.wait({promotion}, timeout=ahead_s / 4)
        await arm(client, epoch, ahead_s, group)
    await promotion
    await asyncio.to_thread(seal, server)


async def test_expired_deadline_kills_the_whole_process_tree(client: WatchdogClient, make_postgres: MakePostgres) -> None:
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    await start_armed(client, server, ahead_s=10.0)
    assert is_writable(str(server.data_dir), uid_of(server)) is True
    query = [str(server.bin_dir / "psql"), "-XAtq", "-c", "SELECT pg_sleep(60)", server.socket_dsn()]
    with contextlib.ExitStack() as stack:
        sleepers = [stack.enter_context(subprocess.Popen(query, stderr=subprocess.DEVNULL)) for _ in range(10)]  # noqa: ASYNC220
        await wait_for(
            lambda: server.psql("SELECT count(*) FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(60)'") == "10", "sleepers run"
        )
        sleeper_pid_sql = (
            "SELECT min(pid) FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(60)'"  # avoid a backend that is just exiting
        )
        os.kill(int(server.psql(sleeper_pid_sql)), signal.SIGSTOP)
        deadline = time.monotonic() + 10.0
        await arm(client, ahead_s=10.0)
        await wait_for(lambda: not server.processes(), "all dead")
        late_s = time.monotonic() - deadline
        assert all(sleeper.wait(10) != 0 for sleeper in sleepers)
    assert late_s >= 0
    await wait_for_fences(client, 1)
    (report,) = await reports_of(client)
    assert report.phase == "held"


async def test_manually_started_primary_is_killed_and_a_sealed_one_is_not(client: WatchdogClient, make_postgres: MakePostgres) -> None:
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    await register(client, server)
    for number in (1, 2):
        await start(server, wait=False)
        await wait_for_fences(client, number)
    # pg_control still has the state "in production" during recovery. The server must not be considered writable for that.
    seal(server)
    await start(server)
    pid = server.pid()
    assert await asyncio.to_thread(server.psql, "SELECT pg_is_in_recovery()") == "t"
    await holds_async(lambda: server.pid() == pid, 1.5, "a sealed server keeps running")
    with contextlib.suppress(RuntimeError):  # the server may be killed during the query
        await asyncio.to_thread(server.psql, "SELECT pg_promote()")
    await wait_for_fences(client, 3)  # for the manually promoted standby
    assert server.processes() == ()


def test_crashed_primary_that_becomes_a_standby_during_the_inspection_is_not_writable(postgres, monkeypatch):
    postgres.kill()
    seal(postgres)
    service_pids = evidence.service_pids

    def scan_after_the_start(*args):
        reap()
        postgres.start()
        return service_pids(*args)

    monkeypatch.setattr(evidence, "service_pids", scan_after_the_start)
    assert is_writable(str(postgres.data_dir), uid_of(postgres)) is False
    assert postgres.psql("SELECT pg_is_in_recovery()") == "t"


@pytest.mark.extended
async def test_standby_without_a_deadline_is_never_killed_during_a_start(client: WatchdogClient, make_postgres: MakePostgres) -> None:
    primary = make_postgres()
    standby = make_postgres()
    await asyncio.to_thread(primary.initdb)
    await start(primary)
    await asyncio.to_thread(standby.base_backup_from, primary)
    await register(client, standby)
    for _ in range(5):
        await start(standby)
        await asyncio.to_thread(primary.wait_streaming)
        await asyncio.to_thread(standby.kill)
    assert [report.fences for report in await reports_of(client)] == [0]


@pytest.mark.extended
async def test_sealed_crashed_primary_is_never_killed_during_a_start(client: WatchdogClient, make_postgres: MakePostgres) -> None:
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    await start_armed(client, server, ahead_s=30.0)
    for epoch in range(2, 6):
        await asyncio.to_thread(server.kill)
        await client.release("pg")
        await start(server)
        assert await asyncio.to_thread(server.psql, "SELECT pg_is_in_recovery()") == "t"
        await arm(client, epoch, 30.0)
        await asyncio.to_thread(server.psql, "SELECT pg_promote()")
        await asyncio.to_thread(seal, server)
    assert [report.fences for report in await reports_of(client)] == [0]


@pytest.mark.extended
async def test_writable_primary_cannot_be_armed_for_a_new_epoch(client: WatchdogClient, make_postgres: MakePostgres) -> None:
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    await start_armed(client, server, epoch=1, ahead_s=5.0)
    with pytest.raises(WatchdogError, match="stopped or read-only"):
        await arm(client, epoch=2, ahead_s=6.0)
    with pytest.raises(WatchdogError, match="stopped or read-only"):
        await client.release("pg")
    result = await fence_now(client, "pg")
    assert result.left == 0
    assert result.killed >= 5
    assert server.processes() == ()
    await arm(client, epoch=2, ahead_s=6.0)


@pytest.mark.extended
async def test_single_user_mode_is_killed_too(client: WatchdogClient, make_postgres: MakePostgres) -> None:
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    await register(client, server)
    with pytest.raises(RuntimeError, match=r"failed \(-9\)"):
        await asyncio.to_thread(server.single_user, "SELECT pg_sleep(20)")


@pytest.mark.extended
async def test_deadline_is_enforced_after_the_agent_is_killed(state_dir: Path, make_postgres: MakePostgres) -> None:
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    seal(server)
    await start(server)
    code = f"""
import asyncio, os
from pathlib import Path
from agent.toolkit.clock import SystemClock
from agent.group.fences.watchdog_client import WatchdogClient
async def main():
    clock = SystemClock()
    client = WatchdogClient(Path({str(state_dir)!r}), clock)
    await client.connect(spawn=True)
    await client.register("pg", Path({str(server.data_dir)!r}), {uid_of(server)}, {BUDGET_S})
    await client.hand_over("pg", 1, clock.now().after(8), "n", 30)
    os.kill(os.getpid(), 9)
asyncio.run(main())
"""
    agent = await asyncio.to_thread(subprocess.run, [sys.executable, "-c", code], cwd=Path(__file__).parents[3], timeout=240, check=False)
    assert agent.returncode == -signal.SIGKILL
    await asyncio.to_thread(server.psql, "SELECT pg_promote()")
    await wait_for(lambda: not server.processes(), "fenced")


@pytest.mark.extended
@pytest.mark.parametrize("is_deadline_lost", [False, True])
async def test_successor_of_a_killed_watchdog_fences_the_primary_only_if_the_deadline_is_lost(
    client: WatchdogClient, state_dir: Path, make_postgres: MakePostgres, is_deadline_lost: bool
) -> None:
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    await start_armed(client, server, ahead_s=300.0)
    armed = await client.adopt("pg")
    died = asyncio.Event()
    client.on_death = died.set
    kill_watchdog(state_dir)
    async with asyncio.timeout(60):
        await died.wait()
    assert len(server.processes()) > 0
    if is_deadline_lost:
        status = await asyncio.to_thread(state_dir.stat)
        await asyncio.to_thread(os.unlink, DeadlineFile((status.st_dev, status.st_ino)).path)
    await client.connect(spawn=True)
    if is_deadline_lost:
        assert await client.adopt("pg") is None
        await wait_for(lambda: not server.processes(), "the new watchdog has no deadline, so it fences")
    else:
        assert await client.adopt("pg") == armed
        await arm(client, ahead_s=300.0)
        assert server.psql("SELECT pg_is_in_recovery()") == "f"


@pytest.mark.extended
async def test_watchdog_running_as_root_fences_another_users_service(client: WatchdogClient, make_postgres: MakePostgres) -> None:
    require_root()
    server = make_postgres()
    await asyncio.to_thread(copy_new_cluster, server)
    assert uid_of(server) != os.getuid()
    await client.register("pg", server.data_dir, os.getuid(), BUDGET_S)  # a wrong uid: the owner of the data directory is used anyway
    await start(server, wait=False)
    await wait_for_fences(client, 1)
