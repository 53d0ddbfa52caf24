"""Runs one test of a precondition, within a deadline. A test that hangs or has a bug gives an unknown result."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import islice

import structlog

from agent.decision.findings import Finding
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Precondition, Scope, failed, unknown
from agent.preconditions.results import ResultTracker
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded

log = structlog.get_logger()

TIMEOUT_S = 10.0
MAX_SUBJECTS = 100
MAX_TEXT_LENGTH = 500
MAX_LOCAL_TEXT_LENGTH = 2000
"""For a sentence that no heartbeat has to carry."""


class Tester(ResultTracker):
    """Runs the test of one precondition in one context, and keeps its results."""

    def __init__(self, precondition: Precondition, context: Context) -> None:
        super().__init__(precondition, context)
        self._lock = asyncio.Lock()
        self._thread: asyncio.Future[list[Observation]] | None = None
        self._compared_at: Instant | None = None

    async def run(self, *, counts_at_once: bool = False) -> tuple[Finding, ...]:
        """Run the test, and return the results from before it. With `counts_at_once`, a failure needs no confirmation."""
        observations: list[Observation] = []
        async with self._lock:
            before = self.results
            if not self.precondition.runs_while(self.context):
                self.clear()
                return before
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    await self._observe(observations)
            except TimeoutError:
                observations.append(unknown("", f"the test on {self.context.node} did not finish within {TIMEOUT_S:g} s"))
            except ConfigurationError as error:
                if self.precondition.scope is Scope.DOCTOR:
                    raise
                observations.append(self._unusable_file(error))
            except Exception as error:  # noqa: BLE001 - it is logged, and must not end the agent
                observations.append(self._internal_error(error))
            self._record(observations, counts_at_once=counts_at_once or self.precondition.scope is Scope.FILE)
        return before

    async def _observe(self, observations: list[Observation]) -> None:
        """Append to `observations`, so that a timeout does not discard the earlier ones."""
        test = self.precondition.test(self.context)
        if isinstance(test, AsyncIterator):
            async for observation in test:
                observations.append(observation)  # noqa: PERF401 - see above
            return
        if self._thread is None or self._thread.done():  # a hung disk must not collect threads
            self._thread = in_thread(lambda: list(islice(test, MAX_SUBJECTS)))
        found = await shielded(self._thread)
        observations += found

    def compare(self) -> None:
        """Run a test that does no I/O, unless it has run within its interval."""
        now = self.context.clock.now()
        if self._compared_at is not None and observer_elapsed_s(self._compared_at, now) < self.precondition.every_s:
            return
        self._compared_at = now
        try:
            if not self.precondition.runs_while(self.context):
                self.clear()
                return
            test = self.precondition.test(self.context)
            assert not isinstance(test, AsyncIterator)
            observations = list(islice(test, MAX_SUBJECTS))
        except Exception as error:  # noqa: BLE001 - it is logged, and must not prevent the status
            observations = [self._internal_error(error)]
        self._record(observations, counts_at_once=True)

    def _unusable_file(self, error: ConfigurationError) -> Observation:
        """A file that the test needs is unusable. In an agent, other tests report that."""
        if self.context.agent is None and self.precondition.in_check is Severity.CRITICAL:
            return failed("", str(error), consequence="", remedy="")
        return unknown("", f"the test cannot run on {self.context.node}: {error}")

    def _internal_error(self, error: Exception) -> Observation:
        observation = unknown("", f"internal error in the agent on {self.context.node} ({type(error).__name__}); see its log")
        if all(result.sentence != observation.sentence for result in self.results):
            log.error("precondition.broke", precondition=self.precondition.name, exc_info=error)
        return observation

    def _record(self, observations: list[Observation], *, counts_at_once: bool) -> None:
        is_published = self.context.agent is not None and self.precondition.scope.is_published
        max_length = MAX_TEXT_LENGTH if is_published else MAX_LOCAL_TEXT_LENGTH
        masked = [
            replace(entry, subject=clean(entry.subject), sentence=clean(entry.sentence, max_length))
            for entry in observations[:MAX_SUBJECTS]
        ]
        self.record(masked, self.context.clock.now(), self.context.clock.wall_s(), counts_at_once=counts_at_once)


async def run_once(precondition: Precondition, context: Context) -> tuple[Finding, ...]:
    """Run a test for a command, which cannot wait for a failure to be confirmed."""
    tester = Tester(precondition, context)
    await tester.run(counts_at_once=True)
    return tester.results
