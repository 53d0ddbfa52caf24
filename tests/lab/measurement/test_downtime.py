"""A wrong figure fails the comparison, and a client that was slow itself does not."""

import pytest

from tests.lab.measurement.downtime import Period, client_gaps, compare, with_smart_shutdowns
from tests.lab.measurement.measures import AcknowledgedRow

pytestmark = pytest.mark.extended
SECOND = 10**9


@pytest.mark.parametrize(
    ("reported", "late_s", "agreements"),
    [
        pytest.param([(11.0, 22.0)], 0, [True], id="close"),
        pytest.param([(21.7, 22.0)], 0, [False], id="too short"),
        pytest.param([(10.0, 25.0)], 0, [False], id="too long"),
        pytest.param([(30.0, 42.0)], 0, [False, False], id="at another time"),
        pytest.param([(10.0, 15.0)], 7, [True], id="client was not scheduled"),
    ],
)
def test_report_of_an_outage_of_12_s(reported: list[Period], late_s: int, agreements: list[bool]) -> None:
    ledger = [AcknowledgedRow(1, 10 * SECOND, 10 * SECOND), AcknowledgedRow(2, 22 * SECOND, 22 * SECOND)]
    gaps = list(client_gaps(ledger, [(late_s * SECOND, 22 * SECOND)], 0.2))
    assert [each.agrees for each in compare(gaps, reported, 1.0)] == agreements


@pytest.mark.parametrize(("reported_from_s", "agrees"), [(7.0, True), (3.0, False)])
def test_outage_may_begin_with_a_smart_shutdown_that_an_open_connection_outlives(reported_from_s: float, agrees: bool) -> None:
    ledger = [AcknowledgedRow(1, 10 * SECOND, 10 * SECOND), AcknowledgedRow(2, 11 * SECOND, 11 * SECOND)]
    gaps = with_smart_shutdowns(client_gaps(ledger, [], 0.2), [7.0])
    assert [each.agrees for each in compare(gaps, [(reported_from_s, 11.0)], 1.0)] == [agrees]
