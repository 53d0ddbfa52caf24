"""Keeps a voter from counting an overloaded primary as unusable: a probe that times out is inconclusive while the primary is working.

That applies only while the primary's agent sends heartbeats, so the failover from a dead or partitioned host takes no longer.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from functools import partial

from agent.decision.lease import Position
from agent.decision.view import MemberView, ServiceState
from agent.engines.contract import KeepsConnections, LeaderProbe
from agent.engines.overload import SignsOfWork
from agent.toolkit.clock import Clock
from agent.toolkit.instant import observer_elapsed_s

TIMED_OUT_SHARE = 0.9
"""A probe that has failed after this share of its timeout was not refused."""


class PatientProbe:
    """An engine's probe, and a second one for the requests that may take long. `report_of` returns a member's heartbeat if it is fresh."""

    def __init__(self, probe: LeaderProbe, slow_probe: LeaderProbe, report_of: Callable[[str], MemberView | None], clock: Clock) -> None:
        self._probe = probe
        self._slow_probe = slow_probe
        self._report_of = report_of
        self._clock = clock
        self._signs: defaultdict[str, SignsOfWork] = defaultdict(partial(SignsOfWork, clock))
        self._positions: dict[str, Position | None] = {}
        """The position that each primary had reported when its last probe ended."""

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        started_at = self._clock.now()
        writable, sentence = await self._probe.probe_writable(node, timeout_s)
        has_timed_out = writable is False and observer_elapsed_s(started_at, self._clock.now()) >= TIMED_OUT_SHARE * timeout_s
        report = self._report_of(node)
        signs = self._signs[node]
        previous = self._positions.get(node)
        position = self._positions[node] = report.position if report is not None and report.state is ServiceState.PRIMARY else None
        if writable is not False:
            signs.note_response()
        if not has_timed_out or report is None or report.state is ServiceState.HUNG:
            return writable, sentence
        if report.is_overloaded or (previous is not None and position is not None and position > previous):
            signs.note_progress()
        signs.ask_patiently(partial(self._is_writable, node))
        return (None, f"{sentence}, but it is still working") if signs.is_working else (False, sentence)

    async def _is_writable(self, node: str, timeout_s: float) -> bool:
        writable, _ = await self._slow_probe.probe_writable(node, timeout_s)
        return writable is True

    async def close(self) -> None:
        for signs in self._signs.values():
            await signs.close()
        for probe in (self._probe, self._slow_probe):
            if isinstance(probe, KeepsConnections):
                await probe.close()
