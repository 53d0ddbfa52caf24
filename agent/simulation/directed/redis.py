"""Directed schedules in which a Redis primary stops while its files have writes that the replicas lack."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.view import IntentKind
from agent.simulation.directed.schedule import directed, usual
from agent.simulation.directed.stage import Moves, Stage
from agent.simulation.host import Host
from agent.simulation.losses import NAME as SILENT_LOSS
from agent.simulation.plan import Plan
from agent.simulation.redis import Server

PROGRESS = "progress-after-heal"
MAX_LAG_WRITES = 20


def _server(host: Host) -> Server:
    assert isinstance(host.database, Server)
    return host.database


def _cut_replication(stage: Stage, for_s: float) -> Moves:
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part(holder.name, [heir.name, third.name])
    yield for_s


def _expect_saved_writes(stage: Stage, saved: set[int]) -> Moves:
    yield from stage.somebody_leads("no member was promoted")
    leader = stage.world.primary()
    assert leader is not None
    missing = saved.difference(leader.database.log)
    stage.expect(not missing, "no-acknowledged-loss", f"{leader.name} was promoted without {len(missing)} saved writes")


def crash_ahead_of_all(stage: Stage) -> Moves:
    """The primary is killed while no replica is within max_lag."""
    yield from _cut_replication(stage, 8.0 + stage.rng.uniform(0.0, 2.0))
    holder, heir, third = stage.cast()
    holder.kill_service("it was out of memory")
    stage.join(holder.name, [heir.name, third.name])
    yield from _expect_saved_writes(stage, set(holder.database.log))


def _plan(seed: int, *, appends: bool, saves_every_s: float | None = None, max_lag_bytes: int = MAX_LAG_WRITES) -> Plan:
    plan = usual(60.0, engine="redis", durability=Durability.ASYNC, max_lag_bytes=max_lag_bytes)(seed)
    return replace(plan, appends=appends, saves_every_s=saves_every_s)


APPEND_ONLY = partial(_plan, appends=True)


@directed("redis-file-ahead", family="late", plan=APPEND_ONLY)
def redis_file_ahead(stage: Stage) -> Moves:
    """A Redis with appendonly is killed while its replicas lag."""
    return crash_ahead_of_all(stage)


@directed("redis-dump-ahead", family="late", plan=partial(_plan, appends=False, saves_every_s=2.0))
def redis_dump_ahead(stage: Stage) -> Moves:
    """A Redis with a recent dump file is killed while its replicas lag."""
    return crash_ahead_of_all(stage)


@directed("redis-reboots-ahead", family="late", plan=APPEND_ONLY)
def reboot_ahead_of_all(stage: Stage) -> Moves:
    """The host of a Redis with appendonly reboots while its replicas lag.

    The host is down for longer than the lease lasts.
    """
    yield from _cut_replication(stage, 8.0)
    holder, heir, third = stage.cast()
    holder.power_off()
    stage.join(holder.name, [heir.name, third.name])
    saved = set(holder.database.log)
    yield stage.rng.uniform(8.0, 15.0)
    holder.power_on()
    yield from _expect_saved_writes(stage, saved)


@directed("redis-replicas-loading", family="late", plan=partial(_plan, appends=False))
def crash_while_the_replicas_load(stage: Stage) -> Moves:
    """A Redis restarts from an old dump while its replicas cannot report their positions.

    The replicas have later writes.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    _server(holder).save()
    yield 4.0
    for replica in (heir, third):
        stage.keep_frozen(replica, 8.0)
    yield 2.5
    holder.kill_service("it was out of memory")
    yield from _expect_saved_writes(stage, set(heir.database.log))


@directed("redis-file-stale", family="late", plan=APPEND_ONLY)
def lose_power_before_the_rewrite(stage: Stage) -> Moves:
    """A new primary's append-only file predates its promotion.

    A replica is promoted before it has rewritten its append-only file after a full synchronisation. Then all hosts lose power.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    yield 2.0
    server = _server(heir)
    old_log = list(server.log)
    old_dates = list(server.dates)
    stage.ask(IntentKind.SWITCHOVER, heir.name)
    yield from stage.another_leads(holder, "the switchover has failed")
    yield from stage.led()
    yield 4.0
    for host in stage.world.members:
        host.power_off()
    server.log = old_log
    server.dates = old_dates
    saved = set(holder.database.log) & set(third.database.log)
    for host in stage.world.members:
        host.power_on()
    yield from _expect_saved_writes(stage, saved)


@directed("redis-file-replaced", family="late", plan=APPEND_ONLY)
def crash_within_max_lag(stage: Stage) -> Moves:
    """A former primary is resynchronised after a failover.

    A replica is promoted, and the former primary's file is the only copy of its last writes.
    """
    yield from _cut_replication(stage, 0.5)
    holder, heir, third = stage.cast()
    holder.kill_service("it was out of memory")
    stage.join(holder.name, [heir.name, third.name])
    saved = set(holder.database.log)
    yield from stage.another_leads(holder, "an eligible replica was not promoted")
    yield from stage.until(lambda: holder.database.receiving)
    missing = saved.difference(holder.database.log, _server(holder).kept)
    stage.expect(not missing, SILENT_LOSS, f"a full synchronisation destroyed the only copy of {len(missing)} saved writes")


@directed("redis-late-heartbeats", family="late", plan=partial(_plan, appends=True, max_lag_bytes=3))
def crash_between_heartbeats(stage: Stage) -> Moves:
    """A busy Redis is killed before its replicas have reported their positions.

    The replicas are current, but their heartbeats are older than the lease, so they seem to exceed max_lag.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    for replica in (heir, third):
        stage.strike("freeze_agent", replica, 1.8)
    yield 1.1
    holder.kill_service("it was out of memory")
    yield from stage.until(lambda: holder.database.is_running or stage.record is None or stage.record.holder != holder.name)
    is_released = stage.record is not None and (stage.record.is_vacant or stage.record.holder != holder.name)
    stage.expect(is_released, PROGRESS, "clients wait for the primary to load its data, although the replicas are current")
