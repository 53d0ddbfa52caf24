"""A simulated operator, who types the command that `status` prints. It uses the real plan and the real submission.

It takes a while at the prompt, and sometimes cancels. It is truthful: it assumes a host down only if that host is powered off.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from typing import TYPE_CHECKING

from agent.coordination import orders
from agent.decision.order import OrderKind, OrderRequest
from agent.decision.order_advice import advice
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
    """The people on call. Several may attend at once."""

    def __init__(self, world: World) -> None:
        self._world = world

    def attend(self, for_s: float, *, kinds: Collection[OrderKind] = tuple(OrderKind), cancel_share: float = 0.0) -> None:
        """Look at the status on any host now and then, and follow its advice."""
        world, end_s = self._world, self._world.now_s + for_s

        def look() -> None:
            if world.now_s >= end_s:
                return
            world.after(world.rng.uniform(*LOOKS_EVERY_S), look)
            host = world.rng.choice(world.voters)
            request = self.advised(host)
            if OrderKind.RECOVER in kinds:
                self._repair_if_none_starts()
            if request is not None and request.kind in kinds and not any(world.hosts[name].is_up for name in request.assume_down):
                cancel_after_s = world.rng.uniform(0.0, CANCELS_WITHIN_S) if world.rng.random() < cancel_share else None
                self.type(host, request, think_s=world.rng.uniform(*THINKS_S), cancel_after_s=cancel_after_s)

        look()

    def _repair_if_none_starts(self) -> None:
        """`status` says to fix the server's error: no command helps if every member's file is damaged."""
        servers = [host.database for host in self._world.members if isinstance(host.database, Server)]
        if servers and all(server.is_unloadable for server in servers):
            servers[0].is_unloadable, self._world.needs_person = False, True

    @staticmethod
    def advised(host: Host) -> OrderRequest | None:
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
    ) -> OrderPlan:
        """Run the command on this host, and confirm its plan after `think_s`. `then` happens as the order is sent."""
        life, world = host.life, self._world
        assert life is not None
        shown = _plan(life, request)
        world.say(host.name, "OPERATOR", f"{request.command_line(GROUP)}: {shown.refusal or 'planned'}")

        async def confirm() -> None:
            current = _plan(life, request)
            if current.order is None or current.token != shown.token:
                world.say(host.name, "OPERATOR", f"the plan is stale {current.refusal}")
                return
            order = replace(current.order, identity=life.tools.clock.nonce(), who="ada")
            world.invariants.losses.confirmed(order)
            if then is not None:
                world.after(0.0, then)
            if cancel_after_s is not None:
                life.after(cancel_after_s, lambda: _spawn(life, lambda: cancel(order.identity)))
            await orders.submit(life.tools.coordinator, GROUP, order)

        async def cancel(identity: str) -> None:
            await orders.withdraw(life.tools.coordinator, GROUP, identity, "ada")

        if shown.order is not None:
            life.after(think_s, lambda: _spawn(life, confirm))
        return shown


def _plan(life: AgentProcess, request: OrderRequest) -> OrderPlan:
    assert life.group.decision is not None
    return plan(life.group.decision.context, request, life.tools.clock.wall_s())


def _spawn(life: AgentProcess, work: Callable[[], Awaitable[None]]) -> None:
    async def attempt() -> None:
        with contextlib.suppress(CoordinationError):  # the command fails, and the operator looks again
            await work()

    life.loop.create_task(attempt(), name="operator")
