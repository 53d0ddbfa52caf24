"""Directed schedules in which Consul and a member's data are lost together, so that a recovery cannot rely on either."""

from agent.decision.election.candidate import with_only_candidate
from agent.decision.operator.order import OrderKind, OrderRequest
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed, reconfigure_host
from tests.simulator.host import Host
from tests.simulator.losses import NO_SILENT_LOSS

PAIR_PLAN = default_plan(60.0, members=SPEC_WITH_WITNESS.members, witnesses=SPEC_WITH_WITNESS.witnesses)


def _write_without_the_standby(scenario: Scenario, holder: Host, standby: Host) -> Script:
    scenario.partition(holder.name, [standby.name])
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set == ())
    yield 2.0


def _reboot_with_an_empty_consul(scenario: Scenario, holder: Host) -> Script:
    """Cut the power of all hosts, so that no agent remembers the lease, and start the servers that have data."""
    world = scenario.world
    for host in world.voters:
        host.power_off()
    scenario.inject_fault("wipe_consul", holder)
    world.network.heal()
    for host in world.voters:
        host.power_on()
    for host in world.members:
        host.start_service()
    yield 10.0


@directed("recovered-without-the-primary", plan=PAIR_PLAN)
def last_primary_is_empty(scenario: Scenario) -> Script:
    """The primary has continued alone. After a power cut, its data directory and Consul are empty."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    yield from _write_without_the_standby(scenario, holder, standby)
    holder.database.initialised = False
    yield from _reboot_with_an_empty_consul(scenario, holder)
    scenario.world.operator.follow_advice(20.0)


@directed("recovered-from-a-snapshot", plan=PAIR_PLAN)
def last_primary_is_restored(scenario: Scenario) -> Script:
    """The primary has continued alone. After a power cut, Consul is empty and the primary's volume is an older copy."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    yield from _write_without_the_standby(scenario, holder, standby)
    holder.take_snapshot()
    snapshot = holder.snapshots[-1]
    yield 3.0
    holder.restore(snapshot, with_state=False)
    yield from _reboot_with_an_empty_consul(scenario, holder)
    scenario.world.operator.follow_advice(20.0)


@directed("recovered-without-any-state", plan=PAIR_PLAN)
def no_node_remembers_an_epoch(scenario: Scenario) -> Script:
    """The primary has continued alone. Its data, Consul and every state directory are lost, and the operator chooses the standby."""
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    yield from _write_without_the_standby(scenario, holder, standby)
    holder.database.initialised = False
    for host in scenario.world.voters:
        host.power_off()
        scenario.inject_fault("lose_state", host)
        reconfigure_host(scenario.world, host.name, with_only_candidate(host.spec, holder.name))  # so that the bootstrap waits
    yield from _reboot_with_an_empty_consul(scenario, holder)
    scenario.world.operator.run_order(witness, OrderRequest(OrderKind.RECOVER, standby.name))
    yield 8.0
    for host in scenario.world.voters:
        reconfigure_host(scenario.world, host.name, scenario.world.plan.spec)


@directed("recovered-while-stopped", plan=PAIR_PLAN)
def stopped_standby_has_more(scenario: Scenario) -> Script:
    """Consul is empty and both servers are stopped. The primary's volume is an older copy, and the standby has every write."""
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    holder.take_snapshot()
    snapshot = holder.snapshots[-1]
    yield 3.0
    scenario.inject_fault("wipe_consul", holder)
    yield 7.0
    acknowledged_lsn = holder.database.acknowledged_lsn
    for host in (holder, standby):
        host.kill_service("its storage failed")
    holder.database.log = list(snapshot.log)
    yield 7.0
    scenario.world.operator.run_order(witness, OrderRequest(OrderKind.RECOVER, holder.name))
    yield 8.0
    scenario.world.operator.follow_advice(15.0)
    yield from scenario.expect_primary("the recovery did not promote a member")
    primary = scenario.world.primary()
    has_everything = primary is not None and primary.database.history[-1].switch_lsn >= acknowledged_lsn
    scenario.expect(has_everything, NO_SILENT_LOSS, "a member was promoted although a stopped one had more, and the plan did not show it")


@directed("timeline-only-on-the-witness", plan=PAIR_PLAN)
def only_the_witness_remembers_a_timeline(scenario: Scenario) -> Script:
    """A member is promoted alone, and is then restored with its state directory. Consul is lost in a power cut."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.take_snapshot()
    snapshot = standby.snapshots[-1]
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "the synchronous standby did not take over")
    erased_timeline = standby.database.timeline
    yield 2.0
    standby.restore(snapshot, with_state=True)
    yield from _reboot_with_an_empty_consul(scenario, holder)
    scenario.world.operator.follow_advice(20.0)
    yield from scenario.expect_primary("the recovery did not promote a member")
    primary = scenario.world.primary()
    scenario.expect(primary and primary.database.timeline > erased_timeline, "epoch-monotonic", "a timeline number was used again")


@directed("restore-seen-before-a-power-cut", plan=PAIR_PLAN)
def everything_is_restored_to_one_moment(scenario: Scenario) -> Script:
    """Consul is restored, and the nodes notice it. After a power cut, both members have data that matches the restored lease."""
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    yield 0.5
    for host in (holder, standby):
        host.take_snapshot()
    snapshots = {host: host.snapshots[-1] for host in (holder, standby)}
    yield 4.0
    scenario.restore_consul(backup)
    yield 3.0
    witness.power_off()
    for host, snapshot in snapshots.items():
        host.restore(snapshot, with_state=False)
    for host in scenario.world.voters:
        host.power_on()
    yield 25.0
