"""Connects the agent's real control loop and executors to simulated I/O, as daemon/groups.py does to real I/O."""

import asyncio
from collections.abc import Callable

from agent.coordination.two_sites import ActiveSiteCoordinator
from agent.decision.command import CommandResult, RenewLease
from agent.decision.decide import Decision
from agent.decision.group import FenceLayer
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.decision.view import View
from agent.group.context import ExecutorContext
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import Writer
from agent.group.failsafe_voter import FailsafeVoter, restore_saved_state
from agent.group.fences.kernel_lease import KernelLease
from agent.group.loop import GroupLoop, LoopCallbacks
from agent.group.runtime_state import GroupRuntimeState
from agent.routing.vips import Vips
from agent.toolkit.errors import PeerError
from agent.toolkit.instant import Instant
from tests.simulator.agent_process import AgentProcess
from tests.simulator.clocks import SimulatedClock
from tests.simulator.consul import SimulatedCoordinator
from tests.simulator.disk import SimulatedJournal, SimulatedStateStorage
from tests.simulator.host import Host
from tests.simulator.kernel import InlineRunner
from tests.simulator.replication import Replication
from tests.simulator.service import SimulatedService
from tests.simulator.vip_driver import SimulatedVipDriver
from tests.simulator.watchdog import WatchdogConnection


class NullProcessWatch:
    """A process watch that does nothing, because the world reports process exits."""

    def watch(self, pid: int, callback: Callable[[], None], start_time_ticks: int | None = None) -> Callable[[], None]:  # noqa: ARG002
        return lambda: None

    def close(self) -> None:
        """Do nothing, because no process is watched."""


class SimulatedAgent(AgentProcess):
    """The real control loop and executors of one agent process."""

    host: Host

    def __init__(self, replication: Replication, host: Host, adapter: type[SimulatedService]) -> None:
        super().__init__(host, host.agent_starts)
        cluster = self._cluster = replication.cluster
        clock = SimulatedClock(host.clocks, lambda: cluster.now_s, cluster.next_number, cluster.rng.random)
        storage = SimulatedStateStorage(cluster, host.disk, Writer(f"{host.name}.{host.boot_number}", host.name, self.incarnation))
        persistent_state = PersistentGroupState(storage, host.spec.name)
        highest = persistent_state.state.highest
        self.runtime_state = GroupRuntimeState(host.name, self.incarnation, host.spec, highest)
        self.runtime_state.published_branches = cluster.plan.published_branches
        self.runtime_state.own_timelines = persistent_state.own_timelines
        self.runtime_state.took_writes = persistent_state.state.took_writes
        restore_saved_state(self.runtime_state, persistent_state.state, clock.now())
        self.watchdog = WatchdogConnection(host.watchdog)
        has_service = host.is_member
        kernel = None
        if has_service and cluster.plan.has_kernel_layer:
            kernel = KernelLease(host.spec.name, host.port, clock, required=False, worker=InlineRunner())
        by_site = {site: SimulatedCoordinator(self, consul) for site, consul in cluster.consuls.items()}
        active_site = self.runtime_state.group.active_site
        self.tools = ExecutorContext(
            clock=clock,
            coordinator=next(iter(by_site.values())) if active_site is None else ActiveSiteCoordinator(by_site, active_site),
            runtime_state=self.runtime_state,
            persistent_state=persistent_state,
            journal=SimulatedJournal(cluster, host.disk),
            service=adapter(replication, host, self) if has_service else None,
            watchdog=self.watchdog if has_service and FenceLayer.WATCHDOG in host.spec.required_fences else None,
            crash_point=self,
            kernel=kernel,
            peers=self,
        )
        self.failsafe_voter = FailsafeVoter(self.runtime_state, persistent_state, clock)
        self.group = GroupLoop(
            self.tools, self, LoopCallbacks(on_decision=(self._on_decision,), on_finished=(self._on_command_finished,)), NullProcessWatch()
        )
        if has_service and cluster.plan.has_vip:
            self.tools.vips = Vips((SimulatedVipDriver(cluster, replication.invariants, host),), clock, self.group.on_vips_changed)

    def on_watchdog_started(self) -> None:
        if self.tools.watchdog is not None and not self.watchdog.alive and self.watchdog.connect():
            self.loop.create_task(self.group.on_watchdog_restart(), name="reconnect to the watchdog")

    # ------------------------------------------------------------------ probes and requests

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Implement `LeaderProbe`: return whether that member's service accepts writes, as seen from this host."""
        return await self._probe(node, timeout_s, writes=True)

    async def probe_role(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        return await self._probe(node, timeout_s, writes=False)

    async def _probe(self, node: str, timeout_s: float, *, writes: bool) -> tuple[bool | None, str]:
        target = self._cluster.hosts[node]
        is_linked = self._cluster.network.are_linked(self.host.name, node)
        is_reachable = is_linked and target.is_running and not target.is_out_of_reach
        probe = target.database.probe if writes else target.database.probe_role
        answer = probe() if is_reachable else None
        if answer is None:
            await asyncio.sleep(timeout_s)
            return False, "no answer"
        return answer

    async def request_promise(self, node: str, request: PromiseRequest, timeout_s: float) -> PromiseReply:
        """Implement `PeerTransport`: return the other agent's reply, or raise `PeerError` after the timeout."""
        future: asyncio.Future[PromiseReply | None] = self.loop.create_future()
        self.loop.call_later(timeout_s, _resolve, future, None)
        local_name = self.host.name
        network = self._cluster.network

        def on_arrival() -> None:
            peer = self._cluster.hosts[node].agent
            if peer is not None:
                peer.deliver(peer.handle_promise_request, request, reply)

        def reply(answer: PromiseReply) -> None:
            network.send(node, local_name, lambda: self.deliver(_resolve, future, answer))

        network.send(local_name, node, on_arrival)
        answer = await future
        if answer is None:
            raise PeerError(f"{node} does not answer")
        return answer

    # ------------------------------------------------------------------ callbacks

    def before_step(self, command: str, step: str) -> None:
        """Report that a command is about to run a step, so that a fault can kill the agent between any two steps."""
        self._cluster.before_step(self.host, command, step)

    def _on_decision(self, view: View, decision: Decision, now: Instant) -> None:  # noqa: ARG002
        self._cluster.on_decision(self.host, decision)

    def _on_command_finished(self, finished: CommandResult) -> None:
        if not isinstance(finished.command, RenewLease) or not finished.ok:
            self._cluster.log_event(
                self.host.name, f"{'done' if finished.ok else 'FAILED'} {finished.command.stored_as}", finished.sentence
            )


def _resolve(future: asyncio.Future[PromiseReply | None], answer: PromiseReply | None) -> None:
    if not future.done():
        future.set_result(answer)
