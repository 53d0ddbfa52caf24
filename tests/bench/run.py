"""One benchmark run: start the hosts, wait until they are healthy, inject one fault, watch the result, and compute the figures.

The figures are computed by tests/lab/measurement/measures.py from what the client recorded.
"""

import datetime as dt
import itertools
import random
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace

from tests.bench.contenders import Contender
from tests.bench.driver import START_TIMEOUT_S, Driver
from tests.bench.faults import Fault
from tests.bench.machine import cpu_ticks
from tests.bench.results import Run
from tests.bench.table import BOUND_S
from tests.bench.testbed import LEADER
from tests.lab.measurement import measures
from tests.lab.measurement.measures import AcknowledgedRow, Samples
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import LabFailed
from tests.polling import eventually

MAX_WATCH_S = BOUND_S + 20
"""How long an outage is watched."""
SETTLED_S = 2.0
"""A failover is complete after this long without a gap or a second primary."""
GAP_S = 0.3
"""A longer pause between two rows is part of an outage."""
OPEN_OUTAGE_S = 1.0
"""If the last row is older than this at the end, the outage has not ended."""
OVERLAP_WATCH_S = 5.0
"""How long a split brain is watched."""
NO_FAILOVER_S = 20.0
"""If there is no new primary this long after the tool's own timeout, the tool does not fail over."""
WRITES_BEFORE_S = 1.0
POLL_INTERVAL_S = 0.25

_never_set = threading.Event()

DriverFactory = Callable[[Contender, Fault], Driver]


@dataclass(frozen=True)
class Observation:
    """What the client and the samplers have recorded so far."""

    ledger: list[AcknowledgedRow]
    samples: Samples
    at_ns: int

    def outage_s(self, fault_ns: int) -> float:
        return measures.outage_s(self.ledger, fault_ns, self.at_ns)

    @property
    def open_gap_s(self) -> float:
        return (self.at_ns - max((row.at_ns for row in self.ledger), default=0)) / 1e9

    def recently_writable(self) -> set[str]:
        """Return the members that accepted a write, or had the VIP, within the last half second."""
        return {name for name, spans in self.samples.spans.items() if spans and self.at_ns - spans[-1].last_answered_ns < 500_000_000}

    def failover_ns(self, fault_ns: int) -> int | None:
        """Return when another member accepted its first write after the fault, or None if none has."""
        after_s = measures.new_primary_after_s(self.samples, LEADER, fault_ns)
        return None if after_s is None else fault_ns + int(after_s * 1e9)

    def newest_leader(self) -> str | None:
        """Return the writable member that started accepting writes last."""
        return max(self.recently_writable(), key=lambda name: self.samples.spans[name][0].first_sent_ns, default=None)


def run(contender: Contender, fault: Fault, create_driver: DriverFactory) -> Run:
    """Perform one run. Raise LabFailed, ConsulNotReady or AssertionError if the environment does not start."""
    with create_driver(contender, fault) as driver:
        driver.start()
        idle_before, total_before = cpu_ticks()
        sleep(WRITES_BEFORE_S + random.uniform(0, contender.settings.period_s))  # noqa: S311 (spread over the loop's phase)
        _wait_until_healthy(driver)
        idle, total = cpu_ticks()
        cpu_share = 1 - (idle - idle_before) / (total - total_before)
        fault_ns = now_ns()
        driver.inject(fault)
        while not is_decided(observation := observe(driver), fault, fault_ns, contender.settings.timeout_s):
            sleep(POLL_INTERVAL_S)
        return replace(build_result(driver, contender, fault, fault_ns, observation), cpu_share=round(cpu_share, 2))


def observe(driver: Driver) -> Observation:
    """Read what the client and the samplers have written."""
    at_ns = now_ns()
    return Observation(measures.read_ledger(driver.ledger.read_text(encoding="ascii")), measures.read_sample_files(driver.samples), at_ns)


def _wait_until_healthy(driver: Driver) -> None:
    try:
        eventually(lambda: _is_healthy(observe(driver)), START_TIMEOUT_S)
    except AssertionError:
        observation = observe(driver)
        raise LabFailed(
            f"before the fault, only {LEADER} should accept writes; so far {sorted(observation.samples.spans)} did, "
            f"now {sorted(observation.recently_writable())} do, and the client's last row is {observation.open_gap_s:.1f} s old"
        ) from None


def _is_healthy(observation: Observation) -> bool:
    return observation.recently_writable() == {LEADER} and observation.open_gap_s < GAP_S


def is_decided(observation: Observation, fault: Fault, fault_ns: int, timeout_s: float) -> bool:
    """Return whether the result is known, so that the run can end. `timeout_s` is the tool's own failure timeout."""
    elapsed_s = (observation.at_ns - fault_ns) / 1e9
    if elapsed_s > MAX_WATCH_S + OVERLAP_WATCH_S:
        return True
    if not fault.is_about_safety:
        return elapsed_s > SETTLED_S and _has_no_gap(observation)
    if (began_ns := observation.failover_ns(fault_ns)) is None:
        return elapsed_s > timeout_s + NO_FAILOVER_S and _has_no_gap(observation)
    return (observation.at_ns - began_ns) / 1e9 > (OVERLAP_WATCH_S if LEADER in observation.recently_writable() else SETTLED_S)


def _has_no_gap(observation: Observation) -> bool:
    since_ns = observation.at_ns - int(SETTLED_S * 1e9)
    boundaries = [since_ns, *(row.at_ns for row in observation.ledger if row.at_ns >= since_ns), observation.at_ns]
    return max(b - a for a, b in itertools.pairwise(boundaries)) / 1e9 < GAP_S


def build_result(driver: Driver, contender: Contender, fault: Fault, fault_ns: int, observation: Observation) -> Run:
    """Compute the figures from the final observation."""
    newest = observation.newest_leader()
    present_ids = None if newest is None else driver.read_row_ids(newest)
    return Run(
        contender=contender.name,
        fault=fault,
        outage_s=round(observation.outage_s(fault_ns), 3),
        recovered=observation.open_gap_s < OPEN_OUTAGE_S,
        failed_over=observation.failover_ns(fault_ns) is not None,
        overlap_s=round(measures.overlap_s(observation.samples), 3),
        overlap_went_on=len(observation.recently_writable()) > 1,
        acknowledged=len(observation.ledger),
        lost=None if present_ids is None else len(measures.lost_rows(observation.ledger, present_ids)),
        blind_s=round(measures.blind_s(observation.samples), 3),
        at=dt.datetime.now(tz=dt.UTC).isoformat(timespec="seconds"),
    )


def print_progress(line: str) -> None:
    """Print a progress message to standard error."""
    sys.stderr.write(f"bench: {line}\n")
    sys.stderr.flush()


def sleep(seconds: float) -> None:
    """Sleep. Unlike the tests, the benchmark has to let real time pass."""
    _never_set.wait(seconds)
