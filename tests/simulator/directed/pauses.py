"""Directed schedules in which a paused group's primary must keep running."""

from dataclasses import replace

from agent.decision.view import IntentKind
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_heartbeat
from tests.simulator.directed.schedule import default_plan, directed
from tests.simulator.engines import EngineName, with_engine
from tests.simulator.host import Host
from tests.simulator.plan import Plan


def _partition_from_consul_for(scenario: Scenario, host: Host, length_s: float) -> Script:
    scenario.partition_from_consul(host)
    yield length_s
    scenario.reconnect(host.name, scenario.world.consul.servers)


@directed("paused-and-stalled-twice", plan=default_plan(34.0))
def coordinator_stalls_twice_during_pause(scenario: Scenario) -> Script:
    """The coordinator stalls twice during a pause.

    Between two stalls a renewal commits before the leader has read a new heartbeat of any voter.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 4.0
    scenario.intercept(lambda request: writes_heartbeat(request, request.host), Interception(is_dropped=True), times=40)
    yield from _partition_from_consul_for(scenario, holder, 4.0)
    yield from scenario.wait_for_renewal()
    yield 3.5
    scenario.isolate(holder)
    yield 8.0


@directed("stalled-before-disarming", plan=default_plan())
def coordinator_stalls_before_disarming(scenario: Scenario) -> Script:
    """The coordinator stalls just after a pause commits.

    The voters have not confirmed the pause yet, so the watchdog is still armed.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    for host in (standby, third):
        scenario.partition_from_consul(host)
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.paused)
    yield 0.1
    yield from _partition_from_consul_for(scenario, holder, 8.0)
    if not holder.database.is_serving:
        scenario.world.fail("pause-disarms", "the primary was fenced although the voters could have extended its lease")


@directed("resumed-with-a-hung-primary", plan=lambda seed: replace(default_plan(45.0)(seed), stream_share=1.0))
def resumed_with_a_hung_primary(scenario: Scenario) -> Script:
    """The primary stops responding during a pause, and the operator resumes the group.

    The standbys never lag. One that lacked WAL that a paused leader has recorded would not be eligible, and the leader would restart.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: not holder.database.sealed)
    holder.database.is_frozen = True
    yield 3.0
    scenario.submit_request(IntentKind.RESUME)
    yield from scenario.expect_other_primary(holder, "the pause did not end while the primary was unresponsive", within_s=15.0)


def _service_runs_everywhere(seed: int) -> Plan:
    return replace(with_engine(default_plan(60.0)(seed), EngineName.SERVICE), runs_everywhere=True, has_vip=True)


@directed("resumed-without-the-lease", plan=_service_runs_everywhere)
def resumed_without_the_lease(scenario: Scenario) -> Script:
    """The leader's agent dies after a pause commits and before its watchdog is disarmed, and returns after the deadline.

    The watchdog has removed only the VIP, so the service still counts as active.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.paused)
    holder.kill_agent(restart_s=10.0)
    yield 12.0
    scenario.submit_request(IntentKind.RESUME)

    def has_resumed() -> bool:
        return scenario.record is not None and not scenario.record.paused and scenario.world.is_healthy()

    yield from scenario.wait_until(has_resumed)
    scenario.expect(has_resumed(), "progress-after-heal", "the pause did not end")
