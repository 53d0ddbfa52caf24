from __future__ import annotations

from dataclasses import replace

import pytest

from agent.daemon.status_service import complete_status
from agent.decision.lease import Position
from agent.decision.view import Observation, View
from agent.notifications.conditions import alert_conditions
from agent.reporting.exposition import render
from agent.reporting.group_status import build_group_status
from agent.reporting.group_watch import GroupWatch
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level, SiteStatus
from tests.snapshots.outputs import document_of, healthy, in_two_sites, status_of, with_member, without_active_site
from tests.unit.agent.reporting.samples import NOW, WALL_S

COMMAND = "quorate recover --site west --assume-down east"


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
