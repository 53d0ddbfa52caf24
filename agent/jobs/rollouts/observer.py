"""Collects the observations for one step of a rollout, from the proxies' reports, the checks and Prometheus."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator, Mapping

from actions.base import ActionError
from agent.configuration.sections.traffic import PrometheusCounts
from agent.coordination.traffic import ProxyReport
from agent.jobs.rollouts.prometheus import query_counts
from agent.policies.canary import Comparison, Counts
from agent.policies.rollout import RECENT_S, StepRules, StepView
from agent.policies.traffic import TrafficRecord
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.traffic.split import TrafficSplit

STALE_S = 10.0
"""A report is stale after this time. During a rollout, each node rewrites its report every second."""
QUERY_INTERVAL_S = 2.0
MAX_SAMPLES = 512


def reports_for(split: TrafficSplit, record: TrafficRecord) -> Mapping[str, ProxyReport]:
    """Return, by node, the proxy reports that refer to this version of the traffic record."""
    reports = {} if split.keys is None else split.keys.reports
    return {node: reports[node] for node in split.nodes if node in reports and reports[node].serial == record.serial}


def unconfirmed(split: TrafficSplit, record: TrafficRecord) -> Mapping[str, str]:
    """Return the nodes whose proxies have not confirmed the weights in `record`, each with the reason."""
    reports = reports_for(split, record)
    reasons = {}
    for node in split.nodes:
        report = reports.get(node)
        age_s = split.report_age_s(node)
        if not split.is_connected:
            reasons[node] = "the coordinator is unreachable"
        elif report is None or (record.is_provisional and age_s is None):
            reasons[node] = "its agent has not confirmed the weights"
        elif record.is_provisional and (age_s or 0) > STALE_S:
            reasons[node] = "its agent has stopped reporting"
        elif report.problem or report.wanted != record.weights:
            reasons[node] = report.problem or "its proxy has other weights"
    return reasons


def _unobserved(reports: Mapping[str, ProxyReport]) -> Iterator[str]:
    for node, report in reports.items():
        if report.unobserved is not None:
            yield from report.unobserved
        elif report.counts:
            yield f"4xx responses, gRPC statuses and the proxy's own errors on {node}, whose agent needs an upgrade"


class StepObserver:
    """Observes one step of a rollout. `baseline` replaces the old side's counts while that side has no traffic."""

    def __init__(self, split: TrafficSplit, clock: Clock, rules: StepRules, record: TrafficRecord, baseline: Counts | None) -> None:
        self._split = split
        self._clock = clock
        self._rules = rules
        self._record = record
        self._baseline = baseline
        self._started_at = self._last_confirmed = clock.now()
        self._last_response: Instant | None = None
        self._first_confirmed: Instant | None = None
        self._samples: deque[tuple[Instant, Comparison]] = deque(maxlen=MAX_SAMPLES)
        self._last_query: tuple[Instant, tuple[Comparison | None, Comparison | None, str]] | None = None

    async def view(self) -> StepView:
        split = self._split
        rules = self._rules
        now = self._clock.now()
        missing = unconfirmed(split, self._record)
        reports = reports_for(split, self._record)
        sides = split.sides()
        if not missing:
            self._first_confirmed = self._first_confirmed or now
            self._last_confirmed = now
        held_s = 0.0 if self._first_confirmed is None else observer_elapsed_s(self._first_confirmed, now)
        section = split.section.counts
        comparisons = await self._from_prometheus(section, held_s) if isinstance(section, PrometheusCounts) else self._from_reports(reports)
        new_down = (f"{node}: {reason}" for node, report in reports.items() if (reason := report.unavailable(rules.new)))
        is_old_down = bool(reports) and all(rules.old in report.down for report in reports.values())
        open_requests = [report.open_requests[rules.old] for report in reports.values() if rules.old in report.open_requests]
        return StepView(
            observer_elapsed_s(self._started_at, now),
            held_s,
            sides[rules.new].is_healthy,
            False if is_old_down else sides[rules.old].is_healthy,
            *comparisons,
            unconfirmed=missing,
            unconfirmed_s=observer_elapsed_s(self._last_confirmed, now),
            fallen_back=tuple(node for node, report in reports.items() if report.abandoned_job == self._record.job),
            new_down=next(new_down, ""),
            silent_s=observer_elapsed_s(self._last_response, self._clock.now()) if self._last_response else 0.0,
            open_requests=sum(open_requests) if len(open_requests) == len(split.nodes) else None,
            unobserved=tuple(_unobserved(reports)),
        )

    def _comparison(self, new: Counts, old: Counts) -> Comparison:
        return Comparison(new, old if self._baseline is None else self._baseline)

    def _from_reports(self, reports: Mapping[str, ProxyReport]) -> tuple[Comparison | None, Comparison | None, str]:
        problem = "; ".join(f"{node}: {report.counts_problem}" for node, report in reports.items() if report.counts_problem)
        if not any(report.counts for report in reports.values()):
            return None, None, problem
        new, old = (
            sum((proxy_report.counts.get(side, Counts()) for proxy_report in reports.values()), Counts())
            for side in (self._rules.new, self._rules.old)
        )
        now = self._clock.now()
        samples = self._samples
        if not samples or samples[-1][1].new != new:
            self._last_response = now
        samples.append((now, Comparison(new, old)))
        while len(samples) > 1 and observer_elapsed_s(samples[1][0], now) >= RECENT_S:
            samples.popleft()
        oldest_at, oldest = samples[0]
        recent = self._comparison(new.since(oldest.new), old.since(oldest.old)) if observer_elapsed_s(oldest_at, now) >= RECENT_S else None
        return self._comparison(new, old), recent, problem

    async def _from_prometheus(self, section: PrometheusCounts, held_s: float) -> tuple[Comparison | None, Comparison | None, str]:
        async def side(name: str, window_s: float, *, has_traffic: bool) -> Counts:
            return await query_counts(section, name, window_s) if has_traffic else Counts()

        async def query_both_sides(window_s: float) -> Comparison:
            new = side(self._rules.new, window_s, has_traffic=self._rules.percent > 0)
            return self._comparison(*await asyncio.gather(new, side(self._rules.old, window_s, has_traffic=self._baseline is None)))

        if self._last_query is None or observer_elapsed_s(self._last_query[0], self._clock.now()) >= QUERY_INTERVAL_S:
            try:
                self._last_query = (
                    self._clock.now(),
                    (await query_both_sides(held_s), await query_both_sides(RECENT_S) if held_s > RECENT_S else None, ""),
                )
            except ActionError as error:
                self._last_query = self._clock.now(), (None, None, str(error))
        return self._last_query[1]
