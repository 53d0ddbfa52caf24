"""The outage that the agents reported is computed correctly from their status samples."""

import pytest

from tests.lab.measurement.status_recorder import StatusSample, reported_outage_s

pytestmark = pytest.mark.extended


def sample(at_s: float, since_s: float, *, accepts_writes: bool) -> StatusSample:
    return StatusSample(int(at_s * 1e9), int(since_s * 1e9), accepts_writes)


def test_outage_is_measured_from_the_start_that_agents_report_to_their_first_report_of_recovery() -> None:
    samples = [
        sample(1, 0, accepts_writes=True),
        sample(3, 1.5, accepts_writes=False),
        sample(3.9, 1.6, accepts_writes=False),
        sample(4, 4, accepts_writes=True),
    ]
    assert reported_outage_s(samples, int(0.5e9), int(9e9)) == 2.5
    assert reported_outage_s(samples[:3], int(0.5e9), int(9e9)) == 7.5, "the outage is still open"
    assert reported_outage_s(samples[:1], int(0.5e9), int(9e9)) == 0.0
