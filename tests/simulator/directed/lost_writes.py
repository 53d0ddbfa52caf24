"""Directed schedules in which a failover may lose acknowledged writes: in `async`, or because commits do not wait for the sync set."""

from dataclasses import replace

from agent.decision.group import Durability
from agent.decision.operator.order import OrderKind
from agent.decision.operator.order_advice import advice
from agent.decision.view import IntentKind
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed, directed_plan
from tests.simulator.host import Host
from tests.simulator.losses import NO_SILENT_LOSS, TRUE_LOSS_BOUND
from tests.simulator.plan import Plan

PROGRESS = "progress-after-heal"
ASYNC_PLAN = default_plan(50.0, durability=Durability.ASYNC)


def _local_commits_plan(seed: int, max_lag_bytes: int = 10**9) -> Plan:
    spec = replace(SPEC_WITH_WITNESS, max_lag_bytes=max_lag_bytes)
    return replace(directed_plan(seed, spec, duration_s=70.0), commits_locally=True)


def _lose_the_leader_with_its_last_writes(scenario: Scenario) -> Script:
    """Cut the leader off while it keeps writing, power it off, and wait for its successor."""
    holder, _, _ = scenario.hosts_by_role()
    scenario.isolate(holder)
    yield 2.0
    holder.power_off()
    scenario.reconnect(holder.name, list(scenario.world.hosts))
    yield from scenario.expect_other_primary(holder, "no standby was promoted")


def _expect_held(scenario: Scenario, host: Host) -> Script:
    host.power_on()
    yield 8.0
    scenario.expect(scenario.world.situation_of(host.name) == "diverged", NO_SILENT_LOSS, f"{host.name} is not held")


def _write_beside_a_slow_standby(scenario: Scenario, duration_s: float) -> Script:
    """Let the synchronous standby reply without receiving anything, so that it stays in the sync set. Then lose the leader."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.database.is_starved = True
    yield duration_s
    holder.power_off()
    standby.database.is_starved = False
    yield 16.0


@directed("lost-writes-return", plan=ASYNC_PLAN)
def leader_returns_with_lost_writes(scenario: Scenario) -> Script:
    """In `async`, a primary returns with acknowledged writes that its successor lacks, and could follow the WAL archive."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield from _lose_the_leader_with_its_last_writes(scenario)
    holder.database.archive = scenario.hosts_by_role()[0].database
    yield from _expect_held(scenario, holder)


@directed("lost-writes-return-late", plan=ASYNC_PLAN)
def leader_returns_after_a_switchover(scenario: Scenario) -> Script:
    """A primary with lost writes returns only after a later change of leader, which lost nothing."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield from _lose_the_leader_with_its_last_writes(scenario)
    yield 4.0
    successor, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.SWITCHOVER)
    yield from scenario.expect_other_primary(successor, "the switchover did not happen")
    yield from _expect_held(scenario, holder)


@directed("old-data-returns-after-many-timelines", plan=lambda seed: replace(default_plan(50.0)(seed), published_branches=1))
def standby_returns_from_before_the_bootstrap(scenario: Scenario) -> Script:
    """A standby that has lost no write returns on a timeline for which the record does not vouch, and that heartbeats usually omit."""
    third = scenario.world.members[-1]
    third.take_snapshot()
    yield from scenario.wait_until_stable()
    third.restore(third.snapshots[0], with_state=True)
    for _ in range(2):
        yield 6.0
        scenario.submit_request(IntentKind.SWITCHOVER)
    yield 6.0
    third.power_on()
    yield from scenario.wait_until(scenario.world.is_healthy, 15.0)
    scenario.expect(scenario.world.is_healthy(), PROGRESS, f"{third.name} is held although the leader has all of its writes")


@directed("unacknowledged-writes-return-late", plan=default_plan(50.0))
def synchronous_leader_returns_after_a_switchover(scenario: Scenario) -> Script:
    """In `sync`, a primary whose last commits were still waiting returns two leaders later, and needs no operator."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield from _lose_the_leader_with_its_last_writes(scenario)
    yield 4.0
    successor, _, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.SWITCHOVER)
    yield from scenario.expect_other_primary(successor, "the switchover did not happen")
    holder.power_on()


@directed("local-commits-return", plan=_local_commits_plan)
def leader_returns_with_local_commits(scenario: Scenario) -> Script:
    """In `sync`, a primary whose commits do not wait fails over within the limits, and returns with the rest."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    yield from _lose_the_leader_with_its_last_writes(scenario)
    yield from _expect_held(scenario, holder)


@directed("local-commits-beyond-max-lag", plan=lambda seed: _local_commits_plan(seed, max_lag_bytes=10))
def local_commits_beyond_max_lag(scenario: Scenario) -> Script:
    """In `sync`, commits do not wait, and the synchronous standby is far beyond max_lag when the primary's host dies."""
    yield from _write_beside_a_slow_standby(scenario, 12.0)


@directed("local-commits-too-old", plan=_local_commits_plan)
def old_local_commits(scenario: Scenario) -> Script:
    """In `sync`, commits do not wait, and the synchronous standby lacks half a minute of them. `status` must state that loss."""
    yield from _write_beside_a_slow_standby(scenario, 30.0)
    agent = scenario.hosts_by_role()[2].agent
    assert agent is not None
    assert agent.group.decision is not None
    suggestion = advice(agent.group.decision.context, agent.tools.clock.wall_s())
    order = None if suggestion is None else suggestion.plan.order
    scenario.expect(order is not None and order.request.kind is OrderKind.FAILOVER, PROGRESS, "status does not name `failover`")
    scenario.expect(order and order.loss and order.loss.lost_bytes, TRUE_LOSS_BOUND, "status does not say how much is lost")


@directed("local-commits-in-a-shutdown", plan=lambda seed: _local_commits_plan(seed, max_lag_bytes=10))
def local_commits_during_a_stuck_shutdown(scenario: Scenario) -> Script:
    """In a pause, old sessions hold up the primary's shutdown and commit without the standby, unseen by the agent. The group is resumed."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 3.0
    scenario.inject_fault("hold_up_shutdown", holder)
    standby.database.is_starved = True
    yield 35.0
    scenario.submit_request(IntentKind.RESUME)
    yield 12.0
    standby.database.is_starved = False
