"""Tests with real servers that commits wait only sync_timeout for a silently dead sync standby, and that the status names it.

A frozen WAL receiver simulates the dead host: its kernel still accepts packets, but nothing is sent back and no connection is reset.
"""

import asyncio
import os
import signal
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from actions.postgres.instance import stream_name
from actions.postgres.replication import Follow
from agent.decision.replication.durability import with_signs_of_life
from agent.decision.view import Replica, ServiceState, ServiceView
from agent.engines.postgres.adapter import PostgresAdapter
from agent.toolkit.clock import SystemClock
from tests.polling import eventually_async, limit_s
from tests.servers.freezing import freeze
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.postgres import PostgresServer, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of

VERSIONS = oldest_and_newest()
DEFAULT_TIMEOUT = {"wal_sender_timeout": "60s"}
"""The Postgres default."""


@dataclass
class Group:
    """A primary and two streaming standbys."""

    a: Member
    b: Member
    c: Member


@asynccontextmanager
async def streaming_group(version: str, sender_timeout_s: float | None) -> AsyncIterator[Group]:
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(new_server(version, settings=DEFAULT_TIMEOUT))
        primary.start()
        settings = {node: DEFAULT_TIMEOUT | {"cluster_name": stream_name(node)} for node in ("b", "c")}
        standbys = [stack.enter_context(standby_of(primary, node, settings=own)) for node, own in settings.items()]
        primary.wait_streaming(2)
        primary.psql("CREATE TABLE t (i int)")
        servers = zip((primary, *standbys), ("a", "b", "c"), strict=True)
        a, b, c = [await stack.enter_async_context(member(server, node)) for server, node in servers]
        b = b.with_settings(sender_timeout_s=sender_timeout_s)
        for standby in (b, c):
            await standby.do(Follow(standby.instance, standby.session, a.upstream))
        try:
            yield Group(a, b, c)
        finally:
            await b.session.disconnect()


def receiver_of(server: PostgresServer) -> int:
    return int(server.psql("SELECT pid FROM pg_stat_wal_receiver"))


def sender_count(primary: PostgresServer, node: str) -> int:
    return primary.psql("SELECT application_name FROM pg_stat_replication").splitlines().count(stream_name(node))


@pytest.mark.extended
@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_standby_sets_the_timeout_of_its_wal_sender(version: str) -> None:
    async with streaming_group(version, sender_timeout_s=2.0) as group:
        receiver = receiver_of(group.b.server)
        freeze(receiver)
        try:
            started_s = time.monotonic()
            await eventually_async(lambda: sender_count(group.a.server, "b") == 0, 20, "the sender of b times out")
            assert time.monotonic() - started_s > 0.9
            assert sender_count(group.a.server, "c") == 1
        finally:
            os.kill(receiver, signal.SIGCONT)
        await eventually_async(lambda: sender_count(group.a.server, "b") == 1, 30, "b streams again")


class PrimaryObserver:
    """Polls a primary as its agent does."""

    def __init__(self, group: Group) -> None:
        self._primary = group.a
        self._service = PostgresAdapter(group.a.instance, {"b": group.b.upstream, "c": group.c.upstream}, 0.3)
        self._clock = SystemClock()
        self._previous = ServiceView(ServiceState.UNKNOWN)

    async def poll(self, *, write: bool) -> dict[str, Replica]:
        """Poll the primary, after a write if `write` is set, and return its standbys by name."""
        if write:
            await asyncio.to_thread(self._primary.server.psql, "INSERT INTO t VALUES (1)")
        observation = await self._service.read(2.0)
        assert observation.state is ServiceState.PRIMARY, observation.sentence
        now = self._clock.now()
        self._previous = replace(with_signs_of_life(self._previous, observation, now), polled_at=now)
        return {replica.name: replica for replica in self._previous.replicas}

    async def wait_alive(self, *names: str, write: bool) -> None:
        """Poll until the latest poll has seen a response from each of these standbys."""

        async def alive() -> bool:
            replicas = await self.poll(write=write)
            return all(name in replicas and replicas[name].last_alive_at == self._previous.polled_at for name in names)

        await eventually_async(alive, 10, f"{names} answer")

    async def close(self) -> None:
        await self._service.close()


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_silent_standby_is_detected_while_postgres_still_reports_streaming(version: str) -> None:
    async with streaming_group(version, sender_timeout_s=None) as group:
        observer = PrimaryObserver(group)
        try:
            for write in (False, False, True, True):
                await observer.wait_alive("b", "c", write=write)
            receiver = receiver_of(group.b.server)
            freeze(receiver)
            try:
                silent_since = (await observer.poll(write=True))["b"].last_alive_at
                for write in (False, True, False, True):
                    await observer.wait_alive("c", write=write)
                    b = (await observer.poll(write=write))["b"]
                    assert (b.streaming, b.last_alive_at) == (True, silent_since)
            finally:
                os.kill(receiver, signal.SIGCONT)
            await observer.wait_alive("b", "c", write=True)
        finally:
            await observer.close()


# ------------------------------------------------------------------ a complete group with agents

SYNC_TIMEOUT_S = 3.0
"""The default, which the demo group uses."""
SLACK_S = 1.5


@pytest.fixture
async def group(postgres_bin: Path) -> AsyncIterator[TestGroup]:
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as started:
        yield started
        assert started.sampler.overlap_s() <= 0, f"two primaries for {started.sampler.overlap_s()} s\n{started.logs()}"


@pytest.mark.extended
@pytest.mark.timed
async def test_commits_wait_sync_timeout_for_a_dead_standby_and_status_names_it(group: TestGroup) -> None:
    primary = group.cluster.servers[group.leader]

    async def sync_set() -> tuple[str, ...]:
        status = await group.status(group.leader)
        return () if status is None else status.sync_set or ()

    [dead] = await eventually_async(sync_set, 20, "a standby is in the sync set")
    receiver = receiver_of(group.cluster.servers[dead])
    freeze(receiver)
    try:
        started_s = time.monotonic()
        commit = asyncio.create_task(asyncio.to_thread(primary.psql, "CREATE TABLE waited_for ()"))

        async def is_reported() -> bool:
            status = await group.status(group.leader)
            return status is not None and status.sync_wait is not None and status.sync_wait.standbys == (dead,)

        await eventually_async(is_reported, SYNC_TIMEOUT_S, "the status names the standby that commits wait for")
        await commit
        waited_s = time.monotonic() - started_s
        assert SYNC_TIMEOUT_S - SLACK_S < waited_s < limit_s(SYNC_TIMEOUT_S + SLACK_S), group.logs()
        [other] = (name for name in group.others if name != dead)

        async def is_other_in_sync_set() -> bool:
            return await sync_set() == (other,)

        await eventually_async(is_other_in_sync_set, 20, f"{other} is in the set instead")
        assert await group.current_leader(other_than=dead) == group.leader
    finally:
        os.kill(receiver, signal.SIGCONT)
    assert await group.wait_healthy() == group.leader
