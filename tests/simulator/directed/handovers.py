"""Directed schedules in which a prepared Postgres switchover is disturbed, or a standby outside the sync set is ahead at a crash."""

from dataclasses import replace

from agent.decision.view import IntentKind
from tests.simulator.directed.redis import PROGRESS_AFTER_HEAL
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import default_plan, directed
from tests.simulator.host import Host
from tests.simulator.plan import Plan

STEPS = (("StopService", "stop"), ("StopReceiving", "stop_receiving"), ("FollowLeader", "follow"), ("PromoteService", "promote"))


def slow_shutdown_plan(seed: int) -> Plan:
    return default_plan()(2 * seed + 1)  # an odd seed has slow shutdowns


def _switch_over_until_cascade(scenario: Scenario, successor: Host, third: Host) -> Script:
    scenario.submit_request(IntentKind.SWITCHOVER, successor.name)
    yield from scenario.wait_until(lambda: third.database.is_standby_of(successor.name))


@directed("prepared-switchover", plan=slow_shutdown_plan)
def switchover_is_prepared(scenario: Scenario) -> Script:
    """The successor has its synchronous standby before the old primary is down, and no member loses the end of the WAL."""
    yield from scenario.wait_until_stable()
    holder, successor, third = scenario.hosts_by_role()
    holder.checkpoint_s = 1.5
    scenario.submit_request(IntentKind.SWITCHOVER, successor.name)
    yield from scenario.wait_until(lambda: not holder.database.is_running)
    is_prepared = successor.database.sync_names == (third.name,) and third.database.is_standby_of(successor.name)
    scenario.expect(is_prepared, PROGRESS_AFTER_HEAL, "the successor was not prepared while the primary still served")
    final_lsn = holder.database.lsn
    yield from scenario.expect_other_primary(holder, "the successor was not promoted at once", within_s=1.5)
    scenario.expect(successor.database.history[-1].switch_lsn == final_lsn, PROGRESS_AFTER_HEAL, "the old primary needs a rewind")


@directed("successor-dies-in-cascade", plan=slow_shutdown_plan)
def successor_dies_during_the_checkpoint(scenario: Scenario) -> Script:
    """The successor's host dies during a long checkpoint, while the other standby streams from it. The primary keeps serving."""
    yield from scenario.wait_until_stable()
    holder, successor, third = scenario.hosts_by_role()
    holder.checkpoint_s = 12.0
    yield from _switch_over_until_cascade(scenario, successor, third)
    successor.power_off()
    yield from scenario.wait_until(lambda: third.database.is_standby_of(holder.name), within_s=6.0)
    scenario.expect(third.database.is_standby_of(holder.name), PROGRESS_AFTER_HEAL, "the primary has no standby")
    yield from scenario.wait_until(lambda: not holder.database.is_running, within_s=holder.checkpoint_s)
    scenario.expect(holder.database.is_running, PROGRESS_AFTER_HEAL, "the primary was stopped without a successor")


@directed("primary-dies-in-cascade", plan=lambda seed: replace(slow_shutdown_plan(seed), has_kernel_layer=True))
def primary_fails_during_the_switchover(scenario: Scenario) -> Script:
    """The primary crashes, freezes, is cut off or loses power, while the other standby streams from the successor."""
    yield from scenario.wait_until_stable()
    holder, successor, third = scenario.hosts_by_role()
    holder.checkpoint_s = 1.0
    yield from _switch_over_until_cascade(scenario, successor, third)
    yield scenario.rng.uniform(0.0, 1.5)
    scenario.rng.choice((lambda: holder.kill_service("it crashed"), holder.freeze, lambda: scenario.isolate(holder), holder.power_off))()
    yield from scenario.expect_other_primary(holder, "no member took over")


@directed("switchover-interrupted", plan=slow_shutdown_plan)
def agent_dies_during_a_switchover(scenario: Scenario) -> Script:
    """An agent dies at one step of a switchover, and is restarted at once or only after a lease period."""
    yield from scenario.wait_until_stable()
    _, successor, _ = scenario.hosts_by_role()
    restart_s = scenario.rng.choice((0.1, 8.0))
    pending = [restart_s]
    scenario.at_step(*scenario.rng.choice(STEPS), lambda host: host.kill_agent(restart_s=pending.pop()) if pending else None)
    scenario.submit_request(IntentKind.SWITCHOVER, successor.name)
    yield 4.0
    yield from scenario.expect_primary("the switchover left no primary")


@directed("slow-shutdown", plan=slow_shutdown_plan)
def sessions_commit_during_the_shutdown(scenario: Scenario) -> Script:
    """The primary's sessions keep committing for seconds after its shutdown has begun."""
    yield from scenario.wait_until_stable()
    holder, successor, _ = scenario.hosts_by_role()
    holder.shutdown_s = 2.5
    scenario.submit_request(IntentKind.SWITCHOVER, successor.name)
    yield from scenario.expect_other_primary(holder, "the successor was not promoted")


def _crash_with_third_ahead(scenario: Scenario) -> Script:
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.partition(holder.name, [candidate.name])
    yield scenario.rng.uniform(1.5, 2.0)
    holder.kill_service("it crashed")
    scenario.reconnect(holder.name, [candidate.name])


@directed("async-standby-is-ahead", plan=default_plan())
def other_standby_is_ahead_at_a_crash(scenario: Scenario) -> Script:
    """The primary crashes while only the asynchronous standby has its last WAL. That standby follows the new primary without a rewind."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    generation = third.database.generation
    yield from _crash_with_third_ahead(scenario)
    yield from scenario.expect_other_primary(holder, "the synchronous standby was not promoted", within_s=2.0)
    yield from scenario.wait_until(lambda: third.database.is_standby_of(candidate.name))
    scenario.expect(third.database.generation == generation, PROGRESS_AFTER_HEAL, "the surviving standby was rewound")


@directed("standby-ahead-is-unreachable", plan=default_plan())
def last_wal_cannot_be_fetched(scenario: Scenario) -> Script:
    """The standby that is ahead at a crash cannot be reached from the new leader, which waits for it only briefly."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(candidate.name, [third.name])
    yield from _crash_with_third_ahead(scenario)
    yield from scenario.expect_other_primary(holder, "the new leader keeps waiting for WAL that it does not need", within_s=3.5)
