"""Checks a client history. It does no I/O, and knows nothing of the agent, the lease or the faults.

A value is *promised* once its append has been acknowledged, and in strict mode also once a primary has shown it. A promised value must be
in every later read on a primary, and in the final read. Reads on a standby promise nothing, so their anomalies are only counted.
The appends are kept in memory; the reads are examined one at a time.
"""

import enum
import itertools
import math
from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field

from tests.lab.client_history.operations import Append, Lists, Outcome, Read

MAX_EXAMPLES = 3
MINIMUM_PER_MINUTE = {"acknowledged_appends": 200.0, "primary_reads": 200.0, "standby_reads": 200.0, "promotions": 1 / 3}
"""A history with less is inconclusive."""


class Anomaly(enum.StrEnum):
    """Stale reads are counted by read, two writers by pair of connections, incompatible orders by list, and the others by value."""

    LOST_WRITE = "lost_write"
    VANISHED_VALUE = "vanished_value"
    TWO_WRITERS = "two_writers"
    INCOMPATIBLE_ORDER = "incompatible_order"
    DUPLICATE_VALUE = "duplicate_value"
    STALE_READ = "stale_read"
    UNWRITTEN_VALUE = "unwritten_value"


@dataclass
class Verdict:
    """`findings` counts the anomalies that break a promise, and `tolerated` the others. `inconclusive` names the missing evidence."""

    figures: dict[str, int] = field(default_factory=dict)
    findings: dict[str, int] = field(default_factory=dict)
    examples: dict[str, list[str]] = field(default_factory=dict)
    tolerated: dict[str, int] = field(default_factory=dict)
    inconclusive: list[str] = field(default_factory=list)


def check(
    appends: Iterable[Append], reads: Iterable[Read], final: Lists | None, *, is_strict: bool, began_ns: int, duration_s: float
) -> Verdict:
    """Check the history. `reads` are in the order of completion. `final` was read on the primary after the last operation.

    The times in the examples count from `began_ns`.
    """
    checker = _Checker(appends, is_strict=is_strict, began_ns=began_ns)
    checker.check_writers()
    if final is not None:
        checker.check_final_read(final)
    for read in reads:
        checker.check_read(read, final)
    verdict = checker.verdict
    verdict.inconclusive = [name for name, rate in MINIMUM_PER_MINUTE.items() if verdict.figures[name] < max(1, rate * duration_s / 60)]
    if final is None:
        verdict.inconclusive.append("final_read")
    return verdict


def _count_promotions(acknowledged: Iterable[Append]) -> int:
    """Count how often another member began to acknowledge appends. A delayed response of the former primary does not count."""
    firsts: list[Append] = []
    for append in sorted(acknowledged, key=lambda append: append.completed_ns):
        if not firsts or (append.member != firsts[-1].member and append.invoked_ns > firsts[-1].completed_ns):
            firsts.append(append)
    return len(firsts[1:])


class _Checker:
    def __init__(self, appends: Iterable[Append], *, is_strict: bool, began_ns: int) -> None:
        self._is_strict = is_strict
        self._began_ns = began_ns
        self._appends = {append.value: append for append in appends}
        self._acknowledged = [append for append in self._appends.values() if append.outcome is Outcome.ACKNOWLEDGED]
        self._acknowledged.sort(key=lambda append: append.invoked_ns)
        self._promised_ns = {append.value: append.completed_ns for append in self._acknowledged}
        self._counted: set[tuple[str, Hashable]] = set()
        outcomes = Counter(append.outcome for append in self._appends.values())
        figures = {f"{outcome}_appends": outcomes[outcome] for outcome in Outcome}
        figures["promotions"] = _count_promotions(self._acknowledged)
        self.verdict = Verdict(figures | {"primary_reads": 0, "standby_reads": 0})

    def check_writers(self) -> None:
        """Find connections to different members that each had an append acknowledged before the other invoked its last one.

        A primary cannot become a standby without closing its connections, so no failover and failback explains that.
        """
        first: dict[int, Append] = {}
        last: dict[int, Append] = {}
        for append in self._acknowledged:
            first.setdefault(append.connection, append)
            last[append.connection] = append
        open_connections: list[Append] = []
        for later in first.values():
            open_connections = [earlier for earlier in open_connections if later.invoked_ns < last[earlier.connection].invoked_ns]
            for earlier in open_connections:
                is_interleaved = (
                    earlier.completed_ns < last[later.connection].invoked_ns and later.completed_ns < last[earlier.connection].invoked_ns
                )
                if is_interleaved and earlier.member != later.member:
                    example = f"{earlier.member} and {later.member} both acknowledged appends at {self._time(later)}"
                    self._report(Anomaly.TWO_WRITERS, (earlier.connection, later.connection), example)
            open_connections.append(later)

    def check_final_read(self, final: Lists) -> None:
        for append in self._acknowledged:
            if append.value not in final.get(append.key, ()):
                example = f"{append.member} acknowledged {append.value} for list {append.key} at {self._time(append)}"
                self._report(Anomaly.LOST_WRITE, append.value, example)
        for key, values in final.items():
            for anomaly, value in self._invalid_values(key, values, math.inf):
                self._report(anomaly, value, f"the final read has {value} in list {key}")
            self._check_order_of_appends(key, values)

    def _check_order_of_appends(self, key: int, values: Sequence[int]) -> None:
        """No value may follow one whose append was invoked only after its own had been acknowledged."""
        last_invoked_ns = -math.inf
        for append in (self._appends[value] for value in dict.fromkeys(values) if value in self._appends):
            if append.outcome is Outcome.ACKNOWLEDGED and append.completed_ns < last_invoked_ns:
                self._report(Anomaly.INCOMPATIBLE_ORDER, key, f"the final read has {append.value} after a later append in list {key}")
            last_invoked_ns = max(last_invoked_ns, append.invoked_ns)

    def _invalid_values(self, key: int, values: Sequence[int], read_ns: float) -> Iterable[tuple[Anomaly, int]]:
        """Yield the values that are repeated, and those that no append can have written to this list before `read_ns`."""
        for value, count in Counter(values).items():
            append = self._appends.get(value)
            if append is None or append.key != key or append.outcome is Outcome.FAILED or append.invoked_ns > read_ns:
                yield Anomaly.UNWRITTEN_VALUE, value
            if count > 1:
                yield Anomaly.DUPLICATE_VALUE, value

    def check_read(self, read: Read, final: Lists | None) -> None:
        self.verdict.figures["standby_reads" if read.in_recovery else "primary_reads"] += 1
        for anomaly, value in self._invalid_values(read.key, read.values, read.completed_ns):
            self._report_read(read, anomaly, value, f"with {value}")
        if final is not None:
            self._compare(read, final.get(read.key, ()))
        if self._is_strict and not read.in_recovery:
            for value in read.values:
                self._promised_ns[value] = min(read.completed_ns, self._promised_ns.get(value, read.completed_ns))

    def _compare(self, read: Read, final_values: Sequence[int]) -> None:
        """Compare a read with the final list. It should be a prefix of that list, with every value that was promised before it."""
        final_order = list(dict.fromkeys(final_values))
        read_order = list(dict.fromkeys(read.values))
        survivors = set(final_order)
        for value in read_order:
            if value in survivors or value not in self._appends:
                continue
            if read.in_recovery or self._is_strict or value in self._promised_ns:
                self._report_read(read, Anomaly.VANISHED_VALUE, value, f"with {value}")
            else:
                self._count(self.verdict.tolerated, f"unacknowledged_{Anomaly.VANISHED_VALUE}", value)
        if any(value in survivors and value != expected for value, expected in itertools.zip_longest(read_order, final_order)):
            self._report_read(read, Anomaly.INCOMPATIBLE_ORDER, read.key, f"as {read_order}, which ended as {final_order}")
        missing = [value for value in survivors.difference(read_order) if self._promised_ns.get(value, math.inf) < read.invoked_ns]
        if missing:
            self._report_read(read, Anomaly.STALE_READ, (read.member, read.invoked_ns), f"without {min(missing)}")

    def _report_read(self, read: Read, anomaly: Anomaly, subject: Hashable, detail: str) -> None:
        if read.in_recovery:
            self._count(self.verdict.tolerated, f"standby_{anomaly}", subject)
        else:
            self._report(anomaly, subject, f"at {self._time(read)}, {read.member} showed list {read.key} {detail}")

    def _report(self, anomaly: Anomaly, subject: Hashable, example: str) -> None:
        if self._count(self.verdict.findings, anomaly.value, subject) and self.verdict.findings[anomaly] <= MAX_EXAMPLES:
            self.verdict.examples.setdefault(anomaly.value, []).append(example)

    def _count(self, counts: dict[str, int], name: str, subject: Hashable) -> bool:
        """Count the subject under this name, and return True, unless it has been counted before."""
        if (name, subject) in self._counted:
            return False
        self._counted.add((name, subject))
        counts[name] = counts.get(name, 0) + 1
        return True

    def _time(self, operation: Append | Read) -> str:
        return f"{(operation.completed_ns - self._began_ns) / 1e9:.3f} s"
