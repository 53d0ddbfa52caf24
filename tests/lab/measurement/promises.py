"""Compares what the agents say about an outage with how it ends. Times are CLOCK_BOOTTIME in seconds."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from tests.lab.measurement.downtime import Gap, Period

FAILOVER_TTLS = 2.0
"""A failover takes less than this many times the lease's ttl."""
CONSEQUENCE_S = 1.0
"""A step that has ended this soon after the start of an outage is its cause, and not its repair."""
_OUTAGE = re.compile(r"OUTAGE for (\d+) (s|min|h)")
_PROMISE = re.compile(r"No action is needed|is automatic|Writes resume when")
_BLOCKED = re.compile("Failover is blocked|quorate (failover|recover) ")


@dataclass(frozen=True)
class Statement:
    """A group's verdict, or a notification."""

    at_s: float
    node: str
    text: str

    @property
    def outage_s(self) -> float | None:
        found = _OUTAGE.search(self.text)
        return None if found is None else int(found[1]) * {"s": 1, "min": 60, "h": 3600}[found[2]]


def broken_promises(statements: Sequence[Statement], ttl_s: float) -> Iterator[str]:
    """Yield the first statement that promises an automatic recovery from an outage which has outlasted a failover."""
    for statement in statements:
        if (statement.outage_s or 0) > FAILOVER_TTLS * ttl_s and _PROMISE.search(statement.text):
            yield f"{statement.node} promised an automatic recovery too late: {statement.text}"
            return


def false_obstacles(statements: Sequence[Statement], gaps: Sequence[Gap], steps: Sequence[Period], end_s: float) -> Iterator[str]:
    """Yield the first statement in each outage that called the failover blocked or advised an override, although it needed no step."""
    for gap in (gap for gap in gaps if gap.end_s < end_s):
        if any(began_s < gap.end_s and ended_s > gap.start_s + CONSEQUENCE_S for began_s, ended_s in steps):
            continue
        during = (statement for statement in statements if gap.start_s < statement.at_s < gap.end_s + 1 and statement.outage_s is not None)
        if blocked := next((statement for statement in during if _BLOCKED.search(statement.text)), None):
            yield f"{blocked.node} called a failover blocked that succeeded {gap.end_s - blocked.at_s:.1f} s later: {blocked.text}"
