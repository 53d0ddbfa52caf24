"""Directed schedules of a shutdown that the agent did not request, and that does not end by itself."""

from functools import partial

from agent.decision.group import Durability
from agent.decision.view import IntentKind
from tests.simulator.directed.redis import redis_plan
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed

_two_members = partial(default_plan, 50.0, members=SPEC_WITH_WITNESS.members, witnesses=SPEC_WITH_WITNESS.witnesses)


def _expect_healthy(scenario: Scenario, message: str, within_s: float) -> Script:
    yield from scenario.wait_until(scenario.world.is_healthy, within_s)
    scenario.expect(scenario.world.is_healthy(), "progress-after-heal", message)


@directed("shutdown-waits-for-a-client", plan=_two_members())
def primary_shuts_down_without_a_candidate(scenario: Scenario) -> Script:
    """The primary begins a smart shutdown while its only standby is down. That standby returns, and cannot connect."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.power_off()
    yield 8.0
    scenario.inject_fault("hold_up_shutdown", holder)
    yield 1.0
    standby.power_on()
    yield from _expect_healthy(scenario, "the primary still refuses new clients", 10.0)


@directed("shutdown-ahead-of-the-standby", plan=_two_members(durability=Durability.ASYNC, restart_timeout_s=4.0, patience_s=10.0))
def asynchronous_primary_shuts_down(scenario: Scenario) -> Script:
    """In `async`, the sessions of a primary in a smart shutdown keep committing, and its eligible standby receives none of that."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    yield 2.0
    scenario.partition(holder.name, [standby.name])
    yield 0.5
    scenario.inject_fault("hold_up_shutdown", holder)
    generation = holder.database.generation
    yield from scenario.wait_until(lambda: holder.database.generation != generation, 10.0)
    acknowledged = set(scenario.world.invariants.writes.acknowledged)
    scenario.reconnect(holder.name, [standby.name])
    yield from scenario.wait_until(scenario.world.is_healthy, 15.0)
    primary = scenario.world.primary()
    scenario.expect(primary is not None and acknowledged <= set(primary.database.log), "no-acknowledged-loss", "the shutdown lost writes")
    scenario.expect(scenario.world.is_healthy(), "progress-after-heal", "the group did not recover from the shutdown")


@directed("redis-shutdown-waits-for-a-replica", plan=partial(redis_plan, appends=True))
def redis_shuts_down(scenario: Scenario) -> Script:
    """A Redis primary with a long shutdown-timeout waits for replicas that it cannot reach."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    for replica in (candidate, third):
        replica.power_off()
    scenario.inject_fault("hold_up_shutdown", holder)
    yield 8.0
    scenario.expect(not holder.database.is_stopping, "progress-after-heal", "Redis still blocks writes")


@directed("shutdown-with-waiting-commits", plan=default_plan(45.0, is_strict=True))
def primary_shuts_down_while_commits_wait(scenario: Scenario) -> Script:
    """Commits wait for a standby that is cut off when the smart shutdown begins. A fast shutdown would show them to a reader."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [candidate.name, third.name])
    scenario.inject_fault("hold_up_shutdown", holder)
    scenario.at_step("StopService", "stop", lambda host: scenario.world.invariants.writes.on_read(host.database, host.database.log))
    yield from scenario.wait_until(lambda: not holder.database.is_running, 10.0)
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "the synchronous standby did not take over")


@directed("shutdown-cannot-be-finished", plan=_two_members(durability=Durability.ASYNC))
def stop_of_a_stopping_standby_fails(scenario: Scenario) -> Script:
    """A standby is stuck in its shutdown, and ignores its agent's stop."""
    yield from scenario.wait_until_stable()
    _, standby, _ = scenario.hosts_by_role()
    standby.refuses_to_stop = True
    scenario.inject_fault("hold_up_shutdown", standby)
    yield from _expect_healthy(scenario, "the standby still refuses new clients", 10.0)


@directed("shutdown-in-a-pause", plan=default_plan(50.0))
def synchronous_standby_shuts_down_in_a_pause(scenario: Scenario) -> Script:
    """In a pause, the operator begins a smart shutdown of the synchronous standby, and resumes the group long before it ends."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 4.0
    scenario.inject_fault("hold_up_shutdown", candidate)
    yield 8.0
    scenario.expect(candidate.database.is_stopping, "progress-after-heal", "the agent interfered with the operator's shutdown")
    scenario.expect(holder.database.sync_names == (third.name,), "progress-after-heal", "a stopping standby is still synchronous")
    scenario.submit_request(IntentKind.RESUME)
    yield from _expect_healthy(scenario, "the shutdown was not finished after the pause", 10.0)


@directed("shutdown-of-the-paused-leader", plan=default_plan(70.0))
def paused_leader_shuts_down_after_a_reboot(scenario: Scenario) -> Script:
    """The paused leader has lost its lease in a reboot, and cannot reacquire it while its server is in a smart shutdown."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 4.0
    holder.power_off()
    scenario.inject_fault("deafen", holder, 6.0)  # its agent cannot read the pause, and starts the server read-only
    yield 1.0
    holder.power_on()
    yield 12.0
    scenario.inject_fault("hold_up_shutdown", holder)
    yield 8.0
    scenario.expect(holder.database.is_stopping, "progress-after-heal", "the agent interfered with the operator's shutdown")
    scenario.submit_request(IntentKind.RESUME)
    yield from _expect_healthy(scenario, "the shutdown prevented the resume", 20.0)


@directed("shutdown-before-the-bootstrap", plan=default_plan(30.0))
def standby_shuts_down_before_the_bootstrap(scenario: Scenario) -> Script:
    """A standby is in a smart shutdown when the agents first start, so it cannot confirm the bootstrap."""
    scenario.inject_fault("hold_up_shutdown", scenario.world.members[-1])
    yield from scenario.expect_primary("the bootstrap waits for a shutdown that never ends")
