"""The steps of the switchover and kill drills. The client runs on a node other than the leader, from warm-up to the end of the job."""

from __future__ import annotations

import asyncio
import contextlib
from abc import abstractmethod
from dataclasses import replace
from functools import partial
from typing import ClassVar

from pydantic import BaseModel, ConfigDict

from actions.base import ActionError
from actions.workload.writer import Writer
from agent.configuration.engine_section import postgres_of, service_of
from agent.configuration.model import Group
from agent.configuration.sections.drills import Drills
from agent.coordination.history import LEADER_CHANGES, HistoryEntry, HistoryReason
from agent.decision.command import IntentOutcome
from agent.decision.group import Durability
from agent.decision.view import IntentKind
from agent.engines.contract import HasOwnTarget
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, JobUndecided, Plan
from agent.jobs.drills import guards, verdict
from agent.jobs.drills.clients import servers_for
from agent.jobs.drills.verdict import Observation, Results
from agent.jobs.record import Step
from agent.reporting.client_access import routing_problem, writes_problem
from agent.reporting.job_status import JobOutcome
from agent.reporting.status import GroupStatus, Role
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.errors import ConfigurationError, CoordinationError, CoordinationRefused
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait
from agent.watchdog.deadline import Target
from agent.watchdog.targets import can_kill, kill_target
lazy from actions.postgres.session import PostgresSession
lazy from actions.workload.postgres import create_table_for
lazy from agent.engines.postgres.settings import instance_and_upstreams

WRITE_INTERVAL_S = 0.02
WARM_UP_S = 5.0
POLL_S = 0.2
REQUEST_TIMEOUT_S = 3.0
INTERRUPT_TIMEOUT_S = 5.0
GUARD_GRACE_S = 3.0
"""Under a write load, and after each switch of the WAL segment, the lag can exceed its limit for a moment."""
READ_BACK_TIMEOUT_S = 10.0
CLIENT = "client"

Context = JobContext[Results]


class Parameters(BaseModel):
    """The options of `quorate drill`."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    now: bool = False
    allow_data_loss: bool = False


class FailoverDrill(JobKind[Parameters, Results]):
    """The base class of the failover drills, which differ in how they interrupt the service."""

    parameters_type: type[Parameters] = Parameters
    results_type = Results
    step_names: ClassVar[tuple[str, ...]] = ("create_table", "warm_up", "act", "watch")
    is_kill: ClassVar[bool]

    @abstractmethod
    def _action_title(self, leader: str) -> str:
        """Return the title of the step that interrupts the service."""

    @abstractmethod
    async def _interrupt(self, context: Context) -> None:
        """Interrupt the service immediately."""

    @abstractmethod
    def _summary(self, results: Results) -> str:
        """Return the message for a drill that has passed."""

    @property
    def _section(self) -> Group:
        return self.host.configuration.groups[self.subject]

    @property
    def _settings(self) -> Drills:
        return self._section.drills or Drills()

    # ------------------------------------------------------------------ planning

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        del is_scheduled
        self._refuse_unsupported()
        history = await self._history()
        await self._wait_for_guards(history)
        group, guard_results = self._evaluate(history)
        lines = tuple(guard.line for guard in guard_results)
        if refusal := guards.refusal(guard_results):
            raise JobRefused(refusal, lines)
        assert group.leader is not None
        section = self._section
        steps = self._steps(group, group.leader)
        results = Results(
            rto_objective_s=section.objectives.failover.rto,
            rpo_objective_s=section.objectives.failover.rpo_s(Durability(group.durability)),
            old_leader=group.leader,
            epoch=group.epoch or 0,
            version=next((member.agent_version for member in group.members if member.agent_version), ""),
            guards=tuple(guard.name for guard in guard_results),
            notes=self._untested_notes(),
        )
        lines += tuple(f"{number}. {step.title}" for number, step in enumerate(steps, start=1))
        return Plan(steps, results, lines=lines, turn="failover-drill", is_disruptive=True)

    def _refuse_unsupported(self) -> None:
        if self._section.drill_client is None and self._section.engine not in ("postgres", "redis"):
            key = "url" if self._section.engine == "service" else "host"
            raise JobRefused(f"the drill needs the address that clients use. Set groups.{self.subject}.client.{key}")

    def _untested_notes(self) -> tuple[str, ...]:
        section = self._section
        host = f"the loss of a whole host, which also waits for the lease to expire (ttl {section.lease.ttl:g} s)"
        routing = "client routing, because the group has no `client` and the drill connected to the members directly"
        return (*([host] if self.is_kill else []), *([routing] if self._section.drill_client is None else []))

    def _steps(self, group: GroupStatus, leader: str) -> tuple[Step, ...]:
        node = self._client_node(group)
        step = partial(Step, limit_s=60.0, if_unclaimed=JobOutcome.REFUSED)
        actor = node if self._section.has_external_failover else leader
        steps = (
            step("warm_up", f"start a client on {node}, and let it write for {WARM_UP_S:.0f} s", node),
            step("act", self._action_title(leader), actor, limit_s=90.0, once=True, wait_s=INTERRUPT_TIMEOUT_S),
            Step("watch", "measure until the group has recovered", node, verdict.MAX_WATCH_S + 180, if_unclaimed=JobOutcome.UNDECIDED),
        )
        if self._section.engine == "postgres" and self._section.drill_client is None:
            return (step("create_table", "create the table quorate_drill if it is missing", leader), *steps)
        return steps

    def _client_node(self, group: GroupStatus) -> str:
        """Return the node on which the drill's test client should run.

        A witness is preferred because the drill affects it least, except where the client needs the Redis admin password, which a witness
        may not have. In a Sentinel group this node is preferred, because it is not known which other agents are running.
        """
        if self._section.has_external_failover and (self.host.node != group.leader or self.host.configuration.coordination.local):
            return self.host.node
        prefers_witness = self._section.engine == "postgres" or self._section.drill_client is not None
        others = [member for member in group.members if member.name != group.leader]
        others.sort(key=lambda member: ((member.role is Role.WITNESS) != prefers_witness, member.name in group.heirs[:1]))
        return others[0].name if others else self.host.node

    async def _history(self) -> tuple[HistoryEntry, ...] | None:
        try:
            return await self.host.groups.history(self.subject)
        except CoordinationError:
            return None

    def _evaluate(self, history: tuple[HistoryEntry, ...] | None) -> tuple[GroupStatus, tuple[guards.Guard, ...]]:
        document = self.host.status()
        group = document.group(self.subject)
        if group is None:
            raise JobRefused(f"the agent on {self.host.node} has not evaluated {self.subject} yet. Try again")
        return group, guards.evaluate(document, group, history, self._conditions(group))

    def _conditions(self, group: GroupStatus) -> guards.GuardOptions:
        del group
        return guards.GuardOptions(
            gate=self._settings.only_while,
            has_backups=self._section.backups is not None,
            ignores_recent_change=self.parameters.now,
            is_kill=self.is_kill,
            allows_data_loss=self.parameters.allow_data_loss or self._settings.kill.allow_data_loss,
        )

    async def _wait_for_guards(self, history: tuple[HistoryEntry, ...] | None) -> None:
        await Polling(GUARD_GRACE_S, POLL_S).until(lambda: not guards.refusal(self._evaluate(history)[1]))

    # ------------------------------------------------------------------ steps

    async def create_table(self, context: Context) -> None:
        """Create the client's table. Without a `client`, the drill logs in as the monitoring role, which may not create tables."""
        await import_in_thread("actions.workload.postgres")
        instance, _ = await in_thread(instance_and_upstreams, self.host.configuration, self.subject, self.host.node)
        await context.ensure_owner()
        try:
            await create_table_for(postgres_of(self._section, self.host.node).monitor.user, PostgresSession(instance))
        except ActionError as error:
            raise JobRefused(f"cannot create the table for the drill's client: {error}") from None

    async def warm_up(self, context: Context) -> None:
        try:
            servers = await in_thread(servers_for, self.host.configuration, self.subject)
            writer = Writer(servers, WRITE_INTERVAL_S, self.host.clock)
            await writer.reset()
        except (ActionError, ConfigurationError) as error:
            raise JobRefused(f"the drill's client on {self.host.node} cannot write: {error}") from None
        writer_task = asyncio.create_task(writer.run(), name=f"drill client {self.subject}")
        context.resources.push_async_callback(stop_client, writer_task)
        ledger = writer.ledger
        end_s = writer.now_s() + WARM_UP_S
        await context.wait_until(lambda: ledger.failures > 0 or ledger.last_s >= end_s, "the end of the warm-up")
        if ledger.failures:
            raise JobRefused(f"the drill's client on {self.host.node} failed during the warm-up: {ledger.last_error}")
        writer.shorten_timeouts()
        context.local[CLIENT] = writer, writer_task, writer.now_s()
        client = servers[0].name if len(servers) == 1 else f"{len(servers)} addresses in turn"
        context.record(replace(context.results, client=client, client_agent=(self.host.node, self.host.incarnation)))

    async def act(self, context: Context) -> None:
        history = await self._history()
        await self._wait_for_guards(history)
        self._check_preconditions(context.results, history)
        context.record(replace(context.results, has_interrupted=True))
        try:
            async with asyncio.timeout(INTERRUPT_TIMEOUT_S):
                await context.save()
                await context.ensure_owner()
            self._check_preconditions(context.results, history)
        except (JobRefused, TimeoutError) as error:
            context.record(replace(context.results, has_interrupted=False))
            raise JobRefused(str(error) or f"the coordinator did not respond within {INTERRUPT_TIMEOUT_S:.0f} s") from None
        await self._interrupt(context)

    def _check_preconditions(self, results: Results, history: tuple[HistoryEntry, ...] | None) -> None:
        group, guard_results = self._evaluate(history)
        if (group.leader, group.epoch) != (results.old_leader, results.epoch):
            raise JobRefused(f"the leadership of {self.subject} changed during the warm-up, so the drill did nothing")
        if refusal := guards.refusal(guard_results):
            raise JobRefused(refusal)
        node, incarnation = results.client_agent
        if self._incarnation_of(node) != incarnation:
            raise JobRefused(f"the agent on {node}, which ran the client, was restarted, so the drill did nothing")

    def _incarnation_of(self, node: str) -> str | None:
        if node == self.host.node:
            return self.host.incarnation
        member = self.host.loops[self.subject].fresh_view().members.get(node)
        return None if member is None else member.incarnation

    def _client(self, context: Context) -> tuple[Writer, asyncio.Task[None], float]:
        """Return the running client, its task, and the time at which its warm-up ended."""
        match context.local.get(CLIENT):
            case (Writer() as writer, asyncio.Task() as writer_task, float(warm_up_end_s)) if not writer_task.done():
                return writer, writer_task, warm_up_end_s
            case _:
                raise JobUndecided(f"the agent on {self.host.node} was restarted, so the client's measurements are lost")

    async def watch(self, context: Context) -> None:
        writer, writer_task, warm_up_end_s = self._client(context)
        observation = await self._observe(context, writer, context.results.old_leader)
        await stop_client(writer_task)
        await self._evaluate_results(context, writer, observation, warm_up_end_s)

    async def _evaluate_results(self, context: Context, writer: Writer, observation: Observation, warm_up_end_s: float) -> None:
        group = self.host.group(self.subject)
        ledger = writer.ledger
        has_resumed = observation.has_resumed
        results = replace(
            _with_history(context.results, await self._history() or (), context.job.started_wall_s),
            new_leader=None if group is None or observation.writes_problem else group.leader,
            rto_s=outage_since(warm_up_end_s, writer, observation),
            acknowledged=len(ledger.acknowledged),
            client_error="" if has_resumed else ledger.last_error or "no response",
            group_problem=observation.writes_problem or observation.members_problem,
            routing_problem=observation.routing_problem,
        )
        read_back_error = ""
        try:
            results = await _read_back(results, writer) if has_resumed else results
        except ActionError as error:
            read_back_error = f"the data loss is unknown, because the client could not read its writes back: {error}"
        context.record(results)
        context.conclude(self._summary(results), verdict.report(results))
        if failures := verdict.failures(results):
            raise JobFailed("; ".join(failures))
        if not self.is_kill and results.visit is None and results.new_leader == results.old_leader:
            raise JobFailed(f"no other member took over, and {results.old_leader} is the leader again")
        if not self.is_kill and not self._section.has_external_failover and (results.lost or results.lost_bytes):
            raise JobFailed(f"the switchover ended as a failover, and writes were lost. See: quorate history {self.subject}")
        if read_back_error:
            raise JobUndecided(read_back_error)

    async def _observe(self, context: Context, writer: Writer, leader: str) -> Observation:
        started_s = writer.now_s()
        longest_gap_s = max(1.0, 2 * writer.write_timeout_s)
        async for _ in Polling(None, POLL_S):
            group = self.host.group(self.subject)
            now_s = writer.now_s()
            if group is None:
                raise JobUndecided(f"the agent on {self.host.node} no longer knows the state of {self.subject}")
            observation = Observation(
                elapsed_s=now_s - started_s,
                since_last_write_s=now_s - writer.ledger.last_s,
                is_steady=writer.ledger.is_steady(now_s - verdict.STEADY_S, now_s, longest_gap_s),
                writes_problem=writes_problem(group),
                members_problem=guards.members_problem(group),
                routing_problem=routing_problem(group),
            )
            if group.leader is not None and group.leader != leader:
                leader = group.leader
                context.event(f"{leader} is the leader")
            if not (pending := verdict.waiting_for(observation, context.results.rto_objective_s)):
                break
            context.progress(f"waiting for {pending}")
        return observation

    async def _switch_over(self, context: Context, leader: str, node: str | None) -> None:
        """Return as soon as `leader` has stepped down. The drill verifies the rest with its own client."""

        def has_stepped_down() -> bool:
            group = self.host.group(self.subject)
            return group is None or (group.leader != leader and not self._section.has_external_failover)

        request = replace(self._group_request(context, context.job.why), is_interrupted=has_stepped_down)
        try:
            await request.submit(IntentKind.SWITCHOVER, node)
        except CoordinationRefused as error:
            raise JobFailed(f"the switchover was refused: {error}") from None
        context.progress(f"waiting for {leader} to step down")
        if (intent := await request.wait()) and intent.outcome is not IntentOutcome.DONE:
            raise JobFailed(f"the switchover {'was refused' if intent.outcome is IntentOutcome.REFUSED else 'failed'}: {intent.sentence}")


class SwitchoverDrill(FailoverDrill):
    """Request an ordinary switchover."""

    is_kill = False

    def _action_title(self, leader: str) -> str:
        return f"switch over from {leader} to another member"

    def _summary(self, results: Results) -> str:
        return f"{results.old_leader} handed over to {results.new_leader}, and all members are healthy"

    async def _interrupt(self, context: Context) -> None:
        await self._switch_over(context, context.results.old_leader, None)


class KillDrill(FailoverDrill):
    """Kill the leader's service. The group's control loop is not notified, so that detection is part of the test."""

    is_kill = True

    def _action_title(self, leader: str) -> str:
        return f"kill the service on {leader} with SIGKILL"

    def _summary(self, results: Results) -> str:
        leader = "it is the leader again" if results.new_leader == results.old_leader else f"{results.new_leader} is the leader"
        return f"the service on {results.old_leader} was killed; {leader}, and all members are healthy"

    def _refuse_unsupported(self) -> None:
        super()._refuse_unsupported()
        for name in self._section.members if self._section.engine == "service" else ():
            instance = service_of(self._section, name)
            if not (instance.unit or instance.container or instance.directory):
                raise JobRefused(f"quorate cannot find the processes of the service on {name}. Set its unit, container or directory")

    async def _interrupt(self, context: Context) -> None:
        target = self._target()
        if target is None or not await in_thread(can_kill, target):
            raise JobRefused(f"the agent on {self.host.node} cannot find the processes of the service, or may not kill them")
        pids = await in_thread(kill_target, target)
        if not pids:
            raise JobRefused(f"no process of the service was found on {self.host.node}")
        context.event(f"sent SIGKILL to the service on {self.host.node} (main process {pids[0]})")

    def _target(self) -> Target | None:
        """Return the processes that fencing would kill."""
        service = self.host.loops[self.subject].context.service
        if isinstance(service, HasOwnTarget):
            return service.target
        if service is None or service.data_dir is None:
            return None
        return Target(str(service.data_dir), service.owner_uid, 0.0, kind=service.guarded_as.value)


async def stop_client(writer_task: asyncio.Task[None]) -> None:
    await cancel_and_wait(writer_task, timeout_s=REQUEST_TIMEOUT_S)


def outage_since(since_s: float, writer: Writer, observation: Observation) -> float:
    """Return the longest outage since `since_s`, in seconds. It is a lower bound if writes have not resumed."""
    return round(
        max(writer.ledger.outage_s(min(since_s, writer.ledger.last_s)), 0.0 if observation.has_resumed else observation.since_last_write_s),
        3,
    )


def _with_history(results: Results, history: tuple[HistoryEntry, ...], started_wall_s: float) -> Results:
    """Return `results` with the outage duration and the lost bytes that the group's history has recorded since the drill began.

    Besides leader changes, this includes a restart of the primary on the same member, which may not begin a new epoch.
    """
    entries = [
        entry
        for entry in history
        if (entry.reason in LEADER_CHANGES and entry.epoch > results.epoch)
        or (entry.reason is HistoryReason.BACK and entry.epoch >= results.epoch and entry.ended_wall_s > started_wall_s)
    ]
    losses = [entry.lost_bytes for entry in entries if entry.lost_bytes is not None]
    outages_s = [round(entry.duration_s, 3) for entry in entries[: 1 if results.visit is None else 2]]
    return replace(results, failover_s=max(outages_s, default=None), lost_bytes=sum(losses) if losses else None)


async def _read_back(results: Results, writer: Writer) -> Results:
    """Count the lost writes, and delete the drill's remaining rows. May raise ActionError."""
    missing = await Polling(READ_BACK_TIMEOUT_S, 1.0).retry(writer.missing, ActionError)
    with contextlib.suppress(ActionError):  # the next drill also starts with a reset
        await writer.reset()
    if missing is None:
        return results
    return replace(results, lost=len(missing), rpo_s=round(max(writer.ledger.span_s(missing), writer.interval_s), 3) if missing else 0.0)
