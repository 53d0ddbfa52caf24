"""A simulated host: its server, watchdog, kernel fences, disk and current agent process."""

from typing import Protocol

from agent.decision.view import Inventory
from tests.simulator.agent_process import AgentProcess
from tests.simulator.clocks import HostClocks
from tests.simulator.disk import StateDisk
from tests.simulator.kernel import HostVip, SimulatedPort
from tests.simulator.machine import Machine
from tests.simulator.plan import HOST_NAMES
from tests.simulator.postgres import Database, DiskSnapshot
from tests.simulator.scheduler import Scheduler
from tests.simulator.watchdog import HostWatchdog

RESTART_S = 0.1
EXIT_NOTICE_DELAY_S = 0.001
SHUTDOWN_POLL_S = 0.05
MAX_SNAPSHOTS = 6


class Surroundings(Protocol):
    """What a host needs from the world that contains it."""

    def new_database(self, host: Host) -> Database: ...

    def new_agent(self, host: Host) -> AgentProcess: ...

    def on_promotion(self, host: Host, requester: AgentProcess, promotion_id: int) -> None: ...

    def on_fence(self, host: Host, cause: str) -> None: ...

    def on_suspension(self, host: Host) -> None: ...

    def on_restore(self, host: Host) -> None: ...

    def on_topology_change(self) -> None: ...


class Host(Machine):
    """A machine with everything that runs on it."""

    def __init__(self, scheduler: Scheduler, surroundings: Surroundings, name: str, clocks: HostClocks) -> None:
        super().__init__(scheduler, name, clocks, scheduler.plan.spec)
        self._surroundings = surroundings
        self.agent_starts = 0
        self.was_watchdog_frozen_at_agent_start = False
        self.disk = StateDisk()
        self.port = SimulatedPort(self)
        self.vip = HostVip(self)
        self.database = surroundings.new_database(self)
        self.watchdog = HostWatchdog(self, self.database, self._fence_by_watchdog, self._change_suspension, lambda: self.agent)
        self.snapshots: list[DiskSnapshot] = []
        self.agent: AgentProcess | None = None
        self._exited_agents: list[AgentProcess] = []
        """These are kept, because discarding their tasks would run the tasks' cleanup code."""
        self.agent_stays_dead = name not in (*HOST_NAMES, *scheduler.plan.spec.nodes)
        self.was_restored = False
        self.refuses_to_stop = False
        """Whether the service ignores its agent's requests to stop."""
        self.checkpoint_s = 0.7
        self.shutdown_s = 0.4
        """With slow shutdowns, how long the checkpoint before a planned stop takes, and how long the sessions then take to end."""
        self.is_promotion_stuck = False
        """Whether a promotion hangs without finishing or timing out."""
        self.is_out_of_reach = False
        """Whether clients and observers cannot reach the healthy service, for example because of a firewall or a wrong route."""
        self.failed_preconditions: set[str] = set()
        self.inventory: Inventory | None = None
        self.vip_overdue_since_s: float | None = None
        """Since when the VIP has been assigned here without a lease."""

    # ------------------------------------------------------------------ the service

    @property
    def serves_clients(self) -> bool:
        """Whether a client that reaches this host could write and get an acknowledgement."""
        return self.database.is_serving and self.is_running and self.is_port_open

    @property
    def is_port_open(self) -> bool:
        return not self.scheduler.plan.has_kernel_layer or self.port.admits_clients

    def kill_service(self, cause: str) -> None:
        """Kill all processes of the service. The agent notices immediately."""
        if self.database.is_running:
            self.scheduler.log_event(self.name, "service.down", cause)
            self.database.kill()
            self.notify_agent_of_exit()

    def begin_stop(self, limit_s: float) -> None:
        """Begin a shutdown of the service. It ends by itself after `limit_s`, in case the agent that requested it dies."""
        database = self.database
        generation = database.generation
        database.is_stopping = True
        self.notify_agent_of_exit()
        self.scheduler.after(limit_s, lambda: self.kill_service("stopped") if database.generation == generation else None)

    def fence_service(self, actor: str) -> None:
        """Kill the service on behalf of the agent or the watchdog."""
        self._surroundings.on_fence(self, f"fenced by {actor}")
        self.kill_service(f"fenced by {actor}")

    def _fence_by_watchdog(self, cause: str) -> None:
        if self.database.is_killed_by_fence:
            self.fence_service(f"the watchdog: {cause}")
        self.remove_vip("the watchdog")

    def _change_suspension(self, is_suspended: bool) -> None:
        """Suspend or continue the service on behalf of the watchdog."""
        database = self.database
        self.scheduler.log_event(self.name, "service.suspended" if is_suspended else "service.continued", "by the watchdog")
        database.is_suspended = database.has_closed_sockets = is_suspended
        if is_suspended:
            self.remove_vip("the watchdog")
        else:
            database.is_frozen = False
        self._surroundings.on_suspension(self)

    def notify_agent_of_exit(self) -> None:
        """Report that a process of the service has exited, which makes the agent poll it."""
        agent = self.agent
        if agent is not None:
            self.scheduler.after(EXIT_NOTICE_DELAY_S, lambda: agent.deliver(agent.on_service_exit))

    def begin_promotion(self, timeline: int, requester: AgentProcess) -> None:
        """Start a promotion, which finishes by itself even if the agent that requested it dies."""
        scheduler = self.scheduler
        database = self.database
        scheduler.sequence += 1
        promotion_id = database.promoting = scheduler.sequence
        low, high = (0.5, 4.0) if scheduler.plan.slow_promotions else (0.05, 0.2)

        def finish() -> None:
            if not self.is_up or database.promoting != promotion_id:
                return
            if self.is_frozen or database.is_stopped or self.is_promotion_stuck or database.stalled_since_s is not None:
                scheduler.after(0.2, finish)
                return
            scheduler.log_event(self.name, "service.promoted", database.end_promotion(timeline, is_requester_running=requester.is_running))
            self._surroundings.on_promotion(self, requester, promotion_id)
            self.watchdog.on_service_writable()

        scheduler.after(scheduler.rng.uniform(low, high), finish)

    def start_service(self) -> None:
        """Start the service from outside the agent."""
        self.database.start()
        if self.database.is_writable:
            self.watchdog.on_service_writable()

    def remove_vip(self, actor: str) -> None:
        if self.vip.is_assigned:
            self.scheduler.log_event(self.name, "vip.off", actor)
        self.vip.remove()

    # ------------------------------------------------------------------ the agent

    def start_agent(self) -> None:
        if self.agent is None and self.is_up and not self.agent_stays_dead:
            self.agent_starts += 1
            self.was_watchdog_frozen_at_agent_start = self.watchdog.is_frozen
            self.agent = self._surroundings.new_agent(self)
            self.scheduler.log_event(self.name, "agent.started", f"start {self.agent_starts}")
            self.agent.start()

    def kill_agent(self, restart_s: float | None = RESTART_S) -> None:
        """Kill the agent (SIGKILL). Its supervisor restarts it after `restart_s`, unless that is None."""
        agent = self.agent
        self.agent = None
        if agent is not None:
            agent.has_exited = True
            self._exited_agents.append(agent)
            self.scheduler.log_event(self.name, "agent.killed", "")
        if restart_s is not None:
            self.scheduler.after(restart_s, self.start_agent)

    # ------------------------------------------------------------------ the machine

    def lose_state_directory(self, restart_s: float = RESTART_S) -> None:
        """Kill the agent, and delete its state directory before it restarts."""
        self.kill_agent(restart_s)
        self.disk.erase()

    def shut_down(self, reboot_after_s: float | None = None) -> None:
        """Shut down in order. The host powers off when its agent has left the group, or has died."""
        agent = self.agent
        boot = self.boot_number
        if agent is not None and agent.runtime_state.shutdown_since is None:
            self.scheduler.log_event(self.name, "host.shutdown", "")
            agent.deliver(agent.group.begin_shutdown)

        def power_off_when_ready() -> None:
            if self.boot_number != boot:
                return
            if agent is not None and agent is self.agent and not agent.group.has_shut_down:
                self.scheduler.after(SHUTDOWN_POLL_S, power_off_when_ready)
                return
            self.power_off()
            if reboot_after_s is not None:
                self.scheduler.after(reboot_after_s, self.power_on)

        power_off_when_ready()

    def power_off(self) -> None:
        if not self.is_up:
            return
        self.scheduler.log_event(self.name, "host.down", "")
        self.database.lose_power()
        self.kill_agent(restart_s=None)
        self.is_up = False
        self.is_frozen = False
        self.disk.power_cut()
        self._surroundings.on_topology_change()

    def take_snapshot(self) -> None:
        database = self.database
        if database.initialised:
            self.snapshots.append(DiskSnapshot(tuple(database.log), database.timeline, database.history, self.disk.state))
            del self.snapshots[:-MAX_SNAPSHOTS]

    def restore(self, snapshot: DiskSnapshot, *, with_state: bool) -> None:
        """Power off and put the data directory back as it was, with or without the state directory."""
        self.power_off()
        self.scheduler.log_event(self.name, "disk.restored", f"to {len(snapshot.log)} writes{', with its state directory' * with_state}")
        self.was_restored = True
        self._surroundings.on_restore(self)
        database = self.database
        database.log = list(snapshot.log)
        database.timeline = snapshot.timeline
        database.history = snapshot.history
        database.checkpoint = database.lsn
        database.sealed = True
        database.initialised = True
        if with_state:
            self.disk.state = snapshot.state

    def power_on(self) -> None:
        """Boot the host. Its clocks and kernel state are reset, and its disk is unchanged."""
        if self.is_up or self.is_lost:
            return
        self.boot_number += 1
        self.is_up = True
        self.clocks.restart(self.scheduler.now_s)
        self.port.reboot()
        self.vip.remove()
        self.watchdog.reboot()
        self.scheduler.log_event(self.name, "host.up", f"boot {self.boot_number}")
        self.scheduler.after(self.scheduler.rng.uniform(0.2, 1.0), self.start_agent)
        self._surroundings.on_topology_change()

    def freeze(self) -> None:
        self.is_frozen = True
        self._surroundings.on_topology_change()

    def thaw(self) -> None:
        """Resume a frozen host. The order in which its overdue work completes is random, which is what makes a freeze dangerous."""
        self.is_frozen = False
        self.watchdog.enforce()
        if self.agent is not None:
            self.agent.catch_up()
        self._surroundings.on_topology_change()
