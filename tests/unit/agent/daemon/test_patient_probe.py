"""The lab's scenarios `query_storm` and `redis_query_storm` show the same with real servers."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.daemon.patient_probe import PatientProbe
from agent.decision.lease import Position
from agent.decision.view import MemberView, ServiceState
from agent.engines.overload import PROGRESS_VALID_S, RESPONSE_LIMIT_S
from tests.unit.agent.node_harness import ShiftedClock

TIMEOUT_S = 1.0


class Primary:
    """A primary as one voter sees it. It responds to a request after `latency_s`."""

    def __init__(self) -> None:
        self.clock = ShiftedClock()
        self.latency_s = 0.0
        self.is_writable = True
        self.report: MemberView | None = MemberView("pg1", self.clock.now(), "", ServiceState.PRIMARY, Position(1, 0))
        self.probe = PatientProbe(self, self, lambda _: self.report, self.clock)

    async def probe_writable(self, _node: str, timeout_s: float) -> tuple[bool | None, str]:
        if timeout_s == TIMEOUT_S:
            self.clock.shift_s += min(self.latency_s, timeout_s)
        return self.is_writable and self.latency_s < timeout_s, ""

    async def results(self, seconds: float, *, commits: bool = False) -> list[bool | None]:
        results = []
        for _ in range(int(seconds)):
            if commits and self.report is not None and self.report.position is not None:
                self.report = replace(self.report, position=Position(1, self.report.position.lsn + 1))
            results.append((await self.probe.probe_writable("pg1", TIMEOUT_S))[0])
            await asyncio.sleep(0)
        return results


@pytest.fixture
async def primary() -> AsyncIterator[Primary]:
    primary = Primary()
    assert await primary.results(1) == [True]
    primary.latency_s = float("inf")
    yield primary
    await primary.probe.close()


async def test_timeouts_are_inconclusive_while_the_primary_responds_late(primary: Primary) -> None:
    primary.latency_s = 3.0
    assert set((await primary.results(2 * RESPONSE_LIMIT_S))[1:]) == {None}
    primary.latency_s = float("inf")
    assert (await primary.results(PROGRESS_VALID_S + 1))[-1] is False


async def test_timeouts_are_inconclusive_while_it_commits_unless_it_never_responds(primary: Primary) -> None:
    assert set(await primary.results(RESPONSE_LIMIT_S - 2, commits=True)) == {None}
    assert (await primary.results(3, commits=True))[-1] is False


async def test_timeouts_are_inconclusive_while_its_agent_calls_it_overloaded(primary: Primary) -> None:
    primary.report = MemberView("pg1", primary.clock.now(), "", ServiceState.UNKNOWN, is_overloaded=True)
    assert set(await primary.results(RESPONSE_LIMIT_S - 2)) == {None}


async def test_the_first_timeout_of_a_primary_that_does_no_work_counts(primary: Primary) -> None:
    assert await primary.results(1) == [False]


async def test_a_timeout_counts_as_soon_as_the_heartbeat_is_stale(primary: Primary) -> None:
    assert await primary.results(1, commits=True) == [None]
    primary.report = None
    assert await primary.results(1) == [False]


async def test_a_refusal_counts_although_the_primary_commits(primary: Primary) -> None:
    primary.latency_s = 0.0
    primary.is_writable = False
    assert set(await primary.results(3, commits=True)) == {False}
