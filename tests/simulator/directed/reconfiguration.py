"""Directed schedules of operator actions: rolling configuration changes, and pauses."""

from dataclasses import replace

from agent.decision.group import Durability
from agent.decision.lease import Terms
from agent.decision.view import IntentKind, ServiceState
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import default_plan, directed, reconfigure_host


@directed("max-lag-on-the-way", plan=default_plan(durability=Durability.ASYNC, max_lag_bytes=5))
def max_lag_is_raised_host_by_host(scenario: Scenario) -> Script:
    """max_lag is raised host by host during an outage.

    Both standbys exceed max_lag when the leader dies. The one with less WAL gets the higher limit first.
    """
    yield from scenario.wait_until_stable()
    holder, ahead, behind = scenario.hosts_by_role()
    for host in (behind, ahead):
        scenario.world.network.cut(holder.name, host.name)
        yield 3.0
    holder.power_off()
    yield 8.0
    for host in (behind, ahead):
        reconfigure_host(scenario.world, host.name, replace(host.spec, max_lag_bytes=1000))
        yield 3.0
    if not ahead.database.is_serving:
        scenario.world.fail("no-acknowledged-loss", "the member with the most WAL was not promoted")


@directed("pause-then-lost", plan=default_plan(50.0))
def leader_dies_before_pausing(scenario: Scenario) -> Script:
    """The leader dies before it can act on a pause request.

    The next leader must promote its server before it pauses, because a pause forbids promotion.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    holder.power_off()
    yield from scenario.expect_primary("a pause that was requested of the last leader blocks the next one")


@directed("pause-on-a-full-disk", plan=default_plan(60.0, failsafe=False))
def pause_with_full_state_disk(scenario: Scenario) -> Script:
    """A pause is requested while the leader's state disk is full.

    The leader cannot save the pause. It is healthy, and must remain the primary.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.disk.is_full = True
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: not holder.database.is_serving, 15.0)
    if not holder.database.is_serving:
        scenario.world.fail("progress-after-heal", "a healthy leader was fenced because its state disk was full")
    holder.disk.is_full = False
    scenario.submit_request(IntentKind.RESUME)


@directed("async-on-the-way", plan=default_plan(50.0))
def failover_during_change_to_async(scenario: Scenario) -> Script:
    """A promotion fails while the configuration changes from sync to async.

    The standbys are already configured as async. The synchronous standby takes the lease, but its disk is too full to promote. The other
    standby lacks acknowledged writes.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    for host in (candidate, third):
        reconfigure_host(scenario.world, host.name, replace(scenario.world.plan.spec, durability=Durability.ASYNC))
    yield 1.0
    scenario.partition(holder.name, [third.name])
    yield scenario.rng.uniform(1.0, 2.5)
    candidate.database.is_full = True
    holder.power_off()
    yield 25.0


@directed("witness-on-the-way", plan=default_plan(90.0))
def failovers_while_witness_is_added(scenario: Scenario) -> Script:
    """Two failovers occur while a new witness is being added to the configuration.

    Only one node's configuration lists the witness, which is not running yet. That node takes over, and is then lost too.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    reconfigure_host(scenario.world, candidate.name, replace(scenario.world.plan.spec, witnesses=("h9",)))
    yield 1.0
    holder.power_off()
    yield from scenario.wait_until(lambda: candidate.database.state is ServiceState.PRIMARY, 20.0)
    holder.power_on()
    yield from scenario.wait_until(scenario.world.is_healthy, 20.0)
    yield 5.0
    candidate.power_off()
    yield from scenario.expect_primary("during a configuration change, no member with the old file is eligible")


@directed("shorter-ttl", plan=default_plan(60.0, terms=Terms(30.0, 0.5), renew_s=10.0))
def ttl_is_shortened_between_renewals(scenario: Scenario) -> Script:
    """The ttl is reduced to less than the time since the last renewal.

    All nodes reload between two renewals. The leader is healthy, and must remain the primary.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield 5.0 + scenario.rng.uniform(0.0, 4.0)
    for host in scenario.world.voters:
        reconfigure_host(scenario.world, host.name, replace(scenario.world.plan.spec, terms=Terms(5.0, 0.5), renew_s=1.0))
    yield from scenario.wait_until(lambda: holder.database.state is not ServiceState.PRIMARY, 10.0)
    if holder.database.state is not ServiceState.PRIMARY:
        scenario.world.fail("progress-after-heal", "a healthy leader was fenced by a reload")
