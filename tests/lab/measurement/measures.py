"""Computes the figures of a run from what the client and the observer recorded.

Times are CLOCK_BOOTTIME in nanoseconds, and results are in seconds. The README defines the figures. A request and its response are some
time apart, so a member counts as writable only for the proven time: from the response to its first accepted write until the request of its
last accepted write.
"""

import math
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations, pairwise
from pathlib import Path

LATE_NS = 100_000_000
"""If a round of samples starts later than this, the sampler counts as blind during the delay."""
LOCAL_SLACK_NS = 150_000_000
"""The local and the network sampler probe at different moments, so a disagreement shorter than this is ignored."""


@dataclass(frozen=True)
class AcknowledgedRow:
    """A row whose commit returned without an error or warning."""

    row_id: int
    sent_ns: int
    at_ns: int


@dataclass(frozen=True)
class Span:
    """A period in which a member accepted every probe write."""

    first_sent_ns: int
    first_answered_ns: int
    last_sent_ns: int
    last_answered_ns: int

    @property
    def proven_interval(self) -> tuple[int, int]:
        """The interval in which the member was certainly writable. For a single write, the interval in which that write happened."""
        if self.last_sent_ns > self.first_answered_ns:
            return self.first_answered_ns, self.last_sent_ns
        return self.first_sent_ns, self.last_answered_ns


@dataclass(frozen=True)
class Samples:
    """What a sampler recorded. `late` has the delay and the start time of each late round."""

    spans: Mapping[str, Sequence[Span]]
    late: Sequence[tuple[int, int]] = ()


@dataclass(frozen=True)
class Holder:
    """The state of the lease from `at_ns` on."""

    at_ns: int
    epoch: int
    name: str
    state: str


@dataclass
class _SpanBuilder:
    spans: list[Span] = field(default_factory=list)
    is_open: bool = False

    def add_sample(self, sent_ns: int, answered_ns: int) -> None:
        if self.is_open:
            first = self.spans[-1]
            self.spans[-1] = Span(first.first_sent_ns, first.first_answered_ns, sent_ns, answered_ns)
        else:
            self.spans.append(Span(sent_ns, answered_ns, sent_ns, answered_ns))
            self.is_open = True


def read_ledger(text: str) -> list[AcknowledgedRow]:
    """Parse the ledger. An incomplete last line is ignored."""
    rows = [line.split() for line in _complete_lines(text)]
    return [AcknowledgedRow(int(row_id), int(sent), int(at)) for row_id, sent, at in rows]


def read_samples(text: str) -> Samples:
    """Parse the output of a sampler."""
    builders: dict[str, _SpanBuilder] = {}
    late: list[tuple[int, int]] = []
    for line in _complete_lines(text):
        match line.split():
            case ["took", name, sent, answered]:
                builders.setdefault(name, _SpanBuilder()).add_sample(int(sent), int(answered))
            case ["ended", name, _] if name in builders:
                builders[name].is_open = False
            case ["late", delay_ns, at_ns]:
                late.append((int(delay_ns), int(at_ns)))
    return Samples({name: builder.spans for name, builder in builders.items()}, late)


def read_sample_files(files: Iterable[Path]) -> Samples:
    """Parse and combine the output of several samplers. Missing files are ignored."""
    texts = [file.read_text() for file in files if file.exists()]
    return read_samples("".join(text[: text.rfind("\n") + 1] for text in texts))


def _complete_lines(text: str) -> list[str]:
    return text[: text.rfind("\n") + 1].splitlines()


def outage_s(ledger: Sequence[AcknowledgedRow], first_fault_ns: int, end_ns: int) -> float:
    """Return the longest gap between acknowledged writes after the first fault. A gap that is open at the end counts up to `end_ns`."""
    times = [row.at_ns for row in ledger]
    before = max((at for at in times if at <= first_fault_ns), default=first_fault_ns)
    after = sorted(at for at in times if first_fault_ns < at <= end_ns)
    boundaries = [before, *after, end_ns]
    return max(later - earlier for earlier, later in pairwise(boundaries)) / 1e9


def outages_s(ledger: Sequence[AcknowledgedRow], phases: Sequence[tuple[str, int]], end_ns: int) -> dict[str, float]:
    """Return the longest outage of each phase. An outage that spans two phases counts in both."""
    boundaries = [*phases, ("", end_ns)]
    return {name: round(outage_s(ledger, began_ns, until_ns), 3) for (name, began_ns), (_, until_ns) in pairwise(boundaries)}


def alerted_after_s(ledger: Sequence[AcknowledgedRow], fired_ns: Iterable[int]) -> float | None:
    """Return the time from the last acknowledged write before the first alert to that alert, or None if there was no alert."""
    first_ns = min(fired_ns, default=None)
    if first_ns is None:
        return None
    return round((first_ns - max((row.at_ns for row in ledger if row.at_ns <= first_ns), default=first_ns)) / 1e9, 3)


def outage_end_ns(ledger: Sequence[AcknowledgedRow], end_ns: int, last_ns: int) -> int:
    """Return the end of an outage that is open at `end_ns`: the time of the next acknowledged write, or `last_ns` if there is none."""
    return min((row.at_ns for row in ledger if row.at_ns > end_ns), default=last_ns)


def gaps_s(ledger: Sequence[AcknowledgedRow], from_ns: int, end_ns: int, min_gap_s: float) -> list[float]:
    """Return all gaps of at least `min_gap_s` between acknowledged writes. The first starts at the last write before `from_ns`."""
    times = sorted(row.at_ns for row in ledger)
    before = max((at for at in times if at <= from_ns), default=from_ns)
    boundaries = [before, *(at for at in times if from_ns < at <= end_ns), end_ns]
    return [gap for earlier, later in pairwise(boundaries) if (gap := (later - earlier) / 1e9) >= min_gap_s]


def percentile(values: Sequence[float], share: float) -> float:
    """Return the nearest-rank percentile for `share` (0 to 1), or 0 if there are no values."""
    return sorted(values)[max(0, math.ceil(share * len(values)) - 1)] if values else 0.0


def lost_rows(ledger: Iterable[AcknowledgedRow], present_ids: frozenset[int]) -> list[int]:
    """Return the IDs of the acknowledged rows that the final primary lacks."""
    return sorted(row.row_id for row in ledger if row.row_id not in present_ids)


def lost_by_phase(ledger: Sequence[AcknowledgedRow], present_ids: frozenset[int], phases: Sequence[tuple[str, int]]) -> dict[str, int]:
    """Return the number of lost rows by phase.

    Rows are written before the fault that loses them, so each lost row is attributed to the phase of the next surviving row.
    """
    counts = {name: 0 for name, _ in phases}
    beginnings = [began_ns for _, began_ns in phases]
    phase = len(phases) - 1
    for row in reversed(ledger if phases else ()):
        if row.row_id in present_ids:
            phase = max(0, bisect_right(beginnings, row.at_ns) - 1)
        else:
            counts[phases[phase][0]] += 1
    return counts


def overlap_s(samples: Samples) -> float:
    """Return for how long two members accepted writes at the same time, summed over all pairs of members."""
    return sum(end - begin for begin, end in _overlaps(samples)) / 1e9


def overlap_after_s(samples: Samples, from_ns: int) -> float:
    """Return the time from `from_ns` to the last moment at which two members accepted writes."""
    return max([0, *(end - from_ns for _, end in _overlaps(samples))]) / 1e9


def _overlaps(samples: Samples) -> list[tuple[int, int]]:
    pairs = (
        (a.proven_interval, b.proven_interval)
        for first_spans, second_spans in combinations(samples.spans.values(), 2)
        for a in first_spans
        for b in second_spans
    )
    common = ((max(a_from, b_from), min(a_to, b_to)) for (a_from, a_to), (b_from, b_to) in pairs)
    return [(begin, end) for begin, end in common if end > begin]


def blind_s(samples: Samples) -> float:
    """Return the total time by which sampling rounds were late. Overlapping delays of several samplers count once."""
    total_ns = 0
    seen_ns = 0
    for delay_ns, at_ns in sorted(samples.late, key=lambda late: late[1]):
        if delay_ns > LATE_NS:
            total_ns += at_ns - max(at_ns - delay_ns, seen_ns)
            seen_ns = at_ns
    return total_ns / 1e9


def writable_locally_s(network: Samples, local: Samples, from_ns: int, end_ns: int) -> float:
    """Return for how long, within the given period, a member accepted writes over its local socket but not over the network."""
    total_ns = 0
    for name, spans in local.spans.items():
        seen = [(a - LOCAL_SLACK_NS, b + LOCAL_SLACK_NS) for a, b in (span.proven_interval for span in network.spans.get(name, ()))]
        for begin, end in (span.proven_interval for span in spans):
            total_ns += sum(b - a for a, b in _subtract_intervals([(max(begin, from_ns), min(end, end_ns))], seen))
    return total_ns / 1e9


def _subtract_intervals(intervals: list[tuple[int, int]], holes: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    for low, high in holes:
        cut = [(a, min(b, low)) for a, b in intervals] + [(max(a, high), b) for a, b in intervals]
        intervals = [(a, b) for a, b in cut if b > a]
    return [(a, b) for a, b in intervals if b > a]


def fenced_after_s(samples: Samples, member: str, from_ns: int, end_ns: int) -> float | None:
    """Return for how long after `from_ns` the member kept accepting writes over the network, or None if it never stopped."""
    for span in samples.spans.get(member, ()):
        if span.first_sent_ns <= from_ns <= span.last_answered_ns:
            return None if span.last_answered_ns > end_ns - LOCAL_SLACK_NS else (span.last_answered_ns - from_ns) / 1e9
    return 0.0


def new_primary_after_s(samples: Samples, member: str, from_ns: int) -> float | None:
    """Return the time from `from_ns` until another member first accepted a write over the network, or None if none did."""
    first_writes_ns = [span.first_answered_ns for name, spans in samples.spans.items() if name != member for span in spans]
    after = [at_ns for at_ns in first_writes_ns if at_ns > from_ns]
    return (min(after) - from_ns) / 1e9 if after else None


def dns_lag_s(writable: Samples, names: Samples, from_ns: int, server_back_ns: int) -> float | None:
    """Return the longest time from a new primary's first write after `from_ns` until the DNS record pointed to it.

    Return None if the record never did, or if there is no new primary. Time before `server_back_ns`, when the name server became available
    again, does not count. A primary that had stopped accepting writes by then is ignored.
    """
    worst_ns = -1
    for member, spans in writable.spans.items():
        for span in spans:
            since_ns = max(span.first_sent_ns, server_back_ns)
            if span.first_sent_ns <= from_ns or span.last_answered_ns < since_ns:
                continue
            pointed_at_ns = [
                dns_span.first_answered_ns for dns_span in names.spans.get(member, ()) if dns_span.last_answered_ns >= since_ns
            ]
            if not pointed_at_ns:
                return None
            worst_ns = max(worst_ns, pointed_at_ns[0] - since_ns, 0)
    return worst_ns / 1e9 if worst_ns >= 0 else None


def vip_lag_s(holders: Sequence[Holder], ledger: Sequence[AcknowledgedRow], from_ns: int) -> float | None:
    """Return the longest time from an election until a write through the VIP was acknowledged.

    Return None if no such write followed an election, or if there is no new leader.
    """
    history = holders_since(holders, from_ns)
    elections_ns = [later.at_ns for earlier, later in pairwise(history) if later.name != earlier.name]
    first_writes_ns = [min((row.at_ns for row in ledger if row.at_ns > at_ns), default=None) for at_ns in elections_ns]
    return (
        None
        if not first_writes_ns or None in first_writes_ns
        else max(first - at_ns for first, at_ns in zip(first_writes_ns, elections_ns, strict=True) if first) / 1e9
    )


def holders_since(history: Sequence[Holder], from_ns: int) -> Sequence[Holder]:
    """Return the holder at `from_ns` and all later ones. Earlier holders, from the lab's startup, are irrelevant."""
    before = [holder for holder in history if holder.at_ns <= from_ns]
    return [*before[-1:], *(holder for holder in history if holder.at_ns > from_ns)]


def leader_changes(history: Sequence[Holder]) -> int:
    """Count the changes of the lease holder. A holder that reacquires its own lease is not a change."""
    names = [holder.name for holder in history]
    return sum(1 for earlier, later in pairwise(names) if earlier != later)


def longest_false_s(changes: Sequence[tuple[int, bool]], from_ns: int, end_ns: int) -> float:
    """Return the longest time within the given period for which a condition was false. `changes` has its transitions, in order."""
    worst_ns = 0
    since = from_ns if not _value_at(changes, from_ns) else None
    for at_ns, is_true in changes:
        if not from_ns < at_ns <= end_ns:
            continue
        if not is_true and since is None:
            since = at_ns
        elif is_true and since is not None:
            worst_ns = max(worst_ns, at_ns - since)
            since = None
    if since is not None:
        worst_ns = max(worst_ns, end_ns - since)
    return worst_ns / 1e9


def _value_at(changes: Sequence[tuple[int, bool]], at_ns: int) -> bool:
    before = [is_true for when, is_true in changes if when <= at_ns]
    return bool(before) and before[-1]
