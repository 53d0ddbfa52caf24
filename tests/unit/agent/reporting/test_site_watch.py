from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.coordination.health_report import UptimeQuery
from agent.daemon.status_service import complete_status
from agent.decision.lease import Position
from agent.decision.view import Observation, ServiceState, ServiceView, View
from agent.monitoring.availability.calculation import combine
from agent.monitoring.availability.history import AvailabilityHistory
from agent.notifications.conditions import alert_conditions
from agent.reporting.exposition import render
from agent.reporting.group_status import build_group_status
from agent.reporting.group_watch import GroupWatch
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level, SiteStatus
from agent.toolkit.instant import observer_elapsed_s
from tests.polling import WAIT_LIMIT_S
from tests.snapshots.outputs import document_of, healthy, in_two_sites, status_of, with_member, without_active_site
from tests.unit.agent.monitoring.availability.generated import SettableClock
from tests.unit.agent.reporting.samples import NOW, WALL_S, lease

COMMAND = "quorate recover --site west --assume-down east"
ONE_GROUP = """
coordination: {consul: {}}
nodes: {pg1: {address: 192.0.2.11}}
groups: {pg-main: {engine: postgres, members: [pg1], postgres: {data_dir: /srv/pg, socket_dir: /run/pg}}}
"""


def west_after(watch: GroupWatch, seconds: float, written_lsn: int, received_lsn: int | None, *, streams: bool = True) -> SiteStatus:
    """Return the status of site west as the primary sees it after `seconds`. If `received_lsn` is None, west sends no new heartbeat."""
    now = NOW.after(seconds)
    view = replace(in_two_sites(), node="pg1")
    view = with_member(view, "pg1", heartbeat_at=now, position=Position(2, written_lsn))
    if received_lsn is not None:
        view = with_member(view, "pg3", heartbeat_at=now, position=Position(2, received_lsn), receiving=streams)
    watch.observe(view, None, now, WALL_S)
    return complete_status(watch, build_group_status(view, "leading", "", "", (), now), view, (), now).sites[1]


@pytest.mark.parametrize(
    ("received", "streams", "expected"),
    [(300, True, (True, 0.0, 0)), (100, True, (True, 70.0, 200)), (300, False, (True, 100.0, None)), (None, True, (False, 100.0, None))],
)
def test_the_lag_of_a_site_grows_unless_a_member_keeps_up(received: int | None, streams: bool, expected: tuple[object, ...]) -> None:
    watch = GroupWatch()
    west_after(watch, 0, 100, 100)
    west_after(watch, 30, 200, None)
    west = west_after(watch, 100, 300, received, streams=streams)
    assert (west.is_reachable, west.lag_s, west.lag_bytes) == expected


def test_status_lists_no_sites_for_a_group_configured_without_them() -> None:
    group = status_of(healthy())
    assert (group.sites, {member.site for member in group.members}) == ((), {""})


def _without_local_coordinator(view: View) -> View:
    assert view.standby_site is not None
    return replace(view, standby_site=replace(view.standby_site, coordination=view.coordination))


def _just_started(view: View) -> View:
    assert view.standby_site is not None
    return replace(
        view, standby_site=replace(view.standby_site, coordination=replace(view.standby_site.coordination, connected_since=NOW.after(-2)))
    )


@pytest.mark.parametrize(
    "view",
    [
        in_two_sites(),
        without_active_site(4.0),
        without_active_site(silent=("pg1", "pg2")),
        replace(without_active_site(), seen_writing={"pg1": NOW}),
        replace(without_active_site(), highest_epoch=0),
        replace(without_active_site(), node="pg2"),
        _without_local_coordinator(without_active_site()),
        _just_started(without_active_site()),
    ],
)
def test_site_is_not_reported_lost_without_sufficient_evidence(view: View) -> None:
    assert status_of(view).lost_site is None


@pytest.mark.parametrize(
    "view", [without_active_site(), without_active_site(8.0), with_member(without_active_site(8.0), "pg3", receiving=True)]
)
def test_lost_site_raises_one_urgent_alert_that_includes_the_recovery_command(view: View) -> None:
    failed = Observation("pg1", 3, writable=False, since=NOW.after(-8.0), probed_at=NOW, sentence="timed out")
    document = replace(document_of(replace(view, observation=failed)), checks=())
    (condition,) = alert_conditions(document, {})
    assert (condition.event, condition.is_failing, condition.is_urgent, condition.level) == ("group.site_lost", True, True, Level.BAD)
    assert (condition.step.command, condition.is_selected_by(("group.no_writes",))) == (COMMAND, True)
    lines = render(Metrics(), document).decode().splitlines()
    assert [line.split()[0] for line in lines if line.startswith("quorate_site_lost") and float(line.split()[1])] == [
        'quorate_site_lost{group="pg-main",site="east",survivor="west"}'
    ]
    assert not [line for line in lines if line.startswith(("quorate_group_writable", "quorate_site_lag"))]


def test_members_are_shown_as_healthy_if_only_their_sites_coordinator_is_down() -> None:
    group = status_of(without_active_site(silent=()))
    assert group.writes is not None
    assert (group.writes.taken, {member.healthy for member in group.members}, len(group.blocking)) == (True, {True}, 1)
    assert [(site.name, site.is_reachable, site.coordinator_up) for site in group.sites] == [("east", True, False), ("west", True, True)]


@pytest.mark.parametrize(("has_moved", "expected_s"), [(True, (53, 247)), (False, (300, 0))])
async def test_wait_for_the_other_site_is_downtime_unless_the_group_has_moved(tmp_path: Path, has_moved: bool, expected_s) -> None:
    """The only primary fails while the link is down. After about 50 s, west may have been recovered. The link returns after 300 s."""
    clock = SettableClock(WALL_S)
    history = AvailabilityHistory("pg1", tmp_path, clock, tuple)
    history.reconfigure(parse(ONE_GROUP, "test", {}), (), ("pg-main",))
    watch = GroupWatch()
    watch.on_writes = partial(history.record_writes, "pg-main")
    began = clock.now()
    start_ms = history.wall_ms()
    view = replace(in_two_sites(), node="pg1", service=ServiceView(ServiceState.DOWN), members={}, observation=None, active_at=began)
    west = replace(view.standby_site, coordination=replace(view.coordination, last_read_at=None), members={}, contact_at=None)
    for clock.elapsed_s in range(300):
        watch.observe(replace(view, standby_site=west), None, clock.now(), clock.wall_s())
        if clock.elapsed_s == 200:
            await history.save(WAIT_LIMIT_S)
    clock.elapsed_s = 300
    west = replace(west, coordination=replace(west.coordination, last_read_at=clock.now()))
    if has_moved:
        west = replace(west, lease=lease(replace(view.lease.record, holder="pg3", epoch=4)))
    watch.observe(replace(view, standby_site=west), None, clock.now(), clock.wall_s())
    await history.close()

    history = AvailabilityHistory("pg1", tmp_path, clock, tuple)
    history.reconfigure(parse(ONE_GROUP, "test", {}), (), ("pg-main",))
    await history.save(WAIT_LIMIT_S)
    query = UptimeQuery("", start_ms, history.wall_ms(), history.wall_ms())
    (group,) = combine(query, {"pg1": await history.part(query)}, history.definitions).subjects
    await history.close()
    assert (group.down_s, group.unobserved_s) == expected_s


async def test_time_until_the_active_site_counts_as_lost_is_not_downtime(tmp_path: Path) -> None:
    clock = SettableClock(WALL_S)
    history = AvailabilityHistory("pg3", tmp_path, clock, tuple)
    history.reconfigure(parse(ONE_GROUP, "test", {}), (), ("pg-main",))
    watch = GroupWatch()
    watch.on_writes = partial(history.record_writes, "pg-main")
    start_ms = history.wall_ms()
    view = without_active_site(0.0)
    shift_s = observer_elapsed_s(clock.now(), NOW)
    seen = []
    for second in range(60):
        clock.elapsed_s = shift_s + second
        now = clock.now()
        west = replace(view.standby_site, coordination=replace(view.standby_site.coordination, last_read_at=now))
        probe = Observation("pg1", 3, writable=second == 0, since=NOW.after(min(second, 1)), probed_at=now, sentence="")
        seen.append(watch.observe(replace(view, standby_site=west, observation=probe), None, now, clock.wall_s()).accepts_writes)
    query = UptimeQuery("", start_ms + round(1000 * shift_s), history.wall_ms(), history.wall_ms())
    (group,) = combine(query, {"pg3": await history.part(query)}, history.definitions).subjects
    await history.close()
    assert (list(dict.fromkeys(seen)), group.down_s) == ([True, False, None], 0)
