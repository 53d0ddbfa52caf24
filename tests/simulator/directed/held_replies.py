"""Directed schedules for Redis in `sync`, whose replies are held until the synchronous standby has the writes before them."""

from dataclasses import replace
from functools import partial
from typing import cast

from actions.base import ActionError
from agent.decision.view import IntentKind
from tests.simulator.consul import Interception, Request
from tests.simulator.directed.redis import PROGRESS_AFTER_HEAL, expect_saved_writes
from tests.simulator.directed.scenario import Scenario, Script, writes_heartbeat, writes_lease
from tests.simulator.directed.schedule import default_plan, directed
from tests.simulator.host import Host
from tests.simulator.plan import Plan
from tests.simulator.redis import RedisServer


def held_plan(seed: int, *, appends: bool = True, **changes: object) -> Plan:
    plan = default_plan(60.0, engine="redis", **({"max_lag_bytes": 1000} | changes))(seed)
    return replace(plan, appends=appends, saves_every_s=None if appends else 2.0)


def _acknowledged(scenario: Scenario) -> set[int]:
    return set(scenario.world.invariants.writes.acknowledged)


def _leave_the_third_behind(scenario: Scenario, duration_s: float = 1.5) -> Script:
    yield from scenario.wait_until_stable()
    holder, _, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [third.name])
    yield duration_s


def _reconnect_all(scenario: Scenario) -> None:
    for host in scenario.world.members:
        scenario.reconnect(host.name, scenario.world.hosts)


@directed("held-cut-off", plan=held_plan)
def primary_is_cut_off(scenario: Scenario) -> Script:
    """The primary is cut off from everything but its clients, and another member takes over with every acknowledged write."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.isolate(holder)
    yield from scenario.expect_other_primary(holder, "no member took over", within_s=10.0)
    yield from scenario.wait_until(lambda: not holder.database.is_serving)
    yield from expect_saved_writes(scenario, _acknowledged(scenario))


@directed("held-third-is-ahead", plan=held_plan)
def third_member_is_ahead(scenario: Scenario) -> Script:
    """The other replica has more than the synchronous standby when the primary crashes. It is promoted, so that neither needs a copy."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [standby.name])
    yield from scenario.wait_until(lambda: third.database.lsn > standby.database.lsn)
    holder.kill_service("it was out of memory")
    yield from scenario.wait_until(lambda: third.database.is_serving, 3.0)
    scenario.expect(third.database.is_serving, PROGRESS_AFTER_HEAL, "the member with the most data was not promoted")


@directed("held-beyond-max-lag", plan=partial(held_plan, max_lag_bytes=3))
def held_writes_exceed_max_lag(scenario: Scenario) -> Script:
    """The primary records more than max_lag of writes whose replies are held, and dies. The standby has every acknowledged one."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [standby.name, third.name])
    yield 2.2
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "the complete standby was not promoted", within_s=10.0)


@directed("held-standby-is-lost", plan=held_plan)
def standby_is_out_of_reach(scenario: Scenario) -> Script:
    """The primary crashes and loses its file, and the synchronous standby, which alone has the last writes, is cut off for 20 s."""
    yield from _leave_the_third_behind(scenario)
    holder, standby, third = scenario.hosts_by_role()
    scenario.isolate(standby)
    writes = _acknowledged(scenario)
    holder.power_off()
    yield 0.5
    holder.power_on()
    scenario.reconnect(holder.name, [third.name])
    yield 20.0
    _reconnect_all(scenario)
    yield from expect_saved_writes(scenario, writes)


@directed("held-standby-forgets", plan=partial(held_plan, appends=False))
def standby_restarts_from_its_dump(scenario: Scenario) -> Script:
    """The synchronous standby restarts from an old dump, just when the primary is cut off."""
    yield from _leave_the_third_behind(scenario)
    holder, standby, _ = scenario.hosts_by_role()
    yield from scenario.wait_until(lambda: 1.0 < scenario.world.now_s % 2.0 < 1.5)
    scenario.isolate(holder)
    standby.kill_service("it was out of memory")
    writes = _acknowledged(scenario)
    yield 15.0
    _reconnect_all(scenario)
    yield from expect_saved_writes(scenario, writes)


@directed("held-standby-returns-behind", plan=partial(held_plan, appends=False))
def restarted_standby_has_not_caught_up(scenario: Scenario) -> Script:
    """The synchronous standby restarts from an old dump and reconnects, but has received nothing when the primary is cut off."""
    yield from _leave_the_third_behind(scenario)
    holder, standby, _ = scenario.hosts_by_role()
    yield from scenario.wait_until(lambda: 1.0 < scenario.world.now_s % 2.0 < 1.5)
    standby.database.is_starved = True
    standby.kill_service("it was out of memory")
    yield from scenario.wait_until(lambda: standby.database.receiving, 2.0)
    yield 0.8
    scenario.isolate(holder)
    yield 15.0
    standby.database.is_starved = False


@directed("held-standby-reports-late", plan=held_plan)
def standby_is_slow_to_report(scenario: Scenario) -> Script:
    """The primary crashes. The other replica has what the standby's last heartbeat shows, and the next ones are delayed."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    scenario.intercept(lambda request: writes_heartbeat(request, standby), Interception(is_dropped=True), times=4)
    yield 0.3
    scenario.partition(holder.name, [third.name])
    standby.kill_agent(restart_s=2.0)
    yield 0.4
    holder.kill_service("it was out of memory")
    yield 10.0


@directed("held-both-crash", plan=held_plan)
def primary_and_standby_crash(scenario: Scenario) -> Script:
    """The primary and its standby crash together. The other replica lacks the last writes, but has passed the recorded position."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    holder.kill_agent(restart_s=2.0)
    yield 1.0
    scenario.partition(holder.name, [third.name])
    yield 0.5
    writes = _acknowledged(scenario)
    standby.kill_service("it was out of memory")
    holder.kill_service("it was out of memory")
    scenario.reconnect(holder.name, [third.name])
    yield from expect_saved_writes(scenario, writes)


@directed("held-successor-loses-power", plan=partial(held_plan, max_lag_bytes=10))
def successor_loses_power(scenario: Scenario) -> Script:
    """The primary crashes, and the standby loses power before its promotion. Only the former primary's file has the last writes."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    holder.kill_agent(restart_s=2.0)
    yield 1.0
    scenario.partition(holder.name, [third.name])
    yield 0.5
    writes = _acknowledged(scenario)
    holder.kill_service("it was out of memory")
    scenario.reconnect(holder.name, [third.name])
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == standby.name)
    standby.power_off()
    standby.power_on()
    yield from expect_saved_writes(scenario, writes)


@directed("held-forced-takeover", plan=partial(held_plan, patience_s=3.0))
def standby_misses_a_forced_takeover(scenario: Scenario) -> Script:
    """Another replica could take the lease by force. The standby would not see that, return to the old primary and confirm more writes."""
    first, second, third = scenario.world.members
    scenario.partition(second.name, [first.name])
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set == (third.name,))
    scenario.reconnect(second.name, [first.name])
    yield from scenario.wait_until_stable()
    holder, standby, other = scenario.hosts_by_role()
    holder.refuses_to_stop = holder.is_out_of_reach = True

    def hide_the_takeover() -> None:
        scenario.partition_from_consul(holder)
        scenario.partition_from_consul(standby)

    scenario.intercept(lambda request: writes_lease(request, other), Interception(delay_s=0.05), hide_the_takeover)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder != holder.name, 30.0)
    yield 8.0
    holder.refuses_to_stop = holder.is_out_of_reach = False
    _reconnect_all(scenario)
    yield from scenario.expect_primary("no member was promoted")


@directed("held-final-position-is-outdated", plan=held_plan)
def standby_confirms_after_its_final_position(scenario: Scenario) -> Script:
    """A suspended primary continues after the replicas have reported their final positions, and crashes. Later heartbeats are lost."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    is_cut_off = [True]

    def is_takeover(request: Request) -> bool:
        return is_cut_off[0] and any(writes_lease(request, host) for host in (standby, third))

    scenario.intercept(is_takeover, Interception(is_dropped=True), times=99)
    scenario.isolate(holder)
    yield from scenario.wait_until(lambda: all(host.database.upstream is None for host in (standby, third)))
    yield 0.5
    scenario.at_step("FollowLeader", "follow", lambda host: scenario.partition_from_consul(host) if host is standby else None)
    scenario.reconnect(holder.name, [standby.name, *scenario.world.consul.servers])
    yield from scenario.wait_until(lambda: holder.serves_clients and holder.database.acknowledged_lsn > third.database.lsn)
    is_cut_off[0] = False
    holder.kill_service("it crashed")
    yield 8.0


@directed("held-successor-is-cut-off", plan=held_plan)
def successor_leads_without_a_renewal(scenario: Scenario) -> Script:
    """After a switchover, the new primary acknowledges writes but cannot renew. The former one, which had every write, lacks them."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    end_s = scenario.world.now_s + 10.0

    def cut_off_the_former_primary(host: Host) -> None:
        if scenario.world.now_s < end_s:
            scenario.partition(host.name, [holder.name])

    def is_renewal(request: Request) -> bool:
        return scenario.world.now_s < end_s and standby.database.is_writable and writes_lease(request, standby)

    scenario.at_step("PromoteService", "promote", cut_off_the_former_primary)
    scenario.intercept(is_renewal, Interception(is_dropped=True), times=99)
    scenario.submit_request(IntentKind.SWITCHOVER, standby.name)
    yield from scenario.wait_until(lambda: standby.database.acknowledged_lsn > holder.database.lsn)
    scenario.isolate(standby)
    third.kill_service("it was out of memory")
    yield 15.0


@directed("held-successor-is-down", plan=lambda seed: replace(held_plan(seed), cannot_hold=("h2",)))
def successor_crashes_without_a_renewal(scenario: Scenario) -> Script:
    """The primary crashes. Its successor acknowledges writes alone, cannot renew, and does not start again for a while."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    end_s = scenario.world.now_s + 15.0

    def is_renewal(request: Request) -> bool:
        return scenario.world.now_s < end_s and writes_lease(request, standby)

    def leave_alone(host: Host) -> None:
        scenario.partition(host.name, [holder.name, third.name])
        scenario.intercept(is_renewal, Interception(is_dropped=True), times=99)

    scenario.at_step("PromoteService", "promote", leave_alone)
    scenario.partition(holder.name, [third.name])
    yield 0.5
    holder.kill_service("it was out of memory")
    yield from scenario.wait_until(lambda: standby.database.acknowledged_lsn > holder.database.lsn + 1)
    writes = _acknowledged(scenario)
    server = cast("RedisServer", standby.database)
    server.is_unloadable = True
    standby.kill_service("it was out of memory")
    _reconnect_all(scenario)
    yield 15.0
    server.is_unloadable = False
    yield from expect_saved_writes(scenario, writes)


@directed("held-promotion-keeps-failing", plan=held_plan)
def successor_cannot_be_promoted(scenario: Scenario) -> Script:
    """The primary's host dies, and the standby cannot be promoted. It hands the lease to the other replica, which has caught up."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()

    def fail(host: Host) -> None:
        if host is standby:
            raise ActionError("the schedule makes the promotion fail")

    scenario.at_step("PromoteService", "promote", fail)
    yield from scenario.wait_until(lambda: third.database.lsn == standby.database.lsn)
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "the standby kept a lease that it could not use", within_s=30.0)


@directed("held-promotion-is-interrupted", plan=held_plan)
def agent_dies_in_the_promotion(scenario: Scenario) -> Script:
    """The primary's host dies, and the standby's agent during the promotion. Its Redis keeps running, so it waits for no other member."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    deaths: list[float] = []

    def die_once(host: Host) -> None:
        if host is standby and not deaths:
            deaths.append(scenario.world.now_s)
            host.kill_agent(restart_s=0.5)
            raise ActionError("the agent has died")

    scenario.at_step("PromoteService", "promote", die_once)
    scenario.partition(holder.name, [third.name])
    yield 0.5
    holder.power_off()
    yield from scenario.wait_until(lambda: bool(deaths))
    yield from scenario.expect_other_primary(holder, "the complete server waited for the dead primary", within_s=8.0)


@directed("held-suspended-without-a-lease", plan=partial(held_plan, appends=False))
def lone_primary_is_suspended_after_a_restart(scenario: Scenario) -> Script:
    """The agent of a primary without a standby restarts without its state, in a partition. The watchdog suspends the server."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [standby.name, third.name])
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set == ())
    scenario.isolate(holder)
    holder.lose_state_directory(restart_s=0.1)
    yield 8.0
    _reconnect_all(scenario)
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield from scenario.expect_primary("a server that cannot continue stayed suspended, and blocked the failover", within_s=40.0)


@directed("held-strict-wait", plan=partial(held_plan, is_strict=True, keeps_confirmed_writes=True, patience_s=3.0))
def strict_primary_has_no_standby(scenario: Scenario) -> Script:
    """In strict mode, both replicas receive nothing for 15 s. Nothing is acknowledged, and no voter takes the primary for hung."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    standby.database.is_starved = third.database.is_starved = True
    yield from scenario.wait_until(lambda: scenario.has_voted_down(standby.name) or scenario.has_voted_down(third.name), 15.0)
    has_votes = scenario.has_voted_down(standby.name) or scenario.has_voted_down(third.name)
    scenario.expect(not has_votes, PROGRESS_AFTER_HEAL, "a voter took the waiting primary for hung")
    scenario.expect(holder.database.acknowledged_lsn <= standby.database.lsn, "no-acknowledged-loss", "a write was acknowledged alone")
    standby.database.is_starved = third.database.is_starved = False


@directed("held-pause", plan=held_plan)
def pause_releases_the_replies(scenario: Scenario) -> Script:
    """In a pause, the operator stops the leader's agent and the standby. No reply is held that nothing could release."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 3.0
    holder.kill_agent(restart_s=10.0)
    standby.kill_service("the operator stopped it")
    yield 5.0
    scenario.expect(
        holder.database.acknowledged_lsn == holder.database.lsn and not holder.database.sync_names, PROGRESS_AFTER_HEAL, "replies are held"
    )
