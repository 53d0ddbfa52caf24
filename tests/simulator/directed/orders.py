"""Directed schedules in which an operator runs `failover`, `recover` or `reinit`, at the right moment or at the worst one."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.lease import lease_key, order_key
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S, OrderKind, OrderRequest
from agent.decision.view import Branch, IntentKind
from tests.simulator.consul import Interception, Request
from tests.simulator.directed.scenario import Scenario, Script, writes_heartbeat, writes_lease
from tests.simulator.directed.schedule import default_plan, directed, reconfigure_host
from tests.simulator.engines import EngineName, with_engine
from tests.simulator.host import Host
from tests.simulator.losses import NO_SILENT_LOSS as SILENT_LOSS
from tests.simulator.plan import GROUP, Plan

PROGRESS_AFTER_HEAL = "progress-after-heal"


def _run_order(
    scenario: Scenario,
    kind: OrderKind,
    host: Host,
    *assumed_down: Host,
    restored: bool = False,
    on_submit: Callable[[], None] | None = None,
) -> str:
    """Run an operator's `failover`, `recover` or `reinit` for `host`, on that host.

    Return the refusal message, or an empty string if the command was accepted.
    """
    request = OrderRequest(kind, host.name, tuple(other.name for other in assumed_down), restored=restored)
    refusal = scenario.world.operator.run_order(host, request, on_submit=on_submit).refusal
    return "" if refusal is None else refusal.sentence


def _expect_promotion(scenario: Scenario, host: Host, within_s: float = 20.0) -> Script:
    yield from scenario.wait_until(lambda: host.database.is_serving, within_s)
    scenario.expect(host.database.is_serving, PROGRESS_AFTER_HEAL, f"{host.name} was not promoted as ordered")


def _writes_order(request: Request) -> bool:
    keys = [operation.key for operation in request.transaction]
    return order_key(GROUP, "leader") in keys and lease_key(GROUP) not in keys


def _lose_leader_with_unreplicated_writes(scenario: Scenario, holder: Host, others: tuple[Host, ...]) -> Script:
    """Let the leader acknowledge writes with an empty sync set, and then power off its host."""
    scenario.partition(holder.name, [host.name for host in others])
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set == ())
    yield 1.0
    holder.power_off()
    scenario.reconnect(holder.name, [host.name for host in others])
    yield 8.0


# ------------------------------------------------------------------ failover


def old_leader_returns(scenario: Scenario, *, with_archive: bool) -> Script:
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield from _lose_leader_with_unreplicated_writes(scenario, holder, (standby, third))
    request = scenario.world.operator.advised_request(third)
    scenario.expect(request and request.kind is OrderKind.FAILOVER, PROGRESS_AFTER_HEAL, "status does not name `failover`")
    assert request is not None
    scenario.world.operator.run_order(third, request)
    chosen = scenario.world.hosts[request.node]
    yield from _expect_promotion(scenario, chosen)
    holder.database.archive = chosen.database if with_archive else None
    holder.power_on()
    yield 8.0
    scenario.expect(scenario.world.situation_of(holder.name) == "diverged", SILENT_LOSS, "the old leader is not held")


# ------------------------------------------------------------------ a lost coordinator


def recovery_moves_the_primary(scenario: Scenario, *, stops_streaming: bool) -> Script:
    """Wipe Consul, and have the operator recover the group with a standby as the new primary.

    With `stops_streaming`, that standby loses its connection to the primary. Otherwise the primary's agent learns of the recovery late.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    scenario.inject_fault("wipe_consul", holder)
    yield 7.0
    if stops_streaming:
        scenario.intercept(_writes_order, Interception(delay_s=1.0), on_match=lambda: scenario.world.network.cut(holder.name, standby.name))
    else:
        scenario.inject_fault("freeze_agent", holder, 2.0)
    _run_order(scenario, OrderKind.RECOVER, standby)
    if stops_streaming:
        yield 12.0
    else:
        yield from _expect_promotion(scenario, standby)


# ------------------------------------------------------------------ --assume-down


def _partition_into_failsafe_mode(scenario: Scenario, holder: Host, standby: Host, third: Host) -> None:
    for host in (holder, standby):
        scenario.partition_from_consul(host)
    scenario.partition(third.name, [holder.name, standby.name])


def assume_live_nodes_down(scenario: Scenario, *, contact_after_s: float) -> Script:
    """Recover the group on one host, wrongly assuming that the other two nodes are down although they still have a primary.

    Those nodes never reach this Consul again, but the hosts reconnect to each other `contact_after_s` after the recovery.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    _partition_into_failsafe_mode(scenario, holder, standby, third)
    yield ASSUME_DOWN_AFTER_S + 5.0
    scenario.world.invariants.writes.wrongly_assumed_down = holder
    scenario.world.invariants.tolerates_split_brain = contact_after_s > third.spec.terms.takeover_wait_s
    _run_order(scenario, OrderKind.RECOVER, third, holder, standby)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == third.name)
    yield contact_after_s
    scenario.reconnect(third.name, [holder.name, standby.name])
    yield 3 * third.spec.renew_s + third.spec.terms.fence_budget_s
    scenario.expect(not holder.database.is_serving, "single-writer", "the old primary still accepts writes after contact")
    scenario.world.invariants.writes.wrongly_assumed_down = None
    yield from _expect_promotion(scenario, third)
    scenario.world.invariants.tolerates_split_brain = False


def _recover_alone(scenario: Scenario, survivor: Host) -> Script:
    """Lose all other hosts and Consul's data, and then recover the group on the survivor."""
    lost_hosts = [host for host in scenario.world.voters if host is not survivor]
    for host in lost_hosts:
        host.power_off()
    scenario.inject_fault("wipe_consul", survivor)
    yield ASSUME_DOWN_AFTER_S + 5.0
    _run_order(scenario, OrderKind.RECOVER, survivor, *lost_hosts)
    yield from _expect_promotion(scenario, survivor)


def _recover_alone_and_reboot(scenario: Scenario, survivor: Host) -> Script:
    yield from _recover_alone(scenario, survivor)
    yield 2.0
    survivor.power_off()
    survivor.power_on()
    yield from _expect_promotion(scenario, survivor)


def redis_restarts_empty(scenario: Scenario, *, after_the_lease: bool) -> Script:
    """Crash the Redis that the operator chose for a recovery, so that it loses its data after the operator has confirmed.

    `after_the_lease` selects whether it crashes after or before its node has taken the lease.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    holder.power_off()
    scenario.inject_fault("wipe_consul", holder)
    yield ASSUME_DOWN_AFTER_S + 5.0
    crash = partial(standby.kill_service, "it crashed")
    _run_order(scenario, OrderKind.RECOVER, standby, holder, on_submit=None if after_the_lease else crash)
    if after_the_lease:
        yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == standby.name)
        crash()
    yield 14.0
    scenario.expect(not standby.database.is_serving, SILENT_LOSS, "an empty Redis was promoted in place of the data that the plan showed")


# ------------------------------------------------------------------ --restored and reinit


def recover_restored_data(scenario: Scenario, *, forks: bool) -> Script:
    """Restore the paused leader's data to an earlier point, and run `recover --restored`.

    Without `forks`, the restored server has finished recovery by itself. Its new writes are on the group's timeline, beyond the other
    members' positions.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield 2.0
    scenario.submit_request(IntentKind.PAUSE)
    yield 4.0
    holder.kill_service("the operator stopped it")
    database = holder.database
    restored_lsn = database.lsn // 2
    database.log[restored_lsn:] = [-1] if forks else range(-1, -2 * restored_lsn - 10, -1)
    if forks:
        database.history = (*database.history, Branch(database.timeline, restored_lsn))
        database.timeline += 1
    database.checkpoint = database.lsn
    yield 2.0
    request = OrderRequest(OrderKind.RECOVER, holder.name, restored=True)
    scenario.expect(
        not forks or scenario.world.operator.advised_request(third) == request, PROGRESS_AFTER_HEAL, "status does not name --restored"
    )
    scenario.world.operator.run_order(third, request)
    yield from _expect_promotion(scenario, holder)
    yield 4.0
    scenario.expect({scenario.world.situation_of(host.name) for host in (standby, third)} == {"diverged"}, SILENT_LOSS, "they are not held")


def _as_redis_without_persistence(make_plan: Callable[[int], Plan]) -> Callable[[int], Plan]:
    return lambda seed: replace(with_engine(make_plan(seed), EngineName.REDIS), saves_every_s=None, appends=False)


async_plan = partial(default_plan, durability=Durability.ASYNC)


@directed("forced-and-returned", plan=default_plan(36.0))
def old_leader_returns_after_forced_failover(scenario: Scenario) -> Script:
    """The old leader returns after a forced failover."""
    return old_leader_returns(scenario, with_archive=False)


@directed("forced-with-archive", plan=default_plan(36.0))
def old_leader_returns_with_wal_archive(scenario: Scenario) -> Script:
    """The old leader returns after a forced failover, and the WAL archive has the new timeline."""
    return old_leader_returns(scenario, with_archive=True)


@directed("forced-too-soon", plan=default_plan())
def failover_is_forced_while_leader_renews(scenario: Scenario) -> Script:
    """The operator forces a failover while the leader renews.

    Both standbys vote against a leader that they cannot reach. It still renews its lease, and serves other clients.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [standby.name, third.name])
    yield 12.0
    yield from scenario.wait_for_renewal()
    scenario.inject_fault("freeze_agent", holder, 4.0)
    yield 1.1
    _run_order(scenario, OrderKind.FAILOVER, standby)


@directed("eligible-after-all", plan=default_plan(32.0))
def eligible_member_returns(scenario: Scenario) -> Script:
    """An eligible member returns after the operator confirms a forced failover, but before the takeover.

    The member is the last leader, which has not been able to reacquire its lease yet.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield from _lose_leader_with_unreplicated_writes(scenario, holder, (standby, third))
    scenario.intercept(lambda request: writes_lease(request, holder), Interception(is_dropped=True), times=10)
    scenario.intercept(_writes_order, Interception(delay_s=4.0))
    _run_order(scenario, OrderKind.FAILOVER, standby, on_submit=holder.power_on)
    yield 8.0
    scenario.expect(not standby.database.is_serving, SILENT_LOSS, "writes were given up although a member that has them is eligible")


@directed("failover-cancelled", plan=default_plan())
def takeover_arrives_after_cancellation(scenario: Scenario) -> Script:
    """A takeover arrives after its order was withdrawn.

    The takeover hangs in Consul, the operator cancels, and then the takeover arrives.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield from _lose_leader_with_unreplicated_writes(scenario, holder, (standby, third))
    scenario.intercept(lambda request: writes_lease(request, standby), Interception(delay_s=1.5))
    scenario.world.operator.run_order(third, OrderRequest(OrderKind.FAILOVER, standby.name), cancel_after_s=0.5)
    yield 5.0


@directed("order-and-power-cut", plan=default_plan(42.0))
def hosts_restart_with_open_order(scenario: Scenario) -> Script:
    """All hosts restart while an order is open."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield from _lose_leader_with_unreplicated_writes(scenario, holder, (standby, third))
    scenario.intercept(_writes_order, Interception(delay_s=0.5))
    _run_order(scenario, OrderKind.FAILOVER, standby)
    yield 0.2
    standby.power_off()
    third.power_off()
    yield 5.0
    standby.power_on()
    third.power_on()
    yield 14.0
    scenario.expect(not standby.database.is_serving, SILENT_LOSS, "an order from before a restart was carried out")


@directed("order-in-next-outage", plan=default_plan(52.0))
def order_arrives_in_next_outage(scenario: Scenario) -> Script:
    """An operator's failover order is delayed until the next outage.

    The order hangs in Consul. Meanwhile the leader returns, acknowledges more writes, and dies again.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield from _lose_leader_with_unreplicated_writes(scenario, holder, (standby, third))
    scenario.partition(holder.name, [standby.name, third.name])
    scenario.intercept(_writes_order, Interception(delay_s=24.0))
    _run_order(scenario, OrderKind.FAILOVER, standby, on_submit=holder.power_on)
    yield 12.0
    holder.power_off()
    scenario.reconnect(holder.name, [standby.name, third.name])
    yield 18.0
    scenario.expect(not standby.database.is_serving, SILENT_LOSS, "an order was carried out in a later outage")


@directed("consul-lost", plan=default_plan(34.0))
def consul_is_lost(scenario: Scenario) -> Script:
    """Consul loses the lease while all members are healthy.

    It is wiped, restored or edited. The primary runs throughout, and a failover works afterwards.
    """
    yield from scenario.wait_until_stable()
    holder, _, third = scenario.hosts_by_role()
    generation = holder.database.generation
    yield 6.0
    scenario.inject_fault(scenario.rng.choice(("wipe_consul", "restore_snapshot", "overwrite_key")), holder)
    yield 9.0
    request = scenario.world.operator.advised_request(third)
    scenario.expect(request == OrderRequest(OrderKind.RECOVER, holder.name), PROGRESS_AFTER_HEAL, f"status names {request}")
    scenario.world.operator.run_order(third, OrderRequest(OrderKind.RECOVER, holder.name))
    yield 6.0
    scenario.expect(
        scenario.world.is_healthy() and holder.database.generation == generation, PROGRESS_AFTER_HEAL, "the primary did not run throughout"
    )
    holder.kill_service("it crashed")
    yield from scenario.expect_other_primary(holder, "no failover follows the recovery")


@directed("restored-vote", plan=async_plan(42.0))
def restored_vote_reaches_uninformed_node(scenario: Scenario) -> Script:
    """A restored Consul shows an old vote to a node that has missed the restore.

    The vote caused no failover, and the node has been isolated since. It finds the vote and a delayed heartbeat, and tries to take the
    lease.
    """
    yield from scenario.wait_until_stable()
    holder, voter, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [voter.name])
    yield from scenario.wait_until(lambda: scenario.has_voted_down(voter.name))
    backup = scenario.world.consul.store.take_backup()
    scenario.isolate(third)
    late_heartbeat = scenario.record_duplicate(lambda request: writes_heartbeat(request, voter))
    yield 1.2
    scenario.reconnect(holder.name, [voter.name])
    yield 5.0
    scenario.intercept(lambda request: request.host is not third, Interception(is_dropped=True), times=1000)
    scenario.restore_consul(backup)
    yield 7.0
    scenario.reconnect(third.name, scenario.world.consul.servers)
    yield 3.0
    late_heartbeat()
    yield 4.0


@directed("recovered-elsewhere", plan=default_plan())
def recovery_names_standby(scenario: Scenario) -> Script:
    """A recovery names a standby, and the primary is slow to stop."""
    return recovery_moves_the_primary(scenario, stops_streaming=False)


@directed("recovered-behind", plan=async_plan())
def named_standby_stops_streaming(scenario: Scenario) -> Script:
    """The standby that a recovery names stops streaming after the plan was shown."""
    return recovery_moves_the_primary(scenario, stops_streaming=True)


@directed("chosen-member-dies", plan=async_plan(46.0, max_lag_bytes=10))
def chosen_member_dies(scenario: Scenario) -> Script:
    """The member that a recovery names dies before its promotion.

    It already has the lease. The remaining standby has a history that the operator has rejected.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield 2.0
    rejected = third.database
    rejected.upstream = None
    rejected.history = (*rejected.history, Branch(rejected.timeline, rejected.lsn))
    rejected.log = [*rejected.log, *range(-1, -500, -1)]
    rejected.timeline += 1
    scenario.inject_fault("freeze_agent", third, 12.0)
    scenario.partition(third.name, [holder.name])
    yield 11.0
    scenario.inject_fault("wipe_consul", holder)
    yield 7.0
    _run_order(scenario, OrderKind.RECOVER, standby)
    yield from scenario.wait_until(lambda: scenario.record is not None)
    standby.power_off()
    scenario.keep_frozen(holder, 12.0)
    yield 12.0


@directed("leader-not-in-the-file", plan=default_plan())
def leader_is_removed_from_one_configuration(scenario: Scenario) -> Script:
    """A live leader is removed from one host's configuration.

    The leader and its standby continue without Consul. The operator removes both from the third host's configuration, and recovers the
    group on that host.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    _partition_into_failsafe_mode(scenario, holder, standby, third)
    yield 1.0
    scenario.inject_fault("wipe_consul", third)
    reconfigure_host(scenario.world, third.name, replace(third.spec, members={third.name: third.spec.members[third.name]}))
    yield 7.0
    _run_order(scenario, OrderKind.RECOVER, third)
    yield 6.0
    reconfigure_host(scenario.world, third.name, scenario.world.plan.spec)


@directed("assumed-down-too-soon", plan=default_plan())
def assumed_down_too_soon(scenario: Scenario) -> Script:
    """Live nodes are assumed down after a short partition."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    _partition_into_failsafe_mode(scenario, holder, standby, third)
    yield 10.0
    _run_order(scenario, OrderKind.RECOVER, third, holder, standby)
    yield 10.0


@directed("mistaken-briefly", plan=default_plan(90.0))
def wrong_assumption_is_noticed_quickly(scenario: Scenario) -> Script:
    """Nodes that were assumed down become reachable just after the recovery."""
    return assume_live_nodes_down(scenario, contact_after_s=1.0)


@directed("mistaken-for-long", plan=default_plan(95.0))
def wrong_assumption_is_noticed_late(scenario: Scenario) -> Script:
    """Nodes that were assumed down become reachable when there are already two primaries."""
    return assume_live_nodes_down(scenario, contact_after_s=10.0)


@directed("survivor-reboots", plan=default_plan(110.0))
def survivor_reboots(scenario: Scenario) -> Script:
    """The only survivor reboots, and then the lost hosts return.

    The survivor must become the primary again without the lost voters. When they return, they must accept the new Consul.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield from _recover_alone_and_reboot(scenario, third)
    holder.power_on()
    standby.power_on()
    yield 6.0
    scenario.expect(scenario.record and len(scenario.record.voters) == 3, PROGRESS_AFTER_HEAL, "the returned nodes do not vote")
    scenario.expect(
        scenario.world.situation_of(standby.name) != "went_back", PROGRESS_AFTER_HEAL, "a returned node does not accept the new Consul"
    )


@directed("order-restored", plan=default_plan(42.0))
def restore_reopens_the_order(scenario: Scenario) -> Script:
    """Consul is restored to a moment when an order was open.

    Consul is restored from a snapshot that was taken during a recovery. The order is open again, and blocks any other.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    scenario.inject_fault("wipe_consul", holder)
    yield 7.0
    _run_order(scenario, OrderKind.RECOVER, standby)
    yield from scenario.wait_until(lambda: order_key(GROUP, "leader") in scenario.world.consul.store.entries)
    backup = scenario.world.consul.store.take_backup()
    yield from _expect_promotion(scenario, standby)
    yield 2.0
    scenario.restore_consul(backup)
    scenario.inject_fault("freeze_agent", standby, 6.0)
    yield 13.0
    _run_order(scenario, OrderKind.RECOVER, standby)
    yield from scenario.expect_primary("the restored order blocks a new recovery", 12.0)


@directed("recovered-twice", plan=default_plan(180.0))
def recovered_twice(scenario: Scenario) -> Script:
    """Each side of a partition is recovered without the other.

    The member that was recovered first is then lost too. The other nodes, which never learned of that recovery, are recovered next. When
    the first member returns, it must not outrank them.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    yield from _recover_alone_and_reboot(scenario, third)
    third.power_off()
    scenario.inject_fault("wipe_consul", third)
    holder.power_on()
    standby.power_on()
    yield ASSUME_DOWN_AFTER_S + 5.0
    _run_order(scenario, OrderKind.RECOVER, holder, third)
    yield from _expect_promotion(scenario, holder)
    third.power_on()
    yield 6.0
    scenario.expect(
        scenario.world.situation_of(third.name) == "diverged", PROGRESS_AFTER_HEAL, "the earlier recovery outranks the later one"
    )


@directed("same-timeline-twice", plan=default_plan(90.0))
def same_timeline_twice(scenario: Scenario) -> Script:
    """Both sides have promoted to the same timeline number at the same LSN.

    A node that was assumed down has followed a promotion that no other node knows about.
    """
    yield from scenario.wait_until_stable()
    _, standby, third = scenario.hosts_by_role()
    yield from _recover_alone(scenario, third)
    database = standby.database
    chosen = third.database
    fork_lsn = chosen.history[-1].switch_lsn
    database.log = [*chosen.log[:fork_lsn], -1, -2]
    database.timeline = chosen.timeline
    database.history = chosen.history
    standby.power_on()
    yield 6.0


@directed("named-redis-empty", plan=_as_redis_without_persistence(default_plan(92.0)))
def named_redis_restarts_empty_before_lease(scenario: Scenario) -> Script:
    """The Redis that a recovery names restarts empty after the plan was shown."""
    return redis_restarts_empty(scenario, after_the_lease=False)


@directed("chosen-redis-empty", plan=_as_redis_without_persistence(default_plan(92.0)))
def named_redis_restarts_empty_before_promotion(scenario: Scenario) -> Script:
    """The Redis that a recovery names restarts empty between taking the lease and its promotion."""
    return redis_restarts_empty(scenario, after_the_lease=True)


@directed("restore-installed", plan=default_plan())
def point_in_time_restore_is_installed(scenario: Scenario) -> Script:
    """A point-in-time restore is installed."""
    return recover_restored_data(scenario, forks=True)


@directed("restore-looks-ahead", plan=default_plan())
def restored_data_seems_ahead(scenario: Scenario) -> Script:
    """Restored data seems to continue the other members' history."""
    return recover_restored_data(scenario, forks=False)


@directed("consul-replaced-early", plan=default_plan())
def consul_replaced_before_bootstrap(scenario: Scenario) -> Script:
    """Consul is replaced before the first lease.

    The agents have connected to one Consul, and find a different one before the last member is up.
    """
    late_host = scenario.world.members[-1]
    scenario.isolate(late_host)
    yield 4.0
    scenario.inject_fault("wipe_consul", late_host)
    scenario.reconnect(late_host.name, scenario.world.hosts)
    scenario.world.operator.follow_advice(20.0)
    yield from scenario.expect_primary("status names no command that bootstraps the group in the new coordinator")


@directed("reinit-too-late", plan=default_plan(48.0))
def reinit_after_a_failover(scenario: Scenario) -> Script:
    """A reinit arrives after the leader has changed.

    The operator's `reinit` order is delayed in Consul. By the time it arrives, the member has writes that a forced failover has abandoned.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    scenario.intercept(
        lambda request: order_key(GROUP, f"reinit-{standby.name}") in (op.key for op in request.transaction), Interception(delay_s=22.0)
    )
    _run_order(scenario, OrderKind.REINIT, standby)
    scenario.partition(third.name, [holder.name])
    yield 3.0
    holder.power_off()
    scenario.keep_frozen(standby, 10.0)
    yield 8.0
    _run_order(scenario, OrderKind.FAILOVER, third)
    yield from _expect_promotion(scenario, third)
    yield 16.0
