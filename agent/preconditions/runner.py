"""Repeats the tests of one node's preconditions in its agent, and gives the results to the groups' heartbeats.

Each test has its own task, so one that hangs delays no other.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial

from agent.configuration.model import Configuration
from agent.decision.election.fitness import planned_change
from agent.decision.event_kind import EventKind
from agent.decision.findings import STARTING, Finding, FindingState
from agent.decision.preconditions import CLIENT_CONNECTION, ClientReport
from agent.decision.routing.client_route import running_leader
from agent.decision.severity import Severity
from agent.decision.view import ServiceState, View
from agent.engines.contract import SupportsSettings
from agent.preconditions.catalogue import applicable
from agent.preconditions.client.attempts import ClientAttempts
from agent.preconditions.definition import DEFAULT_INTERVAL_S, RunningAgent, Scope
from agent.preconditions.login_requests import LoginRequests
from agent.preconditions.results import report_of
from agent.preconditions.testing import Tester
from agent.reporting.inventories import REPORT_PERIODS
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

FIRST_TEST_WITHIN_S = 3.0
"""The first tests after a start or reload are spread over this time."""
REPEAT_AFTER_S = 1.0
"""After a change of leader, the tests are spread in the same way. They first wait this long, so that client routing is updated first."""
MIN_INTERVAL_S = 0.5
FAILING_INTERVAL_S = 5.0
PUBLISH_INTERVAL_S = 10.0
MAX_REPORT_WAIT_S = 3.0
STOP_TIMEOUT_S = 0.2


class PreconditionRunner:
    """The tests of one agent."""

    def __init__(self, agent: RunningAgent) -> None:
        self._agent = agent
        self._parts = agent.parts
        self._testers: list[Tester] = []
        self._untested: set[Tester] = set()
        """The critical tests that have yet to run for the first time."""
        self._tasks: list[asyncio.Task[None]] = []
        self._changes: dict[str, tuple[str, asyncio.Task[None]]] = {}
        """For each group, the last planned change of leader, and the task that repeats the tests for it."""
        self._tested_for: dict[str, str] = {}
        self._login_requests: dict[str, LoginRequests] = {}
        self._clients: dict[str, ClientAttempts] = {}
        self._tested_at: dict[Tester, Instant] = {}
        """When each test that can make a member unfit last ran, if it had to."""
        self._published: dict[str, tuple[Instant, ClientReport | None]] = {}
        self._states: dict[str, ServiceState] = {}
        self._epochs: dict[str, tuple[int, Instant]] = {}
        """For each group, the last epoch that had a running primary, and when this node first saw that."""
        self._due: dict[Tester, asyncio.Event] = {}

    async def reconfigure(self, configuration: Configuration) -> None:
        """Start the tests that apply to the configuration. Those that applied before keep their results until they have run again."""
        selected = await in_thread(applicable, configuration, self._parts.node, self._parts.clock, self._agent)
        await cancel_and_wait(*self._tasks, timeout_s=STOP_TIMEOUT_S)
        previous = {(tester.precondition.name, tester.context.group_name): tester for tester in self._testers}
        testers = [previous.get((entry.name, context.group_name)) or Tester(entry, context) for entry, context in selected]
        for tester in testers:
            tester.context.configuration = configuration
        critical = {
            tester for tester in testers if tester.precondition.severity is Severity.CRITICAL and tester.precondition.scope.is_published
        }
        self._untested = critical - ({*self._testers} - self._untested)
        self._testers = testers
        self._tested_at = {tester: moment for tester, moment in self._tested_at.items() if tester in testers}
        self._due = {tester: asyncio.Event() for tester in testers}
        clients = (tester.context for tester in testers if tester.precondition.name == CLIENT_CONNECTION)
        self._clients = {context.group_name: ClientAttempts.of(context) for context in clients}
        self._tasks = [
            asyncio.create_task(self._repeat(tester), name=f"precondition {tester.precondition.name}")
            for tester in testers
            if tester.precondition.scope is not Scope.COMPARISON
        ]
        for tester in self._testers:
            self._answer_login_requests(tester)
        for name, loop in self._parts.groups.items():
            loop.on_view = partial(self._on_view, name)
        self._publish()

    def _answer_login_requests(self, tester: Tester) -> None:
        group = tester.context.group_name
        if tester.precondition.on_request is not None and group not in self._login_requests:
            requests = self._login_requests[group] = LoginRequests(tester.context, tester.precondition.on_request, self._publish)
            service: object = self._parts.groups[group].context.service
            if isinstance(service, SupportsSettings):
                service.ask_other_nodes = requests.ask

    async def stop(self) -> None:
        """Stop the tests. The heartbeats keep their last results."""
        for loop in self._parts.groups.values():
            loop.on_view = None
        await cancel_and_wait(*self._tasks, *(task for _, task in self._changes.values()), timeout_s=STOP_TIMEOUT_S)
        for requests in self._login_requests.values():
            await requests.close()

    def compare(self, group: str) -> tuple[Finding, ...]:
        """Run the group's comparisons, and return this node's results for the group and for the node as a whole."""
        for tester in self._testers:
            if tester.precondition.scope is Scope.COMPARISON and tester.context.group_name == group:
                tester.compare()
        return tuple(result for result in (*self.results(), *self._starting()) if result.group in ("", group))

    def _starting(self) -> tuple[Finding, ...]:
        return (replace(STARTING, node=self._parts.node),) if self._untested else ()

    def _on_view(self, group: str, view: View) -> None:
        if group in self._login_requests:
            self._login_requests[group].on_view(view)
        if group in self._clients:
            self._clients[group].on_view(view)
        if self._states.get(group) is not view.service.state:  # another role has other tests
            self._states[group] = view.service.state
            self._publish(group)
        self._note_epoch(group, view)
        change = planned_change(view)
        last_change, task = self._changes.get(group, ("", None))
        if change and change != last_change:
            if task is not None:
                task.cancel()
            self._changes[group] = change, asyncio.create_task(self._test_successor(group, change), name="test the successor")

    def _note_epoch(self, group: str, view: View) -> None:
        """Repeat the tests once a new primary runs, because the earlier results say little about the next failover."""
        record = view.lease.record
        if record is None or (group in self._epochs and self._epochs[group][0] == record.epoch):
            return
        now = self._parts.clock.now()
        if running_leader(view, now) is None:
            return
        self._epochs[group] = record.epoch, now
        for tester in self._fitness_testers(group):
            if tester in self._tested_at:
                delay_s = REPEAT_AFTER_S + FIRST_TEST_WITHIN_S * self._parts.clock.fraction()
                asyncio.get_running_loop().call_later(delay_s, self._due[tester].set)

    def _predates_epoch(self, group: str, moment: Instant) -> bool:
        return group not in self._epochs or observer_elapsed_s(moment, self._epochs[group][1]) > 0

    async def _test_successor(self, group: str, change: str) -> None:
        await asyncio.gather(*map(self._test_for_change, self._fitness_testers(group)))
        self._tested_for[group] = change
        self._publish()

    async def _test_for_change(self, tester: Tester) -> None:
        if tester.precondition.compares_members and (view := tester.context.view) is not None:
            await self._test(tester)
            if any(result.degrades or result.is_pending for result in tester.results):  # the others may be about to find the same
                await asyncio.sleep(min(MAX_REPORT_WAIT_S, REPORT_PERIODS * view.group.renew_s))
        await self._test(tester, counts_at_once=True)

    def _fitness_testers(self, group: str) -> list[Tester]:
        return [tester for tester in self._testers if tester.precondition.rules_out_successor and tester.context.group_name in ("", group)]

    def _tested(self, group: str) -> tuple[float | None, int]:
        """Return the report's `tested_wall_s` and `tested_epoch`."""
        testers = [tester for tester in self._fitness_testers(group) if tester.precondition.scope.is_published]
        moments = [self._tested_at.get(tester) for tester in testers if tester.precondition.runs_while(tester.context)]
        moments += self._clients[group].passes().values() if group in self._clients else ()
        if self._untested or None in moments:
            return None, 0
        now = self._parts.clock.now()
        oldest = max(filter(None, moments), key=lambda moment: observer_elapsed_s(moment, now), default=now)
        epoch = 0 if self._predates_epoch(group, oldest) else self._epochs[group][0]
        return round(self._parts.clock.wall_s() - observer_elapsed_s(oldest, now), 1), epoch

    def results(self) -> tuple[Finding, ...]:
        """Return all results of this node. A group's comparisons are as recent as its last status."""
        return tuple(result for tester in self._testers for result in tester.results)

    async def _repeat(self, tester: Tester) -> None:
        await asyncio.sleep(FIRST_TEST_WITHIN_S * self._parts.clock.fraction())
        await self._test(tester)
        due = self._due[tester]
        pause = ClientAttempts.of(tester.context).pause if tester.precondition.name == CLIENT_CONNECTION else partial(wait_for_event, due)
        while tester.precondition.scope is not Scope.FILE:
            await pause(_interval_s(tester))
            due.clear()
            await self._test(tester)

    async def _test(self, tester: Tester, *, counts_at_once: bool = False) -> None:
        tests_fitness = tester.precondition.rules_out_successor and tester.precondition.runs_while(tester.context)
        before = await tester.run(counts_at_once=counts_at_once)
        last = self._tested_at.get(tester)
        groups = (group for group in self._epochs if tester.context.group_name in ("", group))
        is_first = last is None or any(self._predates_epoch(group, last) for group in groups)
        if tests_fitness:
            self._tested_at[tester] = self._parts.clock.now()
        else:
            self._tested_at.pop(tester, None)
        if tester.results != before or tester in self._untested:
            self._untested.discard(tester)
            self._log_changes(before, tester.results)
            self._publish()
        elif tests_fitness and (is_first or self._has_news(tester)):
            self._publish(tester.context.group_name)

    def _has_news(self, tester: Tester) -> bool:
        """Return whether a run with the same results is published, for its time or for the client's report."""
        group = tester.context.group_name
        published_at, client = self._published.get(group, (None, None))
        if published_at is None:
            return False
        is_old = observer_elapsed_s(published_at, self._parts.clock.now()) >= PUBLISH_INTERVAL_S
        return is_old or (group in self._clients and self._clients[group].report() != client)

    def _log_changes(self, before: tuple[Finding, ...], after: tuple[Finding, ...]) -> None:
        was_failing = {(result.name, result.subject) for result in before if result.state == FindingState.FAILED}
        for result in after:
            if result.severity == Severity.INFO or (result.state == FindingState.FAILED) == ((result.name, result.subject) in was_failing):
                continue
            subject = f" for {result.subject}" if result.subject else ""
            sentence = result.line if result.state == FindingState.FAILED else f"{result.name}{subject} is now {result.state}"
            fields = {"precondition": result.name, "subject": result.subject, "state": result.state}
            self._parts.audit.note(EventKind.PRECONDITION_CHANGED, result.group or None, None, sentence, **fields)

    def _publish(self, group: str = "") -> None:
        """Give the results to one group, or to all."""
        published = [result for tester in self._testers if tester.precondition.scope.is_published for result in tester.results]
        for name, loop in self._parts.groups.items():
            if group not in ("", name):
                continue
            report = report_of(
                (result for result in (*published, *self._starting()) if result.group in ("", name)), self._tested_for.get(name, "")
            )
            client = self._clients[name].report() if name in self._clients else None
            self._published[name] = self._parts.clock.now(), client
            tested_wall_s, tested_epoch = self._tested(name)
            report = replace(report, client=client, tested_wall_s=tested_wall_s, tested_epoch=tested_epoch)
            loop.set_preconditions(self._login_requests[name].added_to(report) if name in self._login_requests else report)


def _interval_s(tester: Tester) -> float:
    """Return the time until the next run. A failure is confirmed sooner, and so is its repair unless the test is a rare one."""
    definition = tester.precondition
    if tester.is_confirming:
        return max(MIN_INTERVAL_S, min(definition.every_s, definition.confirm_s / 2))
    if definition.severity is Severity.CRITICAL and not tester.results:  # its `runs_while` may soon hold
        return min(definition.every_s, FAILING_INTERVAL_S)
    if any(result.is_pending for result in tester.results):
        return min(definition.every_s, FAILING_INTERVAL_S) if definition.every_s <= DEFAULT_INTERVAL_S else DEFAULT_INTERVAL_S
    is_failing = any(result.defeats_failover for result in tester.results)
    if is_failing and definition.every_s <= DEFAULT_INTERVAL_S:
        return min(definition.every_s, FAILING_INTERVAL_S)
    delays_readiness = any(result.state == FindingState.UNKNOWN and result.severity == Severity.CRITICAL for result in tester.results)
    return min(definition.every_s, DEFAULT_INTERVAL_S) if delays_readiness else definition.every_s
