"""The figures of a run are computed correctly from the ledger and the samples."""

import pytest

from tests.lab.measurement import measures
from tests.lab.measurement.measures import AcknowledgedRow, Holder, read_ledger, read_samples

pytestmark = pytest.mark.extended

SECOND_NS = 1_000_000_000


def rows(*at_s: float) -> list[AcknowledgedRow]:
    return [AcknowledgedRow(number, int(at * SECOND_NS) - 1, int(at * SECOND_NS)) for number, at in enumerate(at_s)]


def sample_lines(member: str, *at_s: float) -> str:
    return "".join(f"took {member} {int(at * SECOND_NS)} {int(at * SECOND_NS) + 1000}\n" for at in at_s)


def test_the_outage_is_the_longest_gap_after_the_first_fault() -> None:
    assert measures.outage_s(rows(0, 5, 6, 6.5, 9, 9.5), 6 * SECOND_NS, 10 * SECOND_NS) == 2.5


def test_outage_spanning_the_fault_starts_at_the_last_write_before_it() -> None:
    assert measures.outage_s(rows(0, 5.75, 7), 6 * SECOND_NS, 7 * SECOND_NS) == 1.25


def test_write_gap_before_the_fault_is_not_an_outage() -> None:
    assert measures.outage_s(rows(0, 5, 5.5, 6), 5 * SECOND_NS, 6 * SECOND_NS) == 0.5


def test_outage_without_recovery_is_measured_until_the_end_of_the_run() -> None:
    assert measures.outage_s(rows(0, 1), 2 * SECOND_NS, 9 * SECOND_NS) == 8
    assert measures.outage_s([], 2 * SECOND_NS, 9 * SECOND_NS) == 7


def test_outage_that_is_open_at_the_end_counts_until_the_next_write() -> None:
    ledger = rows(0, 1, 9, 9.5, 15)
    assert measures.outage_s(ledger, 2 * SECOND_NS, measures.outage_end_ns(ledger, 5 * SECOND_NS, 20 * SECOND_NS)) == 8
    assert measures.outage_end_ns(ledger, 16 * SECOND_NS, 20 * SECOND_NS) == 20 * SECOND_NS


def test_acknowledged_row_missing_on_the_primary_is_lost() -> None:
    assert measures.lost_rows(rows(1, 2, 3), frozenset({0, 2, 99})) == [1]


def test_incomplete_last_line_is_ignored() -> None:
    assert [row.row_id for row in read_ledger("1 10 11\n2 12 1")] == [1]
    assert read_samples("took a 1 2\ntook a 3").spans["a"][0].last_sent_ns == 1


def test_simultaneous_sampler_delays_count_once() -> None:
    late = [
        (SECOND_NS // 5, 3 * SECOND_NS),
        (SECOND_NS // 5, 3 * SECOND_NS + 5),
        (SECOND_NS // 5 + 9, 3 * SECOND_NS + 9),
        (SECOND_NS // 20, 4 * SECOND_NS),
        (SECOND_NS // 2, 5 * SECOND_NS),
    ]
    assert abs(measures.blind_s(measures.Samples({}, late)) - 0.7) < 0.001


def test_consecutive_primaries_do_not_overlap() -> None:
    text = sample_lines("a", 0, 1, 2) + f"ended a {2 * SECOND_NS + 5}\n" + sample_lines("b", 2.1, 3)
    assert measures.overlap_s(read_samples(text)) == 0


def test_simultaneous_primaries_overlap() -> None:
    text = sample_lines("a", 0, 1, 2, 3) + sample_lines("b", 2.0, 2.5, 4)
    assert abs(measures.overlap_s(read_samples(text)) - 1) < 0.001


def test_single_write_on_a_second_primary_counts_as_an_overlap() -> None:
    text = sample_lines("a", 0, 1, 2, 3) + sample_lines("b", 1.5) + f"ended b {2 * SECOND_NS}\n"
    assert measures.overlap_s(read_samples(text)) > 0


def test_primaries_that_alternate_without_concurrent_writes_do_not_overlap() -> None:
    text = (
        sample_lines("a", 0, 1)
        + f"ended a {SECOND_NS + 1}\n"
        + sample_lines("b", 1.5, 2)
        + f"ended b {2 * SECOND_NS + 1}\n"
        + sample_lines("a", 3, 4)
    )
    assert measures.overlap_s(read_samples(text)) == 0


def test_overlap_of_three_primaries_is_summed_over_all_pairs() -> None:
    text = sample_lines("a", 0, 2) + sample_lines("b", 0, 2) + sample_lines("c", 0, 2)
    assert abs(measures.overlap_s(read_samples(text)) - 6) < 0.001


def test_time_writable_only_over_the_local_socket_is_measured_separately() -> None:
    network = read_samples(sample_lines("a", 0, 1))
    local = read_samples(sample_lines("a", 0, 0.5, 1, 1.5, 3))
    assert abs(measures.writable_locally_s(network, local, 0, 9 * SECOND_NS) - 1.85) < 0.001
    assert abs(measures.writable_locally_s(network, local, 2 * SECOND_NS, 9 * SECOND_NS) - 1) < 0.001
    assert measures.writable_locally_s(local, network, 0, 9 * SECOND_NS) == 0
    assert measures.writable_locally_s(network, local, 2 * SECOND_NS, 2 * SECOND_NS) == 0


def test_fencing_delay_is_how_long_the_member_kept_accepting_writes() -> None:
    samples = read_samples(sample_lines("a", 0, 3) + f"ended a {4 * SECOND_NS}\n" + sample_lines("b", 5, 6))
    assert abs((measures.fenced_after_s(samples, "a", 1 * SECOND_NS, 9 * SECOND_NS) or 0) - 2) < 0.001
    assert measures.fenced_after_s(samples, "b", 1 * SECOND_NS, 9 * SECOND_NS) == 0
    assert measures.fenced_after_s(samples, "c", 1 * SECOND_NS, 9 * SECOND_NS) == 0
    assert measures.fenced_after_s(samples, "b", 5 * SECOND_NS + 10, 6 * SECOND_NS) is None


def test_each_phase_has_its_own_longest_outage() -> None:
    """A phase starts with the step that interrupts the writes, so its outage counts from the last write before it."""
    ledger = [
        AcknowledgedRow(n, at, at) for n, at in enumerate((1 * SECOND_NS, 2 * SECOND_NS, 5 * SECOND_NS, 6 * SECOND_NS, 7 * SECOND_NS))
    ]
    phases = [("adoption", 2 * SECOND_NS + 10), ("failover", 5 * SECOND_NS + 10), ("nothing", 7 * SECOND_NS)]
    assert measures.outages_s(ledger, phases, 7 * SECOND_NS) == {"adoption": 3.0, "failover": 1.0, "nothing": 0.0}
    assert measures.outages_s(ledger, [], 7 * SECOND_NS) == {}


def test_dns_lag_counts_from_the_first_write_of_each_new_primary() -> None:
    primaries = read_samples(sample_lines("a", 0, 1) + sample_lines("b", 2, 5) + sample_lines("c", 6, 9))
    names = read_samples(
        sample_lines("a", 0, 2)
        + f"ended a {3 * SECOND_NS}\n"
        + sample_lines("b", 3, 6)
        + f"ended b {7 * SECOND_NS}\n"
        + sample_lines("c", 6.5, 9)
    )
    assert abs((measures.dns_lag_s(primaries, names, 1 * SECOND_NS, 0) or 0) - 1) < 0.001
    assert abs((measures.dns_lag_s(primaries, names, 5 * SECOND_NS, 0) or 0) - 0.5) < 0.001
    assert measures.dns_lag_s(primaries, names, 7 * SECOND_NS, 0) is None, "there is no new primary"


def test_dns_lag_is_none_if_the_record_is_not_updated_after_the_failover() -> None:
    primaries = read_samples(sample_lines("a", 0, 1) + sample_lines("b", 2, 5))
    assert measures.dns_lag_s(primaries, read_samples(sample_lines("a", 0, 5)), 1 * SECOND_NS, 0) is None
    assert (
        measures.dns_lag_s(
            primaries, read_samples(sample_lines("b", 0, 1) + f"ended b {SECOND_NS + 1}\n" + sample_lines("a", 2, 5)), 1 * SECOND_NS, 0
        )
        is None
    )
    assert measures.dns_lag_s(primaries, read_samples(sample_lines("b", 0, 5)), 1 * SECOND_NS, 0) == 0


def test_dns_lag_excludes_the_time_while_the_name_server_is_down() -> None:
    primaries = read_samples(sample_lines("a", 0, 1) + sample_lines("b", 2, 3) + sample_lines("c", 4, 9))
    names = read_samples(sample_lines("a", 0, 1) + f"ended a {SECOND_NS + 1}\n" + sample_lines("c", 7, 9))
    assert abs((measures.dns_lag_s(primaries, names, 1 * SECOND_NS, 6 * SECOND_NS) or 0) - 1) < 0.001
    assert measures.dns_lag_s(primaries, names, 1 * SECOND_NS, 0) is None


def test_vip_lag_counts_from_the_election_of_the_new_leader() -> None:
    holders = [
        Holder(1 * SECOND_NS, 1, "a", "held"),
        Holder(4 * SECOND_NS, 2, "b", "held"),
        Holder(5 * SECOND_NS, 3, "b", "held"),
        Holder(8 * SECOND_NS, 4, "a", "held"),
    ]
    ledger = [AcknowledgedRow(n, int(at * SECOND_NS), int(at * SECOND_NS)) for n, at in enumerate((3, 4.5, 7, 8.25, 9))]
    assert measures.vip_lag_s(holders, ledger, 2 * SECOND_NS) == 0.5
    assert measures.vip_lag_s(holders, ledger, 6 * SECOND_NS) == 0.25
    assert measures.vip_lag_s(holders, ledger[:3], 6 * SECOND_NS) is None, "no write arrived through the VIP"
    assert measures.vip_lag_s(holders, ledger, 9 * SECOND_NS) is None, "there is no new leader"


def test_reacquiring_the_lease_is_not_a_leader_change() -> None:
    history = [Holder(1, 1, "a", "held"), Holder(2, 1, "a", "vacated"), Holder(3, 2, "a", "held"), Holder(4, 3, "b", "held")]
    assert measures.leader_changes(history) == 1
    assert measures.leader_changes([*history, Holder(5, 4, "a", "held")]) == 2
    assert measures.leader_changes([]) == 0
    assert measures.holders_since(history, 0) == history
    assert [holder.at_ns for holder in measures.holders_since(history, history[1].at_ns)] == [holder.at_ns for holder in history[1:]]


def test_alert_delay_counts_from_the_last_write_before_the_first_alert() -> None:
    ledger = rows(1.0, 2.0, 30.0)
    assert measures.alerted_after_s(ledger, [int(25 * SECOND_NS), int(24 * SECOND_NS)]) == 22.0
    assert measures.alerted_after_s(ledger, []) is None


def test_longest_false_period_is_clipped_to_the_given_interval() -> None:
    changes = [(0, True), (3 * SECOND_NS, False), (4 * SECOND_NS, True), (6 * SECOND_NS, False), (9 * SECOND_NS, True)]
    assert measures.longest_false_s(changes, 1 * SECOND_NS, 10 * SECOND_NS) == 3
    assert measures.longest_false_s(changes, 7 * SECOND_NS, 10 * SECOND_NS) == 2
    assert measures.longest_false_s(changes[:2], 1 * SECOND_NS, 10 * SECOND_NS) == 7
    assert measures.longest_false_s([(0, True)], 1 * SECOND_NS, 10 * SECOND_NS) == 0
    assert measures.longest_false_s(changes, 1 * SECOND_NS, 5 * SECOND_NS) == 1, "changes after the end are ignored"
    assert measures.longest_false_s(changes, 1 * SECOND_NS, 8 * SECOND_NS) == 2


def test_a_lost_row_counts_for_the_phase_in_which_writes_resumed() -> None:
    ledger = rows(1, 2, 3, 15, 21, 22, 31)
    phases = [("site lost", 4 * SECOND_NS), ("failback", 20 * SECOND_NS), ("end", 30 * SECOND_NS)]
    assert measures.lost_by_phase(ledger, frozenset({0, 3, 4, 5}), phases) == {"site lost": 2, "failback": 0, "end": 1}
    assert measures.lost_by_phase(ledger, frozenset(), []) == {}


def test_split_brain_duration_is_measured_from_when_the_partition_heals() -> None:
    samples = read_samples(sample_lines("e1", 1, 12) + sample_lines("w1", 5, 20))
    assert [measures.overlap_after_s(samples, at_s * SECOND_NS) for at_s in (10, 13)] == [2.0, 0.0]
