"""Directed schedules of a busy server: disks that stall, a checkpoint that takes long, and disturbances that must cause no failover."""

from dataclasses import replace

from agent.decision.group import OnCrash
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import default_plan, directed
from tests.simulator.host import Host
from tests.simulator.plan import Plan


def _with_kernel_fence(seed: int) -> Plan:
    return replace(default_plan()(seed), has_kernel_layer=True)


def _expect_no_restart(scenario: Scenario, primary: Host, duration_s: float, message: str) -> Script:
    """Fail with `message` unless the primary's processes keep running for `duration_s`."""
    database = primary.database
    generation = database.generation
    yield from scenario.wait_until(lambda: database.is_suspended, duration_s)
    scenario.expect(database.generation == generation and not database.is_suspended, "progress-after-heal", message)


@directed("data-disk-hangs", plan=default_plan(50.0))
def data_disk_of_the_primary_hangs(scenario: Scenario) -> Script:
    """The primary's data disk hangs. The server still responds, but it can neither commit nor shut down."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.inject_fault("stall_data_disk", holder, 35.0)
    yield from scenario.expect_other_primary(holder, "no standby took over from a primary whose disk hangs", within_s=15.0)


@directed("system-disks-stall", plan=default_plan(32.0))
def disks_of_consul_and_the_agents_stall(scenario: Scenario) -> Script:
    """The disks of Consul and of all agents stall for longer than the ttl."""
    yield from scenario.wait_until_stable()
    yield 2.0
    holder, _, _ = scenario.hosts_by_role()
    scenario.inject_fault("stall_system_disks", holder, 8.0)
    yield from _expect_no_restart(scenario, holder, 12.0, "a healthy primary was fenced because the disks of Consul and the agents stalled")


@directed("crash-during-a-restartpoint", plan=default_plan(40.0))
def primary_crashes_during_a_restartpoint(scenario: Scenario) -> Script:
    """The primary crashes while the checkpointer of its synchronous standby is busy."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.inject_fault("occupy_checkpointer", candidate, 25.0)
    holder.kill_service("it crashed")
    yield from scenario.expect_other_primary(holder, "the promotion waited for a checkpoint", within_s=3.0)


@directed("restart-with-a-busy-checkpointer", plan=default_plan(45.0, on_crash=OnCrash.RESTART))
def primary_restarts_with_a_busy_checkpointer(scenario: Scenario) -> Script:
    """The primary is restarted in place with a busy checkpointer, while the lease record still lists a synchronous standby.

    That standby is cut off from it, and takes over when the primary's host is lost.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.inject_fault("occupy_checkpointer", holder, 25.0)
    holder.kill_service("it crashed")
    scenario.partition(holder.name, [candidate.name, third.name])
    yield from scenario.wait_until(lambda: holder.database.is_writable, 3.0)
    scenario.partition_from_consul(holder)
    yield 1.0
    holder.power_off()


@directed("recovered-as-it-is-voted-out", plan=default_plan(45.0, patience_s=3.0, restart_timeout_s=20.0))
def primary_recovers_as_it_is_voted_out(scenario: Scenario) -> Script:
    """A slow promotion ends just after a quorum has voted against the new leader."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    candidate.is_promotion_stuck = True
    holder.kill_service("it crashed")
    yield from scenario.wait_until(lambda: candidate.database.promoting is not None)
    yield from scenario.wait_until(lambda: scenario.has_voted_down(holder.name) and scenario.has_voted_down(third.name))
    candidate.is_promotion_stuck = False
    yield from _expect_no_restart(scenario, candidate, 8.0, "a primary that had just recovered was stopped")


@directed("network-stalls", plan=default_plan(32.0))
def network_of_the_leader_stalls(scenario: Scenario) -> Script:
    """The leader is cut off for more than half of its ttl, and returns before its deadline. Consul then holds an election."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield from scenario.wait_for_renewal()
    scenario.isolate(holder)
    yield 3.0
    for host in scenario.world.voters:
        scenario.partition_from_consul(host)
    scenario.reconnect(holder.name, [host.name for host in scenario.world.voters if host is not holder])
    yield from _expect_no_restart(scenario, holder, 5.0, "a healthy primary was stopped after a short partition")
    for host in scenario.world.voters:
        scenario.reconnect(host.name, scenario.world.consul.servers)


@directed("watchdog-is-restarted", plan=_with_kernel_fence)
def watchdog_of_the_leader_is_restarted(scenario: Scenario) -> Script:
    """The leader's watchdog is killed, and its supervisor restarts it."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield scenario.rng.uniform(0.0, 1.0)
    holder.watchdog.kill()
    yield from _expect_no_restart(scenario, holder, 10.0, "a healthy primary was stopped because its watchdog restarted")


@directed("agent-dies-without-a-watchdog", plan=default_plan(36.0))
def agent_dies_while_the_watchdog_is_down(scenario: Scenario) -> Script:
    """The leader's watchdog stays dead, its agent dies a second later, and there is no kernel fence."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.watchdog.kill(restart_s=20.0)
    yield 1.2
    holder.kill_agent(restart_s=20.0)
    scenario.partition(holder.name, [host.name for host in scenario.world.voters if host is not holder])
