"""Directed schedules in which a member's data is put back to an earlier state."""

from agent.decision.group import Durability, OnCrash
from agent.decision.operator.order import OrderKind, OrderRequest
from agent.decision.view import IntentKind
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed
from tests.simulator.host import Host
from tests.simulator.postgres import DiskSnapshot


def _snapshot(host: Host) -> DiskSnapshot:
    host.take_snapshot()
    return host.snapshots[-1]


def restore_the_leader(scenario: Scenario, *, with_state: bool) -> Script:
    """Restore the leader's old data after a power cut, and start it long before its synchronous standby."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [third.name])
    yield 0.2
    snapshot = _snapshot(holder)
    yield 10.0
    for host in (standby, third):
        host.power_off()
    holder.restore(snapshot, with_state=with_state)
    scenario.reconnect(holder.name, [third.name])
    yield 1.0
    for host in (holder, third):
        host.power_on()
    yield 20.0
    standby.power_on()
    yield from scenario.expect_other_primary(holder, "the synchronous standby has every write and does not take over", 10.0)


@directed("leader-restored", plan=default_plan(55.0))
def leader_restored(scenario: Scenario) -> Script:
    """The leader's data is restored."""
    return restore_the_leader(scenario, with_state=False)


@directed("leader-restored-with-state", plan=default_plan(55.0))
def leader_restored_with_state(scenario: Scenario) -> Script:
    """The leader's data and state directory are restored."""
    return restore_the_leader(scenario, with_state=True)


@directed("standby-restored", plan=default_plan(50.0))
def restore_the_standby(scenario: Scenario) -> Script:
    """The synchronous standby's data is restored.

    The leader's host dies, and the synchronous standby comes back with old data.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    snapshot = _snapshot(standby)
    yield 3.0
    holder.power_off()
    standby.restore(snapshot, with_state=scenario.rng.random() < 0.5)
    yield 1.0
    standby.power_on()
    yield 20.0
    if scenario.record is not None and scenario.record.holder == standby.name:
        scenario.world.fail("quorate-action", f"{standby.name} was elected without the acknowledged writes")
    holder.power_on()
    yield from scenario.expect_other_primary(standby, "the last leader has every write and does not lead again")


@directed("last-moment-restored", plan=default_plan(on_crash=OnCrash.RESTART))
def leader_loses_latest_writes(scenario: Scenario) -> Script:
    """The leader loses the writes since its last renewal.

    Only its standbys show that it is behind.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    snapshot = _snapshot(holder)
    yield 0.7
    holder.kill_service("it crashed")
    holder.database.log = list(snapshot.log)


@directed(
    "promotion-restored-away",
    plan=default_plan(45.0, members=SPEC_WITH_WITNESS.members, witnesses=SPEC_WITH_WITNESS.witnesses),
)
def restore_after_an_unrecorded_promotion(scenario: Scenario) -> Script:
    """A leader's data is restored before its promotion is recorded.

    A new leader acknowledges writes alone, before any renewal records its promotion. Its restored data shows no promotion either.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    snapshot = _snapshot(standby)
    yield 3.0
    holder.power_off()
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == standby.name)
    scenario.partition_from_consul(standby)
    yield from scenario.wait_until(lambda: standby.database.is_serving)
    yield 4.0
    standby.restore(snapshot, with_state=scenario.rng.random() < 0.5)
    scenario.reconnect(standby.name, scenario.world.consul.servers)
    for host in (holder, standby):
        host.power_on()
    yield 20.0


@directed("restored-in-async", plan=default_plan(on_crash=OnCrash.RESTART, durability=Durability.ASYNC))
def restore_in_async(scenario: Scenario) -> Script:
    """An asynchronous leader's data is restored.

    The leader comes back with old data a moment before its standbys, which are within max_lag.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    snapshot = _snapshot(holder)
    yield 3.0
    standby_lsn = min(standby.database.lsn, third.database.lsn)  # in `async`, the first standby to return may be promoted
    holder.kill_service("it crashed")
    holder.database.log = list(snapshot.log)
    for host in (standby, third):
        host.kill_agent(restart_s=5.0)
        host.kill_service("it crashed")
    yield from scenario.expect_primary("no leader was elected after the standbys returned")
    primary = scenario.world.primary()
    if primary is not None and primary.database.history[-1].switch_lsn < standby_lsn:
        scenario.world.fail("no-acknowledged-loss", f"{primary.name} was promoted although every standby had more")


@directed("resumed-before-the-restore", plan=default_plan(32.0))
def resume_with_pending_restore(scenario: Scenario) -> Script:
    """A group is resumed with a restore pending.

    The operator prepares a point-in-time restore on the paused leader, and resumes too early.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 4.0
    holder.database.has_pending_restore = True
    holder.kill_service("the operator stops it")
    if scenario.rng.random() < 0.5:
        holder.power_off()
        holder.power_on()
    yield 8.0
    scenario.submit_request(IntentKind.RESUME)
    yield 8.0
    if scenario.record is None or not scenario.record.paused or not holder.watchdog.state or not holder.watchdog.state.paused:
        scenario.world.fail("pause-disarms", "the pause ended although a restore was pending")
    holder.database.has_pending_restore = False


@directed("restored-holder-releases", plan=default_plan(60.0, members=SPEC_WITH_WITNESS.members, witnesses=("h3",)))
def restored_leader_has_no_successor(scenario: Scenario) -> Script:
    """A leader without a synchronous standby is restored. It can never be promoted, so it must leave the lease to an operator."""
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    snapshot = _snapshot(holder)
    yield 2.0
    standby.power_off()
    yield 8.0
    holder.restore(snapshot, with_state=False)
    for host in (holder, standby):
        host.power_on()
    yield 30.0
    request = scenario.world.operator.advised_request(witness)
    is_released = scenario.record is not None and scenario.record.is_cleanly_released
    scenario.expect(is_released, "progress-after-heal", "a member that cannot be promoted keeps the lease")
    scenario.expect(request == OrderRequest(OrderKind.FAILOVER, standby.name), "progress-after-heal", f"status names {request}")


@directed("paused-isolated-and-restored", plan=default_plan(70.0, durability=Durability.ASYNC, max_lag_bytes=10))
def paused_leader_is_isolated_and_restored(scenario: Scenario) -> Script:
    """A paused leader accepts writes while it is isolated, and is then restored. The failover loses those writes, and no others."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    snapshot = _snapshot(holder)
    scenario.submit_request(IntentKind.PAUSE)
    yield 6.0
    scenario.isolate(holder)
    scenario.partition_from_consul(holder)
    replicated = list(standby.database.log)
    yield 25.0
    holder.restore(snapshot, with_state=False)
    scenario.reconnect(holder.name, [*scenario.world.hosts, *scenario.world.consul.servers])
    holder.power_on()
    yield 5.0
    scenario.submit_request(IntentKind.RESUME)
    yield from scenario.expect_other_primary(holder, "no standby took over from the restored leader")
    scenario.expect(standby.database.log[: len(replicated)] == replicated, "no-acknowledged-loss", "replicated writes were lost")


@directed(
    "restored-beside-a-diverged-member",
    plan=default_plan(50.0, durability=Durability.ASYNC, max_lag_bytes=30, members=SPEC_WITH_WITNESS.members, witnesses=("h3",)),
)
def leader_is_restored_before_a_rewind(scenario: Scenario) -> Script:
    """A new leader is restored before the old primary is rewound. Neither is eligible, so the group waits for an operator."""
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    snapshot = _snapshot(standby)
    yield 8.0
    scenario.partition(holder.name, [standby.name])
    yield 1.5
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "the standby is within max_lag and does not take over")
    yield 1.5
    standby.restore(snapshot, with_state=False)
    scenario.reconnect(holder.name, [standby.name])
    for host in (holder, standby):
        host.power_on()
    yield 25.0
    request = scenario.world.operator.advised_request(witness)
    scenario.expect(request == OrderRequest(OrderKind.RECOVER, holder.name), "progress-after-heal", f"status names {request}")
