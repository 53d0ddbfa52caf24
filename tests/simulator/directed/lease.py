"""Directed schedules of the lease: its timeouts, writes in flight, a lost key and a restored store."""

from collections.abc import Callable
from dataclasses import replace

from agent.decision.group import OnCrash
from agent.decision.lease import LeaseState, Terms
from agent.decision.view import IntentKind
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_heartbeat, writes_lease
from tests.simulator.directed.schedule import (
    SLEWED_BOOT_RATES,
    SLOW_LEADER_RATES,
    SPEC_WITH_WITNESS,
    default_plan,
    directed,
    directed_plan,
    plan_with_timeouts,
    reconfigure_host,
)
from tests.simulator.host import Host
from tests.simulator.store import StoreBackup


def isolate_leader(scenario: Scenario) -> Script:
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.isolate(holder)


def isolate_without_agent(scenario: Scenario) -> Script:
    """Isolate the leader and kill its agent, so that only the watchdog can fence the server."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.isolate(holder)
    holder.kill_agent(restart_s=20.0)


def _kill_agents_except(scenario: Scenario, *spared: Host) -> None:
    """Kill the other agents, so that they cannot report that a later epoch has begun."""
    for host in scenario.world.voters:
        if host not in spared:
            host.kill_agent(restart_s=20.0)


def restore_lease_of_absent_leader(returns_after_s: float) -> Callable[[Scenario], Script]:
    """Return a script that isolates the leader until it is replaced, and then restores Consul to when it still held the lease.

    The old leader does not know that it was replaced. It reconnects `returns_after_s` after the restore.
    """

    def script(scenario: Scenario) -> Script:
        yield from scenario.wait_until_stable()
        holder, _, _ = scenario.hosts_by_role()
        backup = scenario.world.consul.store.take_backup()
        scenario.isolate(holder)
        yield from scenario.wait_until(lambda: scenario.has_other_primary(holder))
        yield scenario.rng.uniform(1.0, 2.0)
        scenario.intercept(
            lambda request: writes_heartbeat(request, request.host), Interception(is_dropped=True), times=0 if returns_after_s else 4
        )
        scenario.restore_consul(backup)
        yield returns_after_s
        scenario.reconnect(holder.name, [name for name in scenario.world.hosts if name != holder.name])

    return script


def _restore_after_sync_set_change(scenario: Scenario, backup: StoreBackup) -> Script:
    record = scenario.record
    before = None if record is None else record.sync_set
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.sync_set != before)
    yield from scenario.wait_for_renewal()
    yield 1.0
    scenario.restore_consul(backup)


@directed("edge-of-the-clocks", plan=plan_with_timeouts(80.0, 0.5, 100.0, SLOW_LEADER_RATES))
def maximum_clock_drift(scenario: Scenario) -> Script:
    """The leader is isolated while its clocks run as slow, and the others' as fast, as is supported."""
    return isolate_leader(scenario)


@directed("slow-fence", plan=plan_with_timeouts(5.0, 3.0, 28.0))
def slow_fence(scenario: Scenario) -> Script:
    """The leader's agent is dead, and the watchdog's fence takes nearly all of fence_budget."""
    scenario.deny_suspension()
    return isolate_without_agent(scenario)


@directed("slewed-clock", plan=plan_with_timeouts(30.0, 0.5, 42.0, SLEWED_BOOT_RATES))
def slewed_clock(scenario: Scenario) -> Script:
    """The leader is isolated while one of each host's two clocks is slewed by 8 %."""
    return isolate_leader(scenario)


@directed("shorter-terms", plan=plan_with_timeouts(8.0, 0.5, 28.0))
def shorter_ttl_commits_without_response(scenario: Scenario) -> Script:
    """A shorter ttl commits, the response is lost, and the leader is isolated."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    shorter_ttl_spec = replace(scenario.world.plan.spec, terms=Terms(2.0, 0.5))
    reconfigure_host(scenario.world, candidate.name, shorter_ttl_spec)
    reconfigure_host(scenario.world, third.name, shorter_ttl_spec)
    yield from scenario.wait_for_renewal()
    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: record.terms.ttl_s == 2.0),
        Interception(drops_response=True),
        lambda: scenario.isolate(holder),
    )
    reconfigure_host(scenario.world, holder.name, shorter_ttl_spec)


@directed("shorter-terms-then-death", plan=plan_with_timeouts(8.0, 0.5, 28.0))
def agent_dies_after_ttl_is_shortened(scenario: Scenario) -> Script:
    """The agent dies after two renewals with a shorter ttl, while the watchdog still has the longer deadline."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    shorter_ttl_spec = replace(scenario.world.plan.spec, terms=Terms(2.0, 0.5))
    for host in (candidate, third, holder):
        reconfigure_host(scenario.world, host.name, shorter_ttl_spec)
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.terms.ttl_s == 2.0)
    yield from scenario.wait_for_renewal()
    scenario.isolate(holder)
    holder.kill_agent(restart_s=20.0)


@directed("holder-returns-as-it-is-taken", plan=default_plan())
def leader_returns_during_takeover(scenario: Scenario) -> Script:
    """The leader reconnects while a takeover of its lease is in flight.

    Consul delays the takeover. The leader finds its lease unchanged, and reacquires it with the next epoch.
    """
    scenario.deny_suspension()
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.isolate(holder)
    others = [name for name in scenario.world.hosts if name != holder.name]
    scenario.intercept(
        lambda request: writes_lease(request, candidate),
        Interception(delay_s=1.0 + scenario.rng.uniform(0.0, 1.5)),
        lambda: scenario.reconnect(holder.name, others),
    )


@directed("holder-cut-off", plan=default_plan())
def leader_is_isolated(scenario: Scenario) -> Script:
    """The leader is isolated from all other hosts."""
    return isolate_leader(scenario)


@directed("agent-gone", plan=default_plan())
def leader_is_isolated_without_agent(scenario: Scenario) -> Script:
    """The leader is isolated, and its agent is dead."""
    return isolate_without_agent(scenario)


@directed("session-ended-behind-a-cut", plan=default_plan())
def session_ends_in_failsafe_mode(scenario: Scenario) -> Script:
    """The leader's Consul session ends while it is in failsafe mode.

    The lease key is then unlocked, but the lease is not free.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.partition_from_consul(holder)
    yield scenario.rng.uniform(0.0, 2.0)
    scenario.inject_fault("end_session", holder)


@directed("started-again-on-hearsay", plan=default_plan(failsafe=False))
def restarted_agent_cannot_renew(scenario: Scenario) -> Script:
    """A restarted agent reads its lease but cannot renew it.

    The agent was down for most of the ttl. Its host is isolated right after it has read the lease.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    holder.kill_agent(restart_s=2.6 + scenario.rng.uniform(0.0, 1.0))
    scenario.intercept(lambda request: writes_lease(request, holder), Interception(is_dropped=True), times=50)
    yield from scenario.wait_until(lambda: holder.agent is not None and holder.agent.runtime_state.held_lease is not None)
    yield 0.02
    scenario.isolate(holder)


@directed("wish-taken-back", plan=default_plan(on_crash=OnCrash.RESTART))
def switchover_is_cancelled_during_release(scenario: Scenario) -> Script:
    """A switchover is cancelled while the release of the lease is in flight.

    Consul delays the release, the operator withdraws the request, and the leader can then reach only the third host.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()

    def cut_links() -> None:
        scenario.partition_from_consul(holder)
        scenario.partition(holder.name, [candidate.name])

    def withdraw_request() -> None:
        for key in [key for key in scenario.world.consul.store.entries if "/intents/" in key]:
            scenario.world.consul.commit_manually(lambda key=key: scenario.world.consul.store.delete(key))  # type: ignore[misc]
        scenario.world.after(0.1, cut_links)

    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: record.state is LeaseState.VACATED),
        Interception(delay_s=2.2 + scenario.rng.uniform(0.0, 1.0), drops_response=True),
        withdraw_request,
    )
    scenario.submit_request(IntentKind.SWITCHOVER)


@directed("late-news", plan=default_plan())
def renewal_is_confirmed_late(scenario: Scenario) -> Script:
    """The leader learns much later that its renewal has committed, and is then isolated."""
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    servers = scenario.world.consul.servers
    is_cut_off = [False]

    def drop_incoming_messages() -> None:
        is_cut_off[0] = True
        for server in servers:
            scenario.world.network.cut(server, holder.name)
        for other in ("h1", "h2", "h3"):
            scenario.partition(holder.name, [other])

    scenario.intercept(lambda request: writes_lease(request, holder), Interception(drops_response=True), drop_incoming_messages)
    yield from scenario.wait_until(lambda: is_cut_off[0])
    agent = holder.agent
    before = None if agent is None or agent.runtime_state.held_lease is None else agent.runtime_state.held_lease.confirmed_sent_at
    yield 1.8 + scenario.rng.uniform(0.0, 0.6)
    for server in servers:
        scenario.world.network.cuts.discard((server, holder.name))
    yield from scenario.wait_until(
        lambda: (
            agent is not None and agent.runtime_state.held_lease is not None and agent.runtime_state.held_lease.confirmed_sent_at != before
        ),
        1.5,
    )
    scenario.isolate(holder)


@directed("key-deleted-and-folder-lost", plan=default_plan())
def key_is_deleted_and_candidate_loses_state(scenario: Scenario) -> Script:
    """The lease key is deleted, and a member loses its state directory.

    The leader cannot reach Consul, and the candidate does not know that there ever was a lease.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.partition_from_consul(holder)
    yield 0.5
    scenario.inject_fault("delete_key", holder)
    candidate.lose_state_directory()


@directed("key-deleted-under-a-restart", plan=default_plan())
def key_is_deleted_during_agent_restart(scenario: Scenario) -> Script:
    """The lease key is deleted while the leader's agent restarts.

    The new agent process knows its lease only from its state directory, and recreates the key.
    """
    yield from scenario.wait_until_stable()
    yield scenario.rng.uniform(2.0, 4.0)
    holder, _, _ = scenario.hosts_by_role()
    holder.kill_agent()
    scenario.inject_fault("delete_key", holder)


@directed("snapshot-restored-behind-a-cut", plan=default_plan())
def consul_is_restored_while_leader_is_partitioned(scenario: Scenario) -> Script:
    """Consul is restored from an old backup while the current leader cannot reach it.

    The restored lease names the former leader, while the current one keeps running. The third host's agent is down. The former leader
    cannot follow the current one, so its data does not reveal the later timeline.
    """
    yield from scenario.wait_until_stable()
    former_leader, candidate, _ = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    former_leader.kill_service("it crashed")
    scenario.partition(former_leader.name, [candidate.name])
    yield from scenario.wait_until(lambda: scenario.has_other_primary(former_leader))
    yield from scenario.wait_for_renewal()
    holder, _, _ = scenario.hosts_by_role()
    _kill_agents_except(scenario, holder, former_leader)
    scenario.partition_from_consul(holder)
    scenario.restore_consul(backup)


@directed("snapshot-restored-under-a-restart", plan=default_plan())
def consul_is_restored_while_former_leader_restarts(scenario: Scenario) -> Script:
    """Consul is restored from an old backup while the former leader's agent restarts.

    Only that agent's state directory shows that there was a later epoch.
    """
    yield from scenario.wait_until_stable()
    former_leader, _, _ = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    former_leader.kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.has_other_primary(former_leader))
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    _kill_agents_except(scenario, holder, former_leader)
    former_leader.kill_agent(restart_s=0.3)
    scenario.partition_from_consul(holder)
    scenario.restore_consul(backup)


@directed("snapshot-restored-to-what-a-holder-saw-last", plan=default_plan())
def replaced_leader_returns_after_restore(scenario: Scenario) -> Script:
    """Consul is restored to before a takeover, and the replaced leader reconnects later."""
    scenario.deny_suspension()
    return restore_lease_of_absent_leader(8.0)(scenario)


@directed("snapshot-restored-as-the-holder-comes-back", plan=default_plan())
def replaced_leader_returns_during_restore(scenario: Scenario) -> Script:
    """Consul is restored to before a takeover, and the replaced leader reconnects at once."""
    return restore_lease_of_absent_leader(0.0)(scenario)


@directed("snapshot-restored-under-a-renewal", plan=default_plan())
def delayed_renewal_commits_after_restore(scenario: Scenario) -> Script:
    """A delayed renewal commits after Consul was restored to before the takeover.

    Its sender, the old leader, receives no messages until the restore.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    servers = scenario.world.consul.servers
    for server in servers:
        scenario.world.network.cut(server, holder.name)
    scenario.partition(holder.name, [candidate.name, third.name])
    scenario.intercept(lambda request: writes_lease(request, holder), Interception(is_dropped=True))
    scenario.intercept(lambda request: writes_lease(request, holder), Interception(delay_s=3.2 + scenario.rng.uniform(0.0, 0.4)))
    yield from scenario.wait_until(lambda: scenario.has_other_primary(holder))
    yield 0.3
    scenario.restore_consul(backup)
    scenario.reconnect(holder.name, [name for name in scenario.world.hosts if name != holder.name])


@directed("snapshot-restored-to-an-earlier-set", plan=lambda seed: directed_plan(seed, SPEC_WITH_WITNESS, duration_s=40.0))
def consul_is_restored_to_earlier_sync_set(scenario: Scenario) -> Script:
    """Consul is restored to an earlier sync set of the same epoch, and only the leader has seen the change.

    The other hosts were powered off when the sync set changed.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    for host in (candidate, third):
        scenario.inject_fault("power_off", host, 12.0)
    yield from _restore_after_sync_set_change(scenario, backup)
    scenario.partition(holder.name, [candidate.name, third.name])


@directed("snapshot-restored-to-an-earlier-set-under-a-power-cut", plan=default_plan(40.0))
def earlier_sync_set_is_restored_with_power_cut(scenario: Scenario) -> Script:
    """Consul is restored to an earlier sync set, and the only standby that saw the change loses power.

    The leader is isolated, so only that standby's state directory shows the later sync set.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    scenario.inject_fault("power_off", candidate, 12.0)
    yield from _restore_after_sync_set_change(scenario, backup)
    scenario.isolate(holder)
    scenario.partition(candidate.name, [third.name])  # or the elected standby would fetch the missing writes
    scenario.inject_fault("power_off", third, 0.5)
