"""Tests of the steps that shorten a change of the primary, with real servers."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from actions.instance_process import identify_process
from actions.postgres import handover
from actions.postgres.files import seal
from actions.postgres.handover import FetchWal, StopForHandover, finish_exit, wait_for_stream_end
from actions.postgres.instance import Upstream
from actions.postgres.offline import ControlState
from actions.postgres.process import is_stopping, process_title
from actions.postgres.replication import StopReceiving
from tests.polling import WAIT_LIMIT_S, eventually_async, holds_async
from tests.servers.postgres import oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of


@pytest.fixture(params=oldest_and_newest()[-1:])
async def primary(request) -> AsyncIterator[Member]:
    with new_server(request.param, settings={"logging_collector": "on"}) as server:
        server.start()
        async with member(server, "n1") as node:
            yield node


def freeze(primary: Member, title: str) -> int:
    (pid,) = (pid for pid in primary.server.processes() if title in process_title(pid))
    os.kill(pid, signal.SIGSTOP)
    return pid


@pytest.mark.parametrize("is_sealed", [True, False])
async def test_stop_leaves_the_last_processes_only_of_a_sealed_primary(primary: Member, *, is_sealed: bool) -> None:
    if is_sealed:
        seal(primary.server.data_dir)
    logger = identify_process(freeze(primary, "logger"))
    stop = StopForHandover(replace(primary.instance, stop_timeout_s=WAIT_LIMIT_S), primary.session)
    assert (await stop.apply(primary.guard)).state is ControlState.SHUT_DOWN
    assert (logger in stop.exiting, logger.pid in primary.server.processes()) == (is_sealed, is_sealed)
    await finish_exit(stop.exiting)
    assert primary.server.processes() == ()


@pytest.mark.parametrize("title", ["walsender", "walwriter"])
async def test_stop_waits_for_every_process_that_could_write_or_send(primary: Member, title: str) -> None:
    patient = primary.with_settings(stop_timeout_s=WAIT_LIMIT_S)
    with standby_of(primary.server, "n2") as standby:
        primary.server.wait_streaming(1)
        seal(primary.server.data_dir)
        frozen = freeze(primary, title)
        stopping = asyncio.create_task(StopForHandover(patient.instance, patient.session).apply(patient.guard))
        await eventually_async(lambda: is_stopping(primary.server.data_dir), WAIT_LIMIT_S, "the shutdown has begun")
        await holds_async(lambda: not stopping.done(), 1.0, "the stop is waiting")
        async with member(standby, "n2") as successor:
            assert not await wait_for_stream_end(successor.session)
            os.kill(frozen, signal.SIGCONT)
            stopped = await stopping
            await eventually_async(lambda: wait_for_stream_end(successor.session), WAIT_LIMIT_S, "the stream has ended")
            assert (await successor.do(StopReceiving(successor.instance, successor.session))).lsn == stopped.at_least_lsn


async def test_standby_fetches_the_last_wal_from_another_standby(primary: Member, monkeypatch) -> None:
    with standby_of(primary.server, "n2") as behind_server, standby_of(primary.server, "n3") as ahead_server:
        async with member(behind_server, "n2") as behind, member(ahead_server, "n3") as ahead:
            await behind.do(StopReceiving(behind.instance, behind.session))
            primary.server.psql("CREATE TABLE last_wal AS SELECT generate_series(1, 1000)")
            await StopForHandover(primary.instance, primary.session).apply(primary.guard)
            end = await ahead.do(StopReceiving(ahead.instance, ahead.session))
            stopped_source = Upstream("n1", primary.server.host, primary.server.port)
            assert not await FetchWal(behind.instance, behind.session, stopped_source, end.lsn).apply(behind.guard)
            monkeypatch.setattr(handover, "FETCH_TIMEOUT_S", WAIT_LIMIT_S)
            assert await FetchWal(behind.instance, behind.session, ahead.upstream, end.lsn).apply(behind.guard)
            assert await behind.do(StopReceiving(behind.instance, behind.session)) == end
            await eventually_async(lambda: behind_server.psql("SELECT to_regclass('last_wal')") == "last_wal", WAIT_LIMIT_S, "replay")
