"""Collects the observations for one step of a rollout, from the proxies' reports, the checks and Prometheus."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Collection, Mapping

from actions.base import ActionError
from agent.configuration.sections.traffic import PrometheusCounts
from agent.coordination.traffic import ProxyReport
from agent.jobs.rollouts.prometheus import NoData, query_counts
from agent.jobs.rollouts.results import RolloutResults
from agent.jobs.rollouts.silence import Activity, SilenceWatch
from agent.policies.canary import Comparison, Counts, compare
from agent.policies.rollout import RECENT_S, Silence, StepRules, StepView
from agent.policies.traffic import ALL_PERCENT, TrafficRecord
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


def unconfirmed(split: TrafficSplit, record: TrafficRecord, without: Collection[str]) -> Mapping[str, str]:
    """Return the nodes whose proxies have not confirmed the weights in `record`, each with the reason. Those in `without` need not."""
    reports = reports_for(split, record)
    reasons = {}
    for node in (node for node in split.nodes if node not in without):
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


class StepObserver:
    """Observes one step of a rollout."""

    def __init__(self, split: TrafficSplit, clock: Clock, rules: StepRules, record: TrafficRecord, results: RolloutResults) -> None:
        self._split = split
        self._clock = clock
        self._rules = rules
        self._record = record
        self._results = results
        earlier_counts = [step.counts.old for step in results.steps if step.percent < ALL_PERCENT and step.counts is not None]
        self._baseline = (earlier_counts[-1] if earlier_counts else Counts()) if rules.percent == ALL_PERCENT else None
        """Replaces the old side's counts while that side has no traffic."""
        self._started_at = self._last_confirmed = self._last_observed = clock.now()
        self._silence = SilenceWatch(rules.percent, results.steps)
        self._first_confirmed: Instant | None = None
        self._samples: deque[tuple[Instant, Comparison]] = deque(maxlen=MAX_SAMPLES)
        self._last_query: tuple[Instant, tuple[Comparison | None, Comparison | None, str]] | None = None

    async def view(self) -> StepView:
        split = self._split
        rules = self._rules
        now = self._clock.now()
        missing = unconfirmed(split, self._record, self._results.without)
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
        counts, _, counts_problem = comparisons
        is_counted = rules.margins is None or (counts is not None and not counts_problem)
        if is_counted and sides[rules.new].is_healthy is not None:
            self._last_observed = now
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
            silence=Silence() if counts is None or counts_problem else self._silence.observe(self._activity(counts, reports, held_s)),
            blind_s=observer_elapsed_s(self._last_observed, now),
            open_requests=self._total({node: report.open_requests.get(rules.old) for node, report in reports.items()}),
            unobserved=tuple(text for report in reports.values() for text in report.unobserved or ()),
        )

    def _total(self, by_node: Mapping[str, int | None]) -> int | None:
        """Return the sum, or None unless every proxy reports its number."""
        known = {node: number for node, number in by_node.items() if number is not None}
        return sum(known.values()) if known and known.keys() >= {*self._split.nodes} - {*self._results.without} else None

    def _activity(self, counts: Comparison, reports: Mapping[str, ProxyReport], held_s: float) -> Activity:
        section = self._split.section
        is_sticky = any(options.may_be_sticky for options in section.proxies.values())
        knows_proportion = section.counts is None and "traefik_file" in section.proxies
        return Activity(
            held_s,
            counts.new.requests,
            counts.old.by_weight if is_sticky or knows_proportion else counts.old.requests,
            self._total({node: report.open_requests.get(self._rules.new) for node, report in reports.items()}),
            self._total({node: report.client_connections for node, report in reports.items()}),
        )

    def _comparison(self, new: Counts, old: Counts) -> Comparison:
        return compare(new, old if self._baseline is None else self._baseline, self._split.section.rollout.min_slow_s)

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
        samples.append((now, Comparison(new, old)))
        while len(samples) > 1 and observer_elapsed_s(samples[1][0], now) >= RECENT_S:
            samples.popleft()
        oldest_at, oldest = samples[0]
        recent = self._comparison(new.since(oldest.new), old.since(oldest.old)) if observer_elapsed_s(oldest_at, now) >= RECENT_S else None
        return self._comparison(new, old), recent, problem

    async def _from_prometheus(self, section: PrometheusCounts, held_s: float) -> tuple[Comparison | None, Comparison | None, str]:
        async def side(name: str, window_s: float, *, has_traffic: bool) -> Counts:
            try:
                return await query_counts(section, name, window_s) if has_traffic else Counts()
            except NoData as error:
                is_unused = error.key == "requests" and name == self._rules.new  # it has no series before its first response
                if is_unused or held_s < self._results.counts_delay_s:
                    return Counts()
                raise

        async def query_both_sides(window_s: float) -> Comparison:
            new = side(self._rules.new, window_s, has_traffic=self._rules.percent > 0)
            return self._comparison(*await asyncio.gather(new, side(self._rules.old, window_s, has_traffic=self._baseline is None)))

        if self._last_query is None or observer_elapsed_s(self._last_query[0], self._clock.now()) >= QUERY_INTERVAL_S:
            has_recent = held_s > RECENT_S >= self._results.counts_delay_s
            try:
                self._last_query = (
                    self._clock.now(),
                    (await query_both_sides(held_s), await query_both_sides(RECENT_S) if has_recent else None, ""),
                )
            except ActionError as error:
                self._last_query = self._clock.now(), (None, None, str(error))
        return self._last_query[1]
