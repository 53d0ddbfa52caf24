"""Repeats the tests of one node's preconditions in its agent. group_runner.py adds what a node in a group needs.

Each test has its own task, so one that hangs delays no other.
"""

from __future__ import annotations

import asyncio

from agent.configuration.model import Configuration
from agent.decision.event_kind import EventKind
from agent.decision.preconditions import PreconditionResult, PreconditionState
from agent.decision.severity import Severity
from agent.preconditions.catalogue import applicable
from agent.preconditions.definition import DEFAULT_INTERVAL_S, RunningAgent, Scope
from agent.preconditions.testing import Tester
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait

FIRST_TEST_WITHIN_S = 3.0
"""The first tests after a start or reload are spread over this time."""
MIN_INTERVAL_S = 0.5
FAILING_INTERVAL_S = 5.0
STOP_TIMEOUT_S = 0.2


class PreconditionRunner:
    """The tests of one agent."""

    def __init__(self, agent: RunningAgent) -> None:
        self._agent = agent
        self._parts = agent.parts
        self._testers: list[Tester] = []
        self._tasks: list[asyncio.Task[None]] = []

    async def reconfigure(self, configuration: Configuration) -> None:
        """Start the tests that apply to the configuration. Those that applied before keep their results until they have run again."""
        selected = await in_thread(applicable, configuration, self._parts.node, self._parts.clock, self._agent)
        await cancel_and_wait(*self._tasks, timeout_s=STOP_TIMEOUT_S)
        previous = {(tester.precondition.name, tester.context.group_name): tester for tester in self._testers}
        testers = [previous.get((entry.name, context.group_name)) or Tester(entry, context) for entry, context in selected]
        for tester in testers:
            tester.context.configuration = configuration
        self._testers = testers
        self._tasks = [
            asyncio.create_task(self._repeat(tester), name=f"precondition {tester.precondition.name}")
            for tester in testers
            if tester.precondition.scope is not Scope.COMPARISON
        ]

    async def stop(self) -> None:
        await cancel_and_wait(*self._tasks, timeout_s=STOP_TIMEOUT_S)

    def results(self) -> tuple[PreconditionResult, ...]:
        """Return all results of this node. A group's comparisons are as recent as its last status."""
        return tuple(result for tester in self._testers for result in tester.results)

    async def _repeat(self, tester: Tester) -> None:
        await asyncio.sleep(FIRST_TEST_WITHIN_S * self._parts.clock.fraction())
        await self._test(tester)
        while tester.precondition.scope is not Scope.FILE:
            await asyncio.sleep(_interval_s(tester))
            await self._test(tester)

    async def _test(self, tester: Tester, *, counts_at_once: bool = False) -> None:
        before = await tester.run(counts_at_once=counts_at_once)
        if tester.results != before:
            self._log_changes(before, tester.results)
            self._publish()

    def _log_changes(self, before: tuple[PreconditionResult, ...], after: tuple[PreconditionResult, ...]) -> None:
        was_failing = {result.subject for result in before if result.state == PreconditionState.FAILED}
        for result in after:
            if result.severity == Severity.INFO or (result.state == PreconditionState.FAILED) == (result.subject in was_failing):
                continue
            subject = f" for {result.subject}" if result.subject else ""
            sentence = result.line if result.state == PreconditionState.FAILED else f"{result.name}{subject} is now {result.state}"
            fields = {"precondition": result.name, "subject": result.subject, "state": result.state}
            self._parts.audit.note(EventKind.PRECONDITION_CHANGED, result.group or None, None, sentence, **fields)

    def _publish(self) -> None:
        """Share the changed results with the other nodes. Outside a group, none needs them."""


def _interval_s(tester: Tester) -> float:
    """Return the time until the next run. A failure is confirmed sooner, and so is its repair unless the test is a rare one."""
    definition = tester.precondition
    if tester.is_confirming:
        return max(MIN_INTERVAL_S, min(definition.every_s, definition.confirm_s / 2))
    is_failing = any(result.defeats_failover for result in tester.results)
    return min(definition.every_s, FAILING_INTERVAL_S) if is_failing and definition.every_s <= DEFAULT_INTERVAL_S else definition.every_s
