"""Directed schedules in which commits stop waiting for the synchronous standby, although the agent has not released them."""

from collections.abc import Callable

from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed
from tests.simulator.postgres import Database

PAIR_PLAN = default_plan(45.0, sync_timeout_s=30.0, members=SPEC_WITH_WITNESS.members, witnesses=SPEC_WITH_WITNESS.witnesses)


def _lose_primary_after(scenario: Scenario, bypass: Callable[[Database], None]) -> Script:
    """Let commits bypass an absent standby, and then lose the primary's host before that standby returns."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.power_off()
    yield 1.0
    bypass(holder.database)
    yield scenario.rng.uniform(1.0, 3.0)
    holder.power_off()
    holder.database.impersonated = ()
    standby.power_on()
    yield 20.0


@directed("sync-names-cleared", plan=PAIR_PLAN)
def operator_clears_the_names(scenario: Scenario) -> Script:
    """An operator clears synchronous_standby_names to release waiting commits."""
    return _lose_primary_after(scenario, lambda database: setattr(database, "sync_names", ()))


@directed("standby-impersonated", plan=PAIR_PLAN)
def another_client_uses_the_name(scenario: Scenario) -> Script:
    """A subscriber connects under the name of the synchronous standby."""
    return _lose_primary_after(scenario, lambda database: setattr(database, "impersonated", database.sync_names))


@directed("bypassed-without-consul", plan=PAIR_PLAN)
def names_are_cleared_in_failsafe_mode(scenario: Scenario) -> Script:
    """The names are cleared while no renewal commits, so the agent repairs them before it can empty the sync set."""
    yield from scenario.wait_until_stable()
    holder, standby, _ = scenario.hosts_by_role()
    standby.power_off()
    scenario.partition_from_consul(holder)
    yield 1.0
    holder.database.sync_names = ()
    yield 3.0
    scenario.reconnect(holder.name, scenario.world.consul.servers)
    yield 5.0
    holder.power_off()
    standby.power_on()
    yield 20.0
