"""Directed schedules in which a member is within max_lag in `async`, and may lack commits that are much older than the failure."""

from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.operator.order import OrderKind, OrderRequest
from agent.decision.view import IntentKind
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed, directed_plan
from tests.simulator.host import Host
from tests.simulator.plan import Plan

ABSENCE_S = 28.0
"""Longer than any loss that the default timeouts allow."""
PROGRESS = "progress-after-heal"


def pair_plan(seed: int, engine: str = "postgres", duration_s: float = 75.0) -> Plan:
    plan = directed_plan(seed, replace(SPEC_WITH_WITNESS, engine=engine, durability=Durability.ASYNC), duration_s=duration_s)
    return replace(plan, saves_every_s=2.0) if engine == "redis" else plan


redis_pair_plan = partial(pair_plan, engine="redis")


def _write_without_the_standby(scenario: Scenario, absence_s: float = ABSENCE_S) -> Script:
    """Power the standby off. The clients write for two more seconds, and are then idle."""
    yield from scenario.wait_until_stable()
    yield 3.0
    scenario.hosts_by_role()[1].power_off()
    yield 2.0
    scenario.world.is_idle = True
    yield absence_s


def _expect_forecast(scenario: Scenario, observer: Host, candidates: tuple[str, ...]) -> None:
    decision = None if observer.agent is None else observer.agent.group.decision
    predicted = None if decision is None else decision.forecast.candidates
    scenario.expect(predicted == candidates, PROGRESS, f"{observer.name} predicts the candidates {predicted}, not {candidates}")


def _return_during_a_stall(scenario: Scenario, holder: Host, standby: Host, witness: Host) -> Script:
    """Stall the leader's host while the standby boots. Only an operator may promote the standby."""
    holder.freeze()
    standby.power_on()
    yield 16.0
    _expect_forecast(scenario, witness, ())
    request = scenario.world.operator.advised_request(witness)
    scenario.expect(request == OrderRequest(OrderKind.FAILOVER, standby.name), PROGRESS, f"status names {request}")


@directed("returns-during-a-stall", plan=pair_plan)
def standby_returns_during_a_stall(scenario: Scenario) -> Script:
    """A standby has missed a few commits half a minute ago, and boots while the primary's host stalls."""
    yield from _write_without_the_standby(scenario)
    yield from _return_during_a_stall(scenario, *scenario.hosts_by_role())


@directed("redis-returns-during-a-stall", plan=redis_pair_plan)
def replica_returns_during_a_stall(scenario: Scenario) -> Script:
    """A replica has missed a few writes half a minute ago, and boots while the host of a primary without an append-only file stalls."""
    yield from standby_returns_during_a_stall.script(scenario)


@directed("returns-and-is-chosen", plan=pair_plan)
def returning_standby_is_chosen(scenario: Scenario) -> Script:
    """The operator promotes a standby that lacks old commits, with the command that `status` prints."""
    yield from standby_returns_during_a_stall.script(scenario)
    holder, _, _ = scenario.hosts_by_role()
    holder.power_off()
    scenario.world.operator.follow_advice(10.0, kinds=(OrderKind.FAILOVER,))
    yield from scenario.expect_other_primary(holder, "the forced failover promoted no member")


@directed("returns-after-idle-time", plan=pair_plan)
def standby_returns_after_idle_time(scenario: Scenario) -> Script:
    """A standby has missed only records without data, and boots when the primary's host has died."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    scenario.world.is_idle = True
    yield 3.0
    standby.power_off()
    yield ABSENCE_S
    holder.power_off()
    standby.power_on()
    yield from scenario.expect_other_primary(holder, "a standby with every commit does not take over")


@directed("lacks-the-last-seconds", plan=pair_plan)
def standby_lacks_the_last_seconds(scenario: Scenario) -> Script:
    """After a long idle time, the standby misses the commits of the primary's last seconds."""
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    scenario.world.is_idle = True
    yield ABSENCE_S
    scenario.partition(holder.name, [standby.name])
    scenario.world.is_idle = False
    yield 8.0
    _expect_forecast(scenario, witness, (standby.name,))
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "a standby that lacks only the last seconds does not take over")


@directed("cut-off-then-crashed", plan=pair_plan)
def primary_crashes_beside_a_stale_standby(scenario: Scenario) -> Script:
    """A running standby has not reached the primary for half a minute, which then crashes. The forecast must not name the standby."""
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    scenario.partition(holder.name, [standby.name])
    yield ABSENCE_S
    for observer in (holder, standby, witness):
        _expect_forecast(scenario, observer, ())
    scenario.inject_fault("crash_service", holder)
    yield 1.0
    yield from scenario.expect_primary("the crashed primary is not restarted")


@directed("old-commits-in-failsafe", plan=pair_plan)
def commits_grow_old_in_failsafe_mode(scenario: Scenario) -> Script:
    """A leader in failsafe mode writes for half a minute without its standby and without a renewal, and is then lost."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    scenario.partition_from_consul(holder)
    scenario.partition(holder.name, [standby.name])
    yield ABSENCE_S
    holder.power_off()
    yield 20.0


def _isolate_in_a_pause(scenario: Scenario) -> Script:
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 6.0
    scenario.isolate(holder)


@directed("old-commits-in-a-pause", plan=pair_plan)
def commits_grow_old_in_a_pause(scenario: Scenario) -> Script:
    """A paused leader writes for half a minute while it is isolated. Its server crashes before the group is resumed."""
    yield from _isolate_in_a_pause(scenario)
    holder, _, _ = scenario.hosts_by_role()
    yield ABSENCE_S
    scenario.inject_fault("crash_service", holder)
    yield 1.0
    scenario.reconnect(holder.name, scenario.world.hosts)
    yield 3.0
    scenario.submit_request(IntentKind.RESUME)
    yield from scenario.expect_primary("the crashed primary is not restarted after the pause")


def _write_unobserved(scenario: Scenario, agent_fault: str) -> Script:
    yield from scenario.wait_until_stable()
    holder, standby, witness = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 6.0
    scenario.inject_fault(agent_fault, holder, ABSENCE_S)
    standby.power_off()
    yield ABSENCE_S
    scenario.submit_request(IntentKind.RESUME)
    yield from scenario.wait_until(lambda: scenario.record is not None and not scenario.record.paused)
    yield from _return_during_a_stall(scenario, holder, standby, witness)


@directed("old-commits-without-an-agent", plan=partial(pair_plan, duration_s=85.0))
def commits_grow_old_without_an_agent(scenario: Scenario) -> Script:
    """A paused primary writes for half a minute without its agent and its standby. Its host stalls just after the pause."""
    yield from _write_unobserved(scenario, "kill_agent_for_long")


@directed("old-commits-under-a-frozen-agent", plan=partial(pair_plan, duration_s=85.0))
def commits_grow_old_under_a_frozen_agent(scenario: Scenario) -> Script:
    """A paused primary writes for half a minute without its standby, while its agent is frozen. Its host stalls just after the pause."""
    yield from _write_unobserved(scenario, "freeze_agent")


@directed("returns-after-a-failover", plan=default_plan(75.0, durability=Durability.ASYNC))
def standby_returns_after_a_failover(scenario: Scenario) -> Script:
    """A standby is off during the end of one primary and the short life of the next, and then returns on the old timeline."""
    yield from scenario.wait_until_stable()
    first, second, third = scenario.hosts_by_role()
    absence_s, life_s = scenario.rng.choice(((13.0, 12.0), (22.0, 3.0)))
    third.power_off()
    yield absence_s
    scenario.inject_fault("crash_service", first)
    yield from scenario.expect_other_primary(first, "the standby does not take over")
    first.database.stalled_since_s = scenario.world.now_s
    yield life_s
    second.power_off()
    third.power_on()
    yield 20.0


@directed("returns-to-an-unpromoted-leader", plan=default_plan(75.0, durability=Durability.ASYNC))
def standby_returns_before_a_promotion(scenario: Scenario) -> Script:
    """A standby that lacks old commits returns when the successor of a crashed primary has died before its promotion."""
    yield from scenario.wait_until_stable()
    first, second, third = scenario.hosts_by_role()
    third.power_off()
    yield ABSENCE_S
    second.is_promotion_stuck = True
    scenario.inject_fault("crash_service", first)
    first.database.stalled_since_s = scenario.world.now_s
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == second.name)
    second.power_off()
    third.power_on()
    yield 20.0


@directed("two-failovers-in-a-row", plan=default_plan(45.0, durability=Durability.ASYNC))
def new_primary_is_lost_at_once(scenario: Scenario) -> Script:
    """A new primary is lost before the other standby has fetched the last second of the previous one."""
    yield from scenario.wait_until_stable()
    first, second, third = scenario.hosts_by_role()
    scenario.partition(third.name, [first.name, second.name])
    yield 1.0
    scenario.inject_fault("crash_service", first)
    first.database.stalled_since_s = scenario.world.now_s
    yield from scenario.expect_other_primary(first, "the standby does not take over")
    yield 2.0
    second.power_off()
    yield from scenario.expect_primary("a standby that lacks only the last seconds does not take over")


@directed("returns-after-a-recovery", plan=partial(pair_plan, duration_s=150.0))
def standby_returns_after_a_recovery(scenario: Scenario) -> Script:
    """A standby of the old timeline returns while the host stalls on which an operator has just recovered the group."""
    yield from _write_without_the_standby(scenario)
    holder, standby, _ = scenario.hosts_by_role()
    holder.power_off()
    scenario.inject_fault("wipe_consul", holder)
    holder.power_on()
    yield 65.0
    scenario.world.operator.follow_advice(70.0, kinds=(OrderKind.RECOVER,))
    yield from scenario.expect_primary("the group is not recovered", within_s=90.0)
    yield 2.0
    holder.freeze()
    standby.power_on()
    yield 20.0


@directed("restored-within-max-lag", plan=pair_plan)
def leader_is_restored_within_max_lag(scenario: Scenario) -> Script:
    """A quiet leader is restored to a snapshot that lacks a few old commits, while the standby that has them is off."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    holder.take_snapshot()
    snapshot = holder.snapshots[-1]
    yield 2.0
    scenario.world.is_idle = True
    yield ABSENCE_S
    standby.power_off()
    holder.restore(snapshot, with_state=False)
    holder.power_on()
    yield 30.0


@directed("redis-old-writes-are-gone", plan=lambda seed: replace(redis_pair_plan(seed), saves_every_s=None))
def old_writes_exist_nowhere(scenario: Scenario) -> Script:
    """A primary without files crashes, and with it the only copy of the old writes that its replica lacks."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    yield 3.0
    scenario.partition(holder.name, [standby.name])
    yield ABSENCE_S
    scenario.inject_fault("crash_service", holder)
    yield from scenario.expect_other_primary(holder, "the replica waits for writes that exist nowhere", within_s=30.0)
