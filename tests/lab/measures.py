"""From what the client and the observer wrote down to the figures of a run. Pure: text and values in, numbers out.

Times are CLOCK_BOOTTIME in nanoseconds until they become a figure in seconds. The definitions are those of the README; where a question and
its answer lie apart, a member counts as writable only for the time that is proven: from the answer to the first write that it took to the
question of the last one before it refused.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations, pairwise
from pathlib import Path

LATE_NS = 100_000_000
"""A round of samples that begins later than this was blind."""
LOCAL_SLACK_NS = 150_000_000
"""Both samplers ask at intervals; what they disagree about for less than this is no difference."""


@dataclass(frozen=True)
class Acknowledged:
    """One row whose commit was answered without error and warning."""

    identity: int
    sent_ns: int
    at_ns: int


@dataclass(frozen=True)
class Span:
    """A time in which a member took every write it was asked for."""

    first_sent_ns: int
    first_answered_ns: int
    last_sent_ns: int
    last_answered_ns: int

    @property
    def proven(self) -> tuple[int, int]:
        """Surely writable all that time; for a single write the time in which it happened."""
        if self.last_sent_ns > self.first_answered_ns:
            return self.first_answered_ns, self.last_sent_ns
        return self.first_sent_ns, self.last_answered_ns


@dataclass(frozen=True)
class Samples:
    """What a sampler saw. `late`: by how much each late round began late, and when."""

    spans: Mapping[str, Sequence[Span]]
    late: Sequence[tuple[int, int]] = ()


@dataclass(frozen=True)
class Holder:
    """The lease as it stood from `at_ns` on."""

    at_ns: int
    epoch: int
    name: str
    state: str


@dataclass
class _Run:
    spans: list[Span] = field(default_factory=list)
    is_open: bool = False

    def took(self, sent_ns: int, answered_ns: int) -> None:
        if self.is_open:
            first = self.spans[-1]
            self.spans[-1] = Span(first.first_sent_ns, first.first_answered_ns, sent_ns, answered_ns)
        else:
            self.spans.append(Span(sent_ns, answered_ns, sent_ns, answered_ns))
            self.is_open = True


def read_ledger(text: str) -> list[Acknowledged]:
    """The ledger's rows; a last line that was cut short is no row."""
    rows = [line.split() for line in _whole_lines(text)]
    return [Acknowledged(int(identity), int(sent), int(at)) for identity, sent, at in rows]


def read_samples(text: str) -> Samples:
    """What a sampler wrote."""
    runs: dict[str, _Run] = {}
    late: list[tuple[int, int]] = []
    for line in _whole_lines(text):
        match line.split():
            case ["took", name, sent, answered]:
                runs.setdefault(name, _Run()).took(int(sent), int(answered))
            case ["ended", name, _] if name in runs:
                runs[name].is_open = False
            case ["late", by_ns, at_ns]:
                late.append((int(by_ns), int(at_ns)))
    return Samples({name: run.spans for name, run in runs.items()}, late)


def read_sample_files(files: Iterable[Path]) -> Samples:
    """What several samplers wrote. A file may be missing."""
    texts = [file.read_text(encoding="utf-8") for file in files if file.exists()]
    return read_samples("".join(text[: text.rfind("\n") + 1] for text in texts))


def _whole_lines(text: str) -> list[str]:
    return text[: text.rfind("\n") + 1].splitlines()


def outage_s(ledger: Sequence[Acknowledged], first_fault_ns: int, end_ns: int) -> float:
    """The longest time between two acknowledged writes in a row after the first fault; one still open at the end counts as it stands."""
    times = [row.at_ns for row in ledger]
    before = max((at for at in times if at <= first_fault_ns), default=first_fault_ns)
    after = sorted(at for at in times if first_fault_ns < at <= end_ns)
    marks = [before, *after, end_ns]
    return max(later - earlier for earlier, later in pairwise(marks)) / 1e9


def outages_s(ledger: Sequence[Acknowledged], phases: Sequence[tuple[str, int]], end_ns: int) -> dict[str, float]:
    """The longest outage of each phase, which lasts from its beginning to that of the next one. One that was open then counts in both."""
    marks = [*phases, ("", end_ns)]
    return {name: round(outage_s(ledger, began_ns, until_ns), 3) for (name, began_ns), (_, until_ns) in pairwise(marks)}


def alerted_after_s(ledger: Sequence[Acknowledged], fired_ns: Iterable[int]) -> float | None:
    """From the last acknowledged write before the first alert to that alert; None: there was none."""
    first_ns = min(fired_ns, default=None)
    if first_ns is None:
        return None
    return round((first_ns - max((row.at_ns for row in ledger if row.at_ns <= first_ns), default=first_ns)) / 1e9, 3)


def closed_ns(ledger: Sequence[Acknowledged], end_ns: int, last_ns: int) -> int:
    """When an outage that is open at `end_ns` was over: with the next acknowledged write; `last_ns`: none came until then."""
    return min((row.at_ns for row in ledger if row.at_ns > end_ns), default=last_ns)


def gaps_s(ledger: Sequence[Acknowledged], from_ns: int, end_ns: int, least_s: float) -> list[float]:
    """Every time of at least `least_s` without an acknowledged write in between; the first counts from the last write before `from_ns`."""
    times = sorted(row.at_ns for row in ledger)
    before = max((at for at in times if at <= from_ns), default=from_ns)
    marks = [before, *(at for at in times if from_ns < at <= end_ns), end_ns]
    return [gap for earlier, later in pairwise(marks) if (gap := (later - earlier) / 1e9) >= least_s]


def rank(values: Sequence[float], share: float) -> float:
    """The smallest value that this share of all does not exceed; 0 of none."""
    return sorted(values)[max(0, math.ceil(share * len(values)) - 1)] if values else 0.0


def lost(ledger: Iterable[Acknowledged], present: frozenset[int]) -> list[int]:
    """Acknowledged rows that the last primary does not have."""
    return sorted(row.identity for row in ledger if row.identity not in present)


def lost_by_phase(ledger: Sequence[Acknowledged], present: frozenset[int], phases: Sequence[tuple[str, int]]) -> dict[str, int]:
    """A lost row was written before the fault that lost it, so it counts for the phase in which the next surviving row was written."""
    counts = {name: 0 for name, _ in phases}
    beginnings = [began_ns for _, began_ns in phases]
    phase = len(phases) - 1
    for row in reversed(ledger if phases else ()):
        if row.identity in present:
            phase = max(0, bisect_right(beginnings, row.at_ns) - 1)
        else:
            counts[phases[phase][0]] += 1
    return counts


def overlap_s(samples: Samples) -> float:
    """Seconds in which two members took writes; each pair's time counts."""
    return sum(end - begin for begin, end in _overlaps(samples)) / 1e9


def overlap_after_s(samples: Samples, from_ns: int) -> float:
    """From that moment to the last one in which two members took writes."""
    return max([0, *(end - from_ns for _, end in _overlaps(samples))]) / 1e9


def _overlaps(samples: Samples) -> list[tuple[int, int]]:
    pairs = ((a.proven, b.proven) for one, other in combinations(samples.spans.values(), 2) for a in one for b in other)
    common = ((max(a_from, b_from), min(a_to, b_to)) for (a_from, a_to), (b_from, b_to) in pairs)
    return [(begin, end) for begin, end in common if end > begin]


def blind_s(samples: Samples) -> float:
    """Seconds in which a round was due that began too late. Several samplers of one process that were late together were so once."""
    total_ns = 0
    seen_ns = 0
    for by_ns, at_ns in sorted(samples.late, key=lambda late: late[1]):
        if by_ns > LATE_NS:
            total_ns += at_ns - max(at_ns - by_ns, seen_ns)
            seen_ns = at_ns
    return total_ns / 1e9


def writable_locally_s(network: Samples, local: Samples, from_ns: int, end_ns: int) -> float:
    """Seconds between the two in which a member took writes over its local socket and not over the network."""
    total_ns = 0
    for name, spans in local.spans.items():
        seen = [(a - LOCAL_SLACK_NS, b + LOCAL_SLACK_NS) for a, b in (span.proven for span in network.spans.get(name, ()))]
        for begin, end in (span.proven for span in spans):
            total_ns += sum(b - a for a, b in _without([(max(begin, from_ns), min(end, end_ns))], seen))
    return total_ns / 1e9


def _without(parts: list[tuple[int, int]], holes: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    for low, high in holes:
        cut = [(a, min(b, low)) for a, b in parts] + [(max(a, high), b) for a, b in parts]
        parts = [(a, b) for a, b in cut if b > a]
    return [(a, b) for a, b in parts if b > a]


def fenced_after_s(samples: Samples, member: str, from_ns: int, end_ns: int) -> float | None:
    """How long after `from_ns` this member, writable then, went on taking writes over the network; None: until the end."""
    for span in samples.spans.get(member, ()):
        if span.first_sent_ns <= from_ns <= span.last_answered_ns:
            return None if span.last_answered_ns > end_ns - LOCAL_SLACK_NS else (span.last_answered_ns - from_ns) / 1e9
    return 0.0


def new_primary_after_s(samples: Samples, member: str, from_ns: int) -> float | None:
    """How long after `from_ns` anybody but this member took the first write over the network; None: nobody did."""
    firsts = [span.first_answered_ns for name, spans in samples.spans.items() if name != member for span in spans]
    after = [at_ns for at_ns in firsts if at_ns > from_ns]
    return (min(after) - from_ns) / 1e9 if after else None


def name_lag_s(writable: Samples, names: Samples, from_ns: int, back_ns: int) -> float | None:
    """The longest time from a new primary's first write after `from_ns` until the name pointed to it; None: it never did, or nobody is new.

    It does not count before `back_ns`, when the name's server was there again; who takes no more writes by then needs no name.
    """
    worst_ns = -1
    for member, spans in writable.spans.items():
        for span in spans:
            since_ns = max(span.first_sent_ns, back_ns)
            if span.first_sent_ns <= from_ns or span.last_answered_ns < since_ns:
                continue
            pointed = [each.first_answered_ns for each in names.spans.get(member, ()) if each.last_answered_ns >= since_ns]
            if not pointed:
                return None
            worst_ns = max(worst_ns, pointed[0] - since_ns, 0)
    return worst_ns / 1e9 if worst_ns >= 0 else None


def vip_lag_s(holders: Sequence[Holder], ledger: Sequence[Acknowledged], from_ns: int) -> float | None:
    """The longest time from a new leader's naming until a write through the address was acknowledged; None: never, or nobody is new."""
    history = holders_since(holders, from_ns)
    named = [later.at_ns for earlier, later in pairwise(history) if later.name != earlier.name]
    firsts = [min((row.at_ns for row in ledger if row.at_ns > at_ns), default=None) for at_ns in named]
    return None if not firsts or None in firsts else max(first - at_ns for first, at_ns in zip(firsts, named, strict=True) if first) / 1e9


def holders_since(history: Sequence[Holder], from_ns: int) -> Sequence[Holder]:
    """The holder of that moment and all that came after: who led while the lab came up is no matter."""
    before = [holder for holder in history if holder.at_ns <= from_ns]
    return [*before[-1:], *(holder for holder in history if holder.at_ns > from_ns)]


def leader_changes(history: Sequence[Holder]) -> int:
    """Holders after the first: a holder that takes its own lease anew is the same one."""
    names = [holder.name for holder in history]
    return sum(1 for earlier, later in pairwise(names) if earlier != later)


def longest_without_s(changes: Sequence[tuple[int, bool]], from_ns: int, end_ns: int) -> float:
    """The longest time between the two in which something was not so. `changes`: when it became so or not so, in order."""
    worst_ns = 0
    since = from_ns if not _was(changes, from_ns) else None
    for at_ns, is_so in changes:
        if not from_ns < at_ns <= end_ns:
            continue
        if not is_so and since is None:
            since = at_ns
        elif is_so and since is not None:
            worst_ns = max(worst_ns, at_ns - since)
            since = None
    if since is not None:
        worst_ns = max(worst_ns, end_ns - since)
    return worst_ns / 1e9


def _was(changes: Sequence[tuple[int, bool]], at_ns: int) -> bool:
    before = [is_so for when, is_so in changes if when <= at_ns]
    return bool(before) and before[-1]
