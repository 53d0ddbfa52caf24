"""Calculates a report from spans: first each node's part, then the whole. Pure."""

from __future__ import annotations

import heapq
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from itertools import compress
from operator import mul

from agent.coordination.health_report import UptimeQuery
from agent.coordination.history import RecordedOutage
from agent.monitoring.availability.recorded import with_recorded_outages
from agent.monitoring.availability.recorder import Subject
from agent.monitoring.availability.report import MAX_BARS, MAX_OUTAGES, Availability, Objective, ObjectiveState, Outage, UptimeReport
from agent.monitoring.availability.spans import NO_WRITES, Span, State, reconcile, with_joined_outages
from agent.monitoring.availability.timeline import Timeline

NO_OUTAGES: Mapping[str, Sequence[RecordedOutage]] = {}
_BAR_LETTERS = "-mhm?du"
_SHORT_MAINTENANCE, _HEALTHY, _MAINTENANCE, _UNKNOWN, _DEGRADED, _UNHEALTHY = range(1, len(_BAR_LETTERS))
"""The rank of each state in a bar, which is also the position of its letter."""


@dataclass(frozen=True, slots=True)
class Definition:
    """What the configuration says about a subject."""

    objective_ratio: float | None = None
    labels: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class NodePart:
    """One node's part of a report. Its groups are still spans, because they have to be reconciled with those of the other nodes."""

    identity: str
    """That of the query."""
    checks: tuple[Availability, ...] = ()
    outages: tuple[Outage, ...] = ()
    omitted_outages: int = 0
    groups: dict[str, tuple[Span, ...]] = field(default_factory=dict)
    problem: str = ""


def is_selected(query: UptimeQuery, subject: Subject, definition: Definition) -> bool:
    has_name = not query.patterns or any(fnmatchcase(subject.name, pattern) for pattern in query.patterns)
    return has_name and query.labels.items() <= definition.labels.items()


def node_part(
    node: str, query: UptimeQuery, definitions: Mapping[Subject, Definition], recorded: Iterable[tuple[Subject, Timeline]]
) -> NodePart:
    """Return this node's part. The timelines in `recorded` are changed."""
    checks = []
    groups = {}
    limit = min(query.outages, MAX_OUTAGES)
    newest: list[tuple[Span, Subject]] = []
    outage_count = 0
    for subject, timeline in recorded:
        timeline.clip(query.start_ms, query.elapsed_end_ms)
        if subject.kind == "group":
            groups[subject.name] = tuple(timeline.spans())
            continue
        timeline.join_outages()
        checks.append(availability_of(subject, node, definitions[subject], timeline, query))
        down = list(compress(range(len(timeline.starts_ms)), map(mul, timeline.unhealthy_ms, timeline.outages, strict=True)))
        outage_count += len(down)
        for index in down[::-1][:limit]:
            if len(newest) == limit and timeline.starts_ms[index] < newest[0][0].start_ms:
                break
            (span,) = timeline.spans(slice(index, index + 1))
            (heapq.heappush if len(newest) < limit else heapq.heappushpop)(newest, (span, subject))
    outages = tuple(_outage(subject, node, span, query) for span, subject in sorted(newest, reverse=True))
    return NodePart(query.identity, tuple(checks), outages, outage_count - len(outages), groups)


def combine(
    query: UptimeQuery,
    parts: Mapping[str, NodePart],
    definitions: Mapping[Subject, Definition],
    recorded: Mapping[str, Sequence[RecordedOutage]] = NO_OUTAGES,
) -> UptimeReport:
    """Return the report that consists of these nodes' parts, and of the outages in each group's history."""
    spans_by_group: dict[str, dict[str, Sequence[Span]]] = defaultdict(dict)
    for node, part in parts.items():
        for name, of_node in part.groups.items():
            spans_by_group[name][node] = of_node
    groups = []
    outages = [outage for part in parts.values() for outage in part.outages]
    for name, spans_by_node in sorted(spans_by_group.items()):
        subject = Subject("group", name)
        spans = with_recorded_outages(reconcile(spans_by_node), recorded.get(name, ()), query.start_ms, query.elapsed_end_ms)
        spans = with_joined_outages(spans)
        groups.append(availability_of(subject, "", definitions.get(subject, Definition()), Timeline.of(spans), query))
        outages += (_outage(subject, "", span, query) for span in spans if span.unhealthy_ms or span.cause == NO_WRITES)
    checks = sorted((check for part in parts.values() for check in part.checks), key=lambda check: (check.name, check.node))
    listed = heapq.nlargest(query.outages, outages, key=lambda outage: outage.start_wall_s)
    omitted = len(outages) - len(listed) + sum(part.omitted_outages for part in parts.values())
    problems = tuple(f"{node}: {part.problem}" for node, part in sorted(parts.items()) if part.problem)
    return UptimeReport(query.start_ms / 1000, query.end_ms / 1000, (*groups, *checks), tuple(listed), omitted, problems)


def shortened(part: NodePart) -> NodePart:
    """Return a smaller part: with half of the outages or, if there are none, with half of the checks and spans."""
    if part.outages:
        kept = part.outages[: len(part.outages) // 2]
        return replace(part, outages=kept, omitted_outages=part.omitted_outages + len(part.outages) - len(kept))
    groups = {name: spans[(len(spans) + 1) // 2 :] for name, spans in part.groups.items()}
    problem = "its report is too large for the coordinator, and was cut short; ask its own agent"
    return replace(part, checks=part.checks[: len(part.checks) // 2], groups=groups, problem=problem)


def availability_of(subject: Subject, node: str, definition: Definition, timeline: Timeline, query: UptimeQuery) -> Availability:
    """Return the figures for spans that lie within the elapsed part of the period."""
    healthy_ms, degraded_ms, down_ms, unknown_ms, maintenance_ms, outages = map(sum, timeline[2:8])
    available_ms = healthy_ms + degraded_ms
    observed_ms = available_ms + down_ms + unknown_ms
    covered_ms = observed_ms + maintenance_ms - sum(_overlaps_ms(timeline.starts_ms, timeline.ends_ms))
    unobserved_ms = max(0, query.elapsed_end_ms - query.start_ms - covered_ms)
    objective = None
    if (ratio := definition.objective_ratio) is not None:
        objective = _objective(ratio, observed_ms, down_ms + unknown_ms, unobserved_ms, query.end_ms - query.elapsed_end_ms)
    return Availability(
        kind=subject.kind,
        name=subject.name,
        node=node,
        availability_ratio=available_ms / observed_ms if observed_ms else None,
        available_s=available_ms / 1000,
        down_s=down_ms / 1000,
        unknown_s=unknown_ms / 1000,
        maintenance_s=maintenance_ms / 1000,
        unobserved_s=unobserved_ms / 1000,
        outages=outages,
        objective=objective,
        labels=definition.labels,
        bars=_bars(timeline, query) if query.bars > 0 else "",
    )


def _overlaps_ms(starts_ms: Iterable[int], ends_ms: Iterable[int]) -> Iterator[int]:
    """Yield the periods that were recorded twice, because the clock was set back."""
    covered_until_ms = 0
    for start_ms, end_ms in zip(starts_ms, ends_ms, strict=True):
        if start_ms < covered_until_ms:
            yield min(end_ms, covered_until_ms) - start_ms
            covered_until_ms = max(covered_until_ms, end_ms)
        else:
            covered_until_ms = end_ms


def _objective(ratio: float, observed_ms: int, unavailable_ms: int, unobserved_ms: int, future_ms: int) -> Objective:
    budget_ms = round((1 - ratio) * (observed_ms + future_ms))
    if unavailable_ms > round((1 - ratio) * (observed_ms + unobserved_ms + future_ms)):
        state = ObjectiveState.MISSED
    elif observed_ms and unavailable_ms + unobserved_ms <= round((1 - ratio) * (observed_ms + unobserved_ms)):
        state = ObjectiveState.MET
    else:
        state = ObjectiveState.UNDECIDED
    return Objective(ratio, state, budget_ms / 1000, (budget_ms - unavailable_ms) / 1000)


def _bars(timeline: Timeline, query: UptimeQuery) -> str:
    """Return a letter for each bar: that of the worst state in it.

    Failed runs outside an outage count as degraded. Maintenance outranks health only if it fills half of a bar.
    """
    count = min(query.bars, MAX_BARS)
    origin_ms = query.start_ms
    bar_ms = math.ceil((query.end_ms - origin_ms) / count)
    bar_starts_ms = [origin_ms + index * bar_ms for index in range(count + 1)]
    ranks = [0] * count
    for start_ms, end_ms, healthy, degraded, unhealthy, unknown, maintenance, outages in zip(*timeline[:8], strict=True):
        if unhealthy or degraded or unknown:
            rank = _UNHEALTHY if unhealthy and outages else _DEGRADED if unhealthy or degraded else _UNKNOWN
        else:
            rank = _MAINTENANCE if 2 * maintenance >= bar_ms else _HEALTHY if healthy else _SHORT_MAINTENANCE
        index = (start_ms - origin_ms) // bar_ms
        while bar_starts_ms[index] < end_ms:
            if ranks[index] < rank:  # noqa: PLR1730 - max() would double the time
                ranks[index] = rank
            index += 1
    return "".join([_BAR_LETTERS[rank] for rank in ranks])


def _outage(subject: Subject, node: str, span: Span, query: UptimeQuery) -> Outage:
    is_ongoing = (span.is_outage or span.cause == NO_WRITES) and span.end_ms >= query.now_ms
    paused_s = span.maintenance_ms / 1000 if span.state is State.MAINTENANCE else 0.0
    times_s = (span.start_ms / 1000, span.end_ms / 1000, span.unhealthy_ms / 1000)
    return Outage(subject.kind, subject.name, node, *times_s, span.outages, span.cause, span.note, is_ongoing, paused_s)
