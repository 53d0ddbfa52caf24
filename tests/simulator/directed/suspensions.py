"""Directed schedules in which a primary reaches its deadline although nothing has failed, and is suspended."""

from collections.abc import Callable
from dataclasses import replace

from agent.decision.group import Durability
from agent.decision.suspension import EXTENSION_LIMIT_S, SUSPENSION_LIMIT_S
from agent.decision.view import IntentKind
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_lease
from tests.simulator.directed.schedule import SPEC_WITH_WITNESS, default_plan, directed, directed_plan
from tests.simulator.engines import EngineName, with_engine
from tests.simulator.host import Host
from tests.simulator.plan import Plan

PROGRESS = "progress-after-heal"
_ASYNC_WITH_WITNESS = replace(SPEC_WITH_WITNESS, durability=Durability.ASYNC, max_lag_bytes=1000)


def _with_all_fences(duration_s: float, **changes: object) -> Callable[[int], Plan]:
    return lambda seed: replace(default_plan(duration_s, **changes)(seed), has_kernel_layer=True, has_vip=True)


def _stall_network(scenario: Scenario, duration_s: float) -> Script:
    for host in scenario.world.voters:
        scenario.isolate(host)
    yield duration_s
    _heal_network(scenario)


def _heal_network(scenario: Scenario) -> None:
    scenario.world.network.heal()
    scenario.world.on_topology_change()


def _suspend_leader(scenario: Scenario) -> Script:
    """Cut all hosts off until the primary has been suspended."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    for host in scenario.world.voters:
        scenario.isolate(host)
    yield from scenario.wait_until(lambda: holder.database.is_suspended)
    yield 0.5


def _expect_down(scenario: Scenario, host: Host, within_s: float, message: str) -> Script:
    generation = host.database.generation
    yield from scenario.wait_until(lambda: host.database.generation != generation, within_s)
    scenario.expect(host.database.generation != generation, PROGRESS, message)


def _survive_stalls(scenario: Scenario, within_s: float) -> Script:
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    generation = holder.database.generation
    for duration_s in (6.0, 40.0):
        yield from _stall_network(scenario, duration_s + scenario.rng.random())
        yield from scenario.wait_until(lambda: holder.serves_clients, within_s)
        scenario.expect(holder.serves_clients, PROGRESS, f"the primary did not continue within {within_s:g} s")
        yield 8.0
        scenario.expect(holder.database.generation == generation, PROGRESS, "the primary was stopped after a stall of all hosts")


@directed("all-hosts-are-cut-off", plan=_with_all_fences(80.0))
def all_hosts_are_cut_off(scenario: Scenario) -> Script:
    """All hosts are cut off for 6 s, and then for 40 s."""
    return _survive_stalls(scenario, 1.5)


@directed("all-redis-hosts-are-cut-off", plan=lambda seed: with_engine(_with_all_fences(80.0)(seed), EngineName.REDIS))
def all_redis_hosts_are_cut_off(scenario: Scenario) -> Script:
    """All hosts of a Redis group are cut off for 6 s, and then for 40 s."""
    return _survive_stalls(scenario, 1.5)


@directed("leader-returns-a-moment-later", plan=default_plan(40.0, failsafe=False))
def leader_returns_a_moment_later(scenario: Scenario) -> Script:
    """After a stall of all hosts, the leader's renewals are slower than the votes, and there is no failsafe mode."""
    yield from _suspend_leader(scenario)
    holder, _, _ = scenario.hosts_by_role()
    generation = holder.database.generation
    yield 4.0
    end_s = scenario.world.now_s + 0.8
    scenario.intercept(lambda request: writes_lease(request, holder) and scenario.world.now_s < end_s, Interception(delay_s=1.6), times=3)
    _heal_network(scenario)
    yield 8.0
    scenario.expect(holder.database.generation == generation, PROGRESS, "the voters replaced a leader that was about to renew its lease")


@directed("renewals-fail-during-a-suspension", plan=default_plan(40.0, failsafe=False))
def renewals_fail_during_a_suspension(scenario: Scenario) -> Script:
    """The leader reads the coordinator and sees the voters again, but no write of the lease commits for a while."""
    yield from _suspend_leader(scenario)
    holder, candidate, third = scenario.hosts_by_role()
    generation = holder.database.generation
    end_s = scenario.world.now_s + 6.0
    hosts = (holder, candidate, third)
    scenario.intercept(
        lambda r: scenario.world.now_s < end_s and any(writes_lease(r, h) for h in hosts), Interception(is_dropped=True), times=99
    )
    _heal_network(scenario)
    yield 5.5
    scenario.expect(holder.database.generation == generation, PROGRESS, "a primary was killed although its lease could still be renewed")


@directed("stall-outlasts-the-suspension", plan=default_plan(SUSPENSION_LIMIT_S + 40, durability=Durability.ASYNC))
def stall_outlasts_the_suspension(scenario: Scenario) -> Script:
    """In `async`, the hosts lose each other for longer than a suspension may last."""
    yield from _suspend_leader(scenario)
    yield from _expect_kill_without_loss(scenario, SUSPENSION_LIMIT_S + 1)


@directed("stall-without-a-suspension", plan=default_plan(40.0, durability=Durability.ASYNC))
def stall_without_a_suspension(scenario: Scenario) -> Script:
    """In `async`, the hosts lose each other for a few seconds, and the leader's watchdog can only kill."""
    scenario.deny_suspension()
    yield from scenario.wait_until_stable()
    for host in scenario.world.voters:
        scenario.isolate(host)
    yield from _expect_kill_without_loss(scenario, scenario.world.plan.spec.terms.ttl_s + 1)


def _expect_kill_without_loss(scenario: Scenario, within_s: float) -> Script:
    """Expect that the isolated primary is killed, and that the writes that only it has survive when the network is back."""
    holder, _, _ = scenario.hosts_by_role()
    yield from _expect_down(scenario, holder, within_s, "the primary was not killed in time")
    writes = list(holder.database.log)
    yield 1.0
    _heal_network(scenario)
    yield from scenario.expect_primary("no primary after the stall")
    primary = next(host for host in scenario.world.members if host.database.is_serving)
    scenario.expect(primary.database.log[: len(writes)] == writes, "no-acknowledged-loss", "a stall of all hosts lost writes")


@directed("suspended-primary-is-replaced", plan=default_plan(36.0))
def suspended_primary_is_replaced(scenario: Scenario) -> Script:
    """Only the leader is cut off, and it returns after another member has been promoted. Its server gets a stray SIGCONT before."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.isolate(holder)
    yield from scenario.expect_other_primary(holder, "no standby took over", within_s=8.0)
    if scenario.rng.random() < 0.5:
        scenario.inject_fault("continue_service", holder)
    _heal_network(scenario)
    yield from _expect_down(scenario, holder, 3.0, "a primary that was replaced stayed suspended")


@directed("only-the-witness-returns", plan=lambda seed: directed_plan(seed, _ASYNC_WITH_WITNESS, duration_s=70.0))
def only_the_witness_returns(scenario: Scenario) -> Script:
    """After a stall of all hosts, the leader reaches only the witness. Its acknowledgements extend the lease, but allow no more."""
    yield from _suspend_leader(scenario)
    holder, standby, witness = scenario.hosts_by_role()
    scenario.reconnect(holder.name, [witness.name])
    yield 8.0
    _heal_network(scenario)
    scenario.partition(holder.name, [standby.name, *scenario.world.consul.servers])
    yield from scenario.expect_other_primary(holder, "a suspended primary blocks the failover", within_s=EXTENSION_LIMIT_S + 10)


@directed("agent-exits-during-a-suspension", plan=default_plan(30.0))
def agent_exits_during_a_suspension(scenario: Scenario) -> Script:
    """The agent of a suspended primary exits, and is restarted only later."""
    yield from _suspend_leader(scenario)
    holder, _, _ = scenario.hosts_by_role()
    holder.kill_agent(restart_s=2.0)
    yield from _expect_down(scenario, holder, 1.0, "a server that no agent could continue stayed suspended")


@directed("shutdown-during-a-suspension", plan=default_plan(30.0))
def shutdown_during_a_suspension(scenario: Scenario) -> Script:
    """The host of a suspended primary shuts down."""
    yield from _suspend_leader(scenario)
    holder, _, _ = scenario.hosts_by_role()
    holder.shut_down(reboot_after_s=3.0)
    yield from _expect_down(scenario, holder, 1.0, "the shutdown waited for a suspended server")


@directed("pause-during-a-suspension", plan=default_plan(60.0))
def pause_during_a_suspension(scenario: Scenario) -> Script:
    """A pause is requested while the primary waits for a silent voter before it continues. Its agent then dies."""
    yield from _suspend_leader(scenario)
    holder, _, third = scenario.hosts_by_role()
    scenario.submit_request(IntentKind.PAUSE)
    yield 3.0
    _heal_network(scenario)
    scenario.isolate(third)
    yield 4.0
    holder.kill_agent(restart_s=30.0)
    _heal_network(scenario)
    yield from scenario.expect_other_primary(holder, "a pause kept the group waiting for a suspended primary", within_s=12.0)


def _switch_over_to_a_silent_standby(scenario: Scenario) -> Script:
    yield from _suspend_leader(scenario)
    holder, candidate, _ = scenario.hosts_by_role()
    generation = holder.database.generation
    scenario.submit_request(IntentKind.SWITCHOVER, candidate.name)
    _heal_network(scenario)
    scenario.partition(holder.name, [candidate.name])
    yield from scenario.wait_until(lambda: holder.serves_clients)
    yield 5.0
    has_stayed = holder.database.generation == generation and holder.serves_clients
    scenario.expect(has_stayed, PROGRESS, "the primary was stopped for a standby that did not respond")
    _heal_network(scenario)


@directed("switchover-after-a-stall", plan=default_plan(40.0))
def switchover_after_a_stall(scenario: Scenario) -> Script:
    """A switchover is pending when the primary continues. Its target's agent is back, but the standby receives nothing for a while."""
    return _switch_over_to_a_silent_standby(scenario)


@directed("asynchronous-switchover-after-a-stall", plan=default_plan(40.0, durability=Durability.ASYNC, max_lag_bytes=1000))
def asynchronous_switchover_after_a_stall(scenario: Scenario) -> Script:
    """In `async`, a switchover is pending when the primary continues, and its target receives nothing for a while."""
    yield from _switch_over_to_a_silent_standby(scenario)
    holder, _, _ = scenario.hosts_by_role()
    yield from scenario.expect_other_primary(holder, "the switchover did not begin when the standby responded again")


@directed("redis-is-killed-twice", plan=default_plan(40.0, engine="redis", durability=Durability.ASYNC))
def redis_is_killed_twice(scenario: Scenario) -> Script:
    """The leader's agent restarts in a stall. Its Redis is killed at the deadline, restarts empty, and is killed again for that."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.kill_agent()
    yield from _stall_network(scenario, 8.0)
    yield from scenario.expect_other_primary(holder, "no replica took over")
    cause = "" if scenario.record is None else scenario.record.cause
    scenario.expect("because the lease expired" in cause, PROGRESS, f"the failover is explained by its last cause: {cause}")


def _cut_off_with_a_frozen_watchdog(scenario: Scenario, holder: Host) -> Script:
    scenario.isolate(holder)
    holder.watchdog.is_frozen = True
    yield from scenario.wait_until(lambda: scenario.has_other_primary(holder))
    yield 0.2
    scenario.inject_fault("continue_service", holder)


@directed("watchdog-is-frozen-at-the-deadline", plan=default_plan(30.0))
def watchdog_is_frozen_at_the_deadline(scenario: Scenario) -> Script:
    """The leader is cut off, its watchdog is frozen and there is no kernel fence. Later its server gets a stray SIGCONT."""
    yield from scenario.wait_until_stable()
    yield from _cut_off_with_a_frozen_watchdog(scenario, scenario.hosts_by_role()[0])


@directed("deadline-passes-in-a-switchover", plan=lambda seed: default_plan(30.0)(seed | 1))
def deadline_passes_in_a_switchover(scenario: Scenario) -> Script:
    """The leader is cut off, with a frozen watchdog, during the long checkpoint of a switchover. Only odd seeds have one."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.checkpoint_s = 12.0
    scenario.submit_request(IntentKind.SWITCHOVER)
    yield 1.5
    yield from _cut_off_with_a_frozen_watchdog(scenario, holder)


def _restore_after_a_takeover(scenario: Scenario, *, hides_successor: bool) -> Script:
    """Restore Consul to the old leader's last write after another member has taken over, and let the old leader renew its lease there."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    scenario.isolate(holder)
    yield from scenario.expect_other_primary(holder, "no standby took over", within_s=8.0)
    yield 2.0
    others = [host for host in scenario.world.voters if host is not holder]
    for host in others if hides_successor else ():
        scenario.partition_from_consul(host)
    scenario.restore_consul(backup)
    scenario.reconnect(holder.name, scenario.world.consul.servers)


@directed("restored-under-a-suspended-primary", plan=default_plan(30.0))
def restored_under_a_suspended_primary(scenario: Scenario) -> Script:
    """Consul is restored after a takeover. The suspended primary renews its lease there, and cannot see the other nodes."""
    return _restore_after_a_takeover(scenario, hides_successor=True)


@directed("restore-is-reported-to-a-suspended-primary", plan=default_plan(30.0))
def restore_is_reported_to_a_suspended_primary(scenario: Scenario) -> Script:
    """Consul is restored after a takeover. The suspended primary renews its lease there, and the other nodes report the later one."""
    return _restore_after_a_takeover(scenario, hides_successor=False)
