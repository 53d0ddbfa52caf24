"""A simulated host: its clocks, server, watchdog, kernel fences, disk and current agent process."""

from __future__ import annotations

from typing import TYPE_CHECKING

from agent.decision.group import GroupSpec
from agent.simulation.clocks import HostClocks
from agent.simulation.disk import StateDisk
from agent.simulation.kernel import Address, SimulatedPort
from agent.simulation.life import AgentProcess
from agent.simulation.plan import NAMES
from agent.simulation.postgres import DiskSnapshot
from agent.simulation.watchdog import HostWatchdog
from agent.toolkit.instant import Instant

if TYPE_CHECKING:
    from agent.simulation.world import World

RESTART_S = 0.1
DEATH_NOTICE_S = 0.001
SHUTDOWN_POLL_S = 0.05
KEPT_SNAPSHOTS = 6


class Host:
    """One host. `spec` is the group as this host's configuration defines it."""

    def __init__(self, world: World, name: str, clocks: HostClocks, spec: GroupSpec) -> None:
        self.world = world
        self.name = name
        self.clocks = clocks
        self.spec = spec
        self.site = world.plan.site_of.get(name, "")
        self.is_up = True
        self.is_lost = False
        """Whether the host is unable to power on."""
        self.is_frozen = False
        """Whether the whole host is frozen. Nothing runs, not even its kernel's timers, but its clocks advance."""
        self.boot = 0
        self.lives = 0
        self.disk = StateDisk()
        self.port = SimulatedPort(self)
        self.address = Address(self)
        self.watchdog = HostWatchdog(self)
        self.database = world.parts.database(self)
        self.snapshots: list[DiskSnapshot] = []
        self.life: AgentProcess | None = None
        self.agent_stays_dead = name not in (*NAMES, *world.plan.spec.nodes)
        self.is_stubborn = False
        """Whether the service ignores its agent's requests to stop."""
        self.is_promotion_stuck = False
        """Whether a promotion hangs without finishing or timing out."""
        self.is_out_of_reach = False
        """Whether clients and observers cannot reach the healthy service, for example because of a firewall or a wrong route."""
        self.address_over_s: float | None = None
        """Since when the VIP has been assigned here without a lease."""

    @property
    def is_member(self) -> bool:
        return self.name in self.world.plan.spec.members

    def now(self) -> Instant:
        return self.clocks.instant(self.world.now_s)

    def monotonic_s(self) -> float:
        return self.clocks.monotonic_s(self.world.now_s)

    # ------------------------------------------------------------------ the service

    @property
    def serves_clients(self) -> bool:
        """Whether a client that reaches this host could write and get an acknowledgement."""
        return self.database.serves and self.is_running and self.lets_clients_in

    @property
    def is_running(self) -> bool:
        return self.is_up and not self.is_frozen

    @property
    def lets_clients_in(self) -> bool:
        return not self.world.plan.has_kernel_layer or self.port.lets_clients_in

    def kill_service(self, cause: str) -> None:
        """Kill all processes of the service. The agent notices immediately."""
        if self.database.is_running:
            self.world.say(self.name, "service.down", cause)
            self.database.kill()
            self._tell_agent()

    def fence_service(self, by: str) -> None:
        """Kill the service on behalf of the agent or the watchdog."""
        self.world.invariants.fenced(self, f"fenced by {by}")
        self.kill_service(f"fenced by {by}")

    def _tell_agent(self) -> None:
        life = self.life
        if life is not None:
            self.world.after(DEATH_NOTICE_S, lambda: life.deliver(life.service_died))

    def begin_promotion(self, timeline: int, asker: AgentProcess) -> None:
        """Start a promotion, which finishes by itself even if the agent that requested it dies."""
        world = self.world
        database = self.database
        world.count += 1
        number = database.promoting = world.count
        low, high = (0.5, 4.0) if world.plan.slow_promotions else (0.05, 0.2)

        def end() -> None:
            if not self.is_up or database.promoting != number:
                return
            if self.is_frozen or database.is_frozen or self.is_promotion_stuck:
                world.after(0.2, end)
                return
            world.say(self.name, "service.promoted", database.end_promotion(timeline, is_seen=asker.runs))
            world.invariants.promoted(self, asker)
            self.watchdog.service_is_writable()

        world.after(world.rng.uniform(low, high), end)

    def start_service(self) -> None:
        """Start the service from outside the agent."""
        self.database.start()
        if self.database.is_writable:
            self.watchdog.service_is_writable()

    def take_address(self, who: str) -> None:
        if self.address.stands:
            self.world.say(self.name, "vip.off", who)
        self.address.take()

    # ------------------------------------------------------------------ the agent

    def start_agent(self) -> None:
        if self.life is None and self.is_up and not self.agent_stays_dead:
            self.lives += 1
            self.life = AgentProcess(self, self.lives)
            self.world.say(self.name, "agent.started", f"life {self.lives}")
            self.life.start()

    def kill_agent(self, restart_s: float | None = RESTART_S) -> None:
        """Kill the agent (SIGKILL). Its supervisor restarts it after `restart_s`, unless that is None."""
        life = self.life
        self.life = None
        if life is not None:
            life.end()
            self.world.say(self.name, "agent.killed", "")
        if restart_s is not None:
            self.world.after(restart_s, self.start_agent)

    # ------------------------------------------------------------------ the machine

    def forget(self, restart_s: float = RESTART_S) -> None:
        """Kill the agent, and delete its state directory before it restarts."""
        self.kill_agent(restart_s)
        self.disk.lose()

    def shut_down(self, reboot_after_s: float | None = None) -> None:
        """Shut down in order. The host powers off when its agent has left the group, or has died."""
        life = self.life
        boot = self.boot
        if life is not None and life.knowledge.shutdown_since is None:
            self.world.say(self.name, "host.shutdown", "")
            life.deliver(life.group.begin_shutdown)

        def wait() -> None:
            if self.boot != boot:
                return
            if life is not None and life is self.life and not life.group.has_shut_down:
                self.world.after(SHUTDOWN_POLL_S, wait)
                return
            self.power_off()
            if reboot_after_s is not None:
                self.world.after(reboot_after_s, self.power_on)

        wait()

    def power_off(self) -> None:
        if not self.is_up:
            return
        self.world.say(self.name, "host.down", "")
        self.database.lose_power()
        self.kill_agent(restart_s=None)
        self.is_up = False
        self.is_frozen = False
        self.disk.power_cut()
        self.world.changed()

    def take_snapshot(self) -> None:
        database = self.database
        if database.initialised:
            self.snapshots.append(DiskSnapshot(tuple(database.log), database.timeline, database.history, self.disk.state))
            del self.snapshots[:-KEPT_SNAPSHOTS]

    def restore(self, snapshot: DiskSnapshot, *, with_state: bool) -> None:
        """Power off and put the data directory back as it was, with or without the state directory."""
        self.power_off()
        self.world.say(self.name, "disk.restored", f"to {len(snapshot.log)} writes{', with its state directory' * with_state}")
        self.world.has_restored_disk = True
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
        self.boot += 1
        self.is_up = True
        self.clocks.restart(self.world.now_s)
        self.port.reboot()
        self.address.take()
        self.watchdog.reboot()
        self.world.say(self.name, "host.up", f"boot {self.boot}")
        self.world.after(self.world.rng.uniform(0.2, 1.0), self.start_agent)
        self.world.changed()

    def freeze(self) -> None:
        self.is_frozen = True
        self.world.changed()

    def thaw(self) -> None:
        """Resume a frozen host. The order in which its overdue work completes is random, which is what makes a freeze dangerous."""
        self.is_frozen = False
        self.watchdog.turn()
        if self.life is not None:
            self.life.catch_up()
        self.world.changed()
