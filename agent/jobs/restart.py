"""The job behind `quorate restart`. Every step runs on the member, so nothing is switched over if its agent is down."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import cast

from actions.base import ActionError
from agent.configuration.section import Name, Section
from agent.decision.command import IntentOutcome
from agent.decision.view import IntentKind, Inventory, ServiceState
from agent.engines.contract import HasRuntimeChanges, LoginResults, RuntimeChanges, SupportsSettings
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, JobUndecided, Plan
from agent.jobs.record import KeySegment, Step
from agent.jobs.restart_rules import unshared_changes
from agent.reporting.group_status import is_streaming
from agent.reporting.inventories import REPORT_PERIODS, inventories
from agent.reporting.status import GroupStatus
from agent.toolkit.polling import Polling
from agent.toolkit.restarting import UPKEEP_INTERVAL_S
from agent.toolkit.text import abridged
from agent.toolkit.units import format_elapsed

POLL_S = 0.1
WAIT_TIMEOUT_S = 600.0
"""How long to wait for a state change. A standby may have much WAL to replay before it streams again."""
STEP_TIMEOUT_S = WAIT_TIMEOUT_S + 10
AGENT_WAIT_S = 60.0
START_FAILURE_S = 10.0
COMPARE_TIMEOUT_S = UPKEEP_INTERVAL_S + 5
"""How long the members may take to report a change to their settings."""
MAX_LISTED = 8
CHANGES_KEY = "runtime_changes"
LOGINS_KEY = "logins"
LOGIN_ATTEMPTS = 3
LOGIN_RETRY_S = 2.0
KEEP_ADVICE = (
    "To keep them, make them on every member, also in redis.conf or the ACL file, and run the command again."
    " To discard them, add --discard-runtime-changes"
)


class SharedParameters(Section):
    """The parameters that this job shares with the rolling restart."""

    discard_runtime_changes: bool = False
    """Continue although a restart discards settings or users that were changed in memory only."""


class RestartParameters(SharedParameters):
    """The parameters of the job."""

    member: Name
    switchover: bool = False
    """Switch over first if the member is the leader. Otherwise the job is refused."""


@dataclass(frozen=True, slots=True)
class RestartResults:
    """The results of a restart. `intent` is the ID of the switchover request, if one was needed."""

    intent: KeySegment = ""


class RestartSteps[P: SharedParameters, R: RestartResults](JobKind[P, R]):
    """The steps that this job shares with the rolling restart."""

    async def switch_over(self, context: JobContext[R]) -> None:
        if not context.results.intent:
            if self._group().leader != self.host.node:
                return
            await self._require_shared_changes(context, await self._note_changes(context))
            await self._prepare_restart(context)
            await context.ensure_owner()
        request = self._group_request(context, context.job.why or f"restart of {self.host.node}")
        request.identity = context.results.intent
        request.on_submitted = lambda identity: context.record(replace(context.results, intent=identity))
        request.on_pending = lambda: context.progress(self._group().sentence)
        result = await request.run(IntentKind.SWITCHOVER, leader=self.host.node)
        if result.outcome is not IntentOutcome.DONE:
            raise JobFailed(f"the switchover failed, so {self.host.node} was not restarted: {result.sentence}")

    async def await_streaming(self, context: JobContext[R]) -> None:
        await self._wait(context, lambda group: is_streaming(group, self.host.node))

    async def restart(self, context: JobContext[R]) -> None:
        if CHANGES_KEY not in context.local:  # or they were noted before the switchover
            await self._note_changes(context)
        await self._prepare_restart(context)
        await context.ensure_owner()
        self.host.groups.restart(self.subject, context.job.who, context.job.why)
        await self._wait(context, lambda group: not group.restart_wanted)

    async def _logins(self) -> LoginResults:
        """Have the other nodes log in to this member. The result is empty for Redis."""
        service: object = self.host.loops[self.subject].context.service
        return await service.ask_other_nodes() if isinstance(service, SupportsSettings) and service.ask_other_nodes is not None else {}

    async def _prepare_restart(self, context: JobContext[R]) -> None:
        """Fail if this member would not start again, and note which nodes can log in to it now."""
        service: object = self.host.loops[self.subject].context.service
        if isinstance(service, SupportsSettings) and (obstacle := await service.restart_obstacle()):
            raise JobFailed(f"{self.host.node} was not restarted, because it would not start again: {obstacle}")
        if LOGINS_KEY not in context.local:
            context.local[LOGINS_KEY] = await self._logins()

    async def _require_logins(self, context: JobContext[R]) -> None:
        """Fail unless another node logs in to the restarted member and runs a query, and every node that could before still can."""
        before = cast("LoginResults", context.local.get(LOGINS_KEY, {}))
        for attempt in range(LOGIN_ATTEMPTS):
            await asyncio.sleep(LOGIN_RETRY_S if attempt else 0)
            context.progress(f"waiting for the other nodes to log in to {self.host.node}")
            results = await self._logins()
            has_login = () in results.values()
            failing = {node: failures[0] for node, failures in results.items() if failures and (not has_login or before.get(node) == ())}
            if not results or (has_login and not failing):
                return
        problems = (f"the {failure.purpose} from {node} fails ({failure.sentence})" for node, failure in failing.items())
        raise JobFailed(
            f"{self.host.node} was restarted, but {next(problems, 'no other node has confirmed a login to it')}."
            " No further member was restarted. Check its listen_addresses, firewall and pg_hba.conf"
        )

    @property
    def _guarded_service(self) -> HasRuntimeChanges | None:
        service = self.host.loops[self.subject].context.service
        return service if isinstance(service, HasRuntimeChanges) and not self.parameters.discard_runtime_changes else None

    async def _note_changes(self, context: JobContext[R]) -> RuntimeChanges:
        """Remember the run-time changes of this member's service, which is about to restart."""
        if (service := self._guarded_service) is None:
            return {}
        try:
            changes = context.local[CHANGES_KEY] = await service.runtime_changes()
        except ActionError as error:
            raise JobFailed(
                f"{self.host.node} was not restarted, because its users and settings cannot be read: {error}."
                " To restart it all the same, add --discard-runtime-changes"
            ) from None
        return changes

    async def _require_shared_changes(self, context: JobContext[R], changes: RuntimeChanges) -> None:
        """Fail unless the standbys have the run-time changes of this primary."""
        names = self.host.configuration.groups[self.subject].members
        if not changes:
            return
        context.progress("comparing the users and settings of the members")
        await asyncio.sleep(REPORT_PERIODS * self.host.configuration.groups[self.subject].lease.renew)
        async for _ in Polling(COMPARE_TIMEOUT_S):
            members = self._inventories()
            streaming = [name for name in names if name == self.host.node or is_streaming(self._group(), name)]
            if not (differences := list(unshared_changes(self.host.node, changes, streaming, members))):
                return
        raise JobFailed(
            f"{self.host.node} is still the primary, because a switchover would discard changes made to it at run time:"
            f" {'; '.join(differences[:MAX_LISTED])}. {KEEP_ADVICE}"
        )

    async def _require_kept_changes(self, context: JobContext[R]) -> None:
        """Fail if the restart has discarded run-time changes. They are set again first, so that this member can still be promoted."""
        node = self.host.node
        if (service := self._guarded_service) is None:
            return
        compare = f"Compare its users and settings with the primary's: quorate status {self.subject}"
        if CHANGES_KEY not in context.local:
            raise JobUndecided(f"cannot tell whether {node} has kept its users and settings, because the job was interrupted. {compare}")
        try:
            lost = await service.reapply(cast("RuntimeChanges", context.local[CHANGES_KEY]))
        except ActionError as error:
            raise JobUndecided(f"cannot tell whether {node} has kept its users and settings: {error}. {compare}") from None
        if lost:
            raise JobFailed(
                f"the restart of {node} discarded changes made at run time: {abridged(lost, MAX_LISTED)}."
                f" They were set again in memory, and no further member was restarted. {KEEP_ADVICE}"
            )

    def _inventories(self) -> Mapping[str, Inventory]:
        return inventories(self.host.loops[self.subject].fresh_view(), self.host.clock.now())

    async def _wait(
        self, context: JobContext[R], condition: Callable[[GroupStatus], bool], describe: Callable[[GroupStatus], str] | None = None
    ) -> None:
        """Wait for the condition. Fail if this member's service keeps failing to start."""
        failing_polls = 0
        state = "the group has not been evaluated yet"
        async for _ in Polling(WAIT_TIMEOUT_S, POLL_S):
            if (group := self.host.group(self.subject)) is not None and condition(group):
                return
            for member in () if group is None else (entry for entry in group.members if entry.name == self.host.node):
                state = member.last_error or member.problem or f"it is in the state {member.state.value}"
                failing_polls += member.state is ServiceState.DOWN and bool(member.last_error)
            if failing_polls * POLL_S >= START_FAILURE_S:
                raise JobFailed(f"the service on {self.host.node} does not start: {state}")
            state = state if group is None or describe is None else describe(group)
            context.progress(state)
        raise JobUndecided(f"timed out after {format_elapsed(WAIT_TIMEOUT_S)}: {state}. See: quorate status {self.subject}")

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
        if any(member.name == name and member.is_kept_read_only for member in group.members):
            raise JobRefused(f"{name} has diverged and is kept read-only, which a restart does not end. See: quorate status {self.subject}")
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
        await self._require_kept_changes(context)
        await self._require_logins(context)
        context.conclude(f"the service on {self.host.node} was restarted and is streaming again")
