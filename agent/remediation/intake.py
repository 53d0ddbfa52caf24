"""Receives Alertmanager's webhooks, records the remediation runs that they trigger, and responds before any step runs.

A successful response means that the runs survive a crash of this agent. Whether a run may act is decided later.

Matching must not delay lease renewals. Labels are external input and a pattern can take very long on them, so each alert has a CPU time
limit, and the event loop runs between alerts.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from types import FrameType

from agent.configuration.model import Configuration
from agent.configuration.references.remediation_references import node_aliases, remediation_specs
from agent.coordination.coordinator import Committed, Coordinator
from agent.coordination.remediation_runs import KEY_PREFIX, StoredRun, parse_runs, run_to_open, write_operation
from agent.decision.event_kind import EventKind
from agent.decision.transaction import Operation
from agent.policies.alert_matching import MatchedAlerts, alert_name, match_alerts
from agent.policies.alert_message import TRUNCATED, AlertMessage
from agent.policies.remediation import RemediationSpec
from agent.reporting.events import EventLog
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import has_passed

RECORD_TIMEOUT_S = 3.0
"""Kept short, because Alertmanager resends a webhook that is not answered in time. The other Alertmanager of a pair sends it too."""
RUNS_PER_TRANSACTION = 50
"""The most runs that are written in one transaction."""
LATE_WEBHOOK_S = 600.0
"""For so long after an agent has fetched an alert, a webhook for it starts no second run. The agents fetch one that fires again, too."""
MAX_IGNORED_EVENTS = 10
"""The most events about ignored alerts that are recorded for one webhook."""


class AlertIntake:
    """Receives alerts on one agent. Any agent can receive an alert; the coordinator deduplicates it into one run."""

    def __init__(self, clock: Clock, coordinator: Coordinator, audit: EventLog) -> None:
        self._clock = clock
        self._coordinator = coordinator
        self._audit = audit
        self._specs: tuple[RemediationSpec, ...] = ()
        self._node_aliases: Mapping[str, frozenset[str]] = {}

    def reconfigure(self, configuration: Configuration) -> None:
        """Match alerts against the remediations of this configuration from now on."""
        self._specs = remediation_specs(configuration)
        self._node_aliases = node_aliases(configuration)

    async def receive(self, message: AlertMessage) -> MatchedAlerts:
        """Record the runs that the firing alerts trigger. Raises CoordinationError if that is not confirmed within RECORD_TIMEOUT_S."""
        firing = (alert.labels for alert in message.alerts if alert.is_firing)
        matched = await match_alerts_cooperatively(self._clock, self._specs, self._node_aliases, firing)
        if message.is_truncated:
            matched = MatchedAlerts(matched.wanted, (TRUNCATED, *matched.lost))
        for sentence in matched.lost[:MAX_IGNORED_EVENTS]:
            self._audit.note(EventKind.ALERT_IGNORED, None, None, sentence)
        if matched.wanted:
            try:
                async with asyncio.timeout(RECORD_TIMEOUT_S):
                    while await self._record(matched.wanted):
                        pass
            except TimeoutError:
                raise CoordinationError("timed out recording the alert in the coordinator; send it again") from None
        return matched

    async def _record(self, triggered: Mapping[tuple[str, str], str]) -> bool:
        """Store one batch of the triggered remediation runs that do not exist yet, and return whether the caller must call this again."""
        existing = parse_runs(await self._coordinator.read(KEY_PREFIX, RECORD_TIMEOUT_S))
        missing: dict[tuple[str, str], Operation] = {}
        for run_key, alert in triggered.items():
            previous = existing[run_key].run if run_key in existing else None
            if previous is not None and previous.is_fetched and abs(self._clock.wall_s() - previous.arrived_wall_s) < LATE_WEBHOOK_S:
                continue
            new_run = run_to_open(existing, run_key, StoredRun(self._clock.nonce(), alert, self._clock.wall_s()))
            if new_run is not None:
                missing[run_key] = write_operation(*run_key, *new_run)
        batch = dict(islice(missing.items(), RUNS_PER_TRANSACTION))
        if batch and isinstance(await self._coordinator.transact(tuple(batch.values()), RECORD_TIMEOUT_S), Committed):
            for name, node in batch:
                sentence = f"alert {triggered[name, node]} triggered remediation {name} for {node}"
                self._audit.note(EventKind.REMEDIATION_CALLED, None, None, sentence, remediation=name, node=node)
            return len(missing) > len(batch)
        return bool(batch)


MATCH_CPU_LIMIT_S = 0.05
"""CPU time limit for matching one alert. A thousand remediations need a tenth of it."""
YIELD_INTERVAL_S = 0.005
"""How long matching runs before it yields to the event loop.

Yielding after every alert would make a large webhook time out on a busy agent.
"""


class MatchTimeout(Exception):
    """Matching an alert exceeded its CPU time limit."""


async def match_alerts_cooperatively(
    clock: Clock, specs: Iterable[RemediationSpec], node_aliases: Mapping[str, frozenset[str]], alerts: Iterable[Mapping[str, str]]
) -> MatchedAlerts:
    """Match alerts against the remediations, yielding to the event loop at intervals.

    An alert on whose labels a pattern exceeds the CPU time limit is ignored.
    """
    triggered: dict[tuple[str, str], str] = {}
    ignored: dict[str, None] = {}
    remediations = tuple(specs)
    next_yield = clock.now().after(YIELD_INTERVAL_S)
    for labels in alerts:
        try:
            with _cpu_time_limit(MATCH_CPU_LIMIT_S):
                matched = match_alerts(remediations, node_aliases, (labels,))
        except MatchTimeout:
            matched = MatchedAlerts(
                {}, (f"ignored alert {alert_name(labels)} because a pattern in `matchers` took too long on its labels",)
            )
        triggered = {**matched.wanted, **triggered}
        ignored |= dict.fromkeys(matched.lost)
        if has_passed(next_yield, clock.now()):
            await asyncio.sleep(0)
            next_yield = clock.now().after(YIELD_INTERVAL_S)
    return MatchedAlerts(triggered, tuple(ignored))


@contextmanager
def _cpu_time_limit(seconds: float) -> Iterator[None]:
    """Raise MatchTimeout inside the block once the process has used this much CPU time in it.

    It relies on a signal, so it works only in the main thread, which also renews the lease.
    """

    def on_timer(_signum: int, _frame: FrameType | None) -> None:
        raise MatchTimeout

    signal.signal(signal.SIGVTALRM, on_timer)
    signal.setitimer(signal.ITIMER_VIRTUAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
