"""Directed schedules in which the group adopts a primary that was serving clients before any agent started."""

from collections.abc import Callable
from dataclasses import replace

from agent.decision.command import StopService
from agent.decision.group import Durability
from agent.decision.lease import LeaseState
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_lease
from tests.simulator.directed.schedule import default_plan, directed
from tests.simulator.plan import Plan


def _plan_with_running_primary(seed: int) -> Plan:
    return _running_primary_plan_for(Durability.SYNC if seed % 2 else Durability.ASYNC)(seed)


def _running_primary_plan_for(durability: Durability) -> Callable[[int], Plan]:
    return lambda seed: replace(default_plan(60.0, durability=durability)(seed), runs_before=("h1", "h2", "h3")[seed % 3])


@directed("taken-over-as-it-runs", plan=_plan_with_running_primary)
def running_primary_is_adopted(scenario: Scenario) -> Script:
    """Agents are installed around a primary that is serving clients.

    No fault occurs, so the primary must keep running.
    """
    primary = scenario.world.hosts[scenario.world.plan.runs_before or ""]
    generation = primary.database.generation
    yield from scenario.wait_until_stable()
    yield 5.0
    if primary.database.generation != generation or not primary.serves_clients:
        scenario.world.fail("progress-after-heal", f"{primary.name} served clients, and was stopped to be taken over")


@directed("coordinator-comes-last", plan=_plan_with_running_primary)
def running_primary_without_coordinator(scenario: Scenario) -> Script:
    """The agent of a running primary starts before it can reach the coordinator.

    The primary must keep running until the coordinator is reachable, and afterwards.
    """
    primary = scenario.world.hosts[scenario.world.plan.runs_before or ""]
    scenario.partition_from_consul(primary)
    yield 6.0
    generation = primary.database.generation
    if not primary.serves_clients:
        scenario.world.fail("progress-after-heal", f"{primary.name} served clients, and was ended before anything was known")
    scenario.reconnect(primary.name, scenario.world.consul.servers)
    yield from scenario.wait_until_stable()
    if primary.database.generation != generation:
        scenario.world.fail("progress-after-heal", f"{primary.name} served clients, and was stopped to be taken over")


@directed("formed-and-gone", plan=_running_primary_plan_for(Durability.ASYNC))
def agent_dies_during_bootstrap(scenario: Scenario) -> Script:
    """The agent of a running primary dies while it bootstraps the group.

    The first lease is committed, but the agent dies before the response arrives, and its host is isolated. In `async` mode another member
    must take over.
    """
    primary = scenario.world.hosts[scenario.world.plan.runs_before or ""]

    def kill_and_isolate() -> None:
        primary.kill_agent(restart_s=None)
        scenario.isolate(primary)

    lost_response = Interception(drops_response=True)
    scenario.intercept(
        lambda request: writes_lease(request, primary, lambda record: record.state is LeaseState.HELD), lost_response, kill_and_isolate
    )
    yield from scenario.expect_other_primary(primary, "no member took over after the first leader failed", within_s=40.0)


@directed("first-record-lost", plan=_plan_with_running_primary)
def first_lease_write_is_lost(scenario: Scenario) -> Script:
    """The write of the first lease is lost.

    A member renews its bootstrap confirmation while the write is in flight. The group must still be bootstrapped soon afterwards.
    """
    primary = scenario.world.hosts[scenario.world.plan.runs_before or ""]
    scenario.intercept(lambda request: writes_lease(request, primary), Interception(is_dropped=True), times=1 + scenario.rng.randrange(3))
    yield from scenario.wait_until(lambda: scenario.record is not None, 30.0)
    yield from scenario.expect_primary("no leader was elected after the first record was lost")


@directed("crashed-on-trial", plan=_running_primary_plan_for(Durability.SYNC))
def primary_crashes_during_bootstrap(scenario: Scenario) -> Script:
    """The write of the first lease is lost, and the primary crashes while it is being stopped.

    The watchdog guards the primary provisionally at that time. The node then bootstraps the group as a standby, and in `sync` mode no other
    member is eligible.
    """
    primary = scenario.world.hosts[scenario.world.plan.runs_before or ""]

    def is_being_stopped() -> bool:
        running_commands = () if primary.agent is None else primary.agent.runtime_state.in_flight.values()
        return any(isinstance(running.command, StopService) for running in running_commands)

    scenario.intercept(lambda request: writes_lease(request, primary), Interception(is_dropped=True))
    yield from scenario.wait_until(is_being_stopped, 30.0)
    primary.kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.record is not None, 30.0)
    yield from scenario.expect_primary("no leader was elected after the primary crashed during its shutdown")
