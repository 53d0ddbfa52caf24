"""Directed schedules in which a Redis primary stops while its files have writes that the replicas lack."""

from dataclasses import replace
from functools import partial

from actions.base import ActionError
from agent.decision.group import Durability
from agent.decision.lease import LeaseState
from agent.decision.operator.order import OrderKind, OrderRequest
from agent.decision.view import IntentKind
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_lease
from tests.simulator.directed.schedule import default_plan, directed
from tests.simulator.host import Host
from tests.simulator.losses import NO_SILENT_LOSS as SILENT_LOSS
from tests.simulator.plan import Plan
from tests.simulator.redis import RedisServer

PROGRESS_AFTER_HEAL = "progress-after-heal"
MAX_LAG_WRITES = 20


def _server(host: Host) -> RedisServer:
    assert isinstance(host.database, RedisServer)
    return host.database


def _cut_replication(scenario: Scenario, duration_s: float) -> Script:
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [candidate.name, third.name])
    yield duration_s


def expect_saved_writes(scenario: Scenario, saved_writes: set[int]) -> Script:
    yield from scenario.expect_primary("no member was promoted")
    leader = scenario.world.primary()
    assert leader is not None
    missing = saved_writes.difference(leader.database.log)
    scenario.expect(not missing, "no-acknowledged-loss", f"{leader.name} was promoted without {len(missing)} saved writes")


def crash_while_replicas_lag(scenario: Scenario) -> Script:
    """The primary is killed while no replica is within max_lag."""
    yield from _cut_replication(scenario, 8.0 + scenario.rng.uniform(0.0, 2.0))
    holder, candidate, third = scenario.hosts_by_role()
    holder.kill_service("it was out of memory")
    scenario.reconnect(holder.name, [candidate.name, third.name])
    yield from expect_saved_writes(scenario, set(holder.database.log))


def redis_plan(seed: int, *, appends: bool, saves_every_s: float | None = None, max_lag_bytes: int = MAX_LAG_WRITES) -> Plan:
    plan = default_plan(60.0, engine="redis", durability=Durability.ASYNC, max_lag_bytes=max_lag_bytes)(seed)
    return replace(plan, appends=appends, saves_every_s=saves_every_s)


append_only_plan = partial(redis_plan, appends=True)


@directed("redis-file-ahead", plan=append_only_plan)
def append_only_redis_crashes_ahead(scenario: Scenario) -> Script:
    """A Redis with appendonly is killed while its replicas lag."""
    return crash_while_replicas_lag(scenario)


@directed("redis-dump-ahead", plan=partial(redis_plan, appends=False, saves_every_s=2.0))
def redis_with_dump_crashes_ahead(scenario: Scenario) -> Script:
    """A Redis with a recent dump file is killed while its replicas lag."""
    return crash_while_replicas_lag(scenario)


@directed("redis-reboots-ahead", plan=append_only_plan)
def append_only_redis_reboots_ahead(scenario: Scenario) -> Script:
    """The host of a Redis with appendonly reboots while its replicas lag.

    The host is down for longer than the lease lasts.
    """
    yield from _cut_replication(scenario, 8.0)
    holder, candidate, third = scenario.hosts_by_role()
    holder.power_off()
    scenario.reconnect(holder.name, [candidate.name, third.name])
    saved_writes = set(holder.database.log)
    yield scenario.rng.uniform(8.0, 15.0)
    holder.power_on()
    yield from expect_saved_writes(scenario, saved_writes)


@directed("redis-replicas-loading", plan=partial(redis_plan, appends=False))
def crash_while_the_replicas_load(scenario: Scenario) -> Script:
    """A Redis restarts from an old dump while its replicas cannot report their positions.

    The replicas have later writes.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    _server(holder).save()
    yield 4.0
    for replica in (candidate, third):
        scenario.keep_frozen(replica, 8.0)
    yield 2.5
    holder.kill_service("it was out of memory")
    yield from expect_saved_writes(scenario, set(candidate.database.log))


@directed("redis-file-stale", plan=append_only_plan)
def lose_power_before_the_rewrite(scenario: Scenario) -> Script:
    """A new primary's append-only file predates its promotion.

    A replica is promoted before it has rewritten its append-only file after a full synchronisation. Then all hosts lose power.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    yield 2.0
    server = _server(candidate)
    old_log = list(server.log)
    old_positions = list(server.recorded_positions)
    scenario.submit_request(IntentKind.SWITCHOVER, candidate.name)
    yield from scenario.expect_other_primary(holder, "the switchover has failed")
    yield from scenario.wait_until_stable()
    yield 4.0
    for host in scenario.world.members:
        host.power_off()
    server.log = old_log
    server.recorded_positions = old_positions
    saved_writes = set(holder.database.log) & set(third.database.log)
    for host in scenario.world.members:
        host.power_on()
    yield from expect_saved_writes(scenario, saved_writes)


@directed("redis-file-replaced", plan=append_only_plan)
def crash_within_max_lag(scenario: Scenario) -> Script:
    """A former primary is resynchronised after a failover.

    A replica is promoted, and the former primary's file is the only copy of its last writes.
    """
    yield from _cut_replication(scenario, 0.5)
    holder, candidate, third = scenario.hosts_by_role()
    holder.kill_service("it was out of memory")
    scenario.reconnect(holder.name, [candidate.name, third.name])
    saved_writes = set(holder.database.log)
    yield from scenario.expect_other_primary(holder, "an eligible replica was not promoted")
    yield from scenario.wait_until(lambda: holder.database.receiving)
    missing = saved_writes.difference(holder.database.log, _server(holder).preserved_writes)
    scenario.expect(not missing, SILENT_LOSS, f"a full synchronisation destroyed the only copy of {len(missing)} saved writes")


@directed("redis-late-heartbeats", plan=partial(redis_plan, appends=True, max_lag_bytes=3))
def crash_between_heartbeats(scenario: Scenario) -> Script:
    """A busy Redis is killed before its replicas have reported their positions.

    The replicas are current, but their heartbeats are older than the lease, so they seem to exceed max_lag.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    for replica in (candidate, third):
        scenario.inject_fault("freeze_agent", replica, 1.8)
    yield 1.1
    holder.kill_service("it was out of memory")
    yield from scenario.wait_until(lambda: holder.database.is_running or scenario.record is None or scenario.record.holder != holder.name)
    is_released = scenario.record is not None and (scenario.record.is_cleanly_released or scenario.record.holder != holder.name)
    scenario.expect(is_released, PROGRESS_AFTER_HEAL, "clients wait for the primary to load its data, although the replicas are current")


@directed("repaired-without-consul", plan=append_only_plan)
def one_damaged_file_is_repaired(scenario: Scenario) -> Script:
    """Every append-only file is damaged and Consul is wiped. An operator repairs the member that `status` would name last."""
    yield from scenario.wait_until_stable()
    holder, _, third = scenario.hosts_by_role()
    yield 2.0
    for host in scenario.world.members:
        scenario.inject_fault("damage_data", host)
    yield 12.0
    scenario.inject_fault("wipe_consul", holder)
    yield 8.0
    _server(third).is_unloadable = False
    yield 15.0
    request = scenario.world.operator.advised_request(holder)
    scenario.expect(request and request.node == third.name, PROGRESS_AFTER_HEAL, f"status names {request}")


@directed("best-replica-is-slow", plan=partial(redis_plan, appends=False))
def replica_with_most_data_reports_late(scenario: Scenario) -> Script:
    """The primary's host dies with its data. The only current replica reports its final position after more than a ttl."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [third.name])
    yield 11.0  # more than max_lag, and within the limit in time

    works_again_s = scenario.world.now_s + 13.0

    def fail(host: Host) -> None:
        if host is candidate and scenario.world.now_s < works_again_s:
            raise ActionError("it has no free connection")

    scenario.at_step("StopReceiving", "stop_receiving", fail)
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "no replica was promoted", within_s=30.0)


@directed("redis-crashes-in-a-recovery", plan=append_only_plan)
def primary_crashes_during_a_lossless_recovery(scenario: Scenario) -> Script:
    """The primary crashes after a recovery was confirmed as lossless. Its file has writes beyond its last recorded position."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.inject_fault("wipe_consul", holder)
    yield 7.0
    scenario.world.operator.run_order(candidate, OrderRequest(OrderKind.RECOVER, candidate.name))
    holder.kill_agent(restart_s=1.0)
    yield 0.3
    scenario.partition(holder.name, [candidate.name, third.name])
    yield 0.3
    holder.kill_service("it crashed")
    scenario.reconnect(holder.name, [candidate.name, third.name])
    yield 15.0


@directed("redis-switchover-stalls", plan=partial(redis_plan, appends=False, max_lag_bytes=1000))
def replication_stalls_before_a_switchover(scenario: Scenario) -> Script:
    """Both replicas stop receiving just before a switchover. It is refused, and a second one succeeds when they have caught up."""
    yield from _cut_replication(scenario, 0.15)
    holder = scenario.world.primary()
    assert holder is not None
    replicas = [host.name for host in scenario.world.members if host is not holder]
    acknowledged = set(scenario.world.invariants.writes.acknowledged)
    scenario.submit_request(IntentKind.SWITCHOVER, replicas[0])
    yield from scenario.wait_until(lambda: not holder.database.is_running, 4.0)
    scenario.reconnect(holder.name, replicas)
    yield 5.0
    yield from expect_saved_writes(scenario, acknowledged)
    scenario.expect(holder.database.is_serving, PROGRESS_AFTER_HEAL, "a switchover was carried out after it had failed")
    scenario.submit_request(IntentKind.SWITCHOVER, replicas[0])
    yield from scenario.expect_other_primary(holder, "the second switchover did not happen")


@directed("redis-promotion-unrecorded", plan=partial(redis_plan, appends=True, max_lag_bytes=10))
def leader_releases_the_lease_before_it_records_its_promotion(scenario: Scenario) -> Script:
    """A new primary crashes before the lease records its promotion. It reloads a file that is far ahead of the replicas."""
    yield from scenario.wait_until_stable()
    first, *replicas = scenario.hosts_by_role()
    first.kill_service("it crashed")
    yield from scenario.wait_until(lambda: any(host.database.promoting is not None for host in replicas))
    holder = next(host for host in replicas if host.database.promoting is not None)
    others = [host for host in scenario.world.members if host is not holder]
    scenario.partition(holder.name, [host.name for host in others])
    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: not record.promotions[-1].is_reserved),
        Interception(is_dropped=True),
        times=2,
    )
    yield 2.0
    holder.kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.state is LeaseState.VACATED)
    for host in others:
        scenario.partition_from_consul(host)
    yield from scenario.wait_until(lambda: holder.database.is_running)
    yield 0.5
    for host in scenario.world.members:
        scenario.reconnect(host.name, scenario.world.hosts)
    yield from expect_saved_writes(scenario, set(holder.database.log))
