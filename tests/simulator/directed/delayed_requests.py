"""Directed schedules with delayed requests, and with surviving nodes that lack information.

Consul can execute a request minutes after it was sent, if the server or its machine hung in between. Random runs rarely produce this.
"""

from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.lease import Terms
from agent.decision.view import IntentKind
from tests.simulator.consul import Interception
from tests.simulator.directed.fences import force_takeover_without_fencing
from tests.simulator.directed.scenario import Scenario, Script, writes_heartbeat, writes_lease, writes_vote
from tests.simulator.directed.schedule import (
    SPEC_WITH_TWO_VOTERS,
    SPEC_WITH_WITNESS,
    default_plan,
    directed,
    directed_plan,
    reconfigure_host,
)
from tests.simulator.host import Host
from tests.simulator.plan import HOST_NAMES
from tests.simulator.store import StoreBackup


def _partition_from_consul_and(scenario: Scenario, host: Host, from_host: Host) -> None:
    """Partition `host` from Consul and from `from_host`."""
    scenario.partition_from_consul(host)
    scenario.partition(host.name, [from_host.name])


def _take_over_unnoticed_and_restore(scenario: Scenario, former_leader: Host, leader: Host, third: Host) -> Script:
    """Make `leader` take over while `third` cannot reach Consul, and then restore Consul to its state before the takeover."""
    backup = scenario.world.consul.store.take_backup()
    scenario.partition_from_consul(third)
    yield from scenario.wait_until(lambda: scenario.has_other_primary(former_leader))
    yield 10.0 + scenario.rng.uniform(0.0, 5.0)
    yield from scenario.wait_for_renewal()
    _partition_from_consul_and(scenario, leader, third)
    scenario.restore_consul(backup)
    scenario.reconnect(third.name, scenario.world.consul.servers)
    yield 1.5


def _restore_with_power_cycle(scenario: Scenario, backup: StoreBackup, holder: Host, others: tuple[Host, ...]) -> None:
    """Isolate the leader, power-cycle the other hosts so that they know only what is on their disks, and restore Consul."""
    scenario.isolate(holder)
    for host in others:
        scenario.inject_fault("power_off", host)
    scenario.restore_consul(backup)


@directed("formed-late", plan=default_plan(40.0))
def bootstrap_write_arrives_late(scenario: Scenario) -> Script:
    """A delayed bootstrap write arrives while another member is the leader.

    By then that leader cannot reach Consul, the lease key has been deleted, and the sender has lost its state directory.
    """
    first_leader = scenario.world.hosts["h1"]
    scenario.intercept(lambda request: writes_lease(request, first_leader), Interception(delay_s=20.0))
    yield from scenario.wait_until_stable()
    first_leader.kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.has_other_primary(first_leader))
    yield 16.0 + scenario.rng.uniform(0.0, 1.0) - scenario.world.now_s
    for host in scenario.world.voters:
        if host is not first_leader:
            _partition_from_consul_and(scenario, host, first_leader)
    yield 0.3
    scenario.inject_fault("delete_key", first_leader)
    first_leader.lose_state_directory()


@directed("holder-off-the-list", plan=lambda seed: directed_plan(seed, SPEC_WITH_WITNESS, duration_s=30.0))
def leader_is_unlisted_and_key_is_deleted(scenario: Scenario) -> Script:
    """The lease key is deleted while one node's configuration omits the leader.

    That node cannot reach the leader, and has lost its state directory.
    """
    yield from scenario.wait_until_stable()
    holder, other, witness = scenario.hosts_by_role()
    for host in (holder, witness):
        _partition_from_consul_and(scenario, host, other)
    yield 0.3
    scenario.inject_fault("delete_key", holder)
    other.lose_state_directory()
    other.spec = replace(other.spec, members={other.name: other.spec.members[other.name]})


@directed("copy-of-a-vote", plan=default_plan(45.0, durability=Durability.ASYNC))
def withdrawn_vote_is_duplicated(scenario: Scenario) -> Script:
    """A duplicate of a withdrawn vote arrives late.

    All of the group's keys were deleted in between. The duplicate arrives while its voter sends failsafe acknowledgements for the recreated
    lease.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    deliver_duplicate = scenario.record_duplicate(lambda request: writes_vote(request, third, down=True))
    scenario.partition(holder.name, [third.name])
    yield from scenario.wait_until(lambda: scenario.has_voted_down(third.name), 20.0)
    scenario.reconnect(holder.name, [third.name])
    yield from scenario.wait_until(lambda: not scenario.has_voted_down(third.name), 20.0)
    yield 1.0
    consul = scenario.world.consul
    for key in tuple(consul.store.entries):
        consul.commit_manually(lambda key=key: consul.store.delete(key))  # type: ignore[misc]
    yield 3.0
    yield from scenario.wait_for_renewal()
    _partition_from_consul_and(scenario, holder, candidate)
    yield from scenario.wait_until(lambda: scenario.has_voted_down(candidate.name))
    yield 4.0 + scenario.rng.uniform(0.0, 1.0)
    scenario.partition_from_consul(third)
    yield 0.1
    deliver_duplicate()


@directed("copy-of-a-heartbeat", plan=default_plan(40.0, durability=Durability.ASYNC))
def old_heartbeat_reaches_restored_consul(scenario: Scenario) -> Script:
    """A duplicate of an old heartbeat reaches a restored Consul.

    Consul is restored to before a takeover. The new leader is unreachable, and its old heartbeat suggests that no takeover happened.
    """
    yield from scenario.wait_until_stable()
    former_leader, _, _ = scenario.hosts_by_role()
    leader = scenario.world.hosts["h2"]
    third = scenario.world.hosts["h3"]
    scenario.isolate(former_leader)
    yield from scenario.wait_until(lambda: scenario.has_voted_down(leader.name) and scenario.has_voted_down(third.name))
    deliver_duplicate = scenario.record_duplicate(lambda request: writes_heartbeat(request, leader))
    yield 2.2  # the duplicated heartbeat and the next one have both committed
    yield from _take_over_unnoticed_and_restore(scenario, former_leader, leader, third)
    deliver_duplicate()


@directed("copy-of-an-earlier-life", plan=default_plan(45.0, durability=Durability.ASYNC))
def heartbeat_of_previous_run_reaches_restored_consul(scenario: Scenario) -> Script:
    """A duplicate of a heartbeat from an agent's previous run reaches a restored Consul.

    This is like the schedule `copy-of-a-heartbeat`, except that the agent has restarted since it sent the heartbeat.
    """
    yield from scenario.wait_until_stable()
    former_leader, _, _ = scenario.hosts_by_role()
    leader = scenario.world.hosts["h2"]
    third = scenario.world.hosts["h3"]
    deliver_duplicate = scenario.record_duplicate(lambda request: writes_heartbeat(request, leader))
    yield 2.2
    leader.kill_agent()
    yield 3.0
    scenario.isolate(former_leader)
    yield from scenario.wait_until(lambda: scenario.has_voted_down(leader.name) and scenario.has_voted_down(third.name))
    yield 2.2
    yield from _take_over_unnoticed_and_restore(scenario, former_leader, leader, third)
    deliver_duplicate()


@directed("takeover-after-a-restore", plan=default_plan(25.0, durability=Durability.ASYNC))
def losing_takeover_reaches_restored_consul(scenario: Scenario) -> Script:
    """A delayed takeover commits in a restored Consul, after its sender has seen another member win the same epoch."""
    yield from scenario.wait_until_stable()
    former_leader, _, _ = scenario.hosts_by_role()
    loser = scenario.world.hosts["h2"]
    winner = scenario.world.hosts["h3"]
    scenario.intercept(lambda request: writes_lease(request, loser), Interception(delay_s=1.0))
    scenario.intercept(lambda request: writes_lease(request, winner, lambda record: record.sequence > 1), Interception(is_dropped=True))
    former_leader.kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.is_cleanly_released)
    scenario.isolate(former_leader)
    backup = scenario.world.consul.store.take_backup()
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.holder == winner.name)
    yield 0.05
    scenario.isolate(winner)
    scenario.restore_consul(backup)


@directed("veto-lifted", plan=default_plan(50.0, durability=Durability.ASYNC, patience_s=3.0))
def old_heartbeat_hides_veto(scenario: Scenario) -> Script:
    """A voter's old heartbeat arrives after the voter has reported a veto.

    Nothing fences the old primary after a forced takeover, and one voter sees that it still accepts writes.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    others = [host for host in scenario.world.voters if host is not holder]
    duplicates = {host.name: scenario.record_duplicate(partial(writes_heartbeat, host=host)) for host in others}
    yield 1.5
    yield from force_takeover_without_fencing(scenario)
    new_leader, _, _ = scenario.hosts_by_role()
    yield 9.0 + scenario.rng.uniform(0.0, 1.0)
    for name, deliver_duplicate in duplicates.items():
        if name != new_leader.name:
            deliver_duplicate()


@directed("resume-comes-late", plan=default_plan(40.0))
def resume_commits_during_next_pause(scenario: Scenario) -> Script:
    """A delayed renewal that ends one pause commits during the next pause.

    By then the agent has been stopped, because the group seemed to be paused.
    """
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    watchdog = holder.watchdog
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: watchdog.state is not None and watchdog.state.paused, 6.0)
    yield 2.0 + scenario.rng.uniform(0.0, 1.0)
    writes_resume = lambda request: writes_lease(request, holder, lambda record: not record.paused)  # noqa: E731
    scenario.intercept(writes_resume, Interception(delay_s=3.0), lambda: scenario.submit_request(IntentKind.PAUSE))
    scenario.submit_request(IntentKind.RESUME)
    yield from scenario.wait_until(lambda: watchdog.state is not None and not watchdog.state.paused, 6.0)
    yield from scenario.wait_until(lambda: watchdog.state is not None and watchdog.state.paused, 6.0)
    yield 0.1
    holder.kill_agent(restart_s=30.0)
    yield 5.0
    scenario.isolate(holder)


@directed("forgotten-voters", plan=lambda seed: directed_plan(seed, SPEC_WITH_WITNESS, duration_s=30.0))
def forgotten_voter_change_commits_late(scenario: Scenario) -> Script:
    """A renewal that removes a voter commits after its sender has lost its state directory.

    The leader then extends its lease in failsafe mode, with acknowledgements from the removed voter.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    late_without_response = Interception(delay_s=1.5, drops_response=True)
    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: record.voters == SPEC_WITH_TWO_VOTERS.voters),
        late_without_response,
        holder.lose_state_directory,
    )
    for name in HOST_NAMES:
        reconfigure_host(scenario.world, name, SPEC_WITH_TWO_VOTERS)
    yield from scenario.wait_until(lambda: holder.agent is None)
    for name in HOST_NAMES:
        reconfigure_host(scenario.world, name, SPEC_WITH_WITNESS)
    scenario.intercept(lambda request: writes_lease(request, holder), Interception(is_dropped=True), times=100)
    yield from scenario.wait_until(lambda: holder.agent is not None and holder.agent.runtime_state.held_lease is not None, 3.0)
    _partition_from_consul_and(scenario, holder, candidate)


@directed("hidden-leader", plan=default_plan(45.0))
def consul_is_restored_during_failsafe_mode(scenario: Scenario) -> Script:
    """Consul is restored while the leader is in failsafe mode.

    Neither the leader nor the voter that acknowledges it can reach Consul. The restored lease names the former leader, which then
    reconnects.
    """
    yield from scenario.wait_until_stable()
    former_leader, _, _ = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    scenario.isolate(former_leader)
    yield from scenario.wait_until(lambda: scenario.has_other_primary(former_leader))
    yield 2.0 + scenario.rng.uniform(0.0, 2.0)
    for host in scenario.world.voters:
        if host is not former_leader:
            scenario.partition_from_consul(host)
    scenario.restore_consul(backup)
    yield scenario.rng.uniform(0.0, 2.0)
    scenario.reconnect(former_leader.name, scenario.world.consul.servers)


@directed("pause-restored-away", plan=default_plan(40.0))
def consul_is_restored_to_before_pause(scenario: Scenario) -> Script:
    """Consul is restored to its state before a pause.

    The paused leader is isolated, and the other hosts, which had seen the pause, reboot.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    scenario.submit_request(IntentKind.PAUSE)
    yield from scenario.wait_until(lambda: holder.watchdog.state is not None and holder.watchdog.state.paused, 5.0)
    yield 1.0 + scenario.rng.uniform(0.0, 1.0)
    _restore_with_power_cycle(scenario, backup, holder, (candidate, third))


@directed("terms-restored-away", plan=default_plan(40.0))
def consul_is_restored_to_shorter_ttl(scenario: Scenario) -> Script:
    """Consul is restored to its state before the ttl was increased.

    The leader is isolated, and the other hosts, which had seen the longer ttl, reboot.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    backup = scenario.world.consul.store.take_backup()
    reconfigure_host(scenario.world, holder.name, replace(scenario.world.plan.spec, terms=Terms(20.0, 0.5)))
    yield from scenario.wait_until(lambda: scenario.record is not None and scenario.record.terms.ttl_s == 20.0)
    yield 2.5
    yield from scenario.wait_for_renewal()
    _restore_with_power_cycle(scenario, backup, holder, (candidate, third))
