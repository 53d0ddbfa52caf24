"""Lets a member have the other nodes repeat their logins to its server at once, as it must after a reload or a restart.

The request and the answers travel in the heartbeats, so they need neither the API nor a peer key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace

from agent.decision.election.quorum import is_fresh
from agent.decision.preconditions import LoginAnswer, PreconditionReport
from agent.decision.sites import with_all_heartbeats
from agent.decision.view import MemberView, View
from agent.engines.contract import LoginResults
from agent.preconditions.definition import Context, MemberTest
from agent.toolkit.polling import Polling
from agent.toolkit.waiting import cancel_and_wait, discard_error

POLL_S = 0.05
ANSWER_TIMEOUT_S = 10.0


class LoginRequests:
    """One node's request and answers in one group. `publish` is called when they have changed."""

    def __init__(self, context: Context, test: MemberTest, publish: Callable[[], None]) -> None:
        self._context = context
        self._test = test
        self._publish = publish
        self._lock = asyncio.Lock()
        self._request = ""
        self._tests: dict[str, tuple[str, asyncio.Task[None]]] = {}
        """For each member, its open request and the task that answers it."""
        self._answers: dict[str, LoginAnswer] = {}

    def added_to(self, report: PreconditionReport) -> PreconditionReport:
        return replace(report, login_request=self._request, login_answers=tuple(self._answers.values()))

    async def ask(self) -> LoginResults:
        """Ask the other nodes, and wait until those that are reachable have answered."""
        context = self._context
        async with self._lock:
            self._request = context.clock.nonce()
            self._publish()
            try:
                async for _ in Polling(ANSWER_TIMEOUT_S, POLL_S):
                    results, is_complete = self._results(context.view)
                    if is_complete:
                        break
                return results
            finally:
                self._request = ""
                self._publish()

    def _results(self, view: View | None) -> tuple[LoginResults, bool]:
        if view is None:
            return {}, False
        results = {}
        is_complete = True
        for name, member in sorted(self._others(view).items()):
            if member.preconditions is not None and (answers := member.preconditions.login_answers) is not None:
                results[name] = next((answer.failures for answer in answers if answer.request == self._request), None)
                if results[name] is None and is_fresh(member, view.group.renew_s, self._context.clock.now()):
                    is_complete = False
        return results, is_complete

    def _others(self, view: View) -> Mapping[str, MemberView]:
        members = with_all_heartbeats(view, self._context.clock.now()).members
        return {name: member for name, member in members.items() if name != view.node and name in view.group.nodes}

    def on_view(self, view: View) -> None:
        """Begin to answer each new request, and forget those that have ended."""
        requests = {
            name: member.preconditions.login_request
            for name, member in self._others(view).items()
            if member.preconditions is not None and member.preconditions.login_request and name in view.group.members
        }
        for name in [name for name, (request, _) in self._tests.items() if requests.get(name) != request]:
            self._tests.pop(name)[1].cancel()
            self._answers.pop(name, None)
            self._publish()
        for name in requests.keys() - self._tests.keys():
            task = asyncio.create_task(self._answer(name, requests[name]), name="answer a login request")
            task.add_done_callback(discard_error)  # an unreadable password file is reported elsewhere
            self._tests[name] = requests[name], task

    async def _answer(self, member: str, request: str) -> None:
        self._answers[member] = LoginAnswer(request, await self._test(self._context, member))
        self._publish()

    async def close(self) -> None:
        await cancel_and_wait(*(task for _, task in self._tests.values()))
