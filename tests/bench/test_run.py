"""A run draws the right conclusions from the samples. These tests start no process."""

from __future__ import annotations

import pytest

from tests.bench.faults import Fault
from tests.bench.run import Observation, is_decided
from tests.lab.measurement.measures import AcknowledgedRow, read_samples

pytestmark = pytest.mark.extended

SECOND_NS = 1_000_000_000
FAULT_NS = 100 * SECOND_NS
OLD_PRIMARY_SAMPLES = "took h1 1 2\ntook h1 8000000000 8000000001\n"
NEW_PRIMARY_SAMPLES = "took h2 5000000000 5000000001\ntook h2 7900000000 7900000001\n"


def observation_of(samples: str) -> Observation:
    return Observation([], read_samples(samples), 8 * SECOND_NS + 100)


def test_newest_leader_is_the_one_that_started_accepting_writes_last() -> None:
    observation = observation_of(OLD_PRIMARY_SAMPLES + NEW_PRIMARY_SAMPLES)
    assert observation.recently_writable() == {"h1", "h2"}
    assert observation.newest_leader() == "h2"


def test_member_that_stopped_accepting_writes_is_not_a_leader() -> None:
    assert observation_of("took h1 1 2\nended h1 3\n" + NEW_PRIMARY_SAMPLES).newest_leader() == "h2"
    assert observation_of("took h1 1 2\nended h1 3\n").newest_leader() is None


def simulate(elapsed_s: float, *, old_until_s: float, new_from_s: float | None = None) -> Observation:
    """Return an observation `elapsed_s` after the fault. The client writes every 0.1 s while a member accepts writes."""
    spans_s = {"h1": (-1.0, min(old_until_s, elapsed_s))} | ({} if new_from_s is None else {"h2": (new_from_s, elapsed_s)})
    ticks = {name: range(round(first_s * 10), round(last_s * 10) + 1) for name, (first_s, last_s) in spans_s.items()}
    writes = [(name, FAULT_NS + tick * SECOND_NS // 10) for name, member_ticks in ticks.items() for tick in member_ticks]
    ledger = [AcknowledgedRow(number, at_ns, at_ns) for number, at_ns in enumerate(sorted(at_ns for _, at_ns in writes))]
    samples = read_samples("".join(f"took {name} {at_ns} {at_ns}\n" for name, at_ns in writes))
    return Observation(ledger, samples, FAULT_NS + int(elapsed_s * SECOND_NS))


@pytest.mark.parametrize(
    ("fault", "old_until_s", "new_from_s", "ends_at_s"),
    [
        pytest.param(Fault.HOST_DEAD, 0, 6, 8, id="writes have resumed"),
        pytest.param(Fault.HOST_DEAD, 0, None, 85, id="an outage without an end"),
        pytest.param(Fault.CUT_FROM_MEMBERS, 5, 6, 8, id="the old primary is fenced"),
        pytest.param(Fault.CUT_FROM_MEMBERS, 99, 6, 11, id="a split brain"),
        pytest.param(Fault.AGENT_KILLED, 99, None, 25, id="nothing happens"),
        pytest.param(Fault.AGENT_KILLED, 5, None, 85, id="fenced without a failover"),
    ],
)
def test_benchmark_run_ends_once_the_outcome_of_its_fault_is_known(
    fault: Fault, old_until_s: float, new_from_s: float | None, ends_at_s: float
) -> None:
    before, after = (simulate(ends_at_s + offset_s, old_until_s=old_until_s, new_from_s=new_from_s) for offset_s in (-0.5, 0.5))
    assert not is_decided(before, fault, FAULT_NS, timeout_s=5)
    assert is_decided(after, fault, FAULT_NS, timeout_s=5)
