from __future__ import annotations

from dataclasses import replace

from agent.coordination.coordinator import Snapshot
from agent.coordination.reading import ObservedTimes, read_group
from agent.coordination.values import ConsentValue, VoteValue, encode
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
from agent.decision.view import Replica, ServiceState, ServiceView
from agent.group.changes import decision_inputs, has_changes, urgent_heartbeat_fields
from tests.unit.agent.coordination.test_reading import GROUP, INTENT, MEMBER, NOW, beat, lease, read
from tests.unit.agent.stage import first_record


def _news(change: dict[str, Entry], after_s: float = 1.0, base: dict[str, Entry] | None = None) -> bool:
    entries = (lease() | beat(1, 20)) if base is None else base
    before, seen = read(entries, ObservedTimes())
    before, seen = read_group(GROUP, Snapshot(50, entries | beat(2, 21)), seen, NOW.after(0.5), before)
    now, _ = read_group(GROUP, Snapshot(60, entries | beat(2, 21) | change), seen, NOW.after(0.5 + after_s), before)
    return has_changes(before, now, silence_s=2.5)


def test_that_everybody_goes_on_as_before_is_no_news() -> None:
    moved_on = replace(MEMBER, beat=3, position=Position(1, 900))
    assert not _news({})
    assert not _news(lease(sequence=2, index=30))
    assert not _news(beat(3, 31))
    assert not _news({member_key(GROUP, "pg2"): Entry(encode(moved_on), 31)})


def test_whatever_may_change_a_decision_is_news() -> None:
    changed = {
        "vote": {vote_key(GROUP, "pg3"): Entry(encode(VoteValue(1, down=True)), 31)},
        "confirmation": {bootstrap_key(GROUP, "pg3"): Entry(encode(ConsentValue("x", None, None)), 31)},
        "intent": {intent_key(GROUP, "a"): Entry(encode(INTENT), 31)},
        "receipt": {receipt_key(GROUP, "pg3"): Entry(encode(Receipt(1, "x", ("n",))), 31)},
        "record": {lease_key(GROUP): Entry(encode_record(replace(first_record(), paused=True)), 31, "s1")},
        "holder": {lease_key(GROUP): Entry(encode_record(replace(first_record(), epoch=2, holder="pg2")), 31, "s1")},
        "lock": {lease_key(GROUP): Entry(encode_record(first_record()), 31)},
        "unreadable": {lease_key(GROUP): Entry(b"?", 31)},
        "member": {member_key(GROUP, "pg3"): Entry(encode(MEMBER), 31)},
        "state": {member_key(GROUP, "pg2"): Entry(encode(replace(MEMBER, beat=3, state=ServiceState.PRIMARY)), 31)},
        "timeline": {member_key(GROUP, "pg2"): Entry(encode(replace(MEMBER, beat=3, position=Position(2, 7))), 31)},
        "final": {member_key(GROUP, "pg2"): Entry(encode(replace(MEMBER, beat=3, stopped_for_epoch=1)), 31)},
    }
    assert [name for name, entries in changed.items() if not _news(entries)] == []


def test_what_stood_still_and_moves_again_is_news() -> None:
    assert _news(lease(sequence=2, index=30), after_s=2.6)
    assert _news(beat(3, 31), after_s=2.6)


# ------------------------------------------------------------------ the local service

PRIMARY = ServiceView(ServiceState.PRIMARY, polled_at=NOW, position=Position(2, 100), sync_effective_lsn=90)
STANDBY = replace(PRIMARY, state=ServiceState.STANDBY)
LIVE = Replica("pg2", streaming=True, flushed_lsn=100, is_sync=True, sender_pid=1, last_alive_at=NOW)


def test_a_position_that_moves_on_changes_nothing_but_a_timeline_does() -> None:
    for service in (PRIMARY, STANDBY):
        assert decision_inputs(service) == decision_inputs(replace(service, polled_at=NOW.after(1), position=Position(2, 200)))
        assert decision_inputs(service) != decision_inputs(replace(service, position=Position(3, 100)))
        assert decision_inputs(service) != decision_inputs(replace(service, upstream="pg3"))
        assert decision_inputs(service) != decision_inputs(replace(service, position=None))


def test_a_standby_that_answers_is_no_news_and_one_that_is_silent_is_news_at_each_look() -> None:
    later = replace(PRIMARY, polled_at=NOW.after(1), replicas=(replace(LIVE, last_alive_at=NOW.after(1), reply_stamp="new"),))
    assert decision_inputs(replace(PRIMARY, replicas=(LIVE,))) == decision_inputs(later)
    silent = replace(PRIMARY, polled_at=NOW.after(1), replicas=(LIVE,))
    assert decision_inputs(silent) != decision_inputs(replace(silent, polled_at=NOW.after(2)))
    behind = replace(PRIMARY, replicas=(replace(LIVE, flushed_lsn=80),))
    assert decision_inputs(behind) != decision_inputs(replace(PRIMARY, replicas=(LIVE,)))


def test_the_others_hear_at_once_of_all_but_a_position_that_moves_on() -> None:
    assert urgent_heartbeat_fields(STANDBY) == urgent_heartbeat_fields(replace(STANDBY, position=Position(2, 300)))
    for change in ({"state": ServiceState.DOWN}, {"receiving": True}, {"stopped_for_epoch": 3}, {"position": Position(3, 100)}):
        assert urgent_heartbeat_fields(STANDBY) != urgent_heartbeat_fields(replace(STANDBY, **change)), change  # type: ignore[arg-type]  # of several fields
