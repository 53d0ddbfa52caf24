"""The figures of a run are computed correctly from the ledger and the samples."""

from __future__ import annotations

from tests.lab import measures
from tests.lab.measures import Acknowledged, Holder, read_ledger, read_samples

S = 1_000_000_000


def rows(*at_s: float) -> list[Acknowledged]:
    return [Acknowledged(number, int(at * S) - 1, int(at * S)) for number, at in enumerate(at_s)]


def took(member: str, *at_s: float) -> str:
    return "".join(f"took {member} {int(at * S)} {int(at * S) + 1000}\n" for at in at_s)


def test_the_outage_is_the_longest_gap_after_the_first_fault() -> None:
    assert measures.outage_s(rows(0, 5, 6, 6.5, 9, 9.5), 6 * S, 10 * S) == 2.5


def test_a_gap_that_the_fault_falls_into_counts_from_the_row_before() -> None:
    assert measures.outage_s(rows(0, 5.75, 7), 6 * S, 7 * S) == 1.25


def test_a_gap_before_the_fault_does_not_count() -> None:
    assert measures.outage_s(rows(0, 5, 5.5, 6), 5 * S, 6 * S) == 0.5


def test_an_outage_that_lasts_to_the_end_counts() -> None:
    assert measures.outage_s(rows(0, 1), 2 * S, 9 * S) == 8
    assert measures.outage_s([], 2 * S, 9 * S) == 7


def test_an_outage_that_is_open_when_the_time_is_up_counts_to_its_own_end() -> None:
    ledger = rows(0, 1, 9, 9.5, 15)
    assert measures.outage_s(ledger, 2 * S, measures.closed_ns(ledger, 5 * S, 20 * S)) == 8
    assert measures.closed_ns(ledger, 16 * S, 20 * S) == 20 * S


def test_a_row_that_is_not_there_is_lost() -> None:
    assert measures.lost(rows(1, 2, 3), frozenset({0, 2, 99})) == [1]


def test_a_line_cut_short_by_a_kill_is_no_line() -> None:
    assert [row.identity for row in read_ledger("1 10 11\n2 12 1")] == [1]
    assert read_samples("took a 1 2\ntook a 3").spans["a"][0].last_sent_ns == 1


def test_members_that_were_not_asked_at_the_same_time_count_once() -> None:
    late = [(S // 5, 3 * S), (S // 5, 3 * S + 5), (S // 5 + 9, 3 * S + 9), (S // 20, 4 * S), (S // 2, 5 * S)]
    assert abs(measures.blind_s(measures.Samples({}, late)) - 0.7) < 0.001


def test_one_after_the_other_is_no_overlap() -> None:
    text = took("a", 0, 1, 2) + f"ended a {2 * S + 5}\n" + took("b", 2.1, 3)
    assert measures.overlap_s(read_samples(text)) == 0


def test_two_at_a_time_overlap() -> None:
    text = took("a", 0, 1, 2, 3) + took("b", 2.0, 2.5, 4)
    assert abs(measures.overlap_s(read_samples(text)) - 1) < 0.001


def test_a_single_write_of_a_second_writer_is_an_overlap() -> None:
    text = took("a", 0, 1, 2, 3) + took("b", 1.5) + f"ended b {2 * S}\n"
    assert measures.overlap_s(read_samples(text)) > 0


def test_a_writer_that_stopped_in_between_does_not_overlap() -> None:
    text = took("a", 0, 1) + f"ended a {S + 1}\n" + took("b", 1.5, 2) + f"ended b {2 * S + 1}\n" + took("a", 3, 4)
    assert measures.overlap_s(read_samples(text)) == 0


def test_each_pair_of_three_writers_counts() -> None:
    text = took("a", 0, 2) + took("b", 0, 2) + took("c", 0, 2)
    assert abs(measures.overlap_s(read_samples(text)) - 6) < 0.001


def test_what_only_the_local_socket_sees_is_told_apart() -> None:
    network = read_samples(took("a", 0, 1))
    local = read_samples(took("a", 0, 0.5, 1, 1.5, 3))
    assert abs(measures.writable_locally_s(network, local, 0, 9 * S) - 1.85) < 0.001
    assert abs(measures.writable_locally_s(network, local, 2 * S, 9 * S) - 1) < 0.001
    assert measures.writable_locally_s(local, network, 0, 9 * S) == 0
    assert measures.writable_locally_s(network, local, 2 * S, 2 * S) == 0


def test_how_long_a_member_went_on_after_a_fault() -> None:
    samples = read_samples(took("a", 0, 3) + f"ended a {4 * S}\n" + took("b", 5, 6))
    assert abs((measures.fenced_after_s(samples, "a", 1 * S, 9 * S) or 0) - 2) < 0.001
    assert measures.fenced_after_s(samples, "b", 1 * S, 9 * S) == 0
    assert measures.fenced_after_s(samples, "c", 1 * S, 9 * S) == 0
    assert measures.fenced_after_s(samples, "b", 5 * S + 10, 6 * S) is None


def test_each_phase_has_its_own_longest_outage() -> None:
    """A phase starts with the step that interrupts the writes, so its outage counts from the last write before it."""
    ledger = [Acknowledged(n, at, at) for n, at in enumerate((1 * S, 2 * S, 5 * S, 6 * S, 7 * S))]
    phases = [("adoption", 2 * S + 10), ("failover", 5 * S + 10), ("nothing", 7 * S)]
    assert measures.outages_s(ledger, phases, 7 * S) == {"adoption": 3.0, "failover": 1.0, "nothing": 0.0}
    assert measures.outages_s(ledger, [], 7 * S) == {}


def test_a_name_follows_from_the_first_write_of_each_new_primary() -> None:
    primaries = read_samples(took("a", 0, 1) + took("b", 2, 5) + took("c", 6, 9))
    names = read_samples(took("a", 0, 2) + f"ended a {3 * S}\n" + took("b", 3, 6) + f"ended b {7 * S}\n" + took("c", 6.5, 9))
    assert abs((measures.name_lag_s(primaries, names, 1 * S, 0) or 0) - 1) < 0.001
    assert abs((measures.name_lag_s(primaries, names, 5 * S, 0) or 0) - 0.5) < 0.001
    assert measures.name_lag_s(primaries, names, 7 * S, 0) is None, "there is no new primary"


def test_a_name_that_does_not_follow_or_only_did_so_long_ago() -> None:
    primaries = read_samples(took("a", 0, 1) + took("b", 2, 5))
    assert measures.name_lag_s(primaries, read_samples(took("a", 0, 5)), 1 * S, 0) is None
    assert measures.name_lag_s(primaries, read_samples(took("b", 0, 1) + f"ended b {S + 1}\n" + took("a", 2, 5)), 1 * S, 0) is None
    assert measures.name_lag_s(primaries, read_samples(took("b", 0, 5)), 1 * S, 0) == 0


def test_while_its_server_is_away_a_name_cannot_follow() -> None:
    primaries = read_samples(took("a", 0, 1) + took("b", 2, 3) + took("c", 4, 9))
    names = read_samples(took("a", 0, 1) + f"ended a {S + 1}\n" + took("c", 7, 9))
    assert abs((measures.name_lag_s(primaries, names, 1 * S, 6 * S) or 0) - 1) < 0.001
    assert measures.name_lag_s(primaries, names, 1 * S, 0) is None


def test_the_address_follows_from_when_the_new_leader_is_named() -> None:
    holders = [Holder(1 * S, 1, "a", "held"), Holder(4 * S, 2, "b", "held"), Holder(5 * S, 3, "b", "held"), Holder(8 * S, 4, "a", "held")]
    ledger = [Acknowledged(n, int(at * S), int(at * S)) for n, at in enumerate((3, 4.5, 7, 8.25, 9))]
    assert measures.vip_lag_s(holders, ledger, 2 * S) == 0.5
    assert measures.vip_lag_s(holders, ledger, 6 * S) == 0.25
    assert measures.vip_lag_s(holders, ledger[:3], 6 * S) is None, "no write arrived through the VIP"
    assert measures.vip_lag_s(holders, ledger, 9 * S) is None, "there is no new leader"


def test_who_takes_the_own_lease_anew_is_no_other_leader() -> None:
    history = [Holder(1, 1, "a", "held"), Holder(2, 1, "a", "vacated"), Holder(3, 2, "a", "held"), Holder(4, 3, "b", "held")]
    assert measures.leader_changes(history) == 1
    assert measures.leader_changes([*history, Holder(5, 4, "a", "held")]) == 2
    assert measures.leader_changes([]) == 0
    assert measures.holders_since(history, 0) == history
    assert [holder.at_ns for holder in measures.holders_since(history, history[1].at_ns)] == [holder.at_ns for holder in history[1:]]


def test_an_alert_is_as_late_as_the_last_write_before_it_is_old() -> None:
    ledger = rows(1.0, 2.0, 30.0)
    assert measures.alerted_after_s(ledger, [int(25 * S), int(24 * S)]) == 22.0
    assert measures.alerted_after_s(ledger, []) is None


def test_the_longest_time_without() -> None:
    changes = [(0, True), (3 * S, False), (4 * S, True), (6 * S, False), (9 * S, True)]
    assert measures.longest_without_s(changes, 1 * S, 10 * S) == 3
    assert measures.longest_without_s(changes, 7 * S, 10 * S) == 2
    assert measures.longest_without_s(changes[:2], 1 * S, 10 * S) == 7
    assert measures.longest_without_s([(0, True)], 1 * S, 10 * S) == 0
    assert measures.longest_without_s(changes, 1 * S, 5 * S) == 1, "changes after the end are ignored"
    assert measures.longest_without_s(changes, 1 * S, 8 * S) == 2


def test_a_lost_row_counts_for_the_phase_in_which_writes_resumed() -> None:
    ledger = rows(1, 2, 3, 15, 21, 22, 31)
    phases = [("site lost", 4 * S), ("failback", 20 * S), ("end", 30 * S)]
    assert measures.lost_by_phase(ledger, frozenset({0, 3, 4, 5}), phases) == {"site lost": 2, "failback": 0, "end": 1}
    assert measures.lost_by_phase(ledger, frozenset(), []) == {}


def test_a_split_brain_is_measured_from_the_heal_to_its_end() -> None:
    samples = read_samples(took("e1", 1, 12) + took("w1", 5, 20))
    assert [measures.overlap_after_s(samples, at_s * S) for at_s in (10, 13)] == [2.0, 0.0]
