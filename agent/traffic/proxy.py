"""Keeps this node's proxy at the wanted weights, and counts its requests during a rollout."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, replace
from typing import Any

from actions.base import ActionError
from actions.weights.base import Counters, ProxyState, WeightedProxy
from agent.coordination.traffic import ProxyReport
from agent.policies.canary import Counts
from agent.policies.traffic import SplitState, Weights, routable_weights
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import clean

RETRY_INTERVAL_S = 5.0
"""The interval between attempts at the same update. An attempt may run a command."""
MAX_PROBLEM_LENGTH = 300


class LocalProxy:
    """This node's proxy. `slow_s` is None if latency is not compared. The proxy's counters are read only if `is_counted`."""

    def __init__(self, proxy: WeightedProxy[Any], clock: Clock, slow_s: float | None, *, is_counted: bool) -> None:
        self._proxy = proxy
        self._clock = clock
        self._slow_s = slow_s
        self._is_counted = is_counted
        self._attempted: Weights = {}
        self._failure: tuple[Instant, str] | None = None
        self._baseline: Mapping[str, Counts] = {}

    async def poll(self, state: SplitState, previous: ProxyReport) -> ProxyReport:
        """Apply the split's weights to the local proxy, and return a new report on the proxy.

        The report's request counts continue from `previous`, which may have been written by an earlier agent process.
        """
        report = replace(await self._apply(state.weights), serial=state.serial, abandoned_job=state.abandoned_job)
        if previous.serial != state.serial:
            self._baseline = {}
            previous = ProxyReport()
        if state.record is None or not state.record.is_provisional or state.has_fallen_back:
            return replace(report, open_requests={})  # they change all the time, and each change of the report is a write
        report = replace(report, beat=previous.beat + 1, counts=previous.counts, unobserved=previous.unobserved)
        return await self._with_counts(report, previous) if self._is_counted else report

    async def _read(self) -> tuple[ProxyState, str]:
        """Read the proxy's state, and return it with an error message. On success the message is "", and on failure the state is empty."""
        try:
            return await self._proxy.read(), ""
        except ActionError as error:
            return ProxyState(), str(error)

    async def _apply(self, wanted: Weights) -> ProxyReport:
        current, read_error = await self._read()
        target = routable_weights(wanted, current.weights, current.missing)
        if read_error:
            # A proxy that is starting needs its file, and a rollback must not depend on its API. But no unverified side is added.
            adds_a_side = any(weight and self._attempted.get(side) == 0 for side, weight in wanted.items())
            target = {} if adds_a_side or wanted == self._attempted else wanted
        failure = await self._update(target, is_loaded=current.weights == target) if target else ""
        if target and not failure and current.weights != target:
            current, read_error = await self._read()
        unavailable = "; ".join(reason for side, reason in {**current.down, **current.missing}.items() if wanted.get(side))
        problem = unavailable or failure or read_error or current.outage
        if not problem and any(bool(weight) != bool(current.weights.get(side)) for side, weight in wanted.items()):
            problem = "the proxy has other weights"
        return ProxyReport(
            wanted=wanted,
            actual=current.weights,
            problem=clean(problem, MAX_PROBLEM_LENGTH),
            missing=current.missing,
            open_requests=current.open_requests,
            down=current.down,
            outage=clean(current.outage, MAX_PROBLEM_LENGTH),
        )

    async def _update(self, target: Weights, *, is_loaded: bool) -> str:
        """Apply the weights to the proxy, and return an error message, or "" on success.

        After a timeout error, the proxy may still load the weights.
        """
        if is_loaded:
            self._failure = None
        if (
            self._failure is not None
            and target == self._attempted
            and observer_elapsed_s(self._failure[0], self._clock.now()) < RETRY_INTERVAL_S
        ):
            return self._failure[1]
        self._attempted = target
        self._failure = None
        try:
            await self._proxy.update(target)
        except ActionError as error:
            self._failure = self._clock.now(), str(error)
            return str(error)
        return ""

    async def _with_counts(self, report: ProxyReport, previous: ProxyReport) -> ProxyReport:
        try:
            reading = await self._proxy.counters(self._slow_s)
        except ActionError as error:
            return replace(report, counts_problem=clean(str(error), MAX_PROBLEM_LENGTH))
        totals = {side: _as_counts(counters) for side, counters in reading.sides.items()}
        was_steady = not (report.problem or previous.problem or previous.counts_problem) and reading.unobserved == previous.unobserved
        counts = {}
        for side, total in totals.items():
            increase = total.since(self._baseline.get(side, total))
            counts[side] = report.counts.get(side, Counts()) + (increase if was_steady else replace(increase, by_weight=0))
        self._baseline = totals
        return replace(report, counts=counts, unobserved=reading.unobserved, client_connections=reading.client_connections)


def _as_counts(counters: Counters) -> Counts:
    return Counts(**{field.name: getattr(counters, field.name) for field in fields(counters)})
