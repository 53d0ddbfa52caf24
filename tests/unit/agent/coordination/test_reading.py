from dataclasses import replace
from itertools import count

from agent.coordination.coordinator import Snapshot
from agent.coordination.intents import StoredIntent
from agent.coordination.reading import GroupReading, ObservedTimes, read_group
from agent.coordination.values import ConsentValue, VoteValue, encode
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
from agent.decision.view import BootstrapConfirmation, Branch, IntentKind, MemberView, ReceiptView, ServiceState
from agent.toolkit.instant import Instant, observer_elapsed_s
from tests.unit.agent.node_harness import SPEC, first_record, stored_heartbeat

GROUP = SPEC.name
NOW = Instant(5000 * 10**9, 4000 * 10**9)
MEMBER = {"position": Position(1, 7), "upstream": "pg1", "receiving": True, "problem": "p", "paused_epoch": 2}
INTENT = StoredIntent(IntentKind.SWITCHOVER, "pg2", 1, "ann", "a test", 0.0)


def read(entries: dict[str, Entry], before: ObservedTimes, now: Instant = NOW, index: int = 50) -> tuple[GroupReading, ObservedTimes]:
    return read_group(GROUP, Snapshot(index, entries), before, now)


def lease(sequence: int = 1, index: int = 9) -> dict[str, Entry]:
    return {lease_key(GROUP): Entry(encode_record(first_record(sequence=sequence)), index, "s1")}


def heartbeat(number: int, index: int) -> dict[str, Entry]:
    return {member_key(GROUP, "pg2"): Entry(stored_heartbeat(number, "life-2", **MEMBER), index)}


# ---------------------------------------------------------------------------------------------------- the lease


def test_missing_unreadable_and_valid_lease_keys_are_distinguished() -> None:
    absent, _ = read({}, ObservedTimes())
    unreadable, times = read({lease_key(GROUP): Entry(b"{}", 9)}, ObservedTimes())
    record, _ = read(lease(), ObservedTimes())
    assert (absent.lease.exists, absent.lease.record, absent.lease.observed_lease) == (False, None, None)
    assert (unreadable.lease.exists, unreadable.lease.record, unreadable.lease.observed_lease, times.observed_lease) == (
        True,
        None,
        None,
        None,
    )
    assert (record.lease.exists, record.lease.record) == (True, first_record())
    assert record.lease.entry == lease()[lease_key(GROUP)]
    assert record.index == 50


def test_forced_takeover_is_dated_from_when_its_epoch_was_first_read() -> None:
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


def test_unchanged_lease_keeps_the_time_it_was_first_observed() -> None:
    _, first = read(lease(), ObservedTimes())
    later, second = read(lease(), first, NOW.after(2.9))
    assert later.lease.observed_lease == second.observed_lease
    assert second.observed_lease is not None
    assert second.observed_lease.since == NOW


def test_changed_lease_resets_the_observation_time() -> None:
    _, first = read(lease(), ObservedTimes())
    _, second = read(lease(sequence=2, index=11), first, NOW.after(1))
    assert second.observed_lease is not None
    assert second.observed_lease.since == NOW.after(1)


def test_observation_time_resets_after_a_long_gap_only_if_the_holder_wrote() -> None:
    _, first = read(lease(), ObservedTimes())
    _, released = read(lease(index=11), first, NOW.after(60))
    assert released.observed_lease is not None
    assert released.observed_lease.since == NOW
    rewritten = {lease_key(GROUP): Entry(encode_record(first_record(sequence=1, nonce="another")), 11, "s1")}
    _, second = read(rewritten, first, NOW.after(60))
    assert second.observed_lease is not None
    assert second.observed_lease.since == NOW.after(60)


def test_unreadable_record_resets_the_observation_time() -> None:
    _, first = read(lease(), ObservedTimes())
    _, second = read({lease_key(GROUP): Entry(b"?", 10)}, first, NOW.after(1))
    _, third = read(lease(index=11), second, NOW.after(2))
    assert third.observed_lease is not None
    assert third.observed_lease.since == NOW.after(2)


# ---------------------------------------------------------------------------------------------------- members


def test_heartbeat_found_by_the_first_read_counts_as_old_until_it_changes() -> None:
    reading, times = read(heartbeat(1, 3), ObservedTimes())
    assert observer_elapsed_s(reading.members["pg2"].heartbeat_at, NOW) == 3600
    reading, times = read(heartbeat(1, 3), times, NOW.after(1))
    assert observer_elapsed_s(reading.members["pg2"].heartbeat_at, NOW) == 3600
    reading, _ = read(heartbeat(2, 4), times, NOW.after(2))
    assert reading.members["pg2"].heartbeat_at == NOW.after(2)


def test_heartbeat_that_appears_after_the_first_read_counts_as_fresh() -> None:
    _, times = read({}, ObservedTimes())
    reading, _ = read(heartbeat(1, 3), times, NOW.after(1))
    assert reading.members["pg2"].heartbeat_at == NOW.after(1)


def test_repeated_old_heartbeat_does_not_count_as_fresh() -> None:
    _, times = read(heartbeat(5, 3), ObservedTimes())
    _, times = read(heartbeat(6, 4), times, NOW.after(1))
    reading, times = read(heartbeat(5, 5), times, NOW.after(2))
    assert reading.members["pg2"].heartbeat_at == NOW.after(1)
    reading, _ = read(heartbeat(6, 6), times, NOW.after(3))  # a repeat of the newest heartbeat does not count either
    assert reading.members["pg2"].heartbeat_at == NOW.after(1)
    reading, _ = read(heartbeat(7, 7), times, NOW.after(4))
    assert reading.members["pg2"].heartbeat_at == NOW.after(4)


def test_late_heartbeat_from_a_previous_agent_run_does_not_hide_the_current_run() -> None:
    """A new reader does not know the previous incarnation, so it mistakes a late heartbeat from it for a restart."""

    def heartbeat_from(incarnation: str, number: int, index: int) -> dict[str, Entry]:
        return {member_key(GROUP, "pg2"): Entry(stored_heartbeat(number, incarnation, **MEMBER), index)}

    _, times = read(heartbeat_from("now", 3, 3), ObservedTimes())
    _, times = read(heartbeat_from("before", 90, 4), times, NOW.after(1))
    reading, times = read(heartbeat_from("now", 4, 5), times, NOW.after(2))
    assert (reading.members["pg2"].incarnation, reading.members["pg2"].heartbeat_at) == ("now", NOW.after(2))
    reading, _ = read(heartbeat_from("before", 90, 6), times, NOW.after(3))
    assert reading.members["pg2"].heartbeat_at == NOW.after(2)


def test_two_agents_with_the_same_node_name_are_reported_with_their_hosts() -> None:
    """A late heartbeat from before a restart does not cause the warning, and the warning clears after one of the agents stops."""

    def heartbeat_from(incarnation: str, number: int) -> dict[str, Entry]:
        value = stored_heartbeat(number, incarnation, **MEMBER, host=f"{incarnation} (192.0.2.{len(incarnation)})")
        return {member_key(GROUP, "pg2"): Entry(value, next(indexes))}

    def problem_after(*heartbeats: tuple[str, int]) -> str:
        nonlocal times, now
        for incarnation, number in heartbeats:
            now = now.after(0.5)
            reading, times = read(heartbeat_from(incarnation, number), times, now)
        return reading.members["pg2"].problem

    indexes = count(3)
    times = ObservedTimes()
    now = NOW
    assert problem_after(("db7", 90), ("db2", 1), ("db7", 91), ("db2", 2), ("db2", 3)) == MEMBER["problem"]
    warning = "two agents use this node name, on db2 (192.0.2.3) and db7 (192.0.2.3). "
    warning += "Stop the wrong one, or give it its own node in the configuration"
    assert problem_after(("db7", 92), ("db2", 4)) == MEMBER["problem"]
    assert problem_after(("db7", 93)) == problem_after(("db2", 5)) == warning
    assert times.heartbeats["pg2"].duplicate_name_warning(now) == warning
    assert problem_after(*(("db2", number) for number in range(6, 140))) == MEMBER["problem"]


def test_heartbeat_time_is_when_it_was_last_seen_to_change() -> None:
    _, times = read({}, ObservedTimes())
    for second, index in ((1, 3), (2, 4), (3, 4), (4, 4)):
        reading, times = read(heartbeat(index, index), times, NOW.after(second))
    assert reading.members["pg2"].heartbeat_at == NOW.after(2)


def test_member_view_has_the_published_fields() -> None:
    reading, _ = read({**heartbeat(1, 3), member_key(GROUP, "pg3"): Entry(b"junk", 3)}, ObservedTimes(last_read_at=NOW))
    assert reading.members == {"pg2": MemberView("pg2", NOW, "life-2", ServiceState.STANDBY, **MEMBER)}


# ---------------------------------------------------------------------------------------------------- votes, confirmations, intents


def test_votes_and_bootstrap_confirmations_carry_the_index_that_a_transaction_checks() -> None:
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


def test_intent_is_dated_from_when_it_was_first_seen() -> None:
    entries = {intent_key(GROUP, "i1"): Entry(encode(INTENT), 30)}
    _, times = read(entries, ObservedTimes())
    reading, times = read(entries, times, NOW.after(2))
    (intent,) = reading.intents
    assert (intent.identity, intent.index, intent.kind, intent.node, intent.epoch) == ("i1", 30, IntentKind.SWITCHOVER, "pg2", 1)
    assert (intent.who, intent.why, intent.seen_at) == ("ann", "a test", NOW)
    _, times = read({}, times, NOW.after(3))
    reading, _ = read(entries, times, NOW.after(4))
    assert reading.intents[0].seen_at == NOW.after(4)


def test_finished_and_unreadable_intents_are_omitted() -> None:
    entries = {
        intent_key(GROUP, "done"): Entry(encode(replace(INTENT, outcome=IntentOutcome.DONE)), 31),
        intent_key(GROUP, "junk"): Entry(b"!", 32),
    }
    assert read(entries, ObservedTimes())[0].intents == ()


def test_unrelated_keys_are_ignored() -> None:
    entries = {receipt_key(GROUP, "pg2"): Entry(b"x", 1), history_key(GROUP, 1): Entry(b"x", 1), lease_key("other"): Entry(b"x", 1)}
    reading, _ = read(entries, ObservedTimes())
    assert (reading.lease.exists, reading.members, reading.votes, reading.confirmations, reading.intents) == (False, {}, {}, {}, ())


def test_unchanged_entries_are_not_decoded_again() -> None:
    entries = lease() | heartbeat(1, 20) | {vote_key(GROUP, "pg3"): Entry(encode(VoteValue(1, down=True)), 21)}
    first, times = read(entries, ObservedTimes())
    again, _ = read_group(GROUP, Snapshot(51, entries | heartbeat(2, 22)), times, NOW.after(1.0), first)
    assert again.lease.record is first.lease.record
    assert again.votes["pg3"] is first.votes["pg3"]
    assert (again.members["pg2"].heartbeat_at, first.members["pg2"].heartbeat_at) == (NOW.after(1.0), NOW.after(-3600))
