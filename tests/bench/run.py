"""One benchmark run: start the hosts, wait until they are healthy, inject one fault, watch the result, and compute the figures.

The figures are computed by tests/lab/measures.py from what the client recorded.
"""

from __future__ import annotations

import datetime as dt
import itertools
import os
import random
import threading
from collections.abc import Callable
from dataclasses import dataclass

from tests.bench.contenders import Contender
from tests.bench.driver import START_WITHIN_S, Driver
from tests.bench.faults import Fault
from tests.bench.results import Run
from tests.bench.scene import LEADER
from tests.bench.table import BOUND_S
from tests.lab import measures
from tests.lab.measures import Acknowledged, Samples
from tests.lab.network import LabFailed
from tests.lab.wire import now_ns
from tests.polling import eventually

WATCH_S = BOUND_S + 20
"""How long an outage is watched."""
SETTLED_S = 2.0
"""A failover is complete after this long without a gap or a second primary."""
GAP_S = 0.3
"""A longer pause between two rows is part of an outage."""
SURELY_OVER_S = 1.0
"""If the last row is older than this at the end, the outage has not ended."""
OVERLAP_SHOWN_S = 5.0
"""How long a split brain is watched."""
NO_FAILOVER_S = 20.0
"""If there is no new primary this long after the tool's own timeout, the tool does not fail over."""
WRITES_BEFORE_S = 1.0
LOOK_S = 0.25

_never = threading.Event()

DriverOf = Callable[[Contender, Fault], Driver]


@dataclass(frozen=True)
class Sight:
    """What the client and the samplers have recorded so far."""

    ledger: list[Acknowledged]
    samples: Samples
    at_ns: int

    def outage_s(self, fault_ns: int) -> float:
        return measures.outage_s(self.ledger, fault_ns, self.at_ns)

    @property
    def open_gap_s(self) -> float:
        return (self.at_ns - max((row.at_ns for row in self.ledger), default=0)) / 1e9

    def taken_lately_by(self) -> set[str]:
        """Return the members that accepted a write, or had the VIP, within the last half second."""
        return {name for name, spans in self.samples.spans.items() if spans and self.at_ns - spans[-1].last_answered_ns < 500_000_000}

    def failover_ns(self, fault_ns: int) -> int | None:
        """Return when another member accepted its first write after the fault, or None if none has."""
        after_s = measures.new_primary_after_s(self.samples, LEADER, fault_ns)
        return None if after_s is None else fault_ns + int(after_s * 1e9)

    def newest_leader(self) -> str | None:
        """Return the writable member that started accepting writes last."""
        return max(self.taken_lately_by(), key=lambda name: self.samples.spans[name][0].first_sent_ns, default=None)


def run(contender: Contender, fault: Fault, driver_of: DriverOf) -> Run:
    """Perform one run. Raise LabFailed, ConsulNotReady or AssertionError if the environment does not start."""
    with driver_of(contender, fault) as driver:
        driver.start()
        _wait(WRITES_BEFORE_S + random.uniform(0, contender.settings.period_s))  # noqa: S311 (spread over the loop's phase)
        _wait_until_healthy(driver)
        fault_ns = now_ns()
        driver.do(fault)
        while not is_decided(seen := look(driver), fault, fault_ns, contender.settings.timeout_s):
            _wait(LOOK_S)
        return judge(driver, contender, fault, fault_ns, seen)


def look(driver: Driver) -> Sight:
    """Read what the client and the samplers have written."""
    at_ns = now_ns()
    return Sight(measures.read_ledger(driver.ledger.read_text(encoding="ascii")), measures.read_sample_files(driver.samples), at_ns)


def _wait_until_healthy(driver: Driver) -> None:
    try:
        eventually(lambda: _is_healthy(look(driver)), START_WITHIN_S)
    except AssertionError:
        seen = look(driver)
        raise LabFailed(
            f"before the fault, only {LEADER} should accept writes; so far {sorted(seen.samples.spans)} did, "
            f"now {sorted(seen.taken_lately_by())} do, and the client's last row is {seen.open_gap_s:.1f} s old"
        ) from None


def _is_healthy(seen: Sight) -> bool:
    return seen.taken_lately_by() == {LEADER} and seen.open_gap_s < GAP_S


def is_decided(seen: Sight, fault: Fault, fault_ns: int, timeout_s: float) -> bool:
    """Return whether the result is known, so that the run can end. `timeout_s` is the tool's own failure timeout."""
    elapsed_s = (seen.at_ns - fault_ns) / 1e9
    if elapsed_s > WATCH_S + OVERLAP_SHOWN_S:
        return True
    if not fault.is_about_safety:
        return elapsed_s > SETTLED_S and _has_no_gap(seen)
    if (began_ns := seen.failover_ns(fault_ns)) is None:
        return elapsed_s > timeout_s + NO_FAILOVER_S and _has_no_gap(seen)
    return (seen.at_ns - began_ns) / 1e9 > (OVERLAP_SHOWN_S if LEADER in seen.taken_lately_by() else SETTLED_S)


def _has_no_gap(seen: Sight) -> bool:
    since_ns = seen.at_ns - int(SETTLED_S * 1e9)
    marks = [since_ns, *(row.at_ns for row in seen.ledger if row.at_ns >= since_ns), seen.at_ns]
    return max(b - a for a, b in itertools.pairwise(marks)) / 1e9 < GAP_S


def judge(driver: Driver, contender: Contender, fault: Fault, fault_ns: int, seen: Sight) -> Run:
    """Compute the figures from the final observation."""
    newest = seen.newest_leader()
    present = None if newest is None else driver.present(newest)
    return Run(
        contender=contender.name,
        fault=fault,
        outage_s=round(seen.outage_s(fault_ns), 3),
        recovered=seen.open_gap_s < SURELY_OVER_S,
        failed_over=seen.failover_ns(fault_ns) is not None,
        overlap_s=round(measures.overlap_s(seen.samples), 3),
        overlap_went_on=len(seen.taken_lately_by()) > 1,
        acknowledged=len(seen.ledger),
        lost=None if present is None else len(measures.lost(seen.ledger, present)),
        blind_s=round(measures.blind_s(seen.samples), 3),
        load=round(os.getloadavg()[0], 1),
        at=dt.datetime.now(tz=dt.UTC).isoformat(timespec="seconds"),
    )


def _wait(seconds: float) -> None:
    """Sleep. Unlike the tests, the benchmark has to let real time pass."""
    _never.wait(seconds)
