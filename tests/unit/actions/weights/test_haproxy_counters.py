"""Counters that HAProxy 2.6 and 3.0 reported, for the cases that one version or an idle machine does not produce."""

import pytest

from actions.weights.base import Counters
from actions.weights.haproxy_counters import COLUMNS, ServerTally


def totals_after(*rows):
    tally = ServerTally()
    for row in rows:
        tally = tally.advanced_to(dict.fromkeys(COLUMNS, 0) | row)
    return tally.totals


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        pytest.param({"stot": 10, "hrsp_2xx": 10, "eresp": 10, "cli_abrt": 2, "srv_abrt": 8}, (10, 10), id="3.0: broken off"),
        pytest.param({"stot": 10, "eresp": 20}, (10, 10), id="3.0: closed before the header"),
        pytest.param({"stot": 19, "hrsp_2xx": 10, "eresp": 9, "srv_abrt": 9}, (19, 9), id="3.0: closed a reused connection"),
        pytest.param({"stot": 19, "hrsp_2xx": 10}, (19, 9), id="2.6: closed a reused connection"),
        pytest.param({"stot": 10, "hrsp_2xx": 10, "cli_abrt": 10}, (10, 10), id="3.0: stalled"),
        pytest.param({"stot": 10, "hrsp_2xx": 10, "srv_abrt": 10}, (10, 10), id="2.6: stalled"),
        pytest.param({"stot": 10, "hrsp_2xx": 10, "eresp": 10}, (10, 10), id="malformed body"),
        pytest.param({"stot": 30, "econ": 10, "wretr": 20}, (10, 10), id="refused, with two retries"),
        pytest.param({"stot": 10, "cli_abrt": 10}, (10, 10), id="the client gave up"),
    ],
)
def test_a_failed_request_is_counted_once(row, expected):
    assert totals_after(row) == Counters(*expected)


def test_an_open_request_counts_only_when_it_fails_however_many_failed_before():
    failed = {"stot": 10, "eresp": 20}
    hanging = {"stot": 15, "eresp": 20, "scur": 5}
    assert totals_after(failed, hanging, hanging) == Counters(10, 10)
    assert totals_after(failed, hanging, hanging, {"stot": 15, "eresp": 25}) == Counters(15, 15)


def test_an_interim_response_hides_no_failure():
    waiting = {"stot": 10, "hrsp_1xx": 10, "scur": 10}
    failed = {"stot": 10, "hrsp_1xx": 10, "eresp": 10}
    assert totals_after(waiting, failed).errors == 10
    assert totals_after(waiting, failed | {"stot": 15, "hrsp_2xx": 5, "cli_abrt": 5}).errors == 15


def test_totals_continue_across_a_reload():
    assert totals_after({"stot": 10, "hrsp_4xx": 10}, {"stot": 3, "hrsp_5xx": 3}) == Counters(13, 3, client_errors=10)
