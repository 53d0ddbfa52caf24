"""Queries and requests for all groups of a node, whether quorate's rules or Sentinel fail them over."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from agent.configuration.remediations import ALL
from agent.coordination import orders
from agent.coordination.coordinator import Coordinator
from agent.coordination.intents import submit
from agent.decision.command import IntentOutcome
from agent.decision.event_kind import EventKind
from agent.decision.order import Order, OrderKind, OrderRequest, slot_of
from agent.decision.order_plan import OrderPlan, plan
from agent.decision.situation import Situation
from agent.decision.view import IntentKind
from agent.group.loop import GroupLoop
from agent.reporting.events import EventLog
from agent.reporting.orders import plan_status
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationRefused

if TYPE_CHECKING:
    from agent.engines.sentinel.loop import SentinelLoop

TIMEOUT_S = 5.0
CHANGING = frozenset(
    {
        *(Situation.PAUSED, Situation.PROMOTING, Situation.CRASHED, Situation.HUNG, Situation.UNFENCED, Situation.STEPPING_DOWN),
        *(Situation.SILENT, Situation.CALLED_UNUSABLE, Situation.FORCE_HELD, Situation.VACANT, Situation.EXPIRED),
        Situation.RECOVERING,
    }
)
"""A group in one of these is paused, or about to change its leader."""


class Groups:
    """The groups that this node knows. Both mappings may yet be filled. `followed`: those that Sentinel fails over."""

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

    def busy(self, node: str) -> str:
        """Why a group of the node must not be disturbed now; empty: nothing speaks against it."""
        for name, loop in self._loops.items():
            decision, view = loop.decision, loop.view
            if decision is not None and view is not None and node in view.group.members and decision.situation in CHANGING:
                return f"group {name}: {decision.situation.sentence}"
        changing = (name for name, loop in self._sentinel_groups.items() if loop.is_restless and loop.has(node))
        return next((f"Sentinel is failing over group {name}" for name in changing), "")

    def led_by(self, node: str) -> tuple[str, ...]:
        """The groups that the node leads, as far as this one can tell."""
        return tuple(sorted(self._led_by(node)))

    def _led_by(self, node: str) -> Iterator[str]:
        for name, loop in self._loops.items():
            record = None if loop.view is None else loop.view.lease.record
            if record is not None and record.holder == node and not record.is_vacant:
                yield name
        yield from (name for name, loop in self._sentinel_groups.items() if loop.verdict.leader == node)

    async def switch_over(self, group: str, node: str) -> str:
        """Ask for another leader, if `node` leads; a sentence. Raises CoordinationRefused and CoordinationError."""
        led = self.led_by(node)
        wanted = led if group == ALL else (group,)
        if not wanted:
            return f"{node} is not the leader of any group"
        if group != ALL and group not in led and self._is_seen(group):
            return f"{node} is not the leader of {group}"
        for name in wanted:
            await self.submit(IntentKind.SWITCHOVER, name, None, "a remediation", f"an alert about {node}")
        return f"requested a switchover of {', '.join(wanted)}"

    def _is_seen(self, group: str) -> bool:
        loop = self._loops.get(group)
        return group in self._sentinel_groups or (loop is not None and loop.view is not None and loop.view.lease.record is not None)

    async def submit(self, kind: IntentKind, group: str, node: str | None, who: str, why: str) -> str:
        """Store a wish, or hand it to a Sentinel; its identity. It speaks of the epoch that this node sees now."""
        if group in self._sentinel_groups:
            return await self._sentinel_groups[group].submit(kind, node, who, why)
        loop = self._loops.get(group)
        record = None if loop is None or loop.view is None else loop.view.lease.record
        if record is None:
            raise CoordinationRefused(f"this node cannot read the lease of group {group}")
        identity = await submit(self._coordinator, self._clock, group, kind, node, who, why, TIMEOUT_S)
        self._audit.note(EventKind.INTENT_SUBMITTED, group, record.epoch, f"{kind.value} requested by {who}: {why}", identity=identity)
        return identity

    # -------------------------------------------------------------- orders, which only operators give

    def plan(self, group: str, request: OrderRequest) -> OrderPlan:
        """Plan an order from this node's last turn."""
        if group in self._sentinel_groups:
            raise CoordinationRefused(f"Redis Sentinel fails over {group}, so {request.kind.value} does not apply to it")
        decision = self._loops[group].decision
        if decision is None:
            raise CoordinationRefused(f"the agent has just started and has not evaluated {group} yet. Try again")
        for other in (each.order for each in decision.context.view.orders if not decision.context.is_blind):
            if slot_of(other.request) == slot_of(request):
                return OrderPlan(request, refusal=f"{other.who} is already running `{other.request.command_line(group)}`")
        return plan(decision.context, request, self._clock.wall_s())

    async def submit_order(self, group: str, request: OrderRequest, token: str, who: str, why: str, *, accepts_loss: bool) -> Order:
        """Store an order, if its plan is still the one that the operator confirmed."""
        planned = self.plan(group, request)
        if planned.order is None:
            raise CoordinationRefused(planned.refusal)
        if planned.token != token:
            raise CoordinationRefused("the group has changed since the plan was made, so nothing was done. Run the command again")
        if plan_status(group, planned).needs_acceptance and not accepts_loss:
            raise CoordinationRefused("the plan may lose data, and the request does not set accept_data_loss")
        order = replace(planned.order, identity=self._clock.nonce(), who=who, why=why)
        await orders.submit(self._coordinator, group, order, TIMEOUT_S)
        sentence = f"{request.command_line(group)}: {order.summary}"
        self._audit.note(EventKind.INTENT_SUBMITTED, group, order.epoch, sentence, identity=order.identity)
        return order

    async def withdraw_order(self, group: str, identity: str, who: str) -> Order | None:
        """A rebuild would continue after its order was closed, so it cannot be withdrawn."""
        before = await orders.read(self._coordinator, group, identity, TIMEOUT_S)
        if before is None or before.outcome is not None:
            return before
        if before.request.kind is OrderKind.REINIT:
            raise CoordinationRefused("a rebuild cannot be withdrawn")
        order = await orders.withdraw(self._coordinator, group, identity, who, TIMEOUT_S)
        if order is not None and order.outcome is IntentOutcome.REFUSED:
            sentence = f"{order.request.command_line(group)}: {order.sentence}"
            self._audit.note(EventKind.INTENT_FINISHED, group, order.epoch, sentence, identity=identity)
        return order
