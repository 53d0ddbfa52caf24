from __future__ import annotations

from dataclasses import replace
from itertools import count

from agent.coordination.coordinator import Snapshot
from agent.coordination.intents import StoredIntent
from agent.coordination.reading import GroupReading, ObservedTimes, read_group
from agent.coordination.values import ConsentValue, MemberValue, VoteValue, encode
from agent.decision.command import IntentOutcome
from agent.decision.lease import (
    Position,
    Receipt,
    bootstrap_key,
    encode_record,
    history_key,
    intent_key,
    lease_key,
    member_key,
    receipt_key,
    vote_key,
)
from agent.decision.transaction import Entry
from agent.decision.view import BootstrapConfirmation, Branch, IntentKind, PrimarySighting, ReceiptView, ServiceState
from agent.toolkit.instant import Instant, observer_elapsed_s
from tests.unit.agent.stage import SPEC, first_record

GROUP = SPEC.name
NOW = Instant(5000 * 10**9, 4000 * 10**9)
MEMBER = MemberValue(1, "life-2", ServiceState.STANDBY, Position(1, 7), upstream="pg1", receiving=True, problem="p", paused_epoch=2)
INTENT = StoredIntent(IntentKind.SWITCHOVER, "pg2", 1, "ann", "a test", 0.0)


def read(entries: dict[str, Entry], before: ObservedTimes, now: Instant = NOW, index: int = 50) -> tuple[GroupReading, ObservedTimes]:
    return read_group(GROUP, Snapshot(index, entries), before, now)


def lease(sequence: int = 1, index: int = 9) -> dict[str, Entry]:
    return {lease_key(GROUP): Entry(encode_record(first_record(sequence=sequence)), index, "s1")}


def beat(number: int, index: int) -> dict[str, Entry]:
    return {member_key(GROUP, "pg2"): Entry(encode(replace(MEMBER, beat=number)), index)}


# ---------------------------------------------------------------------------------------------------- the lease


def test_no_key_an_unreadable_one_and_a_record_are_three_things() -> None:
    absent, _ = read({}, ObservedTimes())
    unreadable, seen = read({lease_key(GROUP): Entry(b"{}", 9)}, ObservedTimes())
    record, _ = read(lease(), ObservedTimes())
    assert (absent.lease.exists, absent.lease.record, absent.lease.observed_lease) == (False, None, None)
    assert (unreadable.lease.exists, unreadable.lease.record, unreadable.lease.observed_lease, seen.observed_lease) == (
        True,
        None,
        None,
        None,
    )
    assert (record.lease.exists, record.lease.record) == (True, first_record())
    assert record.lease.entry == lease()[lease_key(GROUP)]
    assert record.index == 50


def test_forced_epochs_count_from_when_they_were_first_seen() -> None:
    def forced(*epochs: int) -> dict[str, Entry]:
        return {lease_key(GROUP): Entry(encode_record(first_record(forced_epochs=epochs)), 9, "s1")}

    _, first = read(forced(6), ObservedTimes())
    assert first.forced_epochs == ((6, NOW),), "an epoch forced before the first read is dated now"
    _, second = read(forced(6, 7), first, NOW.after(5))
    assert second.forced_epochs == ((6, NOW), (7, NOW.after(5)))
    _, unreadable = read({}, second, NOW.after(6))
    assert unreadable.forced_epochs == second.forced_epochs
    _, reset = read(forced(), unreadable, NOW.after(7))
    assert reset.forced_epochs == ()


def test_receipts_are_read_with_their_index() -> None:
    receipt = Receipt(6, "boot-1", ("n39",))
    reading, _ = read({receipt_key(GROUP, "pg2"): Entry(encode(receipt), 12), receipt_key(GROUP, "pg3"): Entry(b"?", 13)}, ObservedTimes())
    assert reading.receipts == {"pg2": ReceiptView(12, receipt)}


def test_what_a_heartbeat_says_of_old_primaries_terms_and_promises() -> None:
    said = replace(MEMBER, witnessed=(PrimarySighting("pg1", 6, 0.4),), shared=("new", "old"), promised_epoch=6)
    reading, _ = read({member_key(GROUP, "pg2"): Entry(encode(said), 8)}, ObservedTimes())
    member = reading.members["pg2"]
    assert (member.sightings, member.shared_settings, member.promised_epoch) == ((PrimarySighting("pg1", 6, 0.4),), ("new", "old"), 6)


def test_the_lease_stands_still_from_the_first_sight_on() -> None:
    _, first = read(lease(), ObservedTimes())
    later, second = read(lease(), first, NOW.after(2.9))
    assert later.lease.observed_lease == second.observed_lease
    assert second.observed_lease is not None
    assert second.observed_lease.since == NOW


def test_a_change_begins_a_new_sight() -> None:
    _, first = read(lease(), ObservedTimes())
    _, second = read(lease(sequence=2, index=11), first, NOW.after(1))
    assert second.observed_lease is not None
    assert second.observed_lease.since == NOW.after(1)


def test_after_a_long_time_without_a_reading_it_starts_anew_only_if_the_holder_wrote() -> None:
    _, first = read(lease(), ObservedTimes())
    _, released = read(lease(index=11), first, NOW.after(60))
    assert released.observed_lease is not None
    assert released.observed_lease.since == NOW
    again = {lease_key(GROUP): Entry(encode_record(first_record(sequence=1, nonce="another")), 11, "s1")}
    _, second = read(again, first, NOW.after(60))
    assert second.observed_lease is not None
    assert second.observed_lease.since == NOW.after(60)


def test_an_unreadable_record_ends_the_sight() -> None:
    _, first = read(lease(), ObservedTimes())
    _, second = read({lease_key(GROUP): Entry(b"?", 10)}, first, NOW.after(1))
    _, third = read(lease(index=11), second, NOW.after(2))
    assert third.observed_lease is not None
    assert third.observed_lease.since == NOW.after(2)


# ---------------------------------------------------------------------------------------------------- members


def test_a_heartbeat_that_a_new_agent_finds_may_be_of_yesterday() -> None:
    reading, seen = read(beat(1, 3), ObservedTimes())
    assert observer_elapsed_s(reading.members["pg2"].heartbeat_at, NOW) == 3600
    reading, seen = read(beat(1, 3), seen, NOW.after(1))
    assert observer_elapsed_s(reading.members["pg2"].heartbeat_at, NOW) == 3600
    reading, _ = read(beat(2, 4), seen, NOW.after(2))
    assert reading.members["pg2"].heartbeat_at == NOW.after(2)


def test_a_heartbeat_that_appears_later_has_just_moved() -> None:
    _, seen = read({}, ObservedTimes())
    reading, _ = read(beat(1, 3), seen, NOW.after(1))
    assert reading.members["pg2"].heartbeat_at == NOW.after(1)


def test_a_copy_of_an_old_heartbeat_is_no_sign_of_life() -> None:
    _, seen = read(beat(5, 3), ObservedTimes())
    _, seen = read(beat(6, 4), seen, NOW.after(1))
    reading, seen = read(beat(5, 5), seen, NOW.after(2))
    assert reading.members["pg2"].heartbeat_at == NOW.after(1)
    reading, _ = read(beat(6, 6), seen, NOW.after(3))  # a repeat of the newest heartbeat does not count either
    assert reading.members["pg2"].heartbeat_at == NOW.after(1)
    reading, _ = read(beat(7, 7), seen, NOW.after(4))
    assert reading.members["pg2"].heartbeat_at == NOW.after(4)


def test_a_life_that_was_taken_for_ended_is_heard_again() -> None:
    """A new reader does not know the previous incarnation, so it mistakes a late heartbeat from it for a restart."""

    def said(life: str, number: int, index: int) -> dict[str, Entry]:
        return {member_key(GROUP, "pg2"): Entry(encode(replace(MEMBER, incarnation=life, beat=number)), index)}

    _, seen = read(said("now", 3, 3), ObservedTimes())
    _, seen = read(said("before", 90, 4), seen, NOW.after(1))
    reading, seen = read(said("now", 4, 5), seen, NOW.after(2))
    assert (reading.members["pg2"].incarnation, reading.members["pg2"].heartbeat_at) == ("now", NOW.after(2))
    reading, _ = read(said("before", 90, 6), seen, NOW.after(3))
    assert reading.members["pg2"].heartbeat_at == NOW.after(2)


def test_two_agents_that_have_one_name_are_told_with_where_they_are() -> None:
    """A late heartbeat from before a restart does not cause the warning, and the warning clears after one of the agents stops."""

    def said(life: str, number: int) -> dict[str, Entry]:
        value = replace(MEMBER, incarnation=life, beat=number, host=f"{life} (192.0.2.{len(life)})")
        return {member_key(GROUP, "pg2"): Entry(encode(value), next(indexes))}

    def heard(*lives: tuple[str, int]) -> str:
        nonlocal seen, now
        for life, number in lives:
            now = now.after(0.5)
            reading, seen = read(said(life, number), seen, now)
        return reading.members["pg2"].problem

    indexes = count(3)
    seen = ObservedTimes()
    now = NOW
    assert heard(("db7", 90), ("db2", 1), ("db7", 91), ("db2", 2), ("db2", 3)) == MEMBER.problem
    told = "two agents use this node name, on db2 (192.0.2.3) and db7 (192.0.2.3). "
    told += "Stop the wrong one, or give it its own node in the configuration"
    assert heard(("db7", 92), ("db2", 4)) == MEMBER.problem
    assert heard(("db7", 93)) == heard(("db2", 5)) == told
    assert seen.heartbeats["pg2"].duplicate_name_warning(now) == told
    assert heard(*(("db2", number) for number in range(6, 140))) == MEMBER.problem


def test_a_heartbeat_stands_still_from_when_it_was_last_seen_to_move() -> None:
    _, seen = read({}, ObservedTimes())
    for second, index in ((1, 3), (2, 4), (3, 4), (4, 4)):
        reading, seen = read(beat(index, index), seen, NOW.after(second))
    assert reading.members["pg2"].heartbeat_at == NOW.after(2)


def test_members_say_what_they_published() -> None:
    published = replace(MEMBER, history=(Branch(1, 3),), stopped_for_epoch=4, system_identifier="7")
    reading, _ = read({member_key(GROUP, "pg2"): Entry(encode(published), 3), member_key(GROUP, "pg3"): Entry(b"junk", 3)}, ObservedTimes())
    assert list(reading.members) == ["pg2"]
    member = reading.members["pg2"]
    for name in ("incarnation", "state", "position", "upstream", "receiving", "problem", "paused_epoch", "history", "stopped_for_epoch"):
        assert getattr(member, name) == getattr(published, name), name
    assert (member.name, member.system_identifier) == ("pg2", "7")


# ---------------------------------------------------------------------------------------------------- votes, confirmations, intents


def test_votes_and_words_carry_the_index_that_a_transaction_checks() -> None:
    entries = {
        vote_key(GROUP, "edge1"): Entry(encode(VoteValue(2, down=True, evidence="silent")), 21),
        vote_key(GROUP, "pg2"): Entry(b"{}", 22),
        bootstrap_key(GROUP, "pg2"): Entry(
            encode(ConsentValue("life-2", Position(1, 5), "7", (Branch(1, 2),), "ab", took_writes=True)), 23
        ),
        bootstrap_key(GROUP, "pg3"): Entry(b"[]", 24),
    }
    reading, _ = read(entries, ObservedTimes())
    assert {n: (v.voter, v.index, v.epoch, v.down, v.evidence) for n, v in reading.votes.items()} == {
        "edge1": ("edge1", 21, 2, True, "silent")
    }
    assert reading.confirmations == {
        "pg2": BootstrapConfirmation("pg2", 23, "life-2", Position(1, 5), "7", (Branch(1, 2),), "ab", was_primary_before_bootstrap=True)
    }


def test_an_intent_is_as_old_as_when_it_was_first_seen() -> None:
    entries = {intent_key(GROUP, "i1"): Entry(encode(INTENT), 30)}
    _, seen = read(entries, ObservedTimes())
    reading, seen = read(entries, seen, NOW.after(2))
    (intent,) = reading.intents
    assert (intent.identity, intent.index, intent.kind, intent.node, intent.epoch) == ("i1", 30, IntentKind.SWITCHOVER, "pg2", 1)
    assert (intent.who, intent.why, intent.seen_at) == ("ann", "a test", NOW)
    _, seen = read({}, seen, NOW.after(3))
    reading, _ = read(entries, seen, NOW.after(4))
    assert reading.intents[0].seen_at == NOW.after(4)


def test_finished_and_unreadable_intents_are_none() -> None:
    entries = {
        intent_key(GROUP, "done"): Entry(encode(replace(INTENT, outcome=IntentOutcome.DONE)), 31),
        intent_key(GROUP, "junk"): Entry(b"!", 32),
    }
    assert read(entries, ObservedTimes())[0].intents == ()


def test_other_keys_are_no_part_of_it() -> None:
    entries = {receipt_key(GROUP, "pg2"): Entry(b"x", 1), history_key(GROUP, 1): Entry(b"x", 1), lease_key("other"): Entry(b"x", 1)}
    reading, _ = read(entries, ObservedTimes())
    assert (reading.lease.exists, reading.members, reading.votes, reading.confirmations, reading.intents) == (False, {}, {}, {}, ())


def test_what_has_not_changed_is_not_read_again() -> None:
    entries = lease() | beat(1, 20) | {vote_key(GROUP, "pg3"): Entry(encode(VoteValue(1, down=True)), 21)}
    first, seen = read(entries, ObservedTimes())
    again, _ = read_group(GROUP, Snapshot(51, entries | beat(2, 22)), seen, NOW.after(1.0), first)
    assert again.lease.record is first.lease.record
    assert again.votes["pg3"] is first.votes["pg3"]
    assert (again.members["pg2"].heartbeat_at, first.members["pg2"].heartbeat_at) == (NOW.after(1.0), NOW.after(-3600))
