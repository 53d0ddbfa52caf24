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
        """It cannot be powered on."""
        self.is_frozen = False
        """The whole host stands still: nothing of it runs, its kernel's timers included; its clocks go on."""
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
        """Its service does not stop when its agent asks it to."""
        self.is_promotion_stuck = False
        """A promotion neither ends nor times out."""
        self.is_out_of_reach = False
        """Its service is well, and no client and no observer reaches it: a firewall, a full table, a wrong route."""
        self.address_over_s: float | None = None
        """Since when the address stands here without a lease."""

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
        """Whether a client that reaches this host could have a write done and be told so."""
        return self.database.serves and self.is_running and self.lets_clients_in

    @property
    def is_running(self) -> bool:
        return self.is_up and not self.is_frozen

    @property
    def lets_clients_in(self) -> bool:
        return not self.world.plan.has_kernel_layer or self.port.lets_clients_in

    def kill_service(self, cause: str) -> None:
        """No process of it is left; the agent hears of it at once."""
        if self.database.is_running:
            self.world.say(self.name, "service.down", cause)
            self.database.kill()
            self._tell_agent()

    def fence_service(self, by: str) -> None:
        """The agent or the watchdog kills the service."""
        self.world.invariants.fenced(self, f"fenced by {by}")
        self.kill_service(f"fenced by {by}")

    def _tell_agent(self) -> None:
        life = self.life
        if life is not None:
            self.world.after(DEATH_NOTICE_S, lambda: life.deliver(life.service_died))

    def begin_promotion(self, timeline: int, asker: AgentProcess) -> None:
        """It was asked for: it ends by itself, whatever becomes of who asked."""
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
        """By somebody else's hand."""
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
        """SIGKILL; its supervisor starts it again."""
        life = self.life
        self.life = None
        if life is not None:
            life.end()
            self.world.say(self.name, "agent.killed", "")
        if restart_s is not None:
            self.world.after(restart_s, self.start_agent)

    # ------------------------------------------------------------------ the machine

    def forget(self, restart_s: float = RESTART_S) -> None:
        """The agent dies, and its next life finds no state folder."""
        self.kill_agent(restart_s)
        self.disk.lose()

    def shut_down(self, reboot_after_s: float | None = None) -> None:
        """An orderly shutdown: the host loses power when its agent has left the group, or has died."""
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
        """Another boot: clocks and kernel begin anew; the disk is as it was."""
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
        """Everything goes on where it stood. Who comes first is drawn: that is what makes it dangerous."""
        self.is_frozen = False
        self.watchdog.turn()
        if self.life is not None:
            self.life.catch_up()
        self.world.changed()
