"""The checker reports each anomaly, tolerates what is not promised, and does not pass a history without evidence."""

from collections.abc import Sequence

import pytest

from tests.lab.client_history.checker import MAX_EXAMPLES, Verdict, check
from tests.lab.client_history.operations import Append, Lists, Outcome, Read

KEY = 7


def append(value: int, at_ns: int, outcome: Outcome = Outcome.ACKNOWLEDGED, member: str = "h1", connection: int = 1) -> Append:
    return Append(member, connection, at_ns, at_ns + 5, KEY, value, outcome)


def read(values: list[int], at_ns: int, *, in_recovery: bool = False) -> Read:
    return Read("h3" if in_recovery else "h1", in_recovery, at_ns, at_ns + 5, KEY, values)


def verify(appends: Sequence[Append], reads: Sequence[Read], final: list[int], *, is_strict: bool = False) -> Verdict:
    return check(iter(appends), iter(reads), {KEY: final} if final else {}, is_strict=is_strict, began_ns=0, duration_s=0)


TWO_APPENDS = (append(1, 10), append(2, 20))
CONCURRENT_APPENDS = (append(1, 10), append(2, 12, connection=2))
SECOND_IS_UNKNOWN = (append(1, 10), append(2, 20, Outcome.UNKNOWN))


@pytest.mark.parametrize("is_strict", [False, True])
def test_failover_and_failback_with_unknown_and_concurrent_appends_have_no_anomaly(is_strict: bool) -> None:
    appends = [
        *CONCURRENT_APPENDS,
        append(3, 20, Outcome.UNKNOWN),
        append(4, 20, Outcome.FAILED, "h2", 3),
        append(5, 30, Outcome.UNKNOWN, "h2", 3),
        append(6, 40, member="h2", connection=4),
        append(7, 50, connection=5),
    ]
    reads = [read([], 11), read([2], 13), read([2, 1], 44, in_recovery=True), read([2, 1, 6, 5, 7], 60)]
    verdict = verify(appends, reads, [2, 1, 6, 5, 7], is_strict=is_strict)
    assert (verdict.findings, verdict.tolerated, verdict.inconclusive) == ({}, {}, [])
    assert verdict.figures == {
        "acknowledged_appends": 4,
        "failed_appends": 1,
        "unknown_appends": 2,
        "promotions": 2,
        "primary_reads": 3,
        "standby_reads": 1,
    }


@pytest.mark.parametrize(
    ("appends", "reads", "final", "findings"),
    [
        pytest.param(TWO_APPENDS, [], [1], {"lost_write": 1}, id="lost write"),
        pytest.param(TWO_APPENDS, [], [], {"lost_write": 2}, id="lost list"),
        pytest.param(TWO_APPENDS, [read([1, 2], 30), read([1, 2], 40)], [1], {"lost_write": 1, "vanished_value": 1}, id="read and lost"),
        pytest.param(TWO_APPENDS, [read([1], 30)], [1, 2], {"stale_read": 1}, id="stale read"),
        pytest.param(TWO_APPENDS, [], [2, 1], {"incompatible_order": 1}, id="against real time"),
        pytest.param(CONCURRENT_APPENDS, [read([2, 1], 30)], [1, 2], {"incompatible_order": 1}, id="two orders"),
        pytest.param(CONCURRENT_APPENDS, [read([2], 13)], [1, 2], {"incompatible_order": 1}, id="gap"),
        pytest.param(TWO_APPENDS, [], [1, 2, 1], {"duplicate_value": 1}, id="duplicate at the end"),
        pytest.param(TWO_APPENDS, [read([1, 2, 2], 30)], [1, 2], {"duplicate_value": 1}, id="duplicate in a read"),
        pytest.param(TWO_APPENDS, [], [1, 2, 3], {"unwritten_value": 1}, id="never appended"),
        pytest.param(TWO_APPENDS, [read([1, 2], 10)], [1, 2], {"unwritten_value": 1}, id="not appended yet"),
        pytest.param([append(1, 10, Outcome.FAILED)], [], [1], {"unwritten_value": 1}, id="failed append"),
        pytest.param([append(1, 10, Outcome.UNKNOWN)._replace(key=8)], [], [1], {"unwritten_value": 1}, id="other list"),
    ],
)
def test_anomaly_is_a_finding(appends: list[Append], reads: list[Read], final: list[int], findings: dict[str, int]) -> None:
    assert verify(appends, reads, final).findings == findings


@pytest.mark.parametrize(("at_ns", "findings"), [(12, {}), (20, {"two_writers": 1}), (28, {})])
def test_two_writers_are_reported_only_if_the_times_prove_them(at_ns: int, findings: dict[str, int]) -> None:
    appends = [append(1, 10), append(2, at_ns, member="h2", connection=2), append(3, 30)]
    assert verify(appends, [], [1, 2, 3]).findings == findings


def test_delayed_acknowledgement_of_the_former_primary_is_no_promotion_and_no_second_writer() -> None:
    appends = [append(1, 10), append(2, 20)._replace(completed_ns=38), append(3, 30, member="h2", connection=2)]
    verdict = verify([*appends, append(4, 40, member="h2", connection=2)], [], [1, 2, 3, 4])
    assert (verdict.findings, verdict.figures["promotions"]) == ({}, 1)


def test_unacknowledged_value_that_a_primary_showed_is_promised_only_in_strict_mode() -> None:
    vanished = verify(SECOND_IS_UNKNOWN, [read([1, 2], 30)], [1])
    assert (vanished.findings, vanished.tolerated) == ({}, {"unacknowledged_vanished_value": 1})
    assert verify(SECOND_IS_UNKNOWN, [read([1, 2], 30)], [1], is_strict=True).findings == {"vanished_value": 1}
    shown_then_hidden = [read([1, 2], 30), read([1], 40)]
    assert verify(SECOND_IS_UNKNOWN, shown_then_hidden, [1, 2]).findings == {}
    assert verify(SECOND_IS_UNKNOWN, shown_then_hidden, [1, 2], is_strict=True).findings == {"stale_read": 1}


def test_reads_on_a_standby_are_counted_but_promise_nothing_even_in_strict_mode() -> None:
    reads = [read([], 30, in_recovery=True), read([1, 2], 40, in_recovery=True), read([1], 50)]
    verdict = verify(SECOND_IS_UNKNOWN, reads, [1], is_strict=True)
    assert (verdict.findings, verdict.tolerated) == ({}, {"standby_stale_read": 1, "standby_vanished_value": 1})
    assert verify(SECOND_IS_UNKNOWN, reads, [1, 2], is_strict=True).findings == {}


def test_all_anomalies_are_counted_but_only_the_first_are_described() -> None:
    verdict = verify([append(value, 10 * value) for value in range(100)], [], [])
    assert (verdict.findings["lost_write"], len(verdict.examples["lost_write"])) == (100, MAX_EXAMPLES)


@pytest.mark.parametrize(
    ("final", "duration_s", "inconclusive"),
    [
        ({KEY: range(600)}, 180, []),
        (None, 180, ["final_read"]),
        ({KEY: range(600)}, 181, ["acknowledged_appends", "primary_reads", "standby_reads", "promotions"]),
    ],
)
def test_history_needs_a_final_read_and_enough_operations_for_its_duration(
    final: Lists | None, duration_s: float, inconclusive: list[str]
) -> None:
    appends = [append(0, 10, member="h2", connection=2), *(append(value, 10 + 10 * value) for value in range(1, 600))]
    reads = [read([], 0), read([], 0, in_recovery=True)] * 600
    verdict = check(appends, reads, final, is_strict=False, began_ns=0, duration_s=duration_s)
    assert (verdict.findings, verdict.inconclusive) == ({}, inconclusive)
