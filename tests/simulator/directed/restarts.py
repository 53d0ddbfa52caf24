"""Directed schedules of agent restarts: the deadline adopted from the watchdog, and the state kept on disk."""

from dataclasses import replace

from agent.decision.lease import Terms
from agent.decision.view import IntentKind, ServiceState
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import default_plan, directed, reconfigure_host
from tests.simulator.host import Host


def _has_renewed(host: Host) -> bool:
    held_lease = None if host.agent is None else host.agent.runtime_state.held_lease
    return held_lease is not None and held_lease.confirmed_sent_at is not None


@directed("shorter-ttl-then-restarted", plan=default_plan(28.0, terms=Terms(8.0, 0.5), failsafe=False))
def shorten_the_ttl_and_restart(scenario: Scenario) -> Script:
    """A restarted agent adopts the watchdog's long deadline after the ttl was shortened.

    Then the leader is isolated, and its agent dies.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    shorter_ttl_spec = replace(scenario.world.plan.spec, terms=Terms(2.0, 0.5))
    for host in scenario.world.voters:
        reconfigure_host(scenario.world, host.name, shorter_ttl_spec)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.terms == shorter_ttl_spec.terms)
    yield scenario.rng.uniform(0.0, 0.1)
    holder.kill_agent()
    yield from scenario.wait_until(lambda: _has_renewed(holder))
    yield from scenario.wait_for_renewal()
    scenario.isolate(holder)
    holder.kill_agent(restart_s=20.0)


@directed("vote-written-late", plan=default_plan(45.0, patience_s=5.0))
def timed_out_vote_reaches_disk(scenario: Scenario) -> Script:
    """A vote whose save timed out still reaches the disk, and replaces a saved failsafe acknowledgement.

    The voter then sends another acknowledgement, and restarts.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition_from_consul(holder)
    yield 3.0
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield 9.0  # the acknowledgement has expired, but is still on disk
    third.disk.late_writes = 1
    scenario.partition(holder.name, [third.name])
    yield from scenario.wait_until(lambda: third.disk.late_writes == 0, 12.0)
    scenario.reconnect(holder.name, [third.name])
    yield 6.5
    yield from scenario.wait_for_renewal()
    scenario.partition_from_consul(holder)
    scenario.partition(holder.name, [candidate.name])
    yield 3.6 + scenario.rng.uniform(0.0, 1.2)
    scenario.partition(holder.name, [third.name])
    third.kill_agent()


@directed("service-restarted-in-a-pause", plan=default_plan(60.0))
def service_restarts_during_pause(scenario: Scenario) -> Script:
    """An operator restarts the paused leader's service.

    It must accept writes again. After the resume, it must start read-only.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: not holder.database.sealed, 8.0)
    holder.kill_service("its operator stops it")
    yield scenario.rng.uniform(0.1, 3.0)
    holder.start_service()
    if not holder.database.is_serving:
        scenario.world.fail("progress-after-heal", "in a pause the leader's service came back read-only")
    yield 2.0
    scenario.submit_request(IntentKind.RESUME)
    yield from scenario.wait_until(lambda: scenario.record is not None and not scenario.record.paused, 8.0)
    holder.kill_service("it crashed")
    holder.start_service()
    if holder.database.is_serving:
        scenario.world.fail("single-writer", "a manually started server is writable after the pause")


@directed("restarted-in-a-pause", plan=default_plan(60.0))
def agent_restarts_during_pause(scenario: Scenario) -> Script:
    """The agent of a paused leader restarts while Consul is down.

    The watchdog remembers the pause, so its old deadline does not apply. The primary must keep running, also when the watchdog
    is restarted next.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: holder.watchdog.state is not None and holder.watchdog.state.paused, 6.0)
    yield 8.0
    consul = scenario.world.consul
    consul.stopped_servers.update(consul.servers)
    scenario.world.on_topology_change()
    yield 1.0
    holder.kill_agent()
    yield from scenario.wait_until(lambda: holder.database.state is not ServiceState.PRIMARY, 6.0)
    if holder.database.state is not ServiceState.PRIMARY:
        scenario.world.fail("progress-after-heal", "a paused primary was fenced because its agent restarted")
    for _ in range(3):
        holder.watchdog.kill()
        yield scenario.rng.uniform(1.0, 2.0)
    consul.stopped_servers.clear()
    scenario.world.on_topology_change()
    scenario.submit_request(IntentKind.RESUME)
