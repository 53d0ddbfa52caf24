"""Queries and requests for all groups of a node, whether quorate's rules or Sentinel fail them over."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain

from agent.configuration.sections.remediations import ALL
from agent.coordination import orders
from agent.coordination.coordinator import Coordinator
from agent.coordination.history import HistoryEntry, HistoryReason, RecordedOutage, read_history, recorded_outages
from agent.coordination.intents import StoredIntent, submit
from agent.coordination.job_marker import JobMarker, find_marker
from agent.coordination.values import decode
from agent.decision import sites
from agent.decision.command import IntentOutcome
from agent.decision.event_kind import EventKind
from agent.decision.lease import intent_key
from agent.decision.operator.order import Order, OrderKind, OrderRequest, Refusal, slot_of
from agent.decision.operator.order_advice import best_in_site
from agent.decision.operator.order_plan import OrderPlan, context_for_order, plan
from agent.decision.situation import Situation
from agent.decision.view import IntentKind, ServiceState
from agent.group.loop import GroupLoop
from agent.operations.expiry import expire_unless_finished, obstacle_to
from agent.operations.requests import POLL_S, GroupRequest
from agent.reporting.events import EventLog
from agent.reporting.group_status import build_group_status
from agent.reporting.orders import plan_status
from agent.reporting.status import GroupStatus, WritesStatus
from agent.reporting.write_availability import observe_writes
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.polling import Polling
lazy from agent.engines.sentinel.loop import SentinelLoop

OUTAGES_TIMEOUT_S = 2.0
TIMEOUT_S = 5.0
UNSTABLE_SITUATIONS = frozenset(
    {
        *(Situation.PAUSED, Situation.PROMOTING, Situation.CRASHED, Situation.HUNG, Situation.UNFENCED, Situation.STEPPING_DOWN),
        *(Situation.SILENT, Situation.CALLED_UNUSABLE, Situation.FORCE_HELD, Situation.VACANT, Situation.EXPIRED),
        Situation.RECOVERING,
    }
)
"""A group in one of these states is paused, or about to change its leader."""


class GroupOperations:
    """Operations on the groups that this node belongs to. Requests raise `CoordinationError`. Both mappings may be filled later."""

    def __init__(
        self,
        clock: Clock,
        coordinator: Coordinator,
        audit: EventLog,
        loops: Mapping[str, GroupLoop],
        sentinel_groups: Mapping[str, SentinelLoop],
    ) -> None:
        self._clock = clock
        self._coordinator = coordinator
        self._audit = audit
        self._loops = loops
        self._sentinel_groups = sentinel_groups
        self._expiries: set[asyncio.Task[None]] = set()

    def busy_reason(self, node: str) -> str:
        """Return why one of the node's groups must not be disturbed now, or an empty string if there is no such reason."""
        for name, loop in self._loops.items():
            decision = loop.decision
            view = loop.view
            job = self.open_job(name)
            if view is not None and node in view.group.members and job is not None and job.is_disruptive:
                return f"group {name}: the {job.kind} {job.identity} is running"
            if decision is not None and view is not None and node in view.group.members and decision.situation in UNSTABLE_SITUATIONS:
                return f"group {name}: {decision.situation.sentence}"
        changing = (name for name, loop in self._sentinel_groups.items() if loop.is_failing_over and loop.has_member(node))
        return next((f"Sentinel is failing over group {name}" for name in changing), "")

    def has_group(self, group: str) -> bool:
        """Return whether this node is a member or a witness of the group."""
        return group in self._loops or group in self._sentinel_groups

    def coordinator_of(self, group: str) -> Coordinator:
        """Return the coordinator that has the group's keys. It changes when the group moves to another site."""
        return self._loops[group].context.coordinator if group in self._loops else self._coordinator

    def active_site(self, group: str) -> str | None:
        """Return the group's active site, or None unless the group has two sites with a coordinator each."""
        return self._loops[group].context.runtime_state.group.active_site if group in self._loops else None

    async def history(self, group: str) -> tuple[HistoryEntry, ...]:
        """Return the group's leadership history, oldest first.

        With two sites, each coordinator has the epochs in which its site was active. An unreachable coordinator is left out.
        """
        coordinators = self._reachable_coordinators(group)
        histories = await asyncio.gather(*(read_history(coordinator, group, TIMEOUT_S) for coordinator in coordinators))
        return tuple(sorted(chain(*histories), key=lambda entry: (entry.epoch, entry.ended_wall_s)))

    async def outages(self, group: str) -> list[RecordedOutage] | None:
        """Return the outages in the group's history, or None if that cannot be read soon."""
        with contextlib.suppress(CoordinationError, TimeoutError):
            entries = await asyncio.wait_for(self.history(group), OUTAGES_TIMEOUT_S)
            if ongoing := tuple(self._ongoing_outage(group)):
                outages = recorded_outages((*entries, *ongoing))
                if outages[-1].paused_until_wall_s:
                    return outages
            return recorded_outages(entries)
        return None

    def _ongoing_outage(self, group: str) -> Iterator[HistoryEntry]:
        """Yield the entry that the current outage would have. It is needed in a pause, which the nodes record without its outages."""
        loop = self._loops.get(group)
        if loop is not None and (downtime_s := loop.context.runtime_state.downtime_s(self._clock.now())):
            wall_s = self._clock.wall_s()
            yield HistoryEntry(
                0, "", None, HistoryReason.BACK, wall_s - downtime_s, wall_s, downtime_s, None, None, "clients are not served"
            )

    def _reachable_coordinators(self, group: str) -> tuple[Coordinator, ...]:
        """Return the group's reachable coordinators. If there is none, return the active one, so that its error is reported."""
        loop = self._loops.get(group)
        if loop is None or not sites.is_standby_site_reachable(view := loop.fresh_view(), now := self._clock.now()):
            return (self.coordinator_of(group),)
        return loop.context.coordinators[0 if sites.has_recent_read(view.coordination, view.group, now) else 1 :]

    def open_job(self, group: str) -> JobMarker | None:
        """Return the coordinator entry that identifies the group's open job, or None if no job is open.

        Both sites are searched, because a job stays in the site where it began, which may now be the standby site.
        """
        runtime_state = self._loops[group].context.runtime_state
        view = self._loops[group].view
        readings = [runtime_state.reading]
        if runtime_state.standby_site is not None and view is not None and sites.is_standby_site_reachable(view, self._clock.now()):
            readings.append(runtime_state.standby_site.reading)
        return next(filter(None, (find_marker(group, reading.entries) for reading in readings if reading is not None)), None)

    def is_primary_here(self, group: str, *, or_unresponsive: bool = False) -> bool:
        """Return whether this node holds the group's lease and runs its primary."""
        view = self._loops[group].view if group in self._loops else None
        states = (ServiceState.PRIMARY, *((ServiceState.HUNG, ServiceState.UNKNOWN) if or_unresponsive else ()))
        return view is not None and view.held_lease is not None and view.service.state in states

    def led_by(self, node: str) -> tuple[str, ...]:
        """Return the groups that the node leads, according to this node's view."""
        return tuple(sorted(self._led_by(node)))

    def _led_by(self, node: str) -> Iterator[str]:
        for name, loop in self._loops.items():
            record = None if loop.view is None else loop.view.lease.record
            if record is not None and record.holder == node and not record.is_cleanly_released:
                yield name
        yield from (name for name, loop in self._sentinel_groups.items() if loop.verdict.leader == node)

    async def switch_over(self, group: str, node: str) -> str:
        """Move the leadership of `group` (or of all groups, with ALL) away from `node`, and return a message with the verified results.

        Groups that `node` does not lead are left alone. Raise CoordinationRefused if any switchover fails.
        """
        led_groups = self.led_by(node)
        targets = led_groups if group == ALL else (group,)
        if not targets:
            return f"{node} is not the leader of any group"
        if group != ALL and group not in led_groups and self._is_leader_known(group):
            return f"{node} is not the leader of {group}"
        results = await asyncio.gather(*(self._switch_over(name, node) for name in targets))
        summary = "; ".join(sentence for _, sentence in results)
        if not all(is_done for is_done, _ in results):
            raise CoordinationRefused(summary)
        return summary

    async def _switch_over(self, group: str, node: str) -> tuple[bool, str]:
        request = LocalRequest(groups=self, group=group, who="a remediation", why=f"an alert about {node}")
        try:
            result = await request.run(IntentKind.SWITCHOVER, leader=node)
        except CoordinationError as error:
            return False, f"the switchover of {group} failed: {error}"
        if result.outcome is not IntentOutcome.DONE:
            return False, f"the switchover of {group} failed: {result.sentence}"
        return True, f"switched over {group}: {result.sentence}"

    def client_status(self, group: str) -> GroupStatus | None:
        """Return the current status of the members, writes and routes, or None for a Sentinel group, whose switchover verifies them."""
        if group in self._sentinel_groups:
            return None
        loop = self._loops[group]
        view = loop.fresh_view()
        now = self._clock.now()
        observation = observe_writes(view, None if loop.decision is None else loop.decision.sync_wait, now)
        status = build_group_status(view, "", "", "", (), now)
        return replace(status, writes=WritesStatus(observation.accepts_writes, observation.node, 0.0, observation.sentence))

    def _is_leader_known(self, group: str) -> bool:
        loop = self._loops.get(group)
        return group in self._sentinel_groups or (loop is not None and loop.view is not None and loop.view.lease.record is not None)

    def _require_admission(self, group: str) -> None:
        if group in self._loops and (refusal := self._loops[group].context.runtime_state.refusal()):
            raise CoordinationRefused(refusal)

    async def submit(self, kind: IntentKind, group: str, node: str | None, who: str, why: str, seen_epoch: int | None = None) -> str:
        """Store an operator request, or pass it to Sentinel, and return its ID. It applies to `seen_epoch`, or else to the current one."""
        if group in self._sentinel_groups:
            return await self._sentinel_groups[group].submit(kind, node, who, why)
        self._require_admission(group)
        loop = self._loops.get(group)
        record = None if loop is None or loop.view is None else loop.view.lease.record
        if record is None:
            causes = () if loop is None or loop.decision is None else loop.decision.forecast.blocking
            raise CoordinationRefused(f"this node sees no lease of group {group}: {'; '.join(causes) or 'it has not read one yet'}")
        coordinator = self.coordinator_of(group)
        identity = await submit(coordinator, self._clock, group, kind, node, who, why, TIMEOUT_S, seen_epoch=seen_epoch)
        expiry = expire_unless_finished(coordinator, self._clock, group, identity, partial(self._obstacle, group, kind))
        task = asyncio.create_task(expiry, name=f"expire request {identity}")
        self._expiries.add(task)
        task.add_done_callback(self._expiries.discard)
        self._audit.note(EventKind.INTENT_SUBMITTED, group, record.epoch, f"{kind.value} requested by {who}: {why}", identity=identity)
        return identity

    def _obstacle(self, group: str, kind: IntentKind) -> str:
        return obstacle_to(kind, self._loops[group].view, self._clock.now())

    async def intent(self, group: str, identity: str) -> StoredIntent | None:
        """Return a request. While it is pending, its `sentence` says what prevents it, if that is known."""
        if group in self._sentinel_groups:
            return self._sentinel_groups[group].intent(identity)
        key = intent_key(group, identity)
        snapshot = await self.coordinator_of(group).read(key, TIMEOUT_S)
        entry = snapshot.entries.get(key)
        stored = None if entry is None else decode(StoredIntent, entry.value)
        return stored if stored is None or stored.outcome is not None else replace(stored, sentence=self._obstacle(group, stored.kind))

    def forward_sentinel_event(self, master: str, sentence: str) -> tuple[str, ...]:
        """Pass a Sentinel event to the groups that use `master`, so that they poll again, and return their names.

        An empty `master` means that the event is about the Sentinel itself, and it is passed to all Sentinel groups.
        """
        affected = {name: loop for name, loop in self._sentinel_groups.items() if master in ("", loop.settings.master)}
        for loop in affected.values():
            loop.on_script_event(sentence)
        return tuple(sorted(affected))

    def restart(self, group: str, who: str, why: str) -> None:
        """Ask the control loop to restart this node's standby. Raise CoordinationRefused if that is not possible."""
        self._require_admission(group)
        loop = self._loops.get(group)
        view = None if loop is None else loop.view
        if loop is None or view is None or view.lease.record is None or loop.context.runtime_state.node not in view.group.members:
            raise CoordinationRefused(f"this node is not a member of group {group}, or cannot read its lease")
        if view.lease.record.paused:
            raise CoordinationRefused(f"group {group} is paused. Restart the service manually; it keeps its role")
        if view.service.state is not ServiceState.STANDBY or view.held_lease is not None:
            raise CoordinationRefused("only a standby can be restarted, and the service on this node is not one")
        loop.context.runtime_state.restart_reason = f"{who} requested a restart"
        self._audit.note(EventKind.INTENT_SUBMITTED, group, view.lease.record.epoch, f"restart of {view.node} requested by {who}: {why}")
        loop.wake()

    # -------------------------------------------------------------- operator orders: failover, recover, reinit

    def plan(self, group: str, request: OrderRequest, site: str = "") -> OrderPlan:
        """Plan a manual failover, recovery or rebuild from this node's latest view of the group, without changing anything.

        If `site` is given, the best candidate in that site is used instead of the node in the request.
        """
        if group in self._sentinel_groups:
            raise CoordinationRefused(f"Redis Sentinel fails over {group}, so {request.kind.value} does not apply to it")
        decision = self._loops[group].decision
        if decision is None:
            raise CoordinationRefused(f"the agent has just started and has not evaluated {group} yet. Try again")
        if refusal := decision.context.view.coordination.refusal:
            raise CoordinationRefused(refusal)
        if site:
            if (best := best_in_site(decision.context, site)) is None:
                return OrderPlan(request, refusal=Refusal(f"site {site} has no member of {group} that is reachable and can be promoted"))
            request = replace(request, node=best)
        ctx = context_for_order(decision.context, request)
        for other in (stored.order for stored in sites.current_orders(ctx.view, ctx.now) if not ctx.is_coordinator_unreachable):
            if slot_of(other.request) == slot_of(request):
                return OrderPlan(request, refusal=Refusal(f"{other.who} is already running `{other.request.command_line(group)}`"))
        return plan(decision.context, request, self._clock.wall_s())

    async def submit_order(
        self, group: str, request: OrderRequest, token: str, who: str, why: str, *, accepts_loss: bool, loss: str = ""
    ) -> Order:
        """Store an operator's order (a manual failover, recovery or rebuild) in the coordinator, and return it.

        Raise CoordinationRefused if the plan has changed since the operator confirmed it, which is detected by comparing `token`. If `loss`
        is given, the history shows it instead of the plan's own description of the data loss.
        """
        planned = self.plan(group, request)
        if planned.refusal is not None:
            raise CoordinationRefused(planned.refusal.sentence)
        assert planned.order is not None
        if planned.token != token:
            raise CoordinationRefused("the group has changed since the plan was made, so nothing was done. Run the command again")
        if plan_status(group, planned).needs_acceptance and not accepts_loss:
            raise CoordinationRefused("the plan may lose data, and the request does not set accept_data_loss")
        order = replace(planned.order, identity=self._clock.nonce(), who=who, why=why)
        if loss and order.loss is not None:
            order = replace(order, loss=replace(order.loss, sentence=loss))
        await orders.submit(self._loops[group].context.coordinator_for(request), group, order, TIMEOUT_S)
        sentence = f"{request.command_line(group)}: {order.summary}"
        self._audit.note(EventKind.INTENT_SUBMITTED, group, order.epoch, sentence, identity=order.identity)
        return order

    async def order(self, group: str, identity: str) -> Order | None:
        return (await self._find_order(group, identity))[1]

    async def wait_for_order(self, group: str, order: Order, on_poll: Callable[[], None] = lambda: None) -> Order:
        """Poll until the order is closed, calling `on_poll` each time. The caller enforces the deadline, since a rebuild may take hours."""
        async for _ in Polling(None, POLL_S):
            on_poll()
            with contextlib.suppress(CoordinationError):
                stored = await self.order(group, order.identity)
                order = stored or replace(order, outcome=IntentOutcome.EXPIRED, sentence="another order has replaced it")
            if order.outcome is not None:
                break
        return order

    async def _find_order(self, group: str, identity: str) -> tuple[Coordinator, Order | None]:
        for coordinator in self._reachable_coordinators(group):
            if (order := await orders.read(coordinator, group, identity, TIMEOUT_S)) is not None:
                break
        return coordinator, order

    async def withdraw_order(self, group: str, identity: str, who: str) -> Order | None:
        """Withdraw an open order and return it. A rebuild cannot be withdrawn, because it would continue after its order was closed."""
        coordinator, current = await self._find_order(group, identity)
        if current is None or current.outcome is not None:
            return current
        if current.request.kind is OrderKind.REINIT:
            raise CoordinationRefused("a rebuild cannot be withdrawn")
        order = await orders.withdraw(coordinator, group, identity, who, TIMEOUT_S)
        if order is not None and order.outcome is IntentOutcome.REFUSED:
            sentence = f"{order.request.command_line(group)}: {order.sentence}"
            self._audit.note(EventKind.INTENT_FINISHED, group, order.epoch, sentence, identity=identity)
        return order


@dataclass(kw_only=True)
class LocalRequest(GroupRequest):
    """A request by a job or a remediation of this agent."""

    unreachable_error = CoordinationError
    groups: GroupOperations
    who: str
    why: str
    on_submitted: Callable[[str], None] = lambda _identity: None
    on_pending: Callable[[], None] = lambda: None

    async def submit(self, kind: IntentKind, node: str | None = None) -> None:
        self.identity = await self.groups.submit(kind, self.group, node, self.who, self.why)
        self.on_submitted(self.identity)

    async def _read_intent(self) -> StoredIntent | None:
        return await self.groups.intent(self.group, self.identity)

    async def _show_pending(self) -> None:
        self.on_pending()

    async def _read_status(self) -> GroupStatus | None:
        return self.groups.client_status(self.group)
