from dataclasses import replace

from agent.coordination.coordinator import Snapshot
from agent.coordination.reading import ObservedTimes, read_group
from agent.coordination.values import ConsentValue, VoteValue, encode
from agent.decision.findings import STARTING
from agent.decision.lease import (
    Position,
    Receipt,
    bootstrap_key,
    encode_record,
    intent_key,
    lease_key,
    member_key,
    receipt_key,
    vote_key,
)
from agent.decision.transaction import Entry
from agent.decision.view import MemberView, Replica, ServiceState, ServiceView, Storage
from agent.group.changes import VOLATILE_FIELDS, decision_inputs, has_changes, urgent_heartbeat_fields
from tests.unit.agent.coordination.test_reading import GROUP, INTENT, MEMBER, NOW, heartbeat, lease, read
from tests.unit.agent.node_harness import first_record, stored_heartbeat


def _third_heartbeat(**changes: object) -> bytes:
    return stored_heartbeat(3, "life-2", **MEMBER | changes)


def _has_changes(change: dict[str, Entry], after_s: float = 1.0, base: dict[str, Entry] | None = None) -> bool:
    entries = (lease() | heartbeat(1, 20)) if base is None else base
    before, sightings = read(entries, ObservedTimes())
    before, sightings = read_group(GROUP, Snapshot(50, entries | heartbeat(2, 21)), sightings, NOW.after(0.5), before)
    current, _ = read_group(GROUP, Snapshot(60, entries | heartbeat(2, 21) | change), sightings, NOW.after(0.5 + after_s), before)
    return has_changes(before, current, silence_s=2.5)


def test_routine_renewals_and_heartbeats_are_not_changes() -> None:
    advanced = _third_heartbeat(position=Position(1, 900))
    assert not _has_changes({})
    assert not _has_changes(lease(sequence=2, index=30))
    assert not _has_changes(heartbeat(3, 31))
    assert not _has_changes({member_key(GROUP, "pg2"): Entry(advanced, 31)})


def test_everything_that_can_affect_a_decision_is_a_change() -> None:
    changed = {
        "vote": {vote_key(GROUP, "pg3"): Entry(encode(VoteValue(1, down=True)), 31)},
        "confirmation": {bootstrap_key(GROUP, "pg3"): Entry(encode(ConsentValue("x", None, None)), 31)},
        "intent": {intent_key(GROUP, "a"): Entry(encode(INTENT), 31)},
        "receipt": {receipt_key(GROUP, "pg3"): Entry(encode(Receipt(1, "x", ("n",))), 31)},
        "record": {lease_key(GROUP): Entry(encode_record(replace(first_record(), paused=True)), 31, "s1")},
        "holder": {lease_key(GROUP): Entry(encode_record(replace(first_record(), epoch=2, holder="pg2")), 31, "s1")},
        "lock": {lease_key(GROUP): Entry(encode_record(first_record()), 31)},
        "unreadable": {lease_key(GROUP): Entry(b"?", 31)},
        "member": {member_key(GROUP, "pg3"): Entry(_third_heartbeat(), 31)},
        "state": {member_key(GROUP, "pg2"): Entry(_third_heartbeat(state=ServiceState.PRIMARY), 31)},
        "timeline": {member_key(GROUP, "pg2"): Entry(_third_heartbeat(position=Position(2, 7)), 31)},
        "final": {member_key(GROUP, "pg2"): Entry(_third_heartbeat(stopped_for_epoch=1), 31)},
    }
    assert [name for name, entries in changed.items() if not _has_changes(entries)] == []


def test_renewal_or_heartbeat_after_a_long_gap_is_a_change() -> None:
    assert _has_changes(lease(sequence=2, index=30), after_s=2.6)
    assert _has_changes(heartbeat(3, 31), after_s=2.6)


# ------------------------------------------------------------------ the local service

PRIMARY = ServiceView(ServiceState.PRIMARY, polled_at=NOW, position=Position(2, 100), sync_effective_lsn=90)
STANDBY = replace(PRIMARY, state=ServiceState.STANDBY)
LIVE_REPLICA = Replica("pg2", streaming=True, flushed_lsn=100, is_sync=True, sender_pid=1, last_alive_at=NOW)


def test_advancing_lsn_is_not_a_decision_input_but_a_new_timeline_is() -> None:
    for service in (PRIMARY, STANDBY):
        assert decision_inputs(service) == decision_inputs(replace(service, polled_at=NOW.after(1), position=Position(2, 200)))
        assert decision_inputs(service) != decision_inputs(replace(service, position=Position(3, 100)))
        assert decision_inputs(service) != decision_inputs(replace(service, upstream="pg3"))
        assert decision_inputs(service) != decision_inputs(replace(service, position=None))


def test_unresponsive_standby_changes_the_decision_inputs_at_each_poll() -> None:
    later = replace(PRIMARY, polled_at=NOW.after(1), replicas=(replace(LIVE_REPLICA, last_alive_at=NOW.after(1), reply_stamp="new"),))
    assert decision_inputs(replace(PRIMARY, replicas=(LIVE_REPLICA,))) == decision_inputs(later)
    unresponsive = replace(PRIMARY, polled_at=NOW.after(1), replicas=(LIVE_REPLICA,))
    assert decision_inputs(unresponsive) != decision_inputs(replace(unresponsive, polled_at=NOW.after(2)))
    lagging = replace(PRIMARY, replicas=(replace(LIVE_REPLICA, flushed_lsn=80),))
    assert decision_inputs(lagging) != decision_inputs(replace(PRIMARY, replicas=(LIVE_REPLICA,)))


def test_every_change_except_an_advancing_lsn_is_published_at_once() -> None:
    assert urgent_heartbeat_fields(STANDBY) == urgent_heartbeat_fields(replace(STANDBY, position=Position(2, 300)))
    for change in ({"state": ServiceState.DOWN}, {"receiving": True}, {"stopped_for_epoch": 3}, {"position": Position(3, 100)}):
        assert urgent_heartbeat_fields(STANDBY) != urgent_heartbeat_fields(replace(STANDBY, **change)), change  # type: ignore[arg-type]  # of several fields


def test_only_volatile_fields_wait_for_the_next_decision_and_heartbeat() -> None:
    assert {*ServiceView.__slots__, *MemberView.__slots__} >= VOLATILE_FIELDS
    busy = replace(STANDBY, replay_lag_bytes=7, last_write_wall_s=1.0, storage=Storage(1, 2), findings=(STARTING,))
    for compared in (decision_inputs, urgent_heartbeat_fields):
        assert compared(STANDBY) == compared(busy) != compared(replace(busy, is_append_only=True))
    key = member_key(GROUP, "pg2")
    assert not _has_changes({key: Entry(_third_heartbeat(highest_sequence=9, replay_lag_bytes=7, storage=Storage(1, 2)), 31)})
    assert _has_changes({key: Entry(_third_heartbeat(is_append_only=True), 31)})
