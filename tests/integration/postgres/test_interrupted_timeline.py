"""Tests with real servers that a standby loses no data if its new upstream fails at the very start of a timeline."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass

import pytest

from actions.postgres.files import newest_timeline
from actions.postgres.instance import Upstream, parse_lsn
from actions.postgres.lifecycle import Start
from actions.postgres.promotion import Promote
from actions.postgres.replication import Follow, StopReceiving
from tests.polling import eventually_async
from tests.servers.postgres import PostgresServer, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of
from tests.servers.relay import Relay

pytestmark = pytest.mark.extended

ROWS = 60000
"""About 4 MB of WAL."""


@dataclass
class InterruptedTimeline:
    """`b` leads on timeline 2. `c` has all of timeline 1 and was disconnected within the first MB of the new segment."""

    b: Member
    c: Member


@pytest.fixture(params=oldest_and_newest()[-1:])
async def interrupted(request: pytest.FixtureRequest) -> AsyncIterator[InterruptedTimeline]:
    async with AsyncExitStack() as stack:
        a = stack.enter_context(new_server(request.param))
        a.start()
        servers = [stack.enter_context(standby_of(a, node)) for node in ("b", "c")]
        a.wait_streaming(2)
        b, c = [await stack.enter_async_context(member(server, node)) for server, node in zip(servers, ("b", "c"), strict=True)]
        a.psql("SELECT pg_switch_wal()")
        a.psql(f"CREATE TABLE t AS SELECT generate_series(1, {ROWS}) AS i")
        a.psql("CHECKPOINT")
        for standby in (b, c):
            await eventually_async(lambda standby=standby: has_replayed(standby, a))  # type: ignore[misc]
            standby.server.psql("CHECKPOINT")  # recovery will start here, near the end of the segment
        a.kill()
        for standby in (b, c):
            await standby.do(StopReceiving(standby.instance, standby.session))
        await b.do(Promote(b.instance, b.session))
        relay = Relay("127.0.0.2", b.server.port)
        await relay.start()
        relay.cut_after(b"TIMELINE 2\0", 1 << 20)
        try:
            await Follow(c.instance, c.session, Upstream("b", relay.host, b.server.port)).apply(c.guard)
            await eventually_async(lambda: newest_timeline(c.server.data_dir) == 2)
        finally:
            await relay.close()
        yield InterruptedTimeline(b, c)


def has_replayed(standby: Member, primary: PostgresServer) -> bool:
    written = parse_lsn(primary.psql("SELECT pg_current_wal_lsn()"))
    return parse_lsn(standby.server.psql("SELECT pg_last_wal_replay_lsn()")) >= written


def row_count(standby: Member) -> int:
    return int(standby.server.psql("SELECT count(*) FROM t"))


async def test_standby_with_a_partial_first_segment_can_be_promoted(interrupted: InterruptedTimeline) -> None:
    """Regression: Postgres reread its last record from the new segment, found zeros and panicked."""
    c = interrupted.c
    interrupted.b.server.kill()
    position = await c.do(StopReceiving(c.instance, c.session))
    promoted = await c.do(Promote(c.instance, c.session))
    assert (promoted.timeline, promoted.switch_lsn) == (3, position.lsn)
    assert row_count(c) == ROWS


async def test_standby_with_a_partial_first_segment_restarts_and_follows(interrupted: InterruptedTimeline) -> None:
    """Regression: the standby never started, because its last checkpoint was in the part of the segment not yet received.

    With an older checkpoint it lost data that it already had, and could not follow from there.
    """
    b = interrupted.b
    c = interrupted.c
    c.server.kill()
    await c.do(Start(c.instance, c.session))
    await eventually_async(lambda: row_count(c) == ROWS)
    await c.do(Follow(c.instance, c.session, b.upstream))
    b.server.psql("INSERT INTO t VALUES (0)")
    await eventually_async(lambda: row_count(c) == ROWS + 1)
