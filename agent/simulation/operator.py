"""A simulated operator, who types the command that `status` prints. It uses the real plan and the real submission.

The operator hesitates at the prompt, and sometimes cancels. A host is assumed down only if it is powered off, or if it is in the other of
two sites and that site has had neither a primary nor a recovery for ASSUME_DOWN_AFTER_S.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from typing import TYPE_CHECKING

from agent.coordination import orders
from agent.decision.order import SILENCE_S, OrderKind, OrderRequest
from agent.decision.order_advice import advice, best_in_site
from agent.decision.order_plan import OrderPlan, plan
from agent.simulation.plan import GROUP
from agent.simulation.redis import Server
from agent.toolkit.errors import CoordinationError

if TYPE_CHECKING:
    from agent.simulation.host import Host
    from agent.simulation.life import AgentProcess
    from agent.simulation.world import World

LOOKS_EVERY_S = (1.0, 4.0)
THINKS_S = (0.1, 3.0)
CANCELS_WITHIN_S = 2.0


class Operator:
    """The operators on call. Several may be active at once."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._active_s: dict[str, float] = {}
        """When each site last had a primary, a paused leader or an open recovery."""

    def watch_sites(self) -> None:
        """Record which sites have a primary, a paused leader or an open recovery."""
        if len(self._world.consuls) <= 1:
            return
        for host in self._world.members:
            knowledge = None if host.life is None else host.life.knowledge
            is_named = knowledge is not None and any(each.order.request.node == host.name for each in knowledge.orders)
            is_paused = knowledge is not None and knowledge.tenure is not None and knowledge.tenure.record.paused
            if host.database.is_writable or is_named or is_paused:
                self._active_s[host.site] = self._world.now_s

    def _is_true(self, request: OrderRequest) -> bool:
        world = self._world

        def is_down(host: Host) -> bool:
            is_idle = world.now_s - self._active_s.get(host.site, 0.0) >= SILENCE_S
            return not host.is_up or (len(world.consuls) > 1 and host.site != world.hosts[request.node].site and is_idle)

        return all(is_down(world.hosts[name]) for name in request.assume_down)

    def move(self, host: Host, *, cancel_after_s: float | None = None) -> None:
        """Run `switchover --site` on this host, to move to the standby site. A plan that may lose data is not confirmed."""
        life = host.life
        if life is None or not life.runs or life.group.decision is None or life.knowledge.standby_site is None:
            return
        best = best_in_site(life.group.decision.context, life.knowledge.standby_site.name)
        order = None if best is None else _plan(life, OrderRequest(OrderKind.RECOVER, best)).order
        if order is not None and order.loss is None:
            self.type(host, order.request, cancel_after_s=cancel_after_s)

    def attend(self, for_s: float, *, kinds: Collection[OrderKind] = tuple(OrderKind), cancel_share: float = 0.0) -> None:
        """Check `status` on a random host every few seconds, and run the command that it advises."""
        world = self._world
        end_s = self._world.now_s + for_s

        def look() -> None:
            if world.now_s >= end_s:
                return
            world.after(world.rng.uniform(*LOOKS_EVERY_S), look)
            host = world.rng.choice(world.voters)
            request = self.advised(host)
            if OrderKind.RECOVER in kinds:
                self._repair_damaged_files()
            if request is not None and request.kind in kinds and self._is_true(request):
                cancel_after_s = world.rng.uniform(0.0, CANCELS_WITHIN_S) if world.rng.random() < cancel_share else None
                self.type(host, request, think_s=world.rng.uniform(*THINKS_S), cancel_after_s=cancel_after_s, is_truthful=True)

        look()

    def _repair_damaged_files(self) -> None:
        """Repair one damaged append-only file if no command can help, as `status` advises.

        That is the case if every member's file is damaged, or if any is damaged before the bootstrap.
        """
        world = self._world
        damaged = [host.database for host in world.members if isinstance(host.database, Server) and host.database.is_unloadable]
        if damaged and (len(damaged) == len(world.members) or not world.highest_epoch):
            damaged[0].is_unloadable = False
            world.needs_person = True

    @staticmethod
    def advised(host: Host) -> OrderRequest | None:
        """Return the command that `status` advises on this host, or None if there is none or it would be refused."""
        life = host.life
        if life is None or not life.runs or life.group.decision is None:
            return None
        found = advice(life.group.decision.context, life.tools.clock.wall_s())
        return None if found is None or found.plan.refusal else found.plan.request

    def type(
        self,
        host: Host,
        request: OrderRequest,
        *,
        think_s: float = 0.0,
        cancel_after_s: float | None = None,
        then: Callable[[], None] | None = None,
        is_truthful: bool = False,
    ) -> OrderPlan:
        """Run the command on this host, and confirm its plan after `confirm_after_s`. `on_submit` is called when the order is sent."""
        life = host.life
        world = self._world
        assert life is not None
        shown = _plan(life, request)
        world.say(host.name, "OPERATOR", f"{request.command_line(GROUP)}: {shown.refusal.sentence if shown.refusal else 'planned'}")

        async def confirm() -> None:
            current = _plan(life, request)
            if current.order is None or current.token != shown.token:
                world.say(host.name, "OPERATOR", f"the plan is stale {current.refusal.sentence if current.refusal else ''}")
                return
            if len(world.consuls) > 1 and is_truthful and not self._is_true(request):
                return
            self._active_s[world.hosts[request.node].site] = world.now_s
            order = replace(current.order, identity=life.tools.clock.nonce(), who="ada")
            world.invariants.losses.confirmed(order)
            if then is not None:
                world.after(0.0, then)
            if cancel_after_s is not None:
                life.after(cancel_after_s, lambda: _spawn(life, lambda: cancel(order.identity)))
            await orders.submit(life.tools.coordinator_for(request), GROUP, order)

        async def cancel(identity: str) -> None:
            await orders.withdraw(life.tools.coordinator_for(request), GROUP, identity, "ada")

        if shown.order is not None:
            life.after(think_s, lambda: _spawn(life, confirm))
        return shown


def _plan(life: AgentProcess, request: OrderRequest) -> OrderPlan:
    assert life.group.decision is not None
    return plan(life.group.decision.context, request, life.tools.clock.wall_s())


def _spawn(life: AgentProcess, work: Callable[[], Awaitable[None]]) -> None:
    async def attempt() -> None:
        with contextlib.suppress(CoordinationError):  # the command fails, and the operator checks `status` again
            await work()

    life.loop.create_task(attempt(), name="operator")
