"""Directed schedules for strict mode (`sync_timeout: never`), delayed standbys and `nosync`."""

from dataclasses import replace

from agent.decision.group import Durability
from agent.decision.view import IntentKind, ServiceState
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_heartbeat
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed, reconfigure_host
from tests.simulator.host import Host

STRICT_PLAN = default_plan(50.0, is_strict=True)
STRICT_PAIR_PLAN = default_plan(60.0, is_strict=True, members=SPEC_WITH_WITNESS.members, witnesses=SPEC_WITH_WITNESS.witnesses)


def _expect_commits_resume(scenario: Scenario, primary: Host, message: str, within_s: float) -> Script:
    start_lsn = primary.database.lsn
    yield from scenario.wait_until(lambda: primary.database.acknowledged_lsn > start_lsn, within_s)
    if primary.database.acknowledged_lsn <= start_lsn:
        scenario.world.fail("progress-after-heal", message)


def _expect_never_synchronous(scenario: Scenario, primary: Host, standby: Host, duration_s: float) -> Script:
    def is_synchronous() -> bool:
        return primary.database.state is ServiceState.PRIMARY and standby.name in primary.database.sync_names

    yield from scenario.wait_until(is_synchronous, duration_s)
    if is_synchronous():
        scenario.world.fail("progress-after-heal", f"{standby.name} is the synchronous standby, which it must never be")


def _expect_excluded_from_sync_set(scenario: Scenario, holder: Host, excluded: Host, third: Host) -> Script:
    """Expect that the standby `excluded` leaves the sync set, even though no other standby can replace it.

    It must not be added again after it restarts, or after a failover.
    """
    yield from scenario.wait_until(lambda: excluded.name not in holder.database.sync_names, 3.0)
    yield from _expect_never_synchronous(scenario, holder, excluded, 2.0)
    excluded.kill_service("it crashed")
    yield 0.1
    scenario.intercept(lambda request: writes_heartbeat(request, excluded), Interception(delay_s=1.0), times=2)
    yield from _expect_never_synchronous(scenario, holder, excluded, 5.0)
    third.power_on()
    yield from scenario.wait_until_stable()
    holder.power_off()
    yield from _expect_never_synchronous(scenario, third, excluded, 12.0)


@directed("strict-standbys-lost", plan=STRICT_PLAN)
def standbys_are_lost_one_by_one(scenario: Scenario) -> Script:
    """Both standbys are lost, one after the other.

    The second standby replaces the first. When it shuts down too, commits wait until the setting is changed.
    """
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    standby.power_off()
    yield 0.5
    yield from _expect_commits_resume(scenario, holder, "a streaming standby did not replace the dead one", 6.0)
    yield scenario.rng.uniform(0.0, 2.0)
    third.shut_down()
    yield 10.0
    reconfigure_host(scenario.world, holder.name, replace(holder.spec, is_strict=False))
    yield from _expect_commits_resume(scenario, holder, "commits still wait after strict mode was turned off", 3.0)


@directed("strict-standby-returns", plan=STRICT_PAIR_PLAN)
def lose_the_standby_and_then_the_primary(scenario: Scenario) -> Script:
    """The standby returns after the primary died.

    Nothing was acknowledged while the standby was away, so it can take over when it returns.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.power_off()
    yield scenario.rng.uniform(6.0, 9.0)
    holder.power_off()
    standby.power_on()
    yield from scenario.expect_other_primary(holder, "the standby has every acknowledged write, but was not promoted", 25.0)


@directed("strict-last-member", plan=STRICT_PAIR_PLAN)
def promote_the_last_member(scenario: Scenario) -> Script:
    """The last member is promoted and restarted.

    The new primary has no standby, also after a restart in place, until the old primary returns.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "the synchronous standby did not take over")
    yield scenario.rng.uniform(4.0, 6.0)
    standby.kill_service("it crashed")
    yield from scenario.expect_primary("the only member was not restarted")
    yield 4.0
    holder.power_on()
    yield from _expect_commits_resume(scenario, standby, "commits still wait although a standby has returned", 15.0)


@directed("strict-standby-never-comes", plan=STRICT_PLAN)
def new_primary_is_partitioned_from_standby(scenario: Scenario) -> Script:
    """A new primary's standby cannot reach it.

    The new primary waits for a standby that never connects.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition(candidate.name, [third.name])
    holder.power_off()
    yield from scenario.expect_other_primary(holder, "the synchronous standby did not take over")
    yield 8.0


@directed("delayed-standby-is-left", plan=default_plan(45.0, durability=Durability.ASYNC))
def only_standby_is_delayed(scenario: Scenario) -> Script:
    """The primary crashes, and the only standby is delayed.

    The standby with the higher priority is delayed. Neither a switchover nor a failover promotes it.
    """
    yield from scenario.wait_until_stable()
    holder, delayed, third = scenario.hosts_by_role()
    delayed.database.is_delayed = True
    yield 2.0
    scenario.submit_request(IntentKind.SWITCHOVER, delayed.name)
    yield 3.0
    third.power_off()
    holder.kill_service("it crashed")
    yield from scenario.wait_until(lambda: delayed.database.state is ServiceState.PRIMARY, 15.0)
    if delayed.database.state is ServiceState.PRIMARY:
        scenario.world.fail("progress-after-heal", "a delayed standby was promoted")


@directed("sync-standby-delayed", plan=default_plan(55.0))
def delay_the_synchronous_standby(scenario: Scenario) -> Script:
    """The synchronous standby gets a replay delay."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    third.power_off()
    standby.database.is_delayed = True
    yield from _expect_excluded_from_sync_set(scenario, holder, standby, third)


@directed("sync-standby-nosync", plan=default_plan(55.0))
def set_nosync_on_the_synchronous_standby(scenario: Scenario) -> Script:
    """The synchronous standby gets nosync."""
    yield from scenario.wait_until_stable()
    holder, standby, third = scenario.hosts_by_role()
    third.power_off()
    members = {**holder.spec.members, standby.name: replace(holder.spec.members[standby.name], nosync=True)}
    for host in scenario.world.voters:
        reconfigure_host(scenario.world, host.name, replace(host.spec, members=members))
    yield from _expect_excluded_from_sync_set(scenario, holder, standby, third)


@directed("strict-primary-restarts", plan=STRICT_PAIR_PLAN)
def restart_with_waiting_commits(scenario: Scenario) -> Script:
    """The primary restarts while commits wait for an absent standby.

    Clients can read those commits afterwards. The primary's host then dies, and the standby returns without them.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.power_off()
    yield scenario.rng.uniform(4.0, 6.0)
    holder.kill_service("it crashed")
    yield from scenario.expect_primary("the only member was not restarted")
    yield scenario.rng.uniform(0.15, 2.0)
    holder.power_off()
    standby.power_on()
    yield 20.0


@directed("strict-restart-in-a-pause", plan=STRICT_PAIR_PLAN)
def operator_restarts_with_waiting_commits(scenario: Scenario) -> Script:
    """An operator restarts the primary during a pause, while commits wait for an absent standby."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 4.0
    standby.power_off()
    yield 2.0
    holder.kill_service("the operator stops it")
    holder.start_service()
    yield scenario.rng.uniform(0.15, 2.0)
    scenario.submit_request(IntentKind.RESUME)
    yield from scenario.wait_until(lambda: scenario.record is not None and not scenario.record.paused)
    holder.power_off()
    standby.power_on()
    yield 20.0
