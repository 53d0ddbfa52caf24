"""Gives the results of the preconditions to the groups' heartbeats, and repeats tests when a group asks for it."""

from __future__ import annotations

import asyncio
from functools import partial

from agent.configuration.model import Configuration
from agent.decision.election.fitness import planned_change
from agent.decision.preconditions import PreconditionResult
from agent.decision.view import View
from agent.engines.contract import SupportsSettings
from agent.preconditions.definition import RunningAgent, Scope
from agent.preconditions.login_requests import LoginRequests
from agent.preconditions.results import report_of
from agent.preconditions.runner import STOP_TIMEOUT_S, PreconditionRunner
from agent.preconditions.testing import Tester
from agent.toolkit.waiting import cancel_and_wait


class GroupPreconditionRunner(PreconditionRunner):
    """The tests of an agent whose node is in a group."""

    def __init__(self, agent: RunningAgent) -> None:
        super().__init__(agent)
        self._changes: dict[str, tuple[str, asyncio.Task[None]]] = {}
        """For each group, the last planned change of leader, and the task that repeats the tests for it."""
        self._tested_for: dict[str, str] = {}
        self._login_requests: dict[str, LoginRequests] = {}

    async def reconfigure(self, configuration: Configuration) -> None:
        await super().reconfigure(configuration)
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

    def compare(self, group: str) -> tuple[PreconditionResult, ...]:
        """Run the group's comparisons, and return this node's results for the group and for the node as a whole."""
        for tester in self._testers:
            if tester.precondition.scope is Scope.COMPARISON and tester.context.group_name == group:
                tester.compare()
        return tuple(result for result in self.results() if result.group in ("", group))

    def _on_view(self, group: str, view: View) -> None:
        if group in self._login_requests:
            self._login_requests[group].on_view(view)
        change = planned_change(view)
        last_change, task = self._changes.get(group, ("", None))
        if change and change != last_change:
            if task is not None:
                task.cancel()
            self._changes[group] = change, asyncio.create_task(self._test_successor(group, change), name="test the successor")

    async def _test_successor(self, group: str, change: str) -> None:
        testers = (
            tester for tester in self._testers if tester.precondition.rules_out_successor and tester.context.group_name in ("", group)
        )
        await asyncio.gather(*(self._test(tester, counts_at_once=True) for tester in testers))
        self._tested_for[group] = change
        self._publish()

    def _publish(self) -> None:
        published = [result for tester in self._testers if tester.precondition.scope.is_published for result in tester.results]
        for name, loop in self._parts.groups.items():
            report = report_of((result for result in published if result.group in ("", name)), self._tested_for.get(name, ""))
            loop.set_preconditions(self._login_requests[name].added_to(report) if name in self._login_requests else report)
