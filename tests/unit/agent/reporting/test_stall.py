"""The downtime that an agent reports after it has stalled itself, together with the primary or alone."""

from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.coordination.health_report import UptimeQuery
from agent.decision.view import Observation, ServiceState, ServiceView, View
from agent.monitoring.availability.calculation import combine
from agent.monitoring.availability.history import AvailabilityHistory
from agent.reporting.group_watch import GroupWatch
from agent.toolkit.instant import observer_elapsed_s
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.monitoring.availability.generated import SettableClock
from tests.unit.agent.reporting.samples import WALL_S, leading_view, lease, record
from tests.unit.agent.reporting.test_site_watch import ONE_GROUP

STALLS_S = (6, 10, 40)
"""The longest outlasts the time after which the availability history notices a frozen agent by itself."""


class Node:
    """Feeds views to the watch of one node, whose first ten seconds are healthy. pg1 leads at first."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.clock = SettableClock(WALL_S)
        self.history = AvailabilityHistory(name, directory, self.clock, tuple)
        self.history.reconfigure(parse(ONE_GROUP, "test", {}), (), ("pg-main",))
        self.watch = GroupWatch()
        self.watch.on_writes = partial(self.history.record_writes, "pg-main")
        self.start_ms = self.history.wall_ms()
        self.record = record()
        self.renewed_at = self.clock.now()
        self.serve(range(11))

    def view(self, *, serves: bool) -> View:
        """Return a view in which everything has just been reported, however old it is."""
        now = self.clock.now()
        view = leading_view()
        members = {name: replace(member, heartbeat_at=now) for name, member in view.members.items()}
        view = replace(view, node=self.name, lease=lease(self.record), members=members)
        if self.name == self.record.holder:
            service = ServiceView(ServiceState.PRIMARY if serves else ServiceState.HUNG, polled_at=now, since=now)
            return replace(view, service=service, held_lease=replace(view.held_lease, confirmed_sent_at=self.renewed_at))
        members[self.record.holder] = replace(members[self.record.holder], state=ServiceState.PRIMARY if serves else ServiceState.DOWN)
        probe = Observation(self.record.holder, self.record.epoch, serves, now, now, "")
        return replace(view, service=ServiceView(ServiceState.STANDBY, polled_at=now), held_lease=None, observation=probe)

    def observe(self, second: float, *, serves: bool, renewals: int = 0) -> None:
        self.clock.elapsed_s = second
        if renewals:
            self.record = replace(self.record, sequence=self.record.sequence + renewals)
            self.renewed_at = self.clock.now()
        self.watch.observe(self.view(serves=serves), None, self.clock.now(), self.clock.wall_s())

    def serve(self, seconds: range) -> None:
        for second in seconds:
            self.observe(second, serves=True, renewals=1)

    def take_over(self, second: int) -> None:
        self.record = replace(self.record, holder=self.name, epoch=self.record.epoch + 1)
        self.serve(range(second, second + 3))

    async def downtimes_s(self) -> tuple[float, float]:
        """Return the last outage as the history and the notification get it, and the downtime in `uptime`."""
        await self.history.save(WAIT_LIMIT_S)
        query = UptimeQuery("", self.start_ms, self.history.wall_ms(), self.history.wall_ms())
        (group,) = combine(query, {self.name: await self.history.part(query)}, self.history.definitions).subjects
        outage = self.watch.service.last_outage
        return 0 if outage is None else observer_elapsed_s(*outage), group.down_s


@pytest.fixture
async def leader(tmp_path: Path) -> AsyncIterator[Node]:
    node = Node("pg1", tmp_path)
    yield node
    await node.history.close()


@pytest.fixture
async def standby(tmp_path: Path) -> AsyncIterator[Node]:
    node = Node("pg2", tmp_path)
    yield node
    await node.history.close()


@pytest.mark.parametrize("stall_s", STALLS_S)
async def test_leader_that_continues_counts_its_stall(leader: Node, stall_s: int) -> None:
    """A poll is answered after the stall, before the server is suspended."""
    leader.observe(10 + stall_s, serves=True)
    leader.observe(10.5 + stall_s, serves=False)
    leader.serve(range(11 + stall_s, 14 + stall_s))
    assert await leader.downtimes_s() == (stall_s + 1, stall_s + 1)


@pytest.mark.parametrize("stall_s", STALLS_S)
async def test_new_leader_counts_the_stall_despite_delayed_reports(standby: Node, stall_s: int) -> None:
    """A probe, a heartbeat and a renewal from before the stall arrive after it."""
    standby.observe(10 + stall_s, serves=True, renewals=1)
    standby.observe(11 + stall_s, serves=False)
    standby.take_over(12 + stall_s)
    assert await standby.downtimes_s() == (stall_s + 2, stall_s + 2)


@pytest.mark.parametrize("stall_s", STALLS_S)
async def test_stall_of_a_standby_alone_is_not_part_of_the_next_outage(standby: Node, stall_s: int) -> None:
    standby.observe(10 + stall_s, serves=True)
    standby.observe(10.5 + stall_s, serves=True, renewals=stall_s)
    standby.observe(11 + stall_s, serves=False)
    standby.take_over(12 + stall_s)
    assert await standby.downtimes_s() == (1, 1)


async def test_outage_that_began_during_the_stall_of_a_standby_is_dated_by_the_renewals(standby: Node) -> None:
    standby.observe(3610, serves=True)
    standby.observe(3610.5, serves=False, renewals=3590)
    standby.take_over(3612)
    assert await standby.downtimes_s() == pytest.approx((12, 12), abs=2)


async def test_stall_of_a_leader_is_no_downtime_if_another_member_has_served(leader: Node) -> None:
    leader.observe(3610, serves=True)
    leader.record = replace(leader.record, holder="pg2", epoch=4)
    leader.serve(range(3611, 3614))
    assert (await leader.downtimes_s())[1] <= 1


async def test_paused_lease_does_not_run_out_in_a_stall(leader: Node) -> None:
    leader.clock.elapsed_s = 50
    view = leader.view(serves=True)
    view = replace(view, held_lease=replace(view.held_lease, record=replace(leader.record, paused=True)))
    assert leader.watch.observe(view, None, leader.clock.now(), WALL_S).accepts_writes is True
    assert await leader.downtimes_s() == (0, 0)


@pytest.mark.parametrize(("unknown_s", "expected_s"), [(2, (5, 5)), (20, (23, 2))])
async def test_outage_includes_a_brief_time_in_which_the_probe_was_inconclusive(standby: Node, unknown_s: int, expected_s) -> None:
    """The first probe of a dead host gives it the benefit of the doubt. Only `uptime` leaves out a long time that is unknown."""
    view = standby.view(serves=True)
    inconclusive = replace(view, members={}, observation=replace(view.observation, writable=None))
    for standby.clock.elapsed_s in range(11, 11 + unknown_s):
        standby.watch.observe(inconclusive, None, standby.clock.now(), standby.clock.wall_s())
    for second in (11 + unknown_s, 12 + unknown_s):
        standby.observe(second, serves=False)
    standby.take_over(13 + unknown_s)
    assert await standby.downtimes_s() == expected_s
