"""The site drill: moves one group to a site and back, as `quorate switchover --site` does. One client writes throughout."""

from __future__ import annotations

from dataclasses import replace

from pydantic import Field

from agent.configuration.site_choice import groups_for_site, nodes_named
from agent.decision.command import IntentOutcome
from agent.decision.operator.order import OrderKind, OrderRequest
from agent.jobs.contract import JobFailed, JobRefused, Plan
from agent.jobs.drills import guards, verdict
from agent.jobs.drills.failover import POLL_S, Context, FailoverDrill, Parameters, outage_since, stop_client
from agent.jobs.drills.verdict import Results, Visit
from agent.jobs.host import Host
from agent.jobs.record import Step
from agent.reporting.orders import PlanStatus, plan_status
from agent.reporting.site_switchover import switchover_plan
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import UsageError
from agent.toolkit.polling import Polling

MOVE_TIMEOUT_S = 180.0
"""The time limit for a move. It is longer than the agents keep an order or a switchover request open."""
RETURN_GUARDS_TIMEOUT_S = 120.0
RETURN_GUARDS = ("coordinator", "writes", "not paused", "site", "members", "lag")
"""The guards for the move back. The others could only keep the group away from its home site; broken routing is a reason to return."""
RETURNED = "returned"


class SiteParameters(Parameters):
    """The options of `quorate drill --site`."""

    site: str = Field(max_length=63)


class SiteDrill(FailoverDrill):
    """Move a group to another site and back. The site drills of several groups run concurrently, and each group returns independently."""

    parameters_type = SiteParameters
    parameters: SiteParameters
    step_names = (*FailoverDrill.step_names, "stay", "come_back")
    is_kill = False

    def _action_title(self, leader: str) -> str:
        return f"switch over from {leader} to site {self.parameters.site}"

    def _summary(self, results: Results) -> str:
        visit = _visit(results)
        first_move = f"{results.old_leader} handed over to {visit.leader} in site {visit.site}"
        return f"{first_move}, {results.new_leader} in site {visit.home_site} is the leader now, and all members are healthy"

    def _site_of(self, node: str | None) -> str:
        return "" if node not in self.host.configuration.nodes else self.host.configuration.nodes[node].site or ""

    # ------------------------------------------------------------------ planning

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        plan = await super().plan(is_scheduled=is_scheduled)
        visit = Visit(self.parameters.site, self._site_of(plan.results.old_leader))
        return replace(plan, results=replace(plan.results, visit=visit), turn="", moves_group=True)

    def _refuse_unsupported(self) -> None:
        try:
            groups_for_site(self.host.configuration, self.parameters.site, self.subject)
        except UsageError as error:
            raise JobRefused(str(error)) from None
        super()._refuse_unsupported()

    def _untested_notes(self) -> tuple[str, ...]:
        return ("the loss of a site, which takes longer and can lose the writes that were not replicated", *super()._untested_notes())

    def _steps(self, group: GroupStatus, leader: str) -> tuple[Step, ...]:
        *first_steps, act, watch = super()._steps(group, leader)
        home_site = self._site_of(leader)
        away_step = replace(
            watch, way_back=f"If the group is still in site {self.parameters.site}: quorate switchover {self.subject} --site {home_site}"
        )
        return (
            *first_steps,
            replace(act, limit_s=MOVE_TIMEOUT_S),
            replace(away_step, name="stay", title=f"measure until the group has recovered in site {self.parameters.site}"),
            replace(away_step, name="come_back", title=f"switch over to site {home_site} again", limit_s=MOVE_TIMEOUT_S, once=True),
            watch,
        )

    def _conditions(self, group: GroupStatus) -> guards.GuardOptions:
        return replace(super()._conditions(group), move_refusal=plan_move(self.host, group, self.parameters.site).refusal)

    # ------------------------------------------------------------------ steps

    async def _interrupt(self, context: Context) -> None:
        await self._move(context, self.parameters.site)

    async def stay(self, context: Context) -> None:
        writer, _, warm_up_end_s = self._client(context)
        observation = await self._observe(context, writer, context.results.old_leader)
        leader = self._group().leader or ""
        client_problem = "" if observation.has_resumed else f"the client could not write ({writer.ledger.last_error or 'no response'})"
        visit = replace(
            _visit(context.results),
            leader=leader,
            outage_there_s=outage_since(warm_up_end_s, writer, observation),
            problem=client_problem or observation.routing_problem,
        )
        context.record(replace(context.results, visit=visit))
        context.conclude("", verdict.outage_lines(visit))
        if problem := observation.writes_problem or observation.members_problem:
            raise JobFailed(f"the group has not recovered in site {visit.site} ({problem})")
        if self._site_of(leader) != visit.site:
            raise JobFailed(f"the group did not stay in site {visit.site}; {leader} is the leader")

    async def come_back(self, context: Context) -> None:
        writer, _, _ = self._client(context)
        home_site = _visit(context.results).home_site
        async for is_last in Polling(RETURN_GUARDS_TIMEOUT_S, POLL_S):
            await context.ensure_owner()
            group = self._group()
            conditions = guards.GuardOptions(move_refusal=plan_move(self.host, group, home_site).refusal)
            guard_results = guards.evaluate(self.host.status(), group, (), conditions)
            if not (refusal := guards.refusal([guard for guard in guard_results if guard.name in RETURN_GUARDS])):
                break
            if is_last or self._site_of(group.leader) == home_site:
                raise JobFailed(f"cannot move back to site {home_site}: {refusal}")
            context.progress(f"waiting: {refusal}")
        context.local[RETURNED] = writer.now_s()
        await self._move(context, home_site)

    async def watch(self, context: Context) -> None:
        (writer, writer_task, warm_up_end_s) = self._client(context)
        visit = _visit(context.results)
        returned_s = context.local.get(RETURNED)
        assert isinstance(returned_s, float)
        observation = await self._observe(context, writer, visit.leader)
        await stop_client(writer_task)
        context.record(replace(context.results, visit=replace(visit, outage_back_s=outage_since(returned_s, writer, observation))))
        await self._evaluate_results(context, writer, observation, warm_up_end_s)
        if self._site_of(context.results.new_leader) != visit.home_site:
            raise JobFailed(f"the group did not stay in site {visit.home_site}; {context.results.new_leader} is the leader")

    def _group(self) -> GroupStatus:
        group = self.host.group(self.subject)
        if group is None:
            raise JobFailed(f"the agent on {self.host.node} no longer knows the state of {self.subject}")
        return group

    async def _move(self, context: Context, site: str) -> None:
        """Move the group's leader to `site`.

        Nothing has been awaited since the drill's preconditions were checked, so the move is planned from the same group state that passed
        those checks.
        """
        group = self._group()
        groups = self.host.groups
        job = context.job
        plan = plan_move(self.host, group, site)
        if plan.refusal or group.leader is None:
            raise JobFailed(f"cannot move to site {site}: {plan.refusal}")
        if groups.active_site(self.subject) is None:
            await self._switch_over(context, group.leader, plan.node)
            return
        request = OrderRequest(OrderKind.RECOVER, plan.node)
        why = job.why or f"site drill {job.identity}"
        order = await groups.submit_order(self.subject, request, plan.token, job.who, why, accepts_loss=False)
        context.progress(f"waiting for {plan.node} to take the lease")
        order = await groups.wait_for_order(self.subject, order)
        if order.outcome is not IntentOutcome.DONE:
            raise JobFailed(f"the move to site {site} was {order.outcome}: {order.sentence}")


def plan_move(host: Host, group: GroupStatus, site: str) -> PlanStatus:
    """Plan what `quorate switchover GROUP --site` would do."""
    site_nodes = nodes_named(host.configuration, (site,))
    recovery = plan_status(group.name, host.groups.plan(group.name, OrderRequest(OrderKind.RECOVER, ""), site))
    if group.leader in site_nodes:
        return replace(recovery, refusal=f"{group.leader} in site {site} is already the leader")
    return switchover_plan(group, recovery, site_nodes, is_order=host.groups.active_site(group.name) is not None)


def _visit(results: Results) -> Visit:
    assert results.visit is not None
    return results.visit
