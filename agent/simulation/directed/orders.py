"""Directed schedules in which an operator runs `failover`, `recover` or `reinit`, at the right moment or at the worst one."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.lease import lease_key, order_key
from agent.decision.order import SILENCE_S, OrderKind, OrderRequest
from agent.decision.view import Branch, IntentKind
from agent.simulation.consul import Fate, Request
from agent.simulation.directed.schedule import configure, directed, usual
from agent.simulation.directed.stage import Moves, Stage, writes_heartbeat, writes_lease
from agent.simulation.engines import EngineName, turned
from agent.simulation.host import Host
from agent.simulation.losses import NAME as SILENT_LOSS
from agent.simulation.plan import GROUP, Plan

PROGRESS = "progress-after-heal"


def _type(stage: Stage, kind: OrderKind, host: Host, *down: Host, restored: bool = False, then: Callable[[], None] | None = None) -> str:
    """Run the command on the host that it targets. Return the refusal message, or an empty string if the plan was accepted."""
    request = OrderRequest(kind, host.name, tuple(other.name for other in down), restored=restored)
    refusal = stage.world.operator.type(host, request, then=then).refusal
    return "" if refusal is None else refusal.sentence


def _leads(stage: Stage, host: Host, within_s: float = 20.0) -> Moves:
    yield from stage.until(lambda: host.database.serves, within_s)
    stage.expect(host.database.serves, PROGRESS, f"{host.name} was not promoted as ordered")


def _writes_order(request: Request) -> bool:
    keys = [operation.key for operation in request.transaction]
    return order_key(GROUP, "leader") in keys and lease_key(GROUP) not in keys


def _lose_the_leader_alone(stage: Stage, holder: Host, others: tuple[Host, ...]) -> Moves:
    """Let the leader acknowledge writes with an empty sync set, and then power off its host."""
    stage.part(holder.name, [host.name for host in others])
    yield from stage.until(lambda: stage.record is not None and stage.record.sync_set == ())
    yield 1.0
    holder.power_off()
    stage.join(holder.name, [host.name for host in others])
    yield 8.0


# ------------------------------------------------------------------ failover


def old_leader_returns(stage: Stage, *, with_archive: bool) -> Moves:
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield from _lose_the_leader_alone(stage, holder, (standby, third))
    request = stage.world.operator.advised(third)
    stage.expect(request and request.kind is OrderKind.FAILOVER, PROGRESS, "status does not name `failover`")
    assert request is not None
    stage.world.operator.type(third, request)
    chosen = stage.world.hosts[request.node]
    yield from _leads(stage, chosen)
    holder.database.archive = chosen.database if with_archive else None
    holder.power_on()
    yield 8.0
    stage.expect(stage.world.situation_of(holder.name) == "diverged", SILENT_LOSS, "the old leader is not held")


# ------------------------------------------------------------------ a lost coordinator


def recovery_moves_the_primary(stage: Stage, *, stops_streaming: bool) -> Moves:
    """Consul is wiped, and the operator names a standby. The primary's agent learns of it late, or the standby stops streaming."""
    yield from stage.led()
    holder, standby, _ = stage.cast()
    stage.strike("wipe_consul", holder)
    yield 7.0
    if stops_streaming:
        stage.gate(_writes_order, Fate(delay_s=1.0), then=lambda: stage.world.network.cut(holder.name, standby.name))
    else:
        stage.strike("freeze_agent", holder, 2.0)
    _type(stage, OrderKind.RECOVER, standby)
    if stops_streaming:
        yield 12.0
    else:
        yield from _leads(stage, standby)


# ------------------------------------------------------------------ --assume-down


def _continue_apart(stage: Stage, holder: Host, standby: Host, third: Host) -> None:
    for host in (holder, standby):
        stage.part_from_consul(host)
    stage.part(third.name, [holder.name, standby.name])


def mistaken_operator(stage: Stage, *, contact_after_s: float) -> Moves:
    """Recover while assuming that two live nodes, which still have a primary, are down.

    They never reach this Consul again, but the hosts reconnect to each other `contact_after_s` after the recovery.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    _continue_apart(stage, holder, standby, third)
    yield SILENCE_S + 5.0
    stage.world.invariants.wrongly_assumed_down = holder
    stage.world.invariants.tolerates_split_brain = contact_after_s > third.spec.terms.takeover_wait_s
    _type(stage, OrderKind.RECOVER, third, holder, standby)
    yield from stage.until(lambda: stage.record is not None and stage.record.holder == third.name)
    yield contact_after_s
    stage.join(third.name, [holder.name, standby.name])
    yield 3 * third.spec.renew_s + third.spec.terms.fence_budget_s
    stage.expect(not holder.database.serves, "single-writer", "the old primary still accepts writes after contact")
    stage.world.invariants.wrongly_assumed_down = None
    yield from _leads(stage, third)
    stage.world.invariants.tolerates_split_brain = False


def _recover_alone(stage: Stage, survivor: Host) -> Moves:
    """Lose all other hosts and Consul's data, and then recover the group on the survivor."""
    lost = [host for host in stage.world.voters if host is not survivor]
    for host in lost:
        host.power_off()
    stage.strike("wipe_consul", survivor)
    yield SILENCE_S + 5.0
    _type(stage, OrderKind.RECOVER, survivor, *lost)
    yield from _leads(stage, survivor)


def _recover_alone_and_reboot(stage: Stage, survivor: Host) -> Moves:
    yield from _recover_alone(stage, survivor)
    yield 2.0
    survivor.power_off()
    survivor.power_on()
    yield from _leads(stage, survivor)


def redis_restarts_empty(stage: Stage, *, after_the_lease: bool) -> Moves:
    """Crash the Redis that the operator chose, so that it loses its data after the plan, either before or after it has the lease."""
    yield from stage.led()
    holder, standby, _ = stage.cast()
    holder.power_off()
    stage.strike("wipe_consul", holder)
    yield SILENCE_S + 5.0
    crash = partial(standby.kill_service, "it crashed")
    _type(stage, OrderKind.RECOVER, standby, holder, then=None if after_the_lease else crash)
    if after_the_lease:
        yield from stage.until(lambda: stage.record is not None and stage.record.holder == standby.name)
        crash()
    yield 14.0
    stage.expect(not standby.database.serves, SILENT_LOSS, "an empty Redis was promoted in place of the data that the plan showed")


# ------------------------------------------------------------------ --restored and reinit


def restored_data(stage: Stage, *, forks: bool) -> Moves:
    """Restore the paused leader's data to an earlier point, and run `recover --restored`.

    Without `forks`, the restored server has finished recovery by itself. Its new writes are on the group's timeline, beyond the other
    members' positions.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield 2.0
    stage.ask(IntentKind.PAUSE)
    yield 4.0
    holder.kill_service("the operator stopped it")
    database = holder.database
    kept = database.lsn // 2
    database.log[kept:] = [-1] if forks else range(-1, -2 * kept - 10, -1)
    if forks:
        database.history = (*database.history, Branch(database.timeline, kept))
        database.timeline += 1
    database.checkpoint = database.lsn
    yield 2.0
    request = OrderRequest(OrderKind.RECOVER, holder.name, restored=True)
    stage.expect(not forks or stage.world.operator.advised(third) == request, PROGRESS, "status does not name --restored")
    stage.world.operator.type(third, request)
    yield from _leads(stage, holder)
    yield 4.0
    stage.expect({stage.world.situation_of(host.name) for host in (standby, third)} == {"diverged"}, SILENT_LOSS, "they are not held")


def _redis(plan_of: Callable[[int], Plan]) -> Callable[[int], Plan]:
    return lambda seed: replace(turned(plan_of(seed), EngineName.REDIS), saves_every_s=None, appends=False)


ASYNC = partial(usual, durability=Durability.ASYNC)


@directed("forced-and-returned", family="orders", plan=usual(36.0))
def forced_and_returned(stage: Stage) -> Moves:
    """The old leader returns after a forced failover."""
    return old_leader_returns(stage, with_archive=False)


@directed("forced-with-archive", family="orders", plan=usual(36.0))
def forced_with_archive(stage: Stage) -> Moves:
    """The old leader returns after a forced failover, and the WAL archive has the new timeline."""
    return old_leader_returns(stage, with_archive=True)


@directed("forced-too-soon", family="orders", plan=usual())
def failover_beside_a_live_leader(stage: Stage) -> Moves:
    """The operator forces a failover while the leader renews.

    Both standbys vote against a leader that they cannot reach. It still renews its lease, and serves other clients.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    stage.part(holder.name, [standby.name, third.name])
    yield 12.0
    yield from stage.renewed()
    stage.strike("freeze_agent", holder, 4.0)
    yield 1.1
    _type(stage, OrderKind.FAILOVER, standby)


@directed("eligible-after-all", family="orders", plan=usual(32.0))
def eligible_member_returns(stage: Stage) -> Moves:
    """An eligible member returns between the plan and the takeover.

    The last leader comes back after the operator has confirmed, and has not been able to take its lease yet.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield from _lose_the_leader_alone(stage, holder, (standby, third))
    stage.gate(lambda request: writes_lease(request, holder), Fate(is_dropped=True), times=10)
    stage.gate(_writes_order, Fate(delay_s=4.0))
    _type(stage, OrderKind.FAILOVER, standby, then=holder.power_on)
    yield 8.0
    stage.expect(not standby.database.serves, SILENT_LOSS, "writes were given up although a member that has them is eligible")


@directed("failover-cancelled", family="orders", plan=usual())
def cancelled_failover(stage: Stage) -> Moves:
    """A takeover arrives after its order was withdrawn.

    The takeover hangs in Consul, the operator cancels, and then the takeover arrives.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield from _lose_the_leader_alone(stage, holder, (standby, third))
    stage.gate(lambda request: writes_lease(request, standby), Fate(delay_s=1.5))
    stage.world.operator.type(third, OrderRequest(OrderKind.FAILOVER, standby.name), cancel_after_s=0.5)
    yield 5.0


@directed("order-and-power-cut", family="orders", plan=usual(42.0))
def failover_outlives_a_power_cut(stage: Stage) -> Moves:
    """All hosts restart while an order is open."""
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield from _lose_the_leader_alone(stage, holder, (standby, third))
    stage.gate(_writes_order, Fate(delay_s=0.5))
    _type(stage, OrderKind.FAILOVER, standby)
    yield 0.2
    standby.power_off()
    third.power_off()
    yield 5.0
    standby.power_on()
    third.power_on()
    yield 14.0
    stage.expect(not standby.database.serves, SILENT_LOSS, "an order from before a restart was carried out")


@directed("order-in-next-outage", family="orders", plan=usual(52.0))
def failover_outlives_its_outage(stage: Stage) -> Moves:
    """An order arrives during the next outage.

    The order hangs in Consul. Meanwhile the leader returns, acknowledges more writes, and dies again.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield from _lose_the_leader_alone(stage, holder, (standby, third))
    stage.part(holder.name, [standby.name, third.name])
    stage.gate(_writes_order, Fate(delay_s=24.0))
    _type(stage, OrderKind.FAILOVER, standby, then=holder.power_on)
    yield 12.0
    holder.power_off()
    stage.join(holder.name, [standby.name, third.name])
    yield 18.0
    stage.expect(not standby.database.serves, SILENT_LOSS, "an order was carried out in a later outage")


@directed("consul-lost", family="orders", plan=usual(34.0))
def consul_is_lost(stage: Stage) -> Moves:
    """Consul loses the lease while all members are healthy.

    It is wiped, restored or edited. The primary runs throughout, and a failover works afterwards.
    """
    yield from stage.led()
    holder, _, third = stage.cast()
    life = holder.database.life
    yield 6.0
    stage.strike(stage.rng.choice(("wipe_consul", "restore_snapshot", "overwrite_key")), holder)
    yield 9.0
    request = stage.world.operator.advised(third)
    stage.expect(request == OrderRequest(OrderKind.RECOVER, holder.name), PROGRESS, f"status names {request}")
    stage.world.operator.type(third, OrderRequest(OrderKind.RECOVER, holder.name))
    yield 6.0
    stage.expect(stage.world.is_well() and holder.database.life == life, PROGRESS, "the primary did not run throughout")
    holder.kill_service("it crashed")
    yield from stage.another_leads(holder, "no failover follows the recovery")


@directed("restored-vote", family="orders", plan=ASYNC(34.0))
def restored_vote_counts(stage: Stage) -> Moves:
    """A restored Consul shows an old vote to a node that has missed the restore.

    The node was isolated throughout. It finds the vote and a delayed heartbeat, and tries to take the lease.
    """
    yield from stage.led()
    holder, voter, third = stage.cast()
    stage.isolate(holder)
    yield from stage.until(lambda: stage.says_down(voter.name))
    image = stage.world.consul.store.image()
    stage.isolate(third)
    late_heartbeat = stage.copy_of(lambda request: writes_heartbeat(request, voter))
    yield 0.3
    stage.join(holder.name, [voter.name, *stage.world.consul.servers])
    yield 5.0
    stage.gate(lambda request: request.host is not third, Fate(is_dropped=True), times=1000)
    stage.restore(image)
    yield 7.0
    stage.join(third.name, stage.world.consul.servers)
    yield 3.0
    late_heartbeat()
    yield 4.0


@directed("recovered-elsewhere", family="orders", plan=usual())
def recovered_elsewhere(stage: Stage) -> Moves:
    """A recovery names a standby, and the primary is slow to stop."""
    return recovery_moves_the_primary(stage, stops_streaming=False)


@directed("recovered-behind", family="orders", plan=ASYNC())
def recovered_behind(stage: Stage) -> Moves:
    """The standby that a recovery names stops streaming after the plan was shown."""
    return recovery_moves_the_primary(stage, stops_streaming=True)


@directed("chosen-member-dies", family="orders", plan=ASYNC(46.0, max_lag_bytes=10))
def chosen_member_dies(stage: Stage) -> Moves:
    """The member that a recovery names dies before its promotion.

    It already has the lease. The remaining standby has a history that the operator has rejected.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield 2.0
    rejected = third.database
    rejected.upstream = None
    rejected.history = (*rejected.history, Branch(rejected.timeline, rejected.lsn))
    rejected.log = [*rejected.log, *range(-1, -500, -1)]
    rejected.timeline += 1
    stage.strike("freeze_agent", third, 12.0)
    stage.part(third.name, [holder.name])
    yield 11.0
    stage.strike("wipe_consul", holder)
    yield 7.0
    _type(stage, OrderKind.RECOVER, standby)
    yield from stage.until(lambda: stage.record is not None)
    standby.power_off()
    stage.keep_frozen(holder, 12.0)
    yield 12.0


@directed("leader-not-in-the-file", family="orders", plan=usual())
def leader_missing_from_the_file(stage: Stage) -> Moves:
    """A live leader is removed from one host's configuration.

    The other two continue without Consul. The operator removes them from one host's configuration, and recovers there.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    _continue_apart(stage, holder, standby, third)
    yield 1.0
    stage.strike("wipe_consul", third)
    configure(stage.world, third.name, replace(third.spec, members={third.name: third.spec.members[third.name]}))
    yield 7.0
    _type(stage, OrderKind.RECOVER, third)
    yield 6.0
    configure(stage.world, third.name, stage.world.plan.spec)


@directed("assumed-down-too-soon", family="orders", plan=usual())
def assumed_down_too_soon(stage: Stage) -> Moves:
    """Live nodes are assumed down after a short partition."""
    yield from stage.led()
    holder, standby, third = stage.cast()
    _continue_apart(stage, holder, standby, third)
    yield 10.0
    _type(stage, OrderKind.RECOVER, third, holder, standby)
    yield 10.0


@directed("mistaken-briefly", family="orders", plan=usual(90.0))
def mistaken_briefly(stage: Stage) -> Moves:
    """Nodes that were assumed down become reachable just after the recovery."""
    return mistaken_operator(stage, contact_after_s=1.0)


@directed("mistaken-for-long", family="orders", plan=usual(95.0))
def mistaken_for_long(stage: Stage) -> Moves:
    """Nodes that were assumed down become reachable when there are already two primaries."""
    return mistaken_operator(stage, contact_after_s=10.0)


@directed("survivor-reboots", family="orders", plan=usual(110.0))
def survivor_reboots(stage: Stage) -> Moves:
    """The only survivor reboots, and then the lost hosts return.

    The survivor must become the primary again without the lost voters. When they return, they must accept the new Consul.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield from _recover_alone_and_reboot(stage, third)
    holder.power_on()
    standby.power_on()
    yield 6.0
    stage.expect(stage.record and len(stage.record.voters) == 3, PROGRESS, "the returned nodes do not vote")
    stage.expect(stage.world.situation_of(standby.name) != "went_back", PROGRESS, "a returned node does not accept the new Consul")


@directed("order-restored", family="orders", plan=usual(42.0))
def restore_reopens_the_order(stage: Stage) -> Moves:
    """Consul is restored to a moment when an order was open.

    Consul is restored from a snapshot that was taken during a recovery. The order is open again, and blocks any other.
    """
    yield from stage.led()
    holder, standby, _ = stage.cast()
    stage.strike("wipe_consul", holder)
    yield 7.0
    _type(stage, OrderKind.RECOVER, standby)
    yield from stage.until(lambda: order_key(GROUP, "leader") in stage.world.consul.store.entries)
    image = stage.world.consul.store.image()
    yield from _leads(stage, standby)
    yield 2.0
    stage.restore(image)
    stage.strike("freeze_agent", standby, 6.0)
    yield 13.0
    _type(stage, OrderKind.RECOVER, standby)
    yield from stage.somebody_leads("the restored order blocks a new recovery", 12.0)


@directed("recovered-twice", family="orders", plan=usual(180.0))
def recovered_twice(stage: Stage) -> Moves:
    """Each side of a partition is recovered without the other.

    The first survivor is lost too. The other nodes, which never learned of its recovery, are recovered. When it returns, it must not
    outrank them.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    yield from _recover_alone_and_reboot(stage, third)
    third.power_off()
    stage.strike("wipe_consul", third)
    holder.power_on()
    standby.power_on()
    yield SILENCE_S + 5.0
    _type(stage, OrderKind.RECOVER, holder, third)
    yield from _leads(stage, holder)
    third.power_on()
    yield 6.0
    stage.expect(stage.world.situation_of(third.name) == "diverged", PROGRESS, "the earlier recovery outranks the later one")


@directed("same-timeline-twice", family="orders", plan=usual(90.0))
def same_timeline_twice(stage: Stage) -> Moves:
    """Both sides have promoted to the same timeline number at the same LSN.

    A node that was assumed down has followed a promotion that no other node knows about.
    """
    yield from stage.led()
    _, standby, third = stage.cast()
    yield from _recover_alone(stage, third)
    database = standby.database
    chosen = third.database
    fork = chosen.history[-1].switch_lsn
    database.log = [*chosen.log[:fork], -1, -2]
    database.timeline = chosen.timeline
    database.history = chosen.history
    standby.power_on()
    yield 6.0


@directed("named-redis-empty", family="orders", plan=_redis(usual(92.0)))
def named_redis_empty(stage: Stage) -> Moves:
    """The Redis that a recovery names restarts empty after the plan was shown."""
    return redis_restarts_empty(stage, after_the_lease=False)


@directed("chosen-redis-empty", family="orders", plan=_redis(usual(92.0)))
def chosen_redis_empty(stage: Stage) -> Moves:
    """The Redis that a recovery names restarts empty between taking the lease and its promotion."""
    return redis_restarts_empty(stage, after_the_lease=True)


@directed("restore-installed", family="orders", plan=usual())
def restore_installed(stage: Stage) -> Moves:
    """A point-in-time restore is installed."""
    return restored_data(stage, forks=True)


@directed("restore-looks-ahead", family="orders", plan=usual())
def restore_looks_ahead(stage: Stage) -> Moves:
    """Restored data seems to continue the other members' history."""
    return restored_data(stage, forks=False)


@directed("consul-replaced-early", family="orders", plan=usual())
def consul_replaced_before_bootstrap(stage: Stage) -> Moves:
    """Consul is replaced before the first lease.

    The agents have connected to one Consul, and find a different one before the last member is up.
    """
    late = stage.world.members[-1]
    stage.isolate(late)
    yield 4.0
    stage.strike("wipe_consul", late)
    stage.join(late.name, stage.world.hosts)
    stage.world.operator.attend(20.0)
    yield from stage.somebody_leads("status names no command that bootstraps the group in the new coordinator")


@directed("reinit-too-late", family="orders", plan=usual(48.0))
def reinit_after_a_failover(stage: Stage) -> Moves:
    """A reinit arrives after the leader has changed.

    The order hangs in Consul. By the time that it arrives, the member has writes that a forced failover gave up.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    stage.gate(lambda request: order_key(GROUP, f"reinit-{standby.name}") in (op.key for op in request.transaction), Fate(delay_s=22.0))
    _type(stage, OrderKind.REINIT, standby)
    stage.part(third.name, [holder.name])
    yield 3.0
    holder.power_off()
    stage.keep_frozen(standby, 10.0)
    yield 8.0
    _type(stage, OrderKind.FAILOVER, third)
    yield from _leads(stage, third)
    yield 16.0
