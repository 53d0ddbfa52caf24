"""Spans, the unit in which availability is recorded. Pure.

A span is a period of the wall clock with the time spent in each state. Most have a single state. Those of a flapping check have
several, and so has a summary, which replaces many short spans of one day. Time that no span accounts for was not observed.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import groupby, pairwise, zip_longest
from typing import NamedTuple

DAY_MS = 86_400_000
RETENTION_DAYS = 93
MAX_SUMMARIES = 2 * RETENTION_DAYS
"""A day has one summary, unless outages divide it, and one span that crosses its end."""
MAX_GAP_IN_OUTAGE_MS = 600_000
NO_WRITES = "no_writes"
"""The cause of a group's outage."""
NOT_RECORDED = "not_recorded"
"""The cause in a half hour that was imported from release 0.3.0."""


class State(IntEnum):
    """A state. Its value is its position in `Span.durations_ms`."""

    HEALTHY = 0
    DEGRADED = 1
    UNHEALTHY = 2
    UNKNOWN = 3
    MAINTENANCE = 4


class Span(NamedTuple):
    """A period in the life of a check or group. It is also a row of the table `spans`."""

    start_ms: int
    end_ms: int
    healthy_ms: int
    degraded_ms: int
    unhealthy_ms: int
    unknown_ms: int
    maintenance_ms: int
    outages: int = 0
    cause: str = ""
    note: str = ""
    """The first message of an outage, or the member that accepted a group's writes."""

    @property
    def durations_ms(self) -> tuple[int, int, int, int, int]:
        return self[2:7]

    @property
    def state(self) -> State | None:
        """The state of the whole span, or None for a summary."""
        length_ms = self.end_ms - self.start_ms
        return State(self.durations_ms.index(length_ms)) if length_ms in self.durations_ms else None

    @property
    def is_outage(self) -> bool:
        """Whether it is one outage and nothing else. That may include single passing runs. A summary has no note."""
        is_recorded = bool(self.note) and self.cause != NOT_RECORDED
        return self.outages == 1 and self.unhealthy_ms > 0 and (is_recorded or self.unhealthy_ms == sum(self.durations_ms))


def span_of(state: State, start_ms: int, end_ms: int, cause: str = "", note: str = "") -> Span:
    """Return a span with a single state."""
    durations_ms = (end_ms - start_ms if other is state else 0 for other in State)
    return Span._make((start_ms, end_ms, *durations_ms, int(state is State.UNHEALTHY), cause, note))


def clip(span: Span, start_ms: int, end_ms: int) -> Span:
    """Return the part of the span that lies in a period which it overlaps. A summary is divided in proportion."""
    start_ms = max(start_ms, span.start_ms)
    end_ms = min(end_ms, span.end_ms)
    durations_ms = (duration_ms * (end_ms - start_ms) // (span.end_ms - span.start_ms) for duration_ms in span.durations_ms)
    return Span._make((start_ms, end_ms, *durations_ms, span.outages, span.cause, span.note))


def extended(span: Span, later: Span) -> Span:
    """Return the span, continued with the time of a later one."""
    durations_ms = map(sum, zip(span.durations_ms, later.durations_ms, strict=True))
    return Span._make((span.start_ms, later.end_ms, *durations_ms, span.outages, span.cause, span.note))


def with_joined_outages(spans: Sequence[Span]) -> list[Span]:
    """Join the parts of each outage that a short gap in the observations has divided, such as a restart of the agent."""
    result = list(spans[:1])
    for span in spans[1:]:
        last = result[-1]
        if span.outages and last.outages and span.is_outage and last.is_outage and 0 <= span.start_ms - last.end_ms <= MAX_GAP_IN_OUTAGE_MS:
            result[-1] = extended(last, span)
        else:
            result.append(span)
    return result


def compact(spans: Sequence[Span], max_exact: int) -> list[Span]:
    """Return the newest `max_exact` of the ordered spans unchanged, after enough daily summaries of the others for RETENTION_DAYS.

    Half as many outages stay exact too, so that single failed runs do not displace them.
    """
    kept = set([span for span in spans if span.outages and span.is_outage][-(max_exact // 2) :])
    older = groupby(spans[:-max_exact], key=lambda span: (span.start_ms // DAY_MS, (span.end_ms - 1) // DAY_MS))
    result: list[Span] = []
    for of_day in [tuple(of_day) for _, of_day in older][-MAX_SUMMARIES:]:
        for is_kept, part in groupby(of_day, key=kept.__contains__):
            adjacent = list(part)
            result += adjacent if is_kept else [_summary(with_joined_outages(adjacent))]
    return [*result, *spans[-max_exact:]]


def _summary(spans: Sequence[Span]) -> Span:
    if len(spans) == 1:
        return spans[0]
    durations_ms = map(sum, zip(*(span.durations_ms for span in spans), strict=True))
    cause = max(spans, key=lambda span: (span.outages > 0, span.unhealthy_ms)).cause
    end_ms = max(span.end_ms for span in spans)
    return Span._make((spans[0].start_ms, end_ms, *durations_ms, sum(span.outages for span in spans), cause, ""))


def reconcile(spans_by_node: Mapping[str, Sequence[Span]]) -> list[Span]:
    """Combine what several nodes have recorded about one group.

    An outage counts as it was measured by the primary that ended it, as in the group's history. Its predecessor may have been cut off or
    frozen without knowing it. Otherwise the primary's own agent is believed, because a partitioned node sees an outage that clients do not.
    Without its record, an outage outranks the other states, because a node can miss a short one.
    """
    if len(spans_by_node) == 1:
        return list(*spans_by_node.values())
    result: list[Span] = []
    for piece in _best_pieces(spans_by_node):
        last = result[-1] if result else None
        if last is not None and last.end_ms == piece.start_ms and (state := last.state) is not None and state is piece.state:
            result[-1] = span_of(state, last.start_ms, piece.end_ms, last.cause, last.note)
        else:
            result.append(piece)
    return result


def _best_pieces(spans_by_node: Mapping[str, Sequence[Span]]) -> Iterator[Span]:
    ranked = (
        (_rank(span, following, node), span) for node, spans in spans_by_node.items() for span, following in zip_longest(spans, spans[1:])
    )
    waiting = sorted(ranked, key=lambda entry: entry[1].start_ms, reverse=True)
    boundaries_ms = sorted({time_ms for _, span in waiting for time_ms in (span.start_ms, span.end_ms)})
    begun: list[tuple[int, Span]] = []
    previous = None
    for start_ms, end_ms in pairwise(boundaries_ms):
        while waiting and waiting[-1][1].start_ms <= start_ms:
            heapq.heappush(begun, waiting.pop())
        while begun and begun[0][1].end_ms <= start_ms:
            heapq.heappop(begun)
        if begun:
            span = begun[0][1]
            piece = clip(span, start_ms, end_ms)
            yield piece._replace(outages=0) if span is previous else piece
            previous = span


def _is_own_service(span: Span, node: str) -> bool:
    return span.state is State.HEALTHY and span.note == node


def _rank(span: Span, following: Span | None, node: str) -> int:
    if span.state is State.UNHEALTHY and following is not None and following.start_ms == span.end_ms and _is_own_service(following, node):
        return -1
    if _is_own_service(span, node):
        return 0
    return {State.UNHEALTHY: 1, State.MAINTENANCE: 2, None: 4}.get(span.state, 3)
