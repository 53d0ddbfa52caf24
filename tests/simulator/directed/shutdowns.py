"""Directed schedules of planned stops. A switchover or a reboot must lose no write, and a reboot must take no longer than a switchover."""

from agent.decision.group import Durability
from agent.decision.view import IntentKind, ServiceState
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed

TWO_ASYNC_MEMBERS = default_plan(
    60.0, members=SPEC_WITH_WITNESS.members, witnesses=SPEC_WITH_WITNESS.witnesses, durability=Durability.ASYNC
)


@directed("leader-reboots", plan=default_plan())
def reboot_the_leader(scenario: Scenario) -> Script:
    """The leader's host shuts down.

    The standby takes over well before the lease would expire.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.shut_down()
    yield from scenario.expect_other_primary(holder, "the leader's host shut down without a switchover", within_s=2.5)
    yield from scenario.wait_until(lambda: not holder.is_up, 2.0)
    if holder.is_up:
        scenario.world.fail("progress-after-heal", "the agent delays the shutdown after the switchover")


@directed("hosts-reboot-in-turn", plan=TWO_ASYNC_MEMBERS)
def leader_reboots_right_after_standby(scenario: Scenario) -> Script:
    """The leader shuts down right after its standby.

    The leader shuts down while its only standby is still starting. That standby must get every write before it is promoted.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.shut_down()
    yield from scenario.wait_until(lambda: not standby.is_up)
    yield scenario.rng.uniform(0.5, 2.0)
    scenario.partition(standby.name, [holder.name])
    standby.power_on()
    yield from scenario.wait_until(lambda: standby.database.state is ServiceState.STANDBY)
    yield 0.5
    holder.shut_down()
    yield scenario.rng.uniform(0.5, 3.0)
    scenario.reconnect(standby.name, [holder.name])
    yield from scenario.expect_other_primary(holder, "no standby took over after the shutdown")
    if standby.database.log[: holder.database.lsn] != holder.database.log:
        scenario.world.fail("no-acknowledged-loss", "a planned reboot lost writes")


@directed("sync-standby-reboots", plan=default_plan())
def reboot_the_synchronous_standby(scenario: Scenario) -> Script:
    """The synchronous standby's host shuts down.

    Commits do not wait for sync_timeout.
    """
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.shut_down()
    yield from scenario.wait_until(lambda: not standby.database.is_running)
    yield 1.0
    if standby.name in holder.database.sync_names:
        scenario.world.fail("progress-after-heal", "commits wait for a standby that has shut down")


@directed("all-hosts-reboot", plan=default_plan(45.0))
def reboot_all(scenario: Scenario) -> Script:
    """All hosts shut down at about the same time.

    None may take the lease while it shuts down, or delay its shutdown for long.
    """
    yield from scenario.wait_until_stable()
    hosts = list(scenario.hosts_by_role())
    scenario.rng.shuffle(hosts)
    for host in hosts:
        host.shut_down()
        yield scenario.rng.uniform(0.0, 0.3)
    yield from scenario.wait_until(lambda: not any(host.is_up for host in hosts), 25.0)
    if any(host.is_up for host in hosts):
        scenario.world.fail("progress-after-heal", "an agent delays the shutdown of its host")


def _switch_over_without_the_last_writes(scenario: Scenario, *, freezes: bool) -> Script:
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    yield scenario.rng.uniform(1.0, 2.0)
    scenario.partition(holder.name, [standby.name])
    yield 0.15  # usually between two polls of the primary
    acknowledged = set(scenario.world.invariants.writes.acknowledged)
    scenario.submit_request(IntentKind.SWITCHOVER, standby.name)
    holder.database.is_frozen = freezes
    yield from scenario.wait_until(lambda: not holder.database.is_running)
    holder.database.is_frozen = False
    scenario.reconnect(holder.name, [standby.name])
    yield from scenario.expect_primary("no member took the lease after the switchover")
    primary = next(host for host in scenario.world.members if host.database.is_serving)
    scenario.expect(acknowledged <= set(primary.database.log), "no-acknowledged-loss", f"the switchover to {primary.name} lost writes")


@directed("switchover-target-lacks-wal", plan=TWO_ASYNC_MEMBERS)
def target_misses_the_last_writes(scenario: Scenario) -> Script:
    """The target of a switchover stops receiving just before the primary shuts down, in `async`."""
    return _switch_over_without_the_last_writes(scenario, freezes=False)


@directed("switchover-by-force", plan=TWO_ASYNC_MEMBERS)
def primary_is_stopped_by_force(scenario: Scenario) -> Script:
    """The primary has to be stopped by force for a switchover, so its final position is unknown, in `async`."""
    return _switch_over_without_the_last_writes(scenario, freezes=True)
