"""Takes a group's outages from its history, so that `uptime` and `history` agree. Pure.

The nodes' own spans say when the group was observed and paused. They also supply the outages that the history lacks: one that has not
ended, one that is too short for an entry, and those of a coordinator that is unreachable or has lost its data.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from agent.coordination.history import RecordedOutage
from agent.monitoring.availability.spans import NO_WRITES, Span, State, clip, span_of

RECORDED = "recorded"
"""The cause of a span that comes from the history, until all are in place."""
MAX_DIFFERENCE_MS = 2000
"""The nodes see an outage begin and end up to this far from the leader's times. With a greater difference, the entry is incomplete."""


def with_recorded_outages(spans: Sequence[Span], outages: Iterable[RecordedOutage], start_ms: int, end_ms: int) -> list[Span]:
    """Return the ordered spans of a period with these outages in place of what was observed. A summary already has its outages."""
    result = list(spans)
    for outage in outages:
        parts = [clip(part, start_ms, end_ms) for part in _spans_of(outage) if part.start_ms < end_ms and part.end_ms > start_ms]
        if not parts:
            result = _without_served_time(result, outage) if outage.served_s else result
            continue
        from_ms = parts[0].start_ms
        until_ms = parts[-1].end_ms
        overlapping = [span for span in result if span.start_ms < until_ms and span.end_ms > from_ms]
        if any(span.state is None and not span.is_outage for span in overlapping):
            continue
        note = next((span.note for span in overlapping if span.is_outage), "")
        parts = [part._replace(note=note) if note and part.is_outage else part for part in parts]
        before = [span if span.end_ms <= from_ms else clip(span, span.start_ms, from_ms) for span in result if span.start_ms < from_ms]
        after = [span if span.start_ms >= until_ms else clip(span, until_ms, span.end_ms) for span in result if span.end_ms > until_ms]
        if before and before[-1].end_ms == from_ms and before[-1].cause != RECORDED:
            before[-1] = _as_served(before[-1], MAX_DIFFERENCE_MS + round(1000 * outage.served_s))
        if after and after[0].start_ms == until_ms and after[0].end_ms < end_ms:
            after[0] = _as_served(after[0], MAX_DIFFERENCE_MS)
        result = [*before, *parts, *after]
    return [span._replace(cause=NO_WRITES) if span.cause == RECORDED else span for span in result]


def _spans_of(outage: RecordedOutage) -> Iterator[Span]:
    """Yield the part that is maintenance, and the rest."""
    start_ms = round(1000 * outage.started_wall_s)
    end_ms = round(1000 * outage.ended_wall_s)
    resumed_ms = max(start_ms, round(1000 * min(outage.paused_until_wall_s, outage.ended_wall_s)))
    if resumed_ms > start_ms:
        yield span_of(State.MAINTENANCE, start_ms, resumed_ms, RECORDED, outage.sentence)
    if end_ms > resumed_ms:
        yield span_of(State.UNHEALTHY, resumed_ms, end_ms, RECORDED, outage.sentence)


def _without_served_time(spans: Iterable[Span], outage: RecordedOutage) -> list[Span]:
    """Correct what the nodes saw before an outage that has no part in the period, as when the previous leader served until its end."""
    until_ms = round(1000 * outage.started_wall_s)
    served_ms = round(1000 * outage.served_s)
    return [
        _as_served(span, MAX_DIFFERENCE_MS + served_ms) if max(span.start_ms, until_ms - served_ms) < min(span.end_ms, until_ms) else span
        for span in spans
    ]


def _as_served(remnant: Span, limit_ms: int) -> Span:
    is_replaced = remnant.state is State.UNHEALTHY and remnant.unhealthy_ms <= limit_ms
    return span_of(State.HEALTHY, remnant.start_ms, remnant.end_ms) if is_replaced else remnant
