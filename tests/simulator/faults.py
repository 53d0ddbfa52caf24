"""The faults that a run can inject, and how each is healed. The table at the end lists them.

The name of each function is the fault's kind in saved plans. A fault after which the group needs an operator sets `needs_operator`. The run
must then heal through the commands that `status` prints.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from agent.coordination.intents import StoredIntent
from agent.coordination.values import encode
from agent.decision.lease import Terms, UnreadableRecord, decode_record, intent_key, lease_key
from agent.decision.transaction import Operation, Verb
from agent.decision.view import IntentKind, ServiceState
from tests.simulator.consul import Interception
from tests.simulator.host import Host
from tests.simulator.plan import GROUP, FaultEvent, NetworkConditions
from tests.simulator.redis import RedisServer
from tests.simulator.world import World

Injector = Callable[["World", "Host", FaultEvent], None]

# ------------------------------------------------------------------ the service


def crash_service(_: World, host: Host, __: FaultEvent) -> None:
    host.kill_service("it crashed")


def crash_loop(world: World, host: Host, fault: FaultEvent) -> None:
    """Kill the service repeatedly for the duration of the fault."""
    end_s = world.now_s + fault.length_s

    def crash_repeatedly() -> None:
        host.kill_service("it crashed again")
        if world.now_s < end_s:
            world.after(0.5 + fault.pick, crash_repeatedly)

    crash_repeatedly()


def freeze_service(world: World, host: Host, fault: FaultEvent) -> None:
    """Send SIGSTOP to all processes of the service."""
    database = host.database
    generation = host.database.generation
    if not database.is_running:
        return
    database.is_frozen = True

    def thaw() -> None:
        if database.generation == generation:
            database.is_frozen = False
            world.invariants.check_writers()

    world.after(fault.length_s, thaw)


def continue_service(world: World, host: Host, _: FaultEvent) -> None:
    """Send SIGCONT to all processes of the service, as systemd does after a SIGTERM."""
    host.database.is_frozen = host.database.is_suspended = False
    world.invariants.check_writers()


def hold_up_shutdown(_: World, host: Host, __: FaultEvent) -> None:
    """Send SIGTERM to a Postgres that a client never leaves, or to a Redis primary that waits for a replica. Healing does not end that."""
    database = host.database
    can_wait = host.spec.engine == "postgres" or (host.spec.engine == "redis" and database.state is ServiceState.PRIMARY)
    if can_wait and host.is_member and database.is_running:
        database.is_stopping = True


def foreign_start(world: World, host: Host, _: FaultEvent) -> None:
    """Start the service outside the agent, as systemd, Docker or an operator might.

    A plain service has no seal, so nothing fences it between a boot and the agent's start (docs/safety.md).
    """
    if world.plan.spec.engine == "service" and world.plan.has_kernel_layer and not host.port.is_installed:
        return
    if host.is_member and host.is_up and (host.database.sealed or world.plan.has_kernel_layer):
        host.start_service()
        world.invariants.check_writers()


def out_of_reach(world: World, host: Host, fault: FaultEvent) -> None:
    """Make a healthy service unreachable while its agent keeps running, so that a quorum votes against the leader."""
    host.is_out_of_reach = True
    world.after(fault.length_s + 5, lambda: setattr(host, "is_out_of_reach", False))


def stubborn(world: World, host: Host, fault: FaultEvent) -> None:
    """Make the service unreachable, and make it ignore requests to stop, so that only a forced takeover can replace it."""

    def end_fault() -> None:
        host.refuses_to_stop = False

    host.refuses_to_stop = True
    world.after(fault.length_s + 15, end_fault)
    out_of_reach(world, host, replace(fault, length_s=fault.length_s + 10))


def data_disk_full(world: World, host: Host, fault: FaultEvent) -> None:
    host.database.is_full = True
    world.after(fault.length_s, lambda: setattr(host.database, "is_full", False))


def stall_data_disk(world: World, host: Host, fault: FaultEvent) -> None:
    """Make the disk of a Postgres server hang. The server still responds, but writes nothing, and cannot be started or shut down."""
    database = host.database
    if host.spec.engine == "postgres" and database.stalled_since_s is None:
        database.stalled_since_s = world.now_s
        world.after(fault.length_s, lambda: setattr(database, "stalled_since_s", None))


def occupy_checkpointer(world: World, host: Host, fault: FaultEvent) -> None:
    """Start an unpaced checkpoint, during which the checkpointer cannot make commits wait for a standby."""
    host.database.is_checkpointer_busy = host.spec.engine == "postgres"
    world.after(fault.length_s, lambda: setattr(host.database, "is_checkpointer_busy", False))


def outdate(_: World, host: Host, __: FaultEvent) -> None:
    """Mark a Postgres standby as needing a restart, as if the primary's settings had been raised since it started."""
    host.database.is_outdated = host.database.state is ServiceState.STANDBY and host.spec.engine == "postgres"


def damage_data(world: World, host: Host, fault: FaultEvent) -> None:
    """Power-cycle the host and damage its append-only file. Only Redis has such a file; the other members still have the data."""
    host.power_off()
    if isinstance(host.database, RedisServer) and world.plan.appends:
        host.database.is_unloadable = True
    world.after(0.5 + 3 * fault.pick, host.power_on)


# ------------------------------------------------------------------ the agent


def kill_agent(_: World, host: Host, __: FaultEvent) -> None:
    host.kill_agent()


def kill_agent_for_long(_: World, host: Host, fault: FaultEvent) -> None:
    host.kill_agent(restart_s=fault.length_s)


def kill_agent_at_step(world: World, host: Host, fault: FaultEvent) -> None:
    """Kill the agent at one of the next steps of any of its commands."""
    world.kill_at_step = (host.name, 1 + int(fault.pick * 6))


def freeze_agent(world: World, host: Host, fault: FaultEvent) -> None:
    agent = host.agent
    if agent is None or agent.is_frozen:
        return
    agent.is_frozen = True

    def thaw() -> None:
        agent.is_frozen = False
        agent.catch_up()

    world.after(fault.length_s, thaw)


# ------------------------------------------------------------------ the watchdog


def kill_watchdog(_: World, host: Host, __: FaultEvent) -> None:
    host.watchdog.kill()


def freeze_watchdog(world: World, host: Host, fault: FaultEvent) -> None:
    """Freeze the watchdog, but only if the kernel fence backs it up."""
    if not world.plan.has_kernel_layer or host.watchdog.is_frozen:
        return
    host.watchdog.is_frozen = True
    world.after(fault.length_s, host.watchdog.thaw)


def freeze_agent_and_watchdog(world: World, host: Host, fault: FaultEvent) -> None:
    freeze_watchdog(world, host, fault)
    freeze_agent(world, host, fault)


def deny_suspension(world: World, host: Host, fault: FaultEvent) -> None:
    """Restart the watchdog as one that can only kill, like one without CAP_SYS_PTRACE."""
    host.watchdog.can_suspend = False
    kill_watchdog(world, host, fault)


# ------------------------------------------------------------------ the host


def power_cycle(world: World, host: Host, fault: FaultEvent) -> None:
    """Reboot the host quickly, possibly within takeover_wait."""
    host.power_off()
    world.after(0.5 + 3 * fault.pick, host.power_on)


def reboot(_: World, host: Host, fault: FaultEvent) -> None:
    host.shut_down(reboot_after_s=0.5 + fault.length_s * fault.pick)


def power_off(world: World, host: Host, fault: FaultEvent) -> None:
    host.power_off()
    world.after(fault.length_s + 2, host.power_on)


# ------------------------------------------------------------------ the network


def cut(world: World, pairs: list[tuple[str, str]], fault: FaultEvent) -> None:
    new_cuts = [pair for pair in pairs if pair not in world.network.cuts]
    for source, target in new_cuts:
        world.network.cut(source, target)
    world.on_topology_change()

    def restore_links() -> None:
        world.network.cuts.difference_update(new_cuts)
        world.on_topology_change()

    world.after(fault.length_s, restore_links)


def isolate(world: World, host: Host, fault: FaultEvent) -> None:
    others = [name for name in world.hosts if name != host.name]
    cut(world, [(host.name, other) for other in others] + [(other, host.name) for other in others], fault)


def isolate_all(world: World, host: Host, fault: FaultEvent) -> None:
    """Drop all messages, for long enough that the lease expires. A suspended primary may get a stray SIGCONT meanwhile."""
    length_s = fault.length_s + host.spec.terms.ttl_s
    cut(world, [(one, other) for one in world.hosts for other in world.hosts if one != other], replace(fault, length_s=length_s))
    if fault.pick < 0.2:
        world.after(length_s - 0.5, lambda: continue_service(world, host, fault))


def deafen(world: World, host: Host, fault: FaultEvent) -> None:
    """Drop all messages to the host, but not those from it."""
    cut(world, [(other, host.name) for other in world.hosts if other != host.name], fault)


def mute(world: World, host: Host, fault: FaultEvent) -> None:
    """Drop all messages from the host, but not those to it."""
    cut(world, [(host.name, other) for other in world.hosts if other != host.name], fault)


def cut_pair(world: World, host: Host, fault: FaultEvent) -> None:
    """Partition the host from one other node, in one direction or both."""
    others = [name for name in world.plan.spec.nodes if name != host.name]
    other = others[int(fault.pick * len(others))]
    pairs = [(host.name, other), (other, host.name)]
    cut(world, pairs if fault.pick < 0.5 else pairs[:1], fault)


def cut_from_consul(world: World, host: Host, fault: FaultEvent) -> None:
    """Partition the host from Consul, but not from the other hosts."""
    servers = [name for name in world.consul.servers if name != host.name]
    cut(world, [(host.name, name) for name in servers] + [(name, host.name) for name in servers], fault)


def storm(world: World, _: Host, fault: FaultEvent) -> None:
    """Lose, duplicate and delay messages on all links."""
    conditions = world.network.conditions = NetworkConditions(loss=0.1 + 0.2 * fault.pick, copies=0.1, slow=0.5)

    def end_fault() -> None:
        if world.network.conditions is conditions:  # otherwise another storm has begun, or all faults have ended
            world.network.conditions = world.plan.weather

    world.after(fault.length_s, end_fault)


# ------------------------------------------------------------------ Consul


def kill_consul_leader(world: World, _: Host, fault: FaultEvent) -> None:
    consul = world.consul
    server = consul.leader
    if server is None:
        return
    consul.stopped_servers.add(server)
    world.on_topology_change()

    def restart_servers() -> None:
        consul.stopped_servers.discard(server)
        world.on_topology_change()

    world.after(fault.length_s, restart_servers)


def stop_consul(world: World, _: Host, fault: FaultEvent) -> None:
    """Stop two or all three Consul servers, so that there is no majority."""
    consul = world.consul
    servers = consul.servers if fault.pick < 0.5 else consul.servers[:2]
    newly_stopped = [server for server in servers if server not in consul.stopped_servers]
    consul.stopped_servers.update(newly_stopped)
    world.on_topology_change()

    def restart_servers() -> None:
        consul.stopped_servers.difference_update(newly_stopped)
        world.on_topology_change()

    world.after(fault.length_s, restart_servers)


def slow_consul(world: World, _: Host, fault: FaultEvent) -> None:
    consul = world.consul
    consul.is_slow = True
    world.after(fault.length_s, lambda: setattr(consul, "is_slow", False))


def stale_consul(world: World, _: Host, fault: FaultEvent) -> None:
    """Let reads return an earlier state."""
    consul = world.consul
    consul.is_stale = True

    def end_fault() -> None:
        consul.is_stale = False
        consul.stale_snapshots.clear()

    world.after(fault.length_s, end_fault)


def end_session(world: World, host: Host, _: FaultEvent) -> None:
    """Destroy the agent's Consul session, as an operator might."""
    agent = host.agent
    if agent is not None and agent.runtime_state.session is not None and world.consul.leader is not None:
        session = agent.runtime_state.session
        world.consul.commit_manually(lambda: world.consul.close_session(session))


def delete_key(world: World, _: Host, __: FaultEvent) -> None:
    """Delete the lease key, as an operator might."""
    if world.consul.leader is not None and lease_key(GROUP) in world.consul.store.entries:
        world.consul.commit_manually(lambda: world.consul.store.delete(lease_key(GROUP)))


def restore_snapshot(world: World, _: Host, __: FaultEvent) -> None:
    """Restore Consul from an old backup."""
    if world.consul.leader is not None and world.consul.restore():
        world.needs_operator = True


# ------------------------------------------------------------------ disks


def lose_state(world: World, host: Host, fault: FaultEvent) -> None:
    """Delete the state directory, and restart the agent."""
    host.lose_state_directory(restart_s=0.1 + fault.pick)
    _ = world


def restore_disk(world: World, host: Host, fault: FaultEvent) -> None:
    """Restore a member's volume from a snapshot, which includes the state directory in half of the cases."""
    _restore(world, host, fault, with_state=fault.pick < 0.5)


def restore_data(world: World, host: Host, fault: FaultEvent) -> None:
    """Restore a member's data directory from a snapshot, but not its state directory."""
    _restore(world, host, fault, with_state=False)


def _restore(world: World, host: Host, fault: FaultEvent, *, with_state: bool) -> None:
    """Restore a snapshot from before the last lease renewal. A newer one can be detected only while a standby with more data is up."""
    record = world.invariants.last_record
    if record is None or record.acknowledged is None:
        return
    older = [snapshot for snapshot in host.snapshots if len(snapshot.log) < record.acknowledged.lsn]
    if older:
        host.restore(world.rng.choice(older), with_state=with_state)
        world.after(fault.length_s + 2, host.power_on)


def state_disk_full(world: World, host: Host, fault: FaultEvent) -> None:
    host.disk.is_full = True
    world.after(fault.length_s, lambda: setattr(host.disk, "is_full", False))


def state_disk_slow(world: World, host: Host, fault: FaultEvent) -> None:
    host.disk.is_slow = True
    world.after(fault.length_s, lambda: setattr(host.disk, "is_slow", False))


def stall_state_disk(world: World, host: Host, fault: FaultEvent) -> None:
    host.disk.stalled_until_s = max(host.disk.stalled_until_s, world.now_s + fault.length_s)


def stall_system_disks(world: World, _: Host, fault: FaultEvent) -> None:
    """Stall the disks of all agents and of Consul, as shared storage would. Consul executes the pending writes afterwards."""
    end_s = world.now_s + fault.length_s
    for host in world.hosts.values():
        stall_state_disk(world, host, fault)
    world.consul.interceptors.append(lambda _: Interception(delay_s=end_s - world.now_s) if world.now_s < end_s else None)


# ------------------------------------------------------------------ operators


def submit_request(world: World, kind: IntentKind, node: str | None) -> None:
    """Submit an operator's request for the current epoch."""
    entry = world.consul.store.entries.get(lease_key(GROUP))
    if entry is None or world.consul.leader is None:
        return
    try:
        epoch = decode_record(entry.value).epoch
    except UnreadableRecord:
        return
    request = encode(StoredIntent(kind, node, epoch, "ada", "maintenance", 0.0))
    key = intent_key(GROUP, f"i{world.next_number()}")
    world.invariants.on_request(kind, key)
    world.consul.commit_manually(lambda: world.consul.store.run((Operation(Verb.SET, key, value=request),)))


def switch_over(world: World, host: Host, fault: FaultEvent) -> None:
    submit_request(world, IntentKind.SWITCHOVER, None if fault.pick < 0.5 or not host.is_member else host.name)


def pause(world: World, _: Host, fault: FaultEvent) -> None:
    submit_request(world, IntentKind.PAUSE, None)
    world.after(fault.length_s, lambda: submit_request(world, IntentKind.RESUME, None))


def edit_terms(world: World, _: Host, fault: FaultEvent) -> None:
    """Change the ttl on one host after another, by reloading its agent."""
    old_terms = world.plan.spec.terms
    ttl_s = (old_terms.ttl_s * 0.6, old_terms.ttl_s, old_terms.ttl_s * 1.8)[int(fault.pick * 3)]
    for number, host in enumerate(world.voters):

        def apply_terms(host: Host = host) -> None:
            host.spec = replace(host.spec, terms=Terms(ttl_s, old_terms.fence_budget_s))
            if host.agent is not None:
                host.agent.deliver(host.agent.group.reconfigure, host.spec)

        world.after(fault.length_s * ((number + fault.pick) % 1.0), apply_terms)


def step_wall_clock(world: World, host: Host, fault: FaultEvent) -> None:
    """Move the wall clock an hour forwards or back. No rule may depend on it."""
    host.clocks.wall_offset_s += 3600 if fault.pick < 0.5 else -3600
    world.invariants.losses.has_wrong_clock = True


# ------------------------------------------------------------------ healing


def heal(world: World) -> None:
    """End all faults, and have an operator resume the group if it is paused."""
    world.log_event("all", "HEALED", "")
    world.kill_at_step = None
    world.action_failures = 0.0
    world.network.heal()
    world.network.conditions = NetworkConditions(loss=0.0, copies=0.0, slow=0.01)
    for consul in world.consuls.values():
        consul.interceptors.clear()
        consul.stopped_servers.clear()
        consul.is_slow = consul.is_stale = False
    for host in world.hosts.values():
        host.is_out_of_reach = host.refuses_to_stop = host.is_promotion_stuck = host.is_lost = False
        host.disk.is_full = host.disk.is_slow = host.database.is_full = host.database.is_frozen = False
        host.disk.stalled_until_s = 0.0
        host.database.stalled_since_s = None
        host.database.is_checkpointer_busy = False
        if not host.is_up:
            host.power_on()
        if host.is_frozen:
            host.thaw()
        if host.watchdog.is_frozen:
            host.watchdog.thaw()
        if host.agent is not None and host.agent.is_frozen:
            host.agent.is_frozen = False
            host.agent.catch_up()
    for host in world.voters:
        host.start_agent()
    world.invariants.check_writers()
    world.on_topology_change()
    for delay_s in (5.0, 20.0):
        world.after(delay_s, lambda: _end_pause(world))


def _end_pause(world: World) -> None:
    entry = world.consul.store.entries.get(lease_key(GROUP))
    try:
        if entry is not None and decode_record(entry.value).paused:
            submit_request(world, IntentKind.RESUME, None)
    except UnreadableRecord:
        return


INJECTORS: Mapping[str, Injector] = {
    injector.__name__: injector
    for injector in (
        *(crash_service, crash_loop, freeze_service, continue_service, foreign_start),
        *(out_of_reach, stubborn, data_disk_full, outdate, damage_data),
        hold_up_shutdown,
        *(kill_agent, kill_agent_for_long, kill_agent_at_step, freeze_agent),
        *(kill_watchdog, freeze_watchdog, freeze_agent_and_watchdog, deny_suspension),
        *(power_cycle, power_off, reboot),
        *(isolate, isolate_all, deafen, mute, cut_pair, cut_from_consul, storm),
        *(kill_consul_leader, stop_consul, slow_consul, stale_consul, end_session, delete_key, restore_snapshot),
        *(lose_state, restore_disk, state_disk_full, state_disk_slow),
        *(stall_data_disk, stall_state_disk, stall_system_disks, occupy_checkpointer),
        *(switch_over, pause, edit_terms, step_wall_clock),
    )
}
KINDS = tuple(INJECTORS)
