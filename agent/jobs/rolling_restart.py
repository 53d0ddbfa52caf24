"""The job behind `quorate restart --all` and `--pending`: the standbys one by one, and then the primary.

The primary normally hands over first. But a standby cannot run with a lower max_connections than its primary, nor with lower values of
four related settings. To lower one, the primary restarts in place during a short pause, and the standbys restart once more afterwards.
Their first restart proves that the new settings start at all.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from agent.decision.conditions import is_under_operator_control
from agent.decision.view import IntentKind, Inventory
from agent.engines.contract import SupportsSettings
from agent.jobs.contract import JobContext, JobFailed, JobRefused, Plan
from agent.jobs.record import Placement, Step
from agent.jobs.restart import AGENT_WAIT_S, STEP_TIMEOUT_S, RestartResults, RestartSteps, SharedParameters
from agent.reporting.group_status import has_primary, is_streaming
from agent.reporting.inventories import REPORT_PERIODS, restart_reason
from agent.reporting.status import GroupStatus
from agent.toolkit.polling import Polling
from agent.toolkit.waiting import shielded

VERIFY_TIMEOUT_S = 45.0
MAX_PLAN_DELAY_S = 4.0


class RollingRestartParameters(SharedParameters):
    """The parameters of the job."""

    pending: bool = False
    """Restart only the members that need it."""


@dataclass(frozen=True, slots=True)
class RollingRestartResults(RestartResults):
    """`restarted`: the members that the plan restarts."""

    restarted: tuple[str, ...] = ()
    has_paused: bool = False


Context = JobContext[RollingRestartResults]


class RollingRestart(RestartSteps[RollingRestartParameters, RollingRestartResults]):
    """Restart the members of a group, with at most one switchover."""

    parameters_type = RollingRestartParameters
    results_type = RollingRestartResults
    step_names = ("await_candidate", "restart", "await_start", "switch_over", "pause", "restart_primary", "resume", "verify")

    async def plan(self, *, is_scheduled: bool) -> Plan[RollingRestartResults]:  # noqa: ARG002
        await asyncio.sleep(min(self._edit_delay_s, MAX_PLAN_DELAY_S))
        group = self._group()
        members = self._inventories()
        if obstacle := self._obstacle(group, members):
            raise JobRefused(obstacle)
        leader = group.leader
        assert leader is not None
        selected = [name for name, inventory in members.items() if inventory.needs_restart or not self.parameters.pending]
        # The failover candidates come last, so that a setting that does not start is found on another member.
        standbys = sorted((name for name in members if name != leader), key=lambda name: name in group.heirs)
        steps = [step for name in standbys if name in selected for step in _standby_steps(name, members[name])]
        undo: tuple[Step, ...] = ()
        if lowered := members[leader].lowered_settings:
            resume = Step("resume", "resume automatic failover", Placement.ANY, STEP_TIMEOUT_S, way_back=f"quorate resume {self.subject}")
            steps += [
                Step("await_candidate", "wait for a failover candidate", leader, STEP_TIMEOUT_S),
                Step("pause", "pause automatic failover", leader, STEP_TIMEOUT_S),
                Step(
                    "restart_primary", f"restart {leader} as the primary, to lower {', '.join(lowered)}", leader, STEP_TIMEOUT_S, once=True
                ),
                resume,
                *(step for name in standbys for step in _standby_steps(name, Inventory(pending_restart=lowered))),
            ]
            undo = (resume,)
            selected = [*members]
        elif leader in selected:
            if group.switchover_loss:
                raise JobRefused(group.switchover_loss)
            steps += _leader_steps(leader, members[leader], is_demoted=group.engine == "redis")
        steps.append(Step("verify", "verify that no member needs a restart", Placement.ANY, STEP_TIMEOUT_S))
        lines = tuple(step.title for step in steps if step.name in ("restart", "switch_over", "restart_primary"))
        results = RollingRestartResults(restarted=tuple(selected))
        return Plan(tuple(steps), results, undo, lines or ("no member needs a restart",), is_disruptive=True)

    @property
    def _edit_delay_s(self) -> float:
        """How long it takes until every node knows of an edit of redis.conf, which needs no reload."""
        group = self.host.configuration.groups[self.subject]
        return 1 + REPORT_PERIODS * group.lease.renew if self.parameters.pending and group.engine == "redis" else 0

    def _obstacle(self, group: GroupStatus, members: Mapping[str, Inventory]) -> str:
        names = self.host.configuration.groups[self.subject].members
        if group.paused:
            return f"{self.subject} is paused. Resume it, or restart the services manually; they keep their roles"
        if problem := self._unreadiness(group):
            advice = f"{problem}. See: quorate status {self.subject}"
            if group.leader is not None and group.leader in members and members[group.leader].pending_restart:
                advice += f". If a setting of the primary is the cause, restart it alone: quorate restart {self.subject} {group.leader}"
            return advice
        if len({member.agent_version for member in group.members if member.name in names}) > 1:
            return "the members' agents have different versions; finish that upgrade first"
        for name in names:
            if name not in members:
                return f"{name} has not reported its settings yet. Try again"
            if members[name].has_fallen_back:
                return f"{name} {members[name].settings_warning}"
            if self.parameters.pending and members[name].edits_problem:
                return f"cannot tell whether a restart of {name} would apply every edit, because {members[name].edits_problem}"
        return ""

    def _unreadiness(self, group: GroupStatus) -> str:
        """Return why no member may be restarted now, or ""."""
        if not has_primary(group):
            return "the group has no primary"
        for name in self.host.configuration.groups[self.subject].members:
            if name != group.leader and not is_streaming(group, name):
                return f"{name} is not a streaming standby"
        return "" if group.heirs else "the group has no failover candidate"

    async def await_candidate(self, context: Context) -> None:
        await self._wait(context, lambda group: not self._unreadiness(group), self._unreadiness)

    async def await_start(self, context: Context) -> None:
        await self.await_streaming(context)
        await self._require_kept_changes(context)
        await self._require_new_settings()
        await self._require_logins(context)

    async def _require_new_settings(self) -> None:
        service = self.host.loops[self.subject].context.service
        if isinstance(service, SupportsSettings) and (reason := await service.start_failure()):
            raise JobFailed(
                f"{self.host.node} did not start with the new parameters, and runs with its previous ones: {reason}. "
                "No further member was restarted. Correct the parameters, and reload every agent"
            )

    async def pause(self, context: Context) -> None:
        if not context.results.has_paused and self._group().paused:
            raise JobFailed(f"an operator has paused {self.subject}")
        await self._prepare_restart(context)
        context.record(replace(context.results, has_paused=True))
        await context.save()
        await self._pause_or_resume(context, IntentKind.PAUSE, context.job.why or "restart of the primary")

    async def resume(self, context: Context) -> None:
        if context.results.has_paused and self._group().paused:
            await self._pause_or_resume(context, IntentKind.RESUME, context.job.why or "restart of the primary")
            await context.wait_until(lambda: not self._group().paused, "the end of the pause")
        context.record(replace(context.results, has_paused=False))

    async def restart_primary(self, context: Context) -> None:
        loop = self.host.loops[self.subject]
        service = loop.context.service
        if self._group().leader != self.host.node or not isinstance(service, SupportsSettings):
            raise JobFailed(f"{self.host.node} is no longer the primary")
        await context.wait_until(self._may_restart_primary, "the removal of the fences")
        await context.ensure_owner()
        endpoints = loop.context.endpoints
        holding_clients = contextlib.nullcontext() if endpoints is None else endpoints.clients_held(self._group().epoch or 0)
        # An abort must not leave the primary stopped.
        await shielded(asyncio.ensure_future(service.restart_primary(holding_clients)))
        await self._require_new_settings()
        await self._require_logins(context)

    def _may_restart_primary(self) -> bool:
        decision = self.host.loops[self.subject].decision
        if decision is None:
            return False
        state = decision.context
        return is_under_operator_control(state) and state.is_watchdog_disarmed and not state.view.service.sealed

    async def verify(self, context: Context) -> None:
        await asyncio.sleep(max(0, self._edit_delay_s - MAX_PLAN_DELAY_S))
        await self.await_candidate(context)
        async for _ in Polling(VERIFY_TIMEOUT_S):
            if not (remaining := "; ".join(self._remaining())):
                restarted = ", ".join(context.results.restarted)
                context.conclude(
                    f"restarted {restarted}; the primary is {self._group().leader}" if restarted else "no member needs a restart"
                )
                return
        raise JobFailed(f"the planned restarts are done, but {remaining}. Run the command again")

    def _remaining(self) -> Iterator[str]:
        members = self._inventories()
        for name in self.host.configuration.groups[self.subject].members:
            if name not in members:
                yield f"{name} has not reported its settings"
            elif members[name].needs_restart:
                yield f"{name} still needs a restart to apply {restart_reason(members[name])}"


def _leader_steps(name: str, inventory: Inventory, *, is_demoted: bool) -> tuple[Step, ...]:
    """A switchover restarts the former primary, unless it only demotes it."""
    wait = Step("await_candidate", "wait for a failover candidate", name, STEP_TIMEOUT_S)
    if is_demoted:
        return wait, Step("switch_over", f"switch over from {name}", name, STEP_TIMEOUT_S), *_standby_steps(name, inventory)
    return (
        wait,
        Step("switch_over", f"switch over from {name}, which then restarts as a standby", name, STEP_TIMEOUT_S),
        Step("await_start", f"wait until {name} is a streaming standby", name, STEP_TIMEOUT_S, wait_s=AGENT_WAIT_S),
    )


def _standby_steps(name: str, inventory: Inventory) -> tuple[Step, ...]:
    reason = f" to apply {restart_reason(inventory)}" if inventory.needs_restart else ""
    return (
        Step("await_candidate", "wait for a failover candidate", name, STEP_TIMEOUT_S),
        Step("restart", f"restart {name}{reason}", name, STEP_TIMEOUT_S, once=True),
        Step("await_start", f"wait until {name} streams again", name, STEP_TIMEOUT_S, wait_s=AGENT_WAIT_S),
    )
