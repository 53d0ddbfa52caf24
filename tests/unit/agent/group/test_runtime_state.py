from dataclasses import replace

import pytest

from actions.base import ActionError
from agent.coordination.coordinator import Snapshot
from agent.coordination.values import encode
from agent.decision.command import FenceService, StartService
from agent.decision.group import FenceLayer, Sites
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import (
    Attempt,
    Debt,
    HeldLease,
    LeaseRecord,
    LeaseState,
    Position,
    encode_record,
    lease_key,
    member_key,
    order_key,
)
from agent.decision.operator.order import Order, OrderKind, OrderRequest, slot_of
from agent.decision.promise import Promise, PromiseRequest
from agent.decision.transaction import Entry
from agent.decision.view import Branch, FenceView, InFlight, Observation, Replica, ServiceState, ServiceView
from agent.group.runtime_state import GroupRuntimeState
from agent.group.site_reading import SiteReading
from agent.toolkit.instant import Instant
from tests.unit.agent.node_harness import SPEC, first_record, stored_heartbeat

NOW = Instant(100 * 10**9, 90 * 10**9)
KEY = lease_key(SPEC.name)


def state_with(**changes: object) -> GroupRuntimeState:
    default = GroupRuntimeState("pg1", "life-1", SPEC, HighWaterMark())
    return replace(default, **changes)  # type: ignore[arg-type]


def snapshot(index: int, record: LeaseRecord | None = None, **members: bytes) -> Snapshot:
    entries = {member_key(SPEC.name, name): Entry(value, 1) for name, value in members.items()}
    if record is not None:
        entries[KEY] = Entry(encode_record(record), index, "s1")
    return Snapshot(index, entries)


def apply(runtime_state: GroupRuntimeState, to_apply: Snapshot, min_index: int = 0, now: Instant = NOW) -> bool:
    return runtime_state.apply_snapshot(to_apply, min_index, now)


def local_lease(**changes: object) -> HeldLease:
    return HeldLease(first_record(nonce="n1", **changes), 5, "s1", confirmed_sent_at=NOW.after(-1), acquired_at=NOW.after(-9))


# ---------------------------------------------------------------------------------------------------- reading the coordinator


def test_first_read_fills_the_view() -> None:
    runtime_state = state_with()
    assert apply(runtime_state, snapshot(7, first_record(holder="pg2")))
    view = runtime_state.view(NOW)
    assert view.lease.record == first_record(holder="pg2")
    assert (view.lease.exists, view.coordination.last_read_at, view.highest_epoch) == (True, NOW, 1)
    assert (runtime_state.highest_seen.epoch, runtime_state.highest_seen.sequence, runtime_state.went_back) == (1, 1, False)


def test_read_that_began_before_the_last_write_is_discarded() -> None:
    runtime_state = state_with(committed_index=9)
    assert not apply(runtime_state, snapshot(8), min_index=8)
    assert (runtime_state.reading, runtime_state.went_back, runtime_state.observed_times.last_read_at) == (None, False, None)
    assert apply(runtime_state, snapshot(9), min_index=8)


def test_read_that_misses_an_earlier_committed_write_indicates_a_restored_coordinator() -> None:
    runtime_state = state_with(committed_index=9)
    assert apply(runtime_state, snapshot(8, first_record()), min_index=9)
    assert runtime_state.went_back
    assert runtime_state.view(NOW).coordination.went_back
    assert runtime_state.view(NOW).coordination.is_read_stale
    assert apply(runtime_state, snapshot(10, first_record()), min_index=9)
    assert not runtime_state.went_back


def test_decreasing_coordinator_index_resets_the_connected_since_time() -> None:
    """One response is from before a restore and the next from after it. Hardly any time passed, but the store went back."""
    runtime_state = state_with()
    for tenths, index in enumerate((40, 41, 26, 27)):
        apply(runtime_state, snapshot(index), now=NOW.after(tenths / 10))
    assert runtime_state.view(NOW.after(0.3)).coordination.connected_since == NOW.after(0.2)


def test_closed_recovery_order_reopens_only_if_it_disappears_and_reappears_in_the_standby_site() -> None:
    """In the standby site, a read that still shows the order may be older than the write that closed it."""
    group = replace(SPEC, sites=Sites({"pg1": "west", "pg2": "east", "pg3": "east"}, active="east"))
    order = Order(OrderRequest(OrderKind.RECOVER, "pg1"), 2, identity="0a1b2c3d")
    with_order = Snapshot(7, {order_key(SPEC.name, slot_of(order.request)): Entry(encode(order), 7)})
    runtime_state = state_with(group=group, standby_site=SiteReading("west"))

    def open_orders(to_apply: Snapshot, after_s: float) -> list[Order]:
        runtime_state.apply_standby_snapshot(to_apply, NOW.after(after_s))
        return [open_order.order for open_order in runtime_state.orders]

    assert open_orders(with_order, 0) == [order]
    runtime_state.closed_order = order.identity
    assert open_orders(with_order, 0.1) == []
    assert open_orders(snapshot(8), 0.2) == []
    assert open_orders(replace(with_order, index=9), 0.3) == [order]
    assert runtime_state.standby_site.reads_since == NOW.after(0.3)


@pytest.mark.parametrize(("epoch", "sequence", "went_back"), [(3, 9, True), (2, 99, True), (3, 10, False), (3, 11, False), (4, 1, False)])
def test_record_below_the_highest_seen_means_a_restored_coordinator(epoch: int, sequence: int, went_back: bool) -> None:
    runtime_state = state_with(highest_seen=HighWaterMark(3, 10))
    apply(runtime_state, snapshot(7, first_record(epoch=epoch, sequence=sequence)))
    assert runtime_state.went_back is went_back
    highest = (3, 10) if went_back else (epoch, sequence)
    assert (runtime_state.highest_seen.epoch, runtime_state.highest_seen.sequence) == highest


def test_store_with_another_identity_counts_as_restored_whatever_its_epoch() -> None:
    runtime_state = state_with(is_foreign_store=True)
    apply(runtime_state, snapshot(7, first_record(epoch=9)))
    assert runtime_state.went_back
    assert runtime_state.highest_seen.epoch == 0


def test_high_water_marks_are_ordered_by_epoch_and_then_sequence() -> None:
    assert max(HighWaterMark(3, 10), HighWaterMark(3, 9), HighWaterMark(2, 50)) == HighWaterMark(3, 10)
    assert max(HighWaterMark(3, 10), HighWaterMark(4, 1)) == HighWaterMark(4, 1)


def test_member_behind_nat_is_not_an_unknown_replica() -> None:
    """The primary sees an unknown address, and the member itself reports that it streams from this primary."""
    runtime_state = state_with(service=ServiceView(ServiceState.PRIMARY, unknown_replicas=("172.18.0.1:6379",)))
    assert runtime_state.build_heartbeat(NOW).member.unknown_replicas == ("172.18.0.1:6379",)
    streaming = stored_heartbeat(1, "life-2", ServiceState.STANDBY, upstream="pg1", receiving=True)
    apply(runtime_state, snapshot(7))
    apply(runtime_state, snapshot(8, pg2=streaming))
    assert runtime_state.build_heartbeat(NOW).member.unknown_replicas == ()
    runtime_state.service = replace(runtime_state.service, unknown_replicas=("172.18.0.1:6379", "192.0.2.9"))
    assert runtime_state.build_heartbeat(NOW).member.unknown_replicas == ("172.18.0.1:6379", "192.0.2.9")


# ---------------------------------------------------------------------------------------------------- the held lease


def test_pending_attempt_is_confirmed_by_reading_its_record() -> None:
    attempt = Attempt(first_record(nonce="n2", sequence=2), NOW.after(-0.2))
    runtime_state = state_with(held_lease=replace(local_lease(), attempts=(attempt,)))
    apply(runtime_state, snapshot(8, attempt.record))
    assert runtime_state.held_lease is not None
    assert (runtime_state.held_lease.confirmed_sent_at, runtime_state.held_lease.index, runtime_state.held_lease.attempts) == (
        attempt.sent_at,
        8,
        (),
    )


@pytest.mark.parametrize("record", [first_record(holder="pg2", epoch=2), first_record(nonce="somebody's"), first_record(epoch=2)])
def test_record_that_this_agent_did_not_write_ends_the_held_lease(record: LeaseRecord) -> None:
    runtime_state = state_with(held_lease=local_lease())
    apply(runtime_state, snapshot(8, record))
    assert runtime_state.held_lease is None


def test_reading_the_release_ends_the_held_lease() -> None:
    release = Attempt(first_record(nonce="n2", sequence=2, state=LeaseState.VACATED), NOW)
    runtime_state = state_with(held_lease=replace(local_lease(), attempts=(release,)))
    apply(runtime_state, snapshot(8, release.record))
    assert runtime_state.held_lease is None


def test_missing_or_unreadable_key_does_not_end_the_held_lease() -> None:
    runtime_state = state_with(held_lease=local_lease())
    apply(runtime_state, snapshot(8))
    apply(runtime_state, Snapshot(9, {KEY: Entry(b"{}", 9, "s1")}))
    assert runtime_state.held_lease == local_lease()
    assert runtime_state.view(NOW).lease.exists
    assert runtime_state.view(NOW).lease.record is None


def test_read_from_a_restored_coordinator_leaves_the_held_lease_and_a_pending_takeover_unchanged() -> None:
    runtime_state = state_with(held_lease=local_lease(), highest_seen=HighWaterMark(1, 5), undecided_takeover_index=3)
    apply(runtime_state, snapshot(8, first_record(holder="pg2")))
    assert (runtime_state.held_lease, runtime_state.undecided_takeover_index) == (local_lease(), 3)


@pytest.mark.parametrize(("index", "expected"), [(6, 7), (7, 7), (8, None)])
def test_takeover_stays_undecided_until_the_lease_index_advances(index: int, expected: int | None) -> None:
    runtime_state = state_with(undecided_takeover_index=7)
    apply(runtime_state, snapshot(index, first_record(holder="pg2")))
    assert runtime_state.view(NOW).undecided_takeover_index == expected


def test_a_missing_key_leaves_a_takeover_undecided() -> None:
    runtime_state = state_with(undecided_takeover_index=7)
    apply(runtime_state, snapshot(9))
    assert runtime_state.undecided_takeover_index == 7


# ---------------------------------------------------------------------------------------------------- the service


def test_service_state_is_dated_from_its_first_poll() -> None:
    runtime_state = state_with()
    runtime_state.apply_service_poll(ServiceView(ServiceState.STANDBY), NOW)
    runtime_state.apply_service_poll(ServiceView(ServiceState.STANDBY, sentence="again"), NOW.after(1))
    assert (runtime_state.service.since, runtime_state.service.polled_at) == (NOW, NOW.after(1))
    runtime_state.apply_service_poll(ServiceView(ServiceState.CRASHED), NOW.after(2))
    assert runtime_state.service.since == NOW.after(2)


STANDBY = ServiceView(ServiceState.STANDBY, position=Position(1, 100), upstream="pg2")


@pytest.mark.parametrize(
    ("service", "is_urgent"),
    [
        (STANDBY, False),
        (replace(STANDBY, sentence="other words"), False),
        (replace(STANDBY, position=Position(1, 200)), False),
        (replace(STANDBY, position=Position(2, 100)), True),
        (replace(STANDBY, position=None), True),
        (replace(STANDBY, upstream="pg3"), True),
        (replace(STANDBY, receiving=True), True),
        (replace(STANDBY, system_identifier="7"), True),
        (replace(STANDBY, history=(Branch(1, 90),)), True),
        (replace(STANDBY, state=ServiceState.DOWN), True),
    ],
)
def test_only_relevant_service_changes_are_published_at_once(service: ServiceView, is_urgent: bool) -> None:
    runtime_state = state_with()
    assert runtime_state.apply_service_poll(STANDBY, NOW)
    assert runtime_state.apply_service_poll(service, NOW) is is_urgent


@pytest.mark.parametrize(
    ("service", "final"),
    [(STANDBY, 3), (replace(STANDBY, receiving=True), None), (replace(STANDBY, state=ServiceState.DOWN), None)],
)
def test_position_stays_final_while_the_standby_does_not_stream(service: ServiceView, final: int | None) -> None:
    runtime_state = state_with(stopped_for_epoch=3, own_timelines=((1, 2),), took_writes=True)
    runtime_state.apply_service_poll(service, NOW)
    assert runtime_state.service.stopped_for_epoch == runtime_state.view(NOW).members["pg1"].stopped_for_epoch == final
    assert (runtime_state.service.promoted_timelines, runtime_state.service.was_primary_before_bootstrap) == (((1, 2),), True)


def test_final_position_is_the_replayed_one_not_the_received_one() -> None:
    """Regression test: a partial WAL record from the dead leader made the best standby seem to have a different history."""
    runtime_state = state_with(stopped_for_epoch=3, stopped_at=Position(1, 90))
    runtime_state.apply_service_poll(STANDBY, NOW)
    assert runtime_state.service.position == Position(1, 90)
    runtime_state.apply_service_poll(replace(STANDBY, receiving=True), NOW)
    assert runtime_state.service.position == Position(1, 100)


@pytest.mark.parametrize(
    ("state", "sealed", "expected"),
    [
        (ServiceState.PRIMARY, False, True),
        (ServiceState.UNKNOWN, False, True),  # a wrong password or no free connection: it may still accept writes
        (ServiceState.HUNG, False, True),
        (ServiceState.PRIMARY, True, False),  # an earlier run promoted it, and the state was lost
        (ServiceState.STANDBY, False, False),
        (ServiceState.DOWN, False, False),
    ],
)
def test_unsealed_server_that_may_accept_writes_before_the_bootstrap_is_unmanaged(
    state: ServiceState, sealed: bool, expected: bool
) -> None:
    runtime_state = state_with()
    assert not runtime_state.is_unmanaged_primary, "not polled yet"
    runtime_state.apply_service_poll(ServiceView(state, sealed=sealed), NOW)
    assert runtime_state.is_unmanaged_primary is expected
    runtime_state.highest_seen = max(runtime_state.highest_seen, HighWaterMark(1, 1))
    assert not runtime_state.is_unmanaged_primary


def test_stateless_service_running_before_the_bootstrap_is_an_unmanaged_primary() -> None:
    """Such a service always counts as sealed."""
    runtime_state = state_with(group=replace(SPEC, engine="service"))
    runtime_state.apply_service_poll(ServiceView(ServiceState.PRIMARY, sealed=True), NOW)
    assert runtime_state.is_unmanaged_primary


def test_member_reports_missing_fences_as_a_problem() -> None:
    fenced = replace(SPEC, required_fences=frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG}))
    runtime_state = state_with(group=fenced)
    assert runtime_state.build_heartbeat(NOW).member.problem == "required fencing is unavailable (watchdog)"
    runtime_state.fences = FenceView(frozenset({FenceLayer.WATCHDOG}))
    assert runtime_state.build_heartbeat(NOW).member.problem == ""


def test_standbys_last_sign_of_life_is_tracked_across_polls() -> None:
    runtime_state = state_with()
    unresponsive = replace(
        STANDBY, state=ServiceState.PRIMARY, replicas=(Replica("pg2", streaming=True, flushed_lsn=0, is_sync=True, reply_stamp="1"),)
    )
    runtime_state.apply_service_poll(replace(unresponsive, replicas=()), NOW)
    for after_s in (1, 2, 3):
        runtime_state.apply_service_poll(unresponsive, NOW.after(after_s))
    assert [r.last_alive_at for r in runtime_state.service.replicas] == [NOW.after(1)], "it connected, and then never replied"


def test_consecutive_failures_are_counted_per_command_type() -> None:
    runtime_state = state_with()
    start = StartService(1)
    fence = FenceService(1, "x")
    for second, (command, ok) in enumerate([(start, False), (start, False), (fence, True), (start, False)]):
        runtime_state.note_outcome(command, ok, NOW.after(second), "words")
    outcomes = runtime_state.view(NOW).outcomes
    assert (outcomes["StartService"].failures, outcomes["StartService"].ended_at) == (3, NOW.after(3))
    assert (outcomes["FenceService"].ok, outcomes["FenceService"].failures) == (True, 0)
    runtime_state.note_outcome(start, ok=True, ended=NOW, sentence="")
    assert runtime_state.outcomes["StartService"].failures == 0


# ---------------------------------------------------------------------------------------------------- the heartbeat and the view


def test_heartbeat_lists_the_primaries_that_were_seen_to_accept_writes() -> None:
    runtime_state = state_with()
    record = first_record(holder="pg2", epoch=7, debts=(Debt(6, "pg3", 5.6), Debt(5, "pg1", 5.6)))
    apply(runtime_state, snapshot(3, record))
    assert runtime_state.awaited_former_leaders() == ("pg3",)
    assert runtime_state.build_heartbeat(NOW).member.sightings == ()
    runtime_state.observation = Observation("pg2", 7, writable=True, probed_at=NOW, since=NOW, sentence="")
    runtime_state.note_former_leader_probe("pg3", writable=True, sentence="", probed_at=NOW)
    runtime_state.apply_service_poll(ServiceView(ServiceState.PRIMARY), NOW)
    later = NOW.after(0.2)
    sightings = runtime_state.build_heartbeat(later).member.sightings
    assert [(w.node, w.epoch) for w in sightings] == [("pg2", 7), ("pg3", 6), ("pg1", 5)], (
        "this node's service is listed if it has no lease"
    )
    assert all(w.age_s == pytest.approx(0.2) for w in sightings)
    assert runtime_state.build_heartbeat(NOW.after(0.4)).member.sightings == (), "three renew periods ago"
    runtime_state.note_former_leader_probe("pg3", writable=None, sentence="", probed_at=later)
    assert ("pg3", 6) not in runtime_state.primaries_seen(later)
    apply(runtime_state, snapshot(4, replace(record, debts=(), sequence=2)))
    runtime_state.note_former_leader_probe("pg3", writable=True, sentence="", probed_at=later)
    assert runtime_state.former_leader_probes == {}, "the record no longer has a wait for it"


def test_heartbeat_lists_the_current_and_previous_shared_settings() -> None:
    runtime_state = state_with()
    assert runtime_state.build_heartbeat(NOW).member.shared_settings == (SPEC.shared_settings,)
    first_edit = replace(SPEC, witnesses=("edge1", "edge2"))
    runtime_state.set_group(replace(SPEC, patience_s=99.0))
    assert runtime_state.build_heartbeat(NOW).member.shared_settings == (SPEC.shared_settings,), "not a setting that members must agree on"
    runtime_state.set_group(first_edit)
    assert runtime_state.build_heartbeat(NOW).member.shared_settings == (first_edit.shared_settings, SPEC.shared_settings)
    second_edit = replace(SPEC, witnesses=("edge1",))
    runtime_state.set_group(second_edit)
    assert runtime_state.build_heartbeat(NOW).member.shared_settings == (
        second_edit.shared_settings,
        first_edit.shared_settings,
        SPEC.shared_settings,
    ), "the leader may not have the first edit yet"


def test_heartbeat_has_the_position_from_a_failsafe_request_until_the_next_renewal() -> None:
    runtime_state = state_with()
    request = PromiseRequest(SPEC.name, 1, "round", "pg2", 2.5, Position(1, 9000))
    apply(runtime_state, snapshot(3, first_record(holder="pg2", sequence=1)))
    runtime_state.note_failsafe_request(request, NOW.after(1))
    assert runtime_state.build_heartbeat(NOW.after(1)).member.leader_wrote_to == Position(1, 9000)
    runtime_state.note_failsafe_request(replace(request, wrote_to=None), NOW.after(2))
    runtime_state.note_failsafe_request(replace(request, epoch=0, wrote_to=Position(1, 10)), NOW.after(2))
    assert runtime_state.build_heartbeat(NOW.after(60)).member.leader_wrote_to == Position(1, 9000)
    apply(runtime_state, snapshot(4, first_record(holder="pg2", sequence=2)), now=NOW.after(61))
    assert runtime_state.build_heartbeat(NOW.after(61)).member.leader_wrote_to is None


def test_heartbeat_has_the_epoch_of_an_active_promise() -> None:
    runtime_state = state_with(promise=Promise(1, "pg2", 2.5, NOW))
    apply(runtime_state, snapshot(3, first_record(holder="pg2")))
    assert runtime_state.build_heartbeat(NOW.after(1)).member.promised_epoch == 1
    assert runtime_state.build_heartbeat(NOW.after(9)).member.promised_epoch is None
    runtime_state.promise = Promise(None, "", 2.5, NOW)
    assert runtime_state.build_heartbeat(NOW.after(1)).member.promised_epoch == 1, "a promise that is assumed after state loss"


def test_heartbeat_has_the_nodes_service_state_pause_and_fences() -> None:
    runtime_state = state_with(beat=4, fences=FenceView(frozenset({FenceLayer.WATCHDOG, FenceLayer.SEAL})))
    runtime_state.apply_service_poll(replace(STANDBY, receiving=True), NOW)
    apply(runtime_state, snapshot(3, first_record(epoch=6, paused=True)))
    heartbeat = runtime_state.build_heartbeat(NOW)
    value = heartbeat.member
    assert (heartbeat.beat, value.incarnation, value.state, value.position) == (4, "life-1", ServiceState.STANDBY, Position(1, 100))
    assert (value.upstream, value.receiving, value.paused_epoch) == ("pg2", True, 6)
    assert heartbeat.armed_fences == ("seal", "watchdog")
    apply(runtime_state, snapshot(4, first_record(epoch=6)))
    assert runtime_state.build_heartbeat(NOW).member.paused_epoch is None


def test_view_is_immutable_and_shows_this_nodes_current_state() -> None:
    runtime_state = state_with()
    old = stored_heartbeat(1, "life-0", ServiceState.PRIMARY)
    apply(runtime_state, snapshot(3, pg1=old, pg2=old))
    runtime_state.apply_service_poll(STANDBY, NOW)
    runtime_state.in_flight[1] = InFlight(StartService(1), NOW)
    view = runtime_state.view(NOW)
    assert (view.members["pg1"].state, view.members["pg1"].heartbeat_at, view.members["pg1"].incarnation) == (
        ServiceState.STANDBY,
        NOW,
        "life-1",
    )
    assert view.members["pg2"].state is ServiceState.PRIMARY
    runtime_state.in_flight.clear()
    runtime_state.note_outcome(StartService(1), ok=False, ended=NOW, sentence=str(ActionError("no")))
    assert (len(view.in_flight), view.outcomes) == (1, {})


def test_view_is_empty_before_the_first_read() -> None:
    view = state_with().view(NOW)
    assert (view.lease.exists, view.coordination.last_read_at, view.votes, view.confirmations, view.intents) == (False, None, {}, {}, ())
    assert list(view.members) == ["pg1"]
