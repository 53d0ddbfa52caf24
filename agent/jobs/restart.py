"""The job behind `quorate restart`. Every step runs on the member, so nothing is switched over if its agent is down."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import ClassVar, TypeVar

from agent.configuration.section import Name, Section
from agent.decision.command import IntentOutcome
from agent.decision.view import IntentKind, ServiceState
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, JobUndecided, P, Plan
from agent.jobs.record import KeySegment, Step
from agent.reporting.group_status import is_streaming
from agent.reporting.status import GroupStatus
from agent.toolkit.units import format_elapsed

POLL_S = 0.1
WAIT_TIMEOUT_S = 600.0
"""How long to wait for a state change. A standby may have much WAL to replay before it streams again."""
STEP_TIMEOUT_S = WAIT_TIMEOUT_S + 10
AGENT_WAIT_S = 60.0
START_FAILURE_S = 10.0


class RestartParameters(Section):
    """The parameters of the job."""

    member: Name
    switchover: bool = False
    """Switch over first if the member is the leader. Otherwise the job is refused."""


@dataclass(frozen=True, slots=True)
class RestartResults:
    """The results of a restart. `intent` is the ID of the switchover request, if one was needed."""

    may_grow: ClassVar[bool] = True
    intent: KeySegment = ""


R = TypeVar("R", bound=RestartResults)


class RestartSteps(JobKind[P, R]):
    """The steps that this job shares with the rolling restart."""

    async def switch_over(self, context: JobContext[R]) -> None:
        groups = self.host.groups
        job = context.job
        if not context.results.intent:
            if self._group().leader != self.host.node:
                return
            await context.ensure_owner()
            why = job.why or f"restart of {self.host.node}"
            context.record(replace(context.results, intent=await groups.submit(IntentKind.SWITCHOVER, self.subject, None, job.who, why)))
        intent = await groups.wait_for_intent(self.subject, context.results.intent, lambda: context.progress(self._group().sentence))
        if intent.outcome is not IntentOutcome.DONE:
            raise JobFailed(f"the switchover failed, so {self.host.node} was not restarted: {intent.sentence}")
        if problem := await groups.verify_clients(self.subject, self.host.node):
            raise JobFailed(f"the switchover has ended, but {problem}. See: quorate status {self.subject}")

    async def await_streaming(self, context: JobContext[R]) -> None:
        await self._wait(context, lambda group: is_streaming(group, self.host.node))

    async def restart(self, context: JobContext[R]) -> None:
        await context.ensure_owner()
        self.host.groups.restart(self.subject, context.job.who, context.job.why)
        await self._wait(context, lambda group: not group.restart_wanted)

    async def _wait(
        self, context: JobContext[R], condition: Callable[[GroupStatus], bool], describe: Callable[[GroupStatus], str] | None = None
    ) -> None:
        """Wait for the condition. Fail if this member's service keeps failing to start."""
        failing_polls = 0
        state = "the group has not been evaluated yet"
        try:
            async with asyncio.timeout(WAIT_TIMEOUT_S):
                while (group := self.host.group(self.subject)) is None or not condition(group):
                    for member in () if group is None else (entry for entry in group.members if entry.name == self.host.node):
                        state = member.last_error or member.problem or f"it is in the state {member.state.value}"
                        failing_polls += member.state is ServiceState.DOWN and bool(member.last_error)
                    if failing_polls * POLL_S >= START_FAILURE_S:
                        raise JobFailed(f"the service on {self.host.node} does not start: {state}")
                    state = state if group is None or describe is None else describe(group)
                    context.progress(state)
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            raise JobUndecided(f"timed out after {format_elapsed(WAIT_TIMEOUT_S)}: {state}. See: quorate status {self.subject}") from None

    def _group(self) -> GroupStatus:
        group = self.host.group(self.subject)
        if group is None:
            raise JobRefused(f"the agent has just started and has not evaluated {self.subject} yet. Try again")
        return group


class Restart(RestartSteps[RestartParameters, RestartResults]):
    """Restart a member's service as a standby."""

    parameters_type = RestartParameters
    results_type = RestartResults
    step_names = ("switch_over", "await_streaming", "restart", "await_return")

    async def plan(self, *, is_scheduled: bool) -> Plan[RestartResults]:  # noqa: ARG002
        name = self.parameters.member
        group = self._group()
        if name not in self.host.configuration.groups[self.subject].members:
            raise JobRefused(f"{name} is not a member of {self.subject}")
        if group.paused:
            raise JobRefused(f"{self.subject} is paused. Restart the service manually; it keeps its role")
        if group.leader == name and not self.parameters.switchover:
            raise JobRefused(f"{name} is the leader of {self.subject}. Switch over to another member first")
        steps = (
            *([Step("switch_over", f"switch over from {name}", name, STEP_TIMEOUT_S)] if group.leader == name else []),
            Step("await_streaming", f"wait until {name} is a streaming standby", name, STEP_TIMEOUT_S),
            Step("restart", f"restart the service on {name}", name, STEP_TIMEOUT_S, once=True),
            Step("await_return", f"wait until {name} streams again", name, STEP_TIMEOUT_S, wait_s=AGENT_WAIT_S),
        )
        return Plan(steps, RestartResults(), is_disruptive=True)

    async def await_return(self, context: JobContext[RestartResults]) -> None:
        await self.await_streaming(context)
        context.conclude(f"the service on {self.host.node} was restarted and is streaming again")
