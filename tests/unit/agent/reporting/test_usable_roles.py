from dataclasses import replace

import pytest

from agent.decision.group import Candidacy
from agent.decision.lease import Position
from agent.decision.view import LeaseView, ServiceState, ServiceView, View
from agent.reporting.usable_roles import usable_roles
from tests.unit.agent.reporting.samples import NOW, leading_view, lease, record


def standby_view() -> View:
    service = ServiceView(ServiceState.STANDBY, NOW.after(-0.1), position=Position(2, 0x3000100), upstream="pg1", receiving=True)
    return replace(leading_view(), node="pg2", held_lease=None, service=service)


def test_primary_with_a_valid_lease_serves_as_leader() -> None:
    serves = usable_roles(leading_view(), NOW)
    assert (serves.leader, serves.replica, serves.sync) == (True, False, False)


@pytest.mark.parametrize("late_s", [3.5, 4.0, 100.0])
def test_primary_with_an_expired_lease_does_not_serve_as_leader(late_s: float) -> None:
    view = leading_view()
    fresh = replace(view, service=replace(view.service, polled_at=NOW.after(late_s)))
    serves = usable_roles(fresh, NOW.after(late_s))
    assert not serves.leader
    assert "no valid lease" in serves.sentence


def test_overloaded_primary_serves_as_leader_only_with_a_lease() -> None:
    view = replace(leading_view(), service=ServiceView(ServiceState.UNKNOWN, NOW, is_overloaded=True))
    assert usable_roles(view, NOW).leader
    assert not usable_roles(replace(view, held_lease=None), NOW).leader


def test_primary_without_a_lease_does_not_serve_as_leader() -> None:
    assert not usable_roles(replace(leading_view(), held_lease=None), NOW).leader


def test_server_that_was_not_checked_recently_serves_no_role() -> None:
    view = leading_view()
    for service in (replace(view.service, polled_at=NOW.after(-3.1)), replace(view.service, polled_at=None)):
        assert "checked recently" in usable_roles(replace(view, service=service), NOW).sentence


def test_streaming_standby_serves_as_replica_and_as_sync_only_if_it_is_in_the_sync_set() -> None:
    serves = usable_roles(standby_view(), NOW)
    assert (serves.leader, serves.replica, serves.sync, serves.lag_bytes) == (False, True, True, 0x48)
    without_sync_set = replace(standby_view(), lease=lease(replace(record(), sync_set=None)))
    assert (usable_roles(without_sync_set, NOW).replica, usable_roles(without_sync_set, NOW).sync) == (True, False)


@pytest.mark.parametrize(("is_delayed", "noloadbalance"), [(True, False), (False, True)])
def test_a_delayed_or_noloadbalance_standby_gets_no_readers(is_delayed: bool, noloadbalance: bool) -> None:
    view = standby_view()
    group = replace(view.group, members=dict.fromkeys(view.group.members, Candidacy(noloadbalance=noloadbalance)))
    serves = usable_roles(replace(view, group=group, service=replace(view.service, is_delayed=is_delayed)), NOW)
    assert (serves.replica, serves.sync) == (False, False)
    assert usable_roles(replace(leading_view(), group=group), NOW).leader


def test_wal_that_is_not_replayed_yet_counts_as_lag() -> None:
    view = standby_view()
    assert usable_roles(replace(view, service=replace(view.service, replay_lag_bytes=1000)), NOW).lag_bytes == 1000 + 0x48


@pytest.mark.parametrize("state", [s for s in ServiceState if s not in (ServiceState.PRIMARY, ServiceState.STANDBY)])
def test_server_that_is_neither_primary_nor_standby_serves_no_role(state: ServiceState) -> None:
    view = standby_view()
    serves = usable_roles(replace(view, service=replace(view.service, state=state)), NOW)
    assert (serves.leader, serves.replica, serves.sync) == (False, False, False)


def test_standby_that_does_not_stream_from_the_leader_is_not_a_replica() -> None:
    view = standby_view()
    for service in (replace(view.service, receiving=False), replace(view.service, upstream="pg3")):
        assert not usable_roles(replace(view, service=service), NOW).replica
    assert not usable_roles(replace(view, lease=LeaseView()), NOW).replica
