"""Moves a split's traffic to its other side in steps. The job only changes the desired weights, which each node applies by itself.

The weights are provisional until the last step. The job renews them with a heartbeat, and stops as soon as the traffic record no longer
belongs to it.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace

from pydantic import Field

from actions.base import ActionError
from agent.configuration.section import Name, Section
from agent.configuration.sections.traffic import PrometheusCounts, Split, Steps
from agent.coordination.traffic import SplitKeys
from agent.jobs.contract import JobAborted, JobContext, JobFailed, JobKind, JobRefused, JobUndecided, Plan
from agent.jobs.record import Placement, Step
from agent.jobs.rollouts.observer import StepObserver, reports_for, unconfirmed
from agent.jobs.rollouts.prometheus import longest_delay_s
from agent.jobs.rollouts.results import RolloutResults, StepResult, counts_text, limitations, success_text
from agent.jobs.rules import HEARTBEAT_INTERVAL_S
from agent.policies.canary import Margins
from agent.policies.rollout import Outcome, StepRules, StepVerdict, StepView, evaluate_drain, evaluate_step
from agent.policies.traffic import ALL_PERCENT, LastRollout, TrafficRecord, stored_record
from agent.reporting.job_status import JobOutcome
from agent.reporting.traffic_status import CONFIRM_TIMEOUT_S, SETTLE_S
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.option_types import Duration
from agent.toolkit.polling import Polling
from agent.toolkit.units import format_duration, format_elapsed
from agent.traffic.split import TrafficSplit

POLL_S = 0.25
RECHECK_INTERVAL_S = 3.0
MAX_SKIPPED_PROXIES = 100
READY_TIMEOUT_S = 60.0
"""How long a rollout waits for both sides and all proxies. The checks of a side that was just deployed need time."""
LIMIT_MARGIN_S = 3600.0
"""Added to each step's time limit. A step ends by its own rules, so the limit only bounds the wait for a coordinator that is down."""


class RolloutParameters(Section):
    """The options of `quorate rollout`. Each overrides the configured value. `to` defaults to the side that is not active."""

    to: Name | None = None
    steps: Steps | None = None
    hold: Duration | None = None
    without: tuple[Name, ...] = Field(default=(), max_length=MAX_SKIPPED_PROXIES)
    """The nodes whose proxies are down, and need not confirm the weights."""


Context = JobContext[RolloutResults]


class Rollout(JobKind[RolloutParameters, RolloutResults]):
    """A blue-green or canary rollout."""

    parameters_type = RolloutParameters
    results_type = RolloutResults
    step_names = ("prepare", "shift", "drain", "activate", "roll_back")

    @property
    def _split(self) -> TrafficSplit:
        if self.subject not in self.host.splits:
            raise JobFailed(f"{self.subject} is no longer in the configuration")
        return self.host.splits[self.subject]

    async def plan(self, *, is_scheduled: bool) -> Plan[RolloutResults]:  # noqa: ARG002
        split = self._split
        parameters = self.parameters
        section = split.section
        settings = split.section.rollout
        if section.balance is not None:
            raise JobRefused(f"the weights of {self.subject} follow its checks (`balance`), so it has no rollouts")
        keys = await split.store.read()
        if problem := split.record_problem(keys):
            raise JobRefused(f"{problem}. Set them first: quorate traffic {self.subject} --set SIDE=100")
        record = stored_record(split.spec, keys.shared)
        hold_s = parameters.hold or settings.hold
        old = record.active
        new = split.spec.other(record.active)
        if parameters.to not in (None, new):
            raise JobRefused(
                f"{old} is already active" if parameters.to == old else f"unknown side {parameters.to}; the sides are {old} and {new}"
            )
        old_side = split.sides()[old]
        if old_side.is_healthy is False or (record.is_provisional and not old_side.is_healthy):
            advice = f"To move all traffic at once: quorate traffic {self.subject} --set {new}=100"
            raise JobRefused(f"{old} is not healthy ({old_side.sentence}), so there is nothing to compare with or return to. {advice}")
        if hold_s >= settings.patience:
            raise JobRefused(f"hold must be shorter than rollout.patience ({format_duration(settings.patience)})")
        self._check_skipped_proxies()
        margins = _margins(section)
        percents = parameters.steps or settings.steps
        percents = (0, ALL_PERCENT) if percents == (ALL_PERCENT,) and margins is not None else percents
        limit_s = settings.patience + settings.drain + LIMIT_MARGIN_S
        steps = (
            Step("prepare", "check both sides and all proxies", Placement.ANY, limit_s),
            *(Step("shift", f"send {share} % to {new}" if share else f"measure {old}", Placement.ANY, limit_s) for share in percents),
            Step("drain", f"drain {old}", Placement.ANY, limit_s),
            Step("activate", f"make {new} the active side", Placement.ANY, limit_s, no_return=True),
        )
        results = RolloutResults(new, old, record.serial, percents, hold_s, settings.patience, settings.drain, margins)
        results = replace(results, max_silence_s=settings.max_silence, without=parameters.without)
        durations = f"each step lasts at least {format_elapsed(hold_s)}, and draining up to {format_elapsed(settings.drain)}"
        lines = (*(step.title for step in steps), durations, *limitations(results))
        return Plan(steps, results, undo=(Step("roll_back", "roll back", Placement.ANY, limit_s),), lines=lines)

    def _check_skipped_proxies(self) -> None:
        proxies = {proxy.node: proxy for proxy in self._split.status().proxies}
        for node in self.parameters.without:
            if node not in proxies:
                raise JobRefused(f"{node} has no proxy of {self.subject}; the proxies are on {', '.join(proxies)}")
            if proxies[node].is_reporting and not proxies[node].problem:
                raise JobRefused(f"the proxy on {node} works, so it cannot be left out. If its host has just failed, wait 15 s")
        if proxies.keys() <= set(self.parameters.without):
            raise JobRefused("at least one proxy must take part in the rollout")

    # -------------------------------------------------------------- steps

    async def prepare(self, context: Context) -> None:
        results = context.results
        context.conclude("", limitations(results))
        clock = self.host.clock
        requested_at = clock.now()
        rechecked_at: Instant | None = None
        async for record, view in self._observe(context, self._rules(results, 0), is_preparing=True):
            health = {side: self._split.health_since(side, requested_at) for side in self._split.spec.sides}
            doubtful = {side: sentence for side, (is_healthy, sentence) in health.items() if not is_healthy}
            if doubtful and (rechecked_at is None or observer_elapsed_s(rechecked_at, clock.now()) >= RECHECK_INTERVAL_S):
                rechecked_at = clock.now()
                self._split.recheck(doubtful)
            reports = {node: report for node, report in reports_for(self._split, record).items() if node not in results.without}
            problems = [f"{node}: {reason}" for node, report in reports.items() for reason in report.missing.values()]
            problems += [f"{node}: {report.counts_problem}" for node, report in reports.items() if report.counts_problem]
            problems += [f"{side} is not healthy ({sentence})" for side, sentence in doubtful.items()]
            problems += [_unconfirmed_text(node, reason, len(self._split.nodes)) for node, reason in view.unconfirmed.items()]
            if not (problem := next(iter(problems), "") or await self._measure_counts_delay(context)):
                return
            if view.elapsed_s >= min(READY_TIMEOUT_S, results.patience_s):
                raise JobRefused(f"not ready after {format_elapsed(view.elapsed_s)}: {problem}")
            context.progress(f"waiting up to {format_elapsed(min(READY_TIMEOUT_S, results.patience_s))}: {problem}")

    async def _measure_counts_delay(self, context: Context) -> str:
        """Return why Prometheus does not count the old side, or "" if it does or is not used."""
        section = self._split.section.counts
        if isinstance(section, PrometheusCounts):
            try:
                context.record(replace(context.results, counts_delay_s=await longest_delay_s(section, context.results.old)))
            except ActionError as error:
                await asyncio.sleep(1)
                return str(error)
        return ""

    async def shift(self, context: Context) -> None:
        results = context.results
        step_index = context.job.step - 1
        if step_index < len(results.steps) and results.steps[step_index].has_passed:
            return None
        rules = self._rules(results, results.percents[step_index])
        async for _, view in self._observe(context, rules):
            verdict = evaluate_step(rules, view)
            counts = counts_text(rules, view.counts)
            if verdict.outcome is not Outcome.WAIT:
                result = StepResult(rules.percent, verdict.outcome is Outcome.PASS, view.counts, view.held_s)
                unobserved = tuple(sorted({*results.unobserved, *view.unobserved}))
                context.record(replace(results, steps=(*results.steps[:step_index], result), unobserved=unobserved))
                context.event(f"{rules.percent} %, {counts}: {'passed' if result.has_passed else 'not passed'}")
                return self._raise_unless_passed(rules, view, verdict)
            remaining = f"{format_elapsed(rules.hold_s - view.held_s)} to go" if view.held_s < rules.hold_s else ""
            context.progress("; ".join(filter(None, (counts, remaining, verdict.reason))))
        return None

    async def drain(self, context: Context) -> None:
        results = context.results
        rules = self._rules(results, ALL_PERCENT)
        async for _, view in self._observe(context, rules):
            verdict = evaluate_drain(rules, view, results.drain_s)
            if verdict.outcome is Outcome.ROLL_BACK:
                raise JobFailed(f"stopped while draining {rules.old}: {verdict.reason}")
            if verdict.outcome is Outcome.UNDECIDED:
                raise JobUndecided(f"no decision while draining {rules.old}: {verdict.reason}")
            if verdict.outcome is Outcome.PASS:
                context.record(replace(results, open_requests=view.open_requests))
                return
            context.progress(verdict.reason or f"{format_elapsed(max(0.0, results.drain_s - view.held_s))} to go")

    async def activate(self, context: Context) -> None:
        results = context.results
        record = await self._write(context, ALL_PERCENT, is_final=True)
        if missing := await self._await_proxies(context, record):
            raise JobUndecided(f"{results.new} is active, but keep {results.old} running. These proxies have not confirmed it: {missing}")
        if not (side := self._split.sides()[results.new]).is_healthy:
            raise JobUndecided(f"{results.new} is active but not healthy ({side.sentence}), so keep {results.old} running")
        context.conclude(success_text(results), limitations(results))

    async def roll_back(self, context: Context) -> None:
        results = context.results
        started_at = self.host.clock.now()
        record = (await self._read(context)).shared.record
        if record is None or record.job != context.job.identity:
            return
        if context.job.outcome is JobOutcome.REFUSED:
            await self._write(context, None, is_final=True)
            return
        if record.is_provisional and record.weights[results.new] and self._split.sides()[results.old].is_healthy is False:
            advice = f"quorate traffic {self.subject} --set {results.new}=100"
            raise JobFailed(f"{results.old} is unhealthy, and gets all traffic only when it has recovered. To prevent that: {advice}")
        final = await self._write(context, 0, is_final=True)
        await self._confirm_rollback(context, final)
        duration_s = observer_elapsed_s(started_at, self.host.clock.now())
        if not record.weights[results.old]:
            await asyncio.sleep(SETTLE_S)
            await self._confirm_rollback(context, final)
        context.conclude("", (f"{results.old} has all traffic; every proxy confirmed that after {duration_s:.1f} s",))

    # -------------------------------------------------------------- helpers for the steps

    async def _confirm_rollback(self, context: Context, record: TrafficRecord) -> None:
        """Raise JobFailed unless every proxy serves its clients from the old side, and that side is healthy."""
        results = context.results
        missing = await self._await_proxies(context, record)
        if outages := [f"{node} ({report.outage})" for node, report in reports_for(self._split, record).items() if report.outage]:
            raise JobFailed(f"clients still get errors from these proxies: {'; '.join(outages)}")
        if missing:
            raise JobFailed(f"these proxies may still send traffic to {results.new}: {missing}")
        if not (side := self._split.sides()[results.old]).is_healthy:
            raise JobFailed(f"{results.old} has all traffic, but is not healthy ({side.sentence})")

    def _rules(self, results: RolloutResults, percent: int) -> StepRules:
        """Return the pass criteria for the rollout step that sends `percent` of the traffic to the new side.

        The last step below 100% must show that the new side is no worse than the old side. A blue-green rollout has no such step, so this
        is required of the 100% step, after all traffic has been switched.
        """
        proof_percent = next((share for share in reversed(results.percents) if 0 < share < ALL_PERCENT), ALL_PERCENT)
        rules = StepRules(results.new, results.old, percent, results.hold_s, results.patience_s, results.margins, percent == proof_percent)
        return replace(rules, max_silence_s=results.max_silence_s, counts_delay_s=results.counts_delay_s)

    def _raise_unless_passed(self, rules: StepRules, view: StepView, verdict: StepVerdict) -> None:
        if verdict.outcome is Outcome.UNDECIDED:
            raise JobUndecided(f"no decision at {rules.percent} % after {format_elapsed(view.elapsed_s)}: {verdict.reason}")
        if verdict.outcome is Outcome.ROLL_BACK:
            cause = f" ({self._split.sides()[rules.new].sentence})" if view.is_new_healthy is False else ""
            raise JobFailed(f"stopped at {rules.percent} %: {verdict.reason}{cause}")

    async def _observe(
        self, context: Context, rules: StepRules, *, is_preparing: bool = False
    ) -> AsyncIterator[tuple[TrafficRecord, StepView]]:
        """Set the traffic weights for this step, then yield the traffic record and the step's measurements at every poll.

        The weights are renewed in the coordinator at intervals, until the caller stops iterating.
        """
        record = await self._write(context, None if is_preparing else rules.percent)
        clock = self.host.clock
        observer = StepObserver(self._split, clock, rules, record, context.results)
        renewed_at = clock.now()
        async for _ in Polling(None, POLL_S):
            keys = self._split.keys
            is_replaced = keys is not None and keys.shared.record is not None and keys.shared.record.serial > record.serial
            if is_replaced or observer_elapsed_s(renewed_at, clock.now()) >= HEARTBEAT_INTERVAL_S:
                renewed_at = clock.now()
                with contextlib.suppress(CoordinationError):
                    keys = await self._split.store.read()
                    stored = self._require_own_record(context, keys)
                    await self._split.store.write(replace(stored, beat=stored.beat + 1), keys.index)
            yield record, await observer.view()

    def _require_own_record(self, context: Context, keys: SplitKeys) -> TrafficRecord:
        """Return the stored traffic record if this rollout still controls the weights.

        Raise JobAborted if an operator has set the weights since the rollout was planned. Raise JobFailed if the coordinator has lost the
        rollout or the split's sides were reconfigured.
        """
        record = stored_record(self._split.spec, keys.shared)
        if keys.shared.open_job != context.job.identity or record.serial < context.results.serial:
            raise JobFailed("the coordinator has lost this rollout")
        if record.job != context.job.identity and record.serial != context.results.serial:
            raise JobAborted(f"aborted by {record.who}, who set the weights{f': {record.why}' if record.why else ''}")
        if set(self._split.spec.sides) != {context.results.new, context.results.old}:
            raise JobFailed(f"the sides of {self.subject} were changed in the configuration")
        return record

    async def _read(self, context: Context) -> SplitKeys:
        """Read the split's keys, retrying until the coordinator responds."""
        async for _ in Polling(None, POLL_S):
            await context.ensure_owner()
            with contextlib.suppress(CoordinationError):
                keys = await self._split.store.read()
                break
        return keys

    async def _write(self, context: Context, percent: int | None, *, is_final: bool = False) -> TrafficRecord:
        """Store weights that send `percent` of the traffic to the new side, and return the stored traffic record.

        If `percent` is None, the current share is kept. If the step is being repeated and has already stored these weights, the existing
        record is returned, so that the proxies' request counts are not reset.
        """
        job = context.job
        results = context.results
        async for _ in Polling(None, POLL_S):
            keys = await self._read(context)
            stored = self._require_own_record(context, keys)
            current_share = 0 if stored.is_provisional and stored.job != job.identity else stored.weights[results.new]
            share = current_share if percent is None else percent
            weights = {side: share if side == results.new else ALL_PERCENT - share for side in self._split.spec.sides}
            if (stored.job, stored.weights, stored.is_provisional) == (job.identity, weights, not is_final):
                return stored
            outcome = (job.outcome or JobOutcome.SUCCEEDED).value if is_final else ""
            active = results.new if outcome == JobOutcome.SUCCEEDED else results.old
            has_had_traffic = bool(percent) or any(last.job == job.identity for last in stored.rollouts.values())
            rollouts = {**stored.rollouts, results.new: LastRollout(job.identity, job.why, outcome)} if has_had_traffic else stored.rollouts
            record = TrafficRecord(stored.serial + 1, active, weights, job.identity, not is_final, rollouts=rollouts)
            with contextlib.suppress(CoordinationError):
                if await self._split.store.write(record, keys.index):
                    break
        return record

    async def _await_proxies(self, context: Context, record: TrafficRecord) -> str:
        """Wait for the proxies to confirm the weights in `record`.

        Return a description of the proxies that have not confirmed them within the timeout, or "" if all have.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CONFIRM_TIMEOUT_S):
                await context.wait_until(lambda: not unconfirmed(self._split, record, context.results.without), "the proxies")
        return "; ".join(f"{node} ({reason})" for node, reason in unconfirmed(self._split, record, context.results.without).items())


def _unconfirmed_text(node: str, reason: str, proxies: int) -> str:
    return f"{node}: {reason}{f'. If that proxy gets no clients, add --without {node}' if proxies > 1 else ''}"


def _margins(section: Split) -> Margins | None:
    if section.counts == "none":
        return None
    settings = section.rollout
    counts_client_errors = section.counts is None or section.counts.client_errors is not None
    return Margins(
        errors=settings.more_errors,
        slow=settings.more_slow if section.compares_latency else None,
        client_errors=settings.more_client_errors if counts_client_errors else None,
    )
