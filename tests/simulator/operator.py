"""A simulated operator, who types the command that `status` prints. It uses the real plan and the real submission.

The operator hesitates at the prompt, and sometimes cancels. A host is assumed down only if it is powered off, or if it is in the other of
two sites and that site has had neither a primary nor a recovery for ASSUME_DOWN_AFTER_S.
"""

import contextlib
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace

from agent.coordination import orders
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S, OrderKind, OrderRequest
from agent.decision.operator.order_advice import advice, best_in_site
from agent.decision.operator.order_plan import OrderPlan, plan
from agent.toolkit.errors import CoordinationError
from tests.simulator.agent_process import AgentProcess
from tests.simulator.cluster import Cluster
from tests.simulator.host import Host
from tests.simulator.invariants import Invariants
from tests.simulator.plan import GROUP
from tests.simulator.redis import RedisServer

STATUS_INTERVAL_S = (1.0, 4.0)
CONFIRM_DELAY_S = (0.1, 3.0)
MAX_CANCEL_DELAY_S = 2.0


class Operator:
    """The operators on call. Several may be active at once."""

    def __init__(self, cluster: Cluster, invariants: Invariants) -> None:
        self._cluster = cluster
        self._invariants = invariants
        self._last_active_s: dict[str, float] = {}
        """When each site last had a primary, a paused leader or an open recovery."""

    def watch_sites(self) -> None:
        """Record which sites have a primary, a paused leader or an open recovery."""
        if len(self._cluster.consuls) <= 1:
            return
        for host in self._cluster.members:
            runtime_state = None if host.agent is None else host.agent.runtime_state
            is_order_target = runtime_state is not None and any(
                open_order.order.request.node == host.name for open_order in runtime_state.orders
            )
            is_paused = runtime_state is not None and runtime_state.held_lease is not None and runtime_state.held_lease.record.paused
            if host.database.is_writable or is_order_target or is_paused:
                self._last_active_s[host.site] = self._cluster.now_s

    def _are_assumptions_true(self, request: OrderRequest) -> bool:
        cluster = self._cluster

        def is_down(host: Host) -> bool:
            is_idle = cluster.now_s - self._last_active_s.get(host.site, 0.0) >= ASSUME_DOWN_AFTER_S
            return not host.is_up or (len(cluster.consuls) > 1 and host.site != cluster.hosts[request.node].site and is_idle)

        return all(is_down(cluster.hosts[name]) for name in request.assume_down)

    def switch_site(self, host: Host, *, cancel_after_s: float | None = None) -> None:
        """Run `switchover --site` on this host, to move the group to the standby site.

        The simulated operator does not confirm a move that may lose data.
        """
        agent = host.agent
        if agent is None or not agent.is_running or agent.group.decision is None or agent.runtime_state.standby_site is None:
            return
        best = best_in_site(agent.group.decision.context, agent.runtime_state.standby_site.name)
        order = None if best is None else _make_plan(agent, OrderRequest(OrderKind.RECOVER, best)).order
        if order is not None and order.loss is None:
            self.run_order(host, order.request, cancel_after_s=cancel_after_s)

    def follow_advice(self, duration_s: float, *, kinds: Collection[OrderKind] = tuple(OrderKind), cancel_share: float = 0.0) -> None:
        """Check `status` on a random host every few seconds, and run the command that it advises."""
        cluster = self._cluster
        end_s = self._cluster.now_s + duration_s

        def check_status() -> None:
            if cluster.now_s >= end_s:
                return
            cluster.after(cluster.rng.uniform(*STATUS_INTERVAL_S), check_status)
            host = cluster.rng.choice(cluster.voters)
            request = self.advised_request(host)
            if OrderKind.RECOVER in kinds:
                self._repair_damaged_file()
            if request is not None and request.kind in kinds and self._are_assumptions_true(request):
                cancel_after_s = cluster.rng.uniform(0.0, MAX_CANCEL_DELAY_S) if cluster.rng.random() < cancel_share else None
                self.run_order(
                    host,
                    request,
                    confirm_after_s=cluster.rng.uniform(*CONFIRM_DELAY_S),
                    cancel_after_s=cancel_after_s,
                    checks_assumptions=True,
                )

        check_status()

    def _repair_damaged_file(self) -> None:
        """Repair one damaged append-only file manually, as `status` advises when no quorate command can help.

        That is the case if every member's file is damaged, or if any is damaged before the bootstrap.
        """
        cluster = self._cluster
        servers = [host.database for host in cluster.members if isinstance(host.database, RedisServer)]
        damaged = [server for server in servers if server.is_unloadable]
        if damaged and (len(damaged) == len(servers) or not cluster.highest_epoch):
            damaged[0].is_unloadable = False
            cluster.needs_operator = True

    @staticmethod
    def advised_request(host: Host) -> OrderRequest | None:
        """Return the command that `status` advises on this host, or None if there is none or it would be refused."""
        agent = host.agent
        if agent is None or not agent.is_running or agent.group.decision is None:
            return None
        recommendation = advice(agent.group.decision.context, agent.tools.clock.wall_s())
        return None if recommendation is None or recommendation.plan.refusal else recommendation.plan.request

    def run_order(
        self,
        host: Host,
        request: OrderRequest,
        *,
        confirm_after_s: float = 0.0,
        cancel_after_s: float | None = None,
        on_submit: Callable[[], None] | None = None,
        checks_assumptions: bool = False,
    ) -> OrderPlan:
        """Run the command on this host, and confirm its plan after `confirm_after_s`. `on_submit` is called when the order is sent."""
        agent = host.agent
        cluster = self._cluster
        assert agent is not None
        shown_plan = _make_plan(agent, request)
        cluster.log_event(
            host.name, "OPERATOR", f"{request.command_line(GROUP)}: {shown_plan.refusal.sentence if shown_plan.refusal else 'planned'}"
        )

        async def confirm() -> None:
            current_plan = _make_plan(agent, request)
            if current_plan.order is None or current_plan.token != shown_plan.token:
                cluster.log_event(
                    host.name, "OPERATOR", f"the plan is stale {current_plan.refusal.sentence if current_plan.refusal else ''}"
                )
                return
            if len(cluster.consuls) > 1 and checks_assumptions and not self._are_assumptions_true(request):
                return
            self._last_active_s[cluster.hosts[request.node].site] = cluster.now_s
            order = replace(current_plan.order, identity=agent.tools.clock.nonce(), who="ada")
            self._invariants.on_order_confirmed(order)
            if on_submit is not None:
                cluster.after(0.0, on_submit)
            if cancel_after_s is not None:
                agent.after(cancel_after_s, lambda: _spawn(agent, lambda: cancel(order.identity)))
            await orders.submit(agent.tools.coordinator_for(request), GROUP, order)

        async def cancel(identity: str) -> None:
            await orders.withdraw(agent.tools.coordinator_for(request), GROUP, identity, "ada")

        if shown_plan.order is not None:
            agent.after(confirm_after_s, lambda: _spawn(agent, confirm))
        return shown_plan


def _make_plan(agent: AgentProcess, request: OrderRequest) -> OrderPlan:
    assert agent.group.decision is not None
    return plan(agent.group.decision.context, request, agent.tools.clock.wall_s())


def _spawn(agent: AgentProcess, work: Callable[[], Awaitable[None]]) -> None:
    async def attempt() -> None:
        with contextlib.suppress(CoordinationError):  # the command fails, and the operator checks `status` again
            await work()

    agent.loop.create_task(attempt(), name="operator")
