"""Directed schedules in which preconditions fail. They choose among the candidates, and only wrong results prevent a failover."""

from agent.decision.findings import LOGGED_TABLES
from agent.decision.group import Durability
from agent.decision.operator.order import OrderKind
from agent.decision.preconditions import COLLATIONS
from agent.decision.view import IntentKind, Inventory, RedisAccess
from tests.simulator import preconditions
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed
from tests.simulator.host import Host

PROGRESS = "progress-after-heal"
ASYNC = default_plan(durability=Durability.ASYNC)
ONE_CANDIDATE = default_plan(40.0, members=SPEC_WITH_WITNESS.members, witnesses=SPEC_WITH_WITNESS.witnesses)


def _leads(scenario: Scenario, host: Host) -> bool:
    return scenario.record is not None and scenario.record.holder == host.name and host.database.is_serving


@directed("unfit-standby", plan=ASYNC)
def primary_crashes_beside_an_unfit_standby(scenario: Scenario) -> Script:
    """The primary crashes, and the standby with the best rank is unfit. The other one is promoted."""
    yield from scenario.wait_until_stable()
    holder, first, second = scenario.hosts_by_role()
    scenario.inject_fault("fail_precondition", first)
    yield 2.0
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "no standby was promoted")
    yield 1.0
    scenario.expect(_leads(scenario, second), PROGRESS, "an unfit member was promoted although a fit one was eligible")


@directed("unfit-last-candidate", plan=ONE_CANDIDATE)
def leader_is_lost_beside_an_unfit_candidate(scenario: Scenario) -> Script:
    """The leader's host is lost, and the only candidate is unfit. It is promoted all the same."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.inject_fault("fail_precondition", candidate)
    yield 5.0
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "a failed precondition removed the last candidate")


@directed("unfit-candidate-and-a-crash", plan=ONE_CANDIDATE)
def primary_crashes_beside_an_unfit_candidate(scenario: Scenario) -> Script:
    """The primary crashes, and the only candidate is unfit. The primary is restarted in place."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.inject_fault("fail_precondition", candidate)
    yield 2.0
    scenario.inject_fault("crash_service", holder)
    yield 8.0
    scenario.expect(_leads(scenario, holder), PROGRESS, "an unfit member was promoted although the primary could be restarted")


@directed("unfit-sync-standby", plan=default_plan(60.0))
def synchronous_standby_is_unfit(scenario: Scenario) -> Script:
    """The synchronous standby is unfit. The other standby replaces it, and takes over when the leader's host is lost."""
    yield from scenario.wait_until_stable()
    holder, standby, other = scenario.hosts_by_role()
    scenario.inject_fault("fail_precondition", standby)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set == (other.name,), 36.0)
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "no standby was promoted")
    yield 1.0
    scenario.expect(_leads(scenario, other), PROGRESS, "an unfit standby stayed the only candidate")


@directed("unfit-successor", plan=default_plan())
def switchover_to_a_member_that_has_just_become_unfit(scenario: Scenario) -> Script:
    """A member becomes unfit just after its tests have run, and a switchover to it is requested. The primary keeps serving."""
    yield from scenario.wait_until_stable()
    holder, standby, other = scenario.hosts_by_role()
    scenario.inject_fault("fail_precondition", other)
    yield 2.01
    generation = holder.database.generation
    scenario.inject_fault("fail_precondition", standby)
    scenario.submit_request(IntentKind.SWITCHOVER, standby.name)
    yield 8.0
    scenario.expect(
        holder.database.generation == generation and _leads(scenario, holder), PROGRESS, "the primary yielded to an unfit member"
    )


@directed("vip-link-lost", plan=default_plan(40.0))
def vip_links_are_lost(scenario: Scenario) -> Script:
    """The leader is unfit, and then every VIP loses its link. It hands over only when a candidate's link is back."""
    yield from scenario.wait_until_stable()
    holder, standby, other = scenario.hosts_by_role()
    generation = holder.database.generation
    scenario.inject_fault("fail_precondition", holder)
    yield 4.0
    for host in (standby, other):
        scenario.inject_fault("lose_vip_link", host, 9.0)
    yield 2.0
    scenario.inject_fault("lose_vip_link", holder, 25.0)
    yield 6.0
    scenario.expect(holder.database.generation == generation and _leads(scenario, holder), PROGRESS, "a useless failover took place")
    yield from scenario.expect_other_primary(holder, "the leader kept a VIP that has no link", within_s=8.0)


@directed("differing-standby", plan=ASYNC)
def leader_is_lost_beside_a_differing_standby(scenario: Scenario) -> Script:
    """The leader's host is lost, and the standby with the best rank differs from it. The other one has the same data, and is promoted."""
    yield from scenario.wait_until_stable()
    holder, first, second = scenario.hosts_by_role()
    scenario.inject_fault("differ", first)
    yield 2.0
    yield from scenario.wait_until(lambda: first.database.position == second.database.position == holder.database.position)
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "no standby was promoted")
    yield 1.0
    scenario.expect(_leads(scenario, second), PROGRESS, "a differing member was promoted although another had the same data")


@directed("upgraded-replica", plan=default_plan(engine="redis", durability=Durability.ASYNC))
def leader_is_lost_beside_an_upgraded_replica(scenario: Scenario) -> Script:
    """The leader's host is lost, and the replica with the best rank runs a later Redis. The other has the same data, and is promoted."""
    yield from scenario.wait_until_stable()
    holder, first, second = scenario.hosts_by_role()
    for host, version in ((holder, (8, 8, 0)), (first, (8, 10, 0)), (second, (8, 8, 1))):
        host.inventory = Inventory(redis=RedisAccess(), server_version=version)
    yield 2.0
    yield from scenario.wait_until(lambda: first.database.position == second.database.position == holder.database.position)
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "no replica was promoted")
    yield 1.0
    scenario.expect(_leads(scenario, second), PROGRESS, "a member was promoted whose snapshots the others may not be able to load")


@directed("differing-standby-is-ahead", plan=ASYNC)
def leader_is_lost_while_a_differing_standby_is_ahead(scenario: Scenario) -> Script:
    """The leader's host is lost, and the standby with the most data has a harmless difference. It is promoted all the same."""
    yield from scenario.wait_until_stable()
    holder, first, second = scenario.hosts_by_role()
    scenario.inject_fault("differ", second)
    yield 2.0
    scenario.partition(holder.name, [first.name])
    yield 2.0
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "no standby was promoted")
    yield 1.0
    scenario.expect(_leads(scenario, second), PROGRESS, "a harmless difference made a member with less data win")


@directed("differing-successor", plan=default_plan(40.0, durability=Durability.ASYNC))
def switchovers_beside_a_differing_standby(scenario: Scenario) -> Script:
    """A switchover passes over a standby that differs, although its heartbeat shows more data. One that names it is not refused."""
    yield from scenario.wait_until_stable()
    holder, first, second = scenario.hosts_by_role()
    scenario.inject_fault("differ", first)
    yield 2.0
    for _ in range(20):
        decision = None if holder.agent is None else holder.agent.group.decision
        is_announced = decision is not None and decision.context.forecast_ranking.order[0] == second.name
        scenario.expect(is_announced, PROGRESS, "the age of the heartbeats made a differing member the successor")
        yield 0.3
    for target, expected in ((None, second), (first.name, first)):
        scenario.submit_request(IntentKind.SWITCHOVER, target)
        yield 8.0
        scenario.expect(_leads(scenario, expected), PROGRESS, f"the switchover did not go to {expected.name}")


@directed("other-collations", plan=ONE_CANDIDATE)
def leader_is_lost_beside_a_candidate_that_sorts_differently(scenario: Scenario) -> Script:
    """The leader's host is lost, and the only candidate has other collation versions. Only an operator promotes it."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    preconditions.fail(scenario.world, candidate, COLLATIONS)
    yield 2.0
    holder.power_off()
    yield 14.0
    scenario.expect(not scenario.has_other_primary(holder), PROGRESS, "a member that returns wrong results was promoted")
    scenario.world.operator.follow_advice(10.0, kinds=(OrderKind.FAILOVER,))
    yield from scenario.expect_other_primary(holder, "the forced failover promoted no member")


@directed("same-other-collations", plan=ONE_CANDIDATE)
def leader_is_lost_beside_a_candidate_with_its_collations(scenario: Scenario) -> Script:
    """Both members have other collation versions than their indexes. A failover changes nothing about that, and happens."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    for host in (holder, candidate):
        preconditions.fail(scenario.world, host, COLLATIONS)
    yield 2.0
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "a fault that the leader shared removed the last candidate")


@directed("switchover-with-unlogged-rows", plan=ONE_CANDIDATE)
def switchover_would_empty_unlogged_tables(scenario: Scenario) -> Script:
    """The primary has rows in unlogged tables. A switchover is refused, but a failover is not."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    preconditions.fail(scenario.world, holder, LOGGED_TABLES)
    scenario.submit_request(IntentKind.SWITCHOVER)
    yield 8.0
    scenario.expect(_leads(scenario, holder), PROGRESS, "a switchover has lost rows that no operator gave up")
    scenario.inject_fault("crash_service", holder)
    yield from scenario.expect_other_primary(holder, "a planned loss has prevented a failover", within_s=6.0)
