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
from agent.configuration.remediation_references import places_of, remediation_specs
from agent.coordination.coordinator import Committed, Coordinator
from agent.coordination.remediation_runs import FOLDER, StoredRun, opened, runs_in, writing
from agent.decision.event_kind import EventKind
from agent.decision.transaction import Operation
from agent.policies.alert_calls import MatchedAlerts, calls_of, shown
from agent.policies.alert_message import TRUNCATED, AlertMessage
from agent.policies.remediation import RemediationSpec
from agent.reporting.events import EventLog
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import has_passed

RECORD_S = 3.0
"""Kept short, because Alertmanager resends a webhook that is not answered in time. The other Alertmanager of a pair sends it too."""
AT_ONCE = 50
"""The most runs that are written in one transaction."""
MOST_TOLD = 10
"""The most events about ignored alerts that are recorded for one webhook."""


class AlertIntake:
    """Receives alerts on one agent. Any agent can receive an alert; the coordinator deduplicates it into one run."""

    def __init__(self, clock: Clock, coordinator: Coordinator, audit: EventLog) -> None:
        self._clock = clock
        self._coordinator = coordinator
        self._audit = audit
        self._specs: tuple[RemediationSpec, ...] = ()
        self._places: Mapping[str, frozenset[str]] = {}

    def take(self, configuration: Configuration) -> None:
        """Match alerts against the remediations of this configuration from now on."""
        self._specs = remediation_specs(configuration)
        self._places = places_of(configuration)

    async def hear(self, message: AlertMessage) -> MatchedAlerts:
        """Record the runs that the firing alerts trigger. Raises CoordinationError if that is not confirmed within RECORD_TIMEOUT_S."""
        firing = (alert.labels for alert in message.alerts if alert.is_firing)
        calls = await calls_in_turns(self._clock, self._specs, self._places, firing)
        if message.is_cut:
            calls = MatchedAlerts(calls.wanted, (TRUNCATED, *calls.lost))
        for sentence in calls.lost[:MOST_TOLD]:
            self._audit.note(EventKind.ALERT_IGNORED, None, None, sentence)
        if calls.wanted:
            try:
                async with asyncio.timeout(RECORD_S):
                    while await self._record(calls.wanted):
                        pass
            except TimeoutError:
                raise CoordinationError("timed out recording the alert in the coordinator; send it again") from None
        return calls

    async def _record(self, wanted: Mapping[tuple[str, str], str]) -> bool:
        """Write one batch of the runs that do not exist yet, and return whether another pass is needed."""
        kept = runs_in(await self._coordinator.read(FOLDER, RECORD_S))
        missing: dict[tuple[str, str], Operation] = {}
        for called, alert in wanted.items():
            found = opened(kept, called, StoredRun(self._clock.nonce(), alert, self._clock.wall_s()))
            if found is not None:
                missing[called] = writing(*called, *found)
        now = dict(islice(missing.items(), AT_ONCE))
        if now and isinstance(await self._coordinator.transact(tuple(now.values()), RECORD_S), Committed):
            for name, node in now:
                sentence = f"alert {wanted[name, node]} triggered remediation {name} for {node}"
                self._audit.note(EventKind.REMEDIATION_CALLED, None, None, sentence, remediation=name, node=node)
            return len(missing) > len(now)
        return bool(now)


MOST_S = 0.05
"""CPU time limit for matching one alert. A thousand remediations need a tenth of it."""
TURN_S = 0.005
"""How long matching runs before it yields to the event loop.

Yielding after every alert would make a large webhook time out on a busy agent.
"""


class TookTooLong(Exception):
    """Matching an alert exceeded its CPU time limit."""


async def calls_in_turns(
    clock: Clock, specs: Iterable[RemediationSpec], places: Mapping[str, frozenset[str]], alerts: Iterable[Mapping[str, str]]
) -> MatchedAlerts:
    """Match alerts against the remediations, yielding to the event loop at intervals.

    An alert on whose labels a pattern exceeds the CPU time limit is ignored.
    """
    wanted: dict[tuple[str, str], str] = {}
    lost: dict[str, None] = {}
    remediations = tuple(specs)
    turn_ends = clock.now().after(TURN_S)
    for labels in alerts:
        try:
            with _at_most(MOST_S):
                calls = calls_of(remediations, places, (labels,))
        except TookTooLong:
            calls = MatchedAlerts({}, (f"ignored alert {shown(labels)} because a pattern in `matchers` took too long on its labels",))
        wanted = {**calls.wanted, **wanted}
        lost |= dict.fromkeys(calls.lost)
        if has_passed(turn_ends, clock.now()):
            await asyncio.sleep(0)
            turn_ends = clock.now().after(TURN_S)
    return MatchedAlerts(wanted, tuple(lost))


@contextmanager
def _at_most(seconds: float) -> Iterator[None]:
    """Raise MatchTimeout inside the block once the process has used this much CPU time in it.

    It relies on a signal, so it works only in the main thread, which also renews the lease.
    """

    def end(_number: int, _frame: FrameType | None) -> None:
        raise TookTooLong

    signal.signal(signal.SIGVTALRM, end)
    signal.setitimer(signal.ITIMER_VIRTUAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
