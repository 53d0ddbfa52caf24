"""Directed schedules in which a Redis primary is demoted, or fails while one replica alone has its last writes."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.lease import LeaseState
from agent.decision.view import IntentKind
from tests.simulator.consul import Interception, Request
from tests.simulator.directed.redis import PROGRESS_AFTER_HEAL, expect_saved_writes, redis_plan
from tests.simulator.directed.scenario import Scenario, Script, writes_lease
from tests.simulator.directed.schedule import directed
from tests.simulator.host import Host
from tests.simulator.plan import Plan

DEMOTION_STEPS = ("stop", "demote", "unpause")
plan = partial(redis_plan, appends=False, max_lag_bytes=1000)


def _once_at_step(scenario: Scenario, step: str, action: Callable[[], None]) -> None:
    pending = [action]

    def run(_: Host) -> None:
        if pending:
            pending.pop()()

    scenario.at_step("StopService", step, run)


def _expect_no_loss(scenario: Scenario, former: Host) -> Script:
    """Wait until the primary has stepped down, and expect its writes on the next one."""
    writes: set[int] = set()

    def has_stepped_down() -> bool:
        writes.update(former.database.log[: former.database.acknowledged_lsn] if former.database.is_writable else ())
        return not former.database.is_writable

    yield from scenario.wait_until(has_stepped_down)
    yield from expect_saved_writes(scenario, writes)


@directed("redis-demoted", plan=plan)
def switchover_demotes_the_primary(scenario: Scenario) -> Script:
    """A switchover neither waits for a third member that receives nothing, nor restarts the primary, which then needs no copy."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    generation = holder.database.generation
    scenario.partition(holder.name, [third.name])
    scenario.submit_request(IntentKind.SWITCHOVER, candidate.name)
    yield from scenario.wait_until(lambda: not holder.database.is_writable)
    writes = set(holder.database.log)
    yield from scenario.expect_other_primary(holder, "the successor was not promoted at once", within_s=2.0)
    yield from expect_saved_writes(scenario, writes)
    yield from scenario.wait_until(lambda: holder.database.receiving)
    scenario.expect(holder.database.generation == generation, PROGRESS_AFTER_HEAL, "the former primary was restarted")


@directed("redis-demotion-interrupted", plan=plan)
def agent_dies_during_a_demotion(scenario: Scenario) -> Script:
    """The agent dies at one step of a demotion, and is restarted at once or only after its lease has expired."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    restart_s = scenario.rng.choice((0.1, 12.0))
    step = scenario.rng.choice(DEMOTION_STEPS[restart_s > 1 :])  # until its pause begins, a primary whose agent is dead loses writes
    _once_at_step(scenario, step, lambda: holder.kill_agent(restart_s=restart_s))
    scenario.submit_request(IntentKind.SWITCHOVER, candidate.name)
    yield from _expect_no_loss(scenario, holder)


@directed("redis-release-is-late", plan=plan)
def agent_dies_when_it_has_sent_the_release(scenario: Scenario) -> Script:
    """The agent dies when it has sent the release of a demoted primary. That commits at once, or after the agent has restarted."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: record.state is LeaseState.VACATED),
        Interception(delay_s=scenario.rng.choice((0.0, scenario.rng.uniform(1.0, 6.0)))),
        lambda: holder.kill_agent(restart_s=1.0),
    )
    scenario.submit_request(IntentKind.SWITCHOVER, candidate.name)
    yield from _expect_no_loss(scenario, holder)


@directed("redis-successor-dies", plan=plan)
def successor_dies_after_the_demotion(scenario: Scenario) -> Script:
    """The successor's host dies once the primary is demoted. The third member lacks the last writes."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [third.name])
    yield 0.5

    def lose_the_successor() -> None:
        candidate.power_off()
        scenario.reconnect(holder.name, [third.name])

    _once_at_step(scenario, "unpause", lose_the_successor)
    scenario.submit_request(IntentKind.SWITCHOVER, candidate.name)
    yield from _expect_no_loss(scenario, holder)


@directed("redis-confirmer-is-slow", plan=plan)
def only_a_slow_replica_has_the_last_writes(scenario: Scenario) -> Script:
    """One replica alone has confirmed the last writes. It is busy, or its agent restarts, when the primary crashes."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [candidate.name])
    yield 2.0
    confirmed = set(third.database.log)
    delay_s = scenario.rng.uniform(1.0, 2.0)
    if scenario.rng.random() < 0.5:
        scenario.keep_frozen(third, delay_s)
    else:
        third.kill_agent(restart_s=delay_s)
    holder.kill_service("it was out of memory")
    scenario.reconnect(holder.name, [candidate.name])
    yield from expect_saved_writes(scenario, confirmed)


def _sync_plan(seed: int) -> Plan:
    base = redis_plan(seed, appends=False, saves_every_s=2.0, max_lag_bytes=1000)
    spec = replace(base.spec, durability=Durability.SYNC, keeps_confirmed_writes=True)
    return replace(base, spec=spec, cannot_hold=tuple(spec.members))


@directed("redis-confirmer-is-lost", plan=_sync_plan)
def confirmer_is_cut_off_for_long(scenario: Scenario) -> Script:
    """In `sync`, the only replica that has the last writes is cut off for 20 s when the primary crashes."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [candidate.name])
    yield 2.5
    confirmed = set(third.database.log)
    scenario.isolate(third)
    holder.kill_service("it was out of memory")
    scenario.reconnect(holder.name, [candidate.name])
    yield 20.0
    scenario.reconnect(third.name, scenario.world.hosts)
    yield from expect_saved_writes(scenario, confirmed)


@directed("redis-confirmer-misses-the-takeover", plan=_sync_plan)
def replica_follows_the_replaced_primary_again(scenario: Scenario) -> Script:
    """In `sync`, a replica loses the coordinator during a forced takeover. It returns to the old primary, and confirms its last writes."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.refuses_to_stop = holder.is_out_of_reach = True
    uninformed = list(scenario.world.members)

    def is_takeover(request: Request) -> bool:
        winners = [host for host in uninformed if host is not holder and writes_lease(request, host)]
        uninformed[:] = [host for host in uninformed if host not in winners]
        return bool(winners)

    def hide_the_takeover() -> None:
        for host in uninformed:
            scenario.partition_from_consul(host)

    scenario.intercept(is_takeover, Interception(delay_s=0.05), hide_the_takeover)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder != holder.name, 30.0)
    yield 8.0
    holder.refuses_to_stop = holder.is_out_of_reach = False
    for host in scenario.world.members:
        scenario.reconnect(host.name, scenario.world.hosts)
    yield from scenario.expect_primary("no member was promoted")


@directed("redis-final-position-is-outdated", plan=_sync_plan)
def final_position_is_outdated(scenario: Scenario) -> Script:
    """In `sync`, a suspended primary continues after the replicas have reported their final positions, and then crashes.

    One replica has confirmed writes meanwhile, and its heartbeats are lost.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    replicas = (candidate, third)
    is_cut_off = [True]
    scenario.intercept(lambda r: is_cut_off[0] and any(writes_lease(r, host) for host in replicas), Interception(is_dropped=True), times=99)
    scenario.isolate(holder)
    yield from scenario.wait_until(lambda: all(host.database.upstream is None for host in replicas))
    yield 0.5
    scenario.at_step("FollowLeader", "follow", lambda host: scenario.partition_from_consul(host) if host is third else None)
    scenario.reconnect(holder.name, [third.name, *scenario.world.consul.servers])
    yield from scenario.wait_until(lambda: holder.serves_clients and third.database.lsn > candidate.database.lsn)
    is_cut_off[0] = False
    holder.kill_service("it crashed")
    yield 5.0


@directed("redis-restarts-without-its-confirmer", plan=_sync_plan)
def primary_restarts_from_its_dump(scenario: Scenario) -> Script:
    """In `sync`, the primary restarts from a dump that is newer than its confirmer's last heartbeat, but lacks the last writes."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [candidate.name])
    candidate.kill_agent(restart_s=25.0)
    third.kill_agent(restart_s=25.0)
    yield 6.0
    yield from scenario.wait_until(lambda: 1.0 < scenario.world.now_s % 2.0 < 1.5)
    confirmed = set(third.database.log)
    holder.kill_service("it was out of memory")
    yield 20.0
    scenario.reconnect(holder.name, [candidate.name])
    yield from expect_saved_writes(scenario, confirmed)


@directed("redis-sync-switchover", plan=_sync_plan)
def switchover_needs_no_third_member(scenario: Scenario) -> Script:
    """In `sync`, a switchover succeeds while a replica is down, because the demoted primary's final position is known."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    third.power_off()
    yield 5.0
    scenario.submit_request(IntentKind.SWITCHOVER, candidate.name)
    yield from scenario.expect_other_primary(holder, "the successor waits for a replica that cannot have more", within_s=4.0)
