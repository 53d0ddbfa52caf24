"""Directed schedules of votes and failsafe acknowledgements."""

from dataclasses import replace

from agent.decision.group import Durability
from tests.simulator.consul import Interception
from tests.simulator.directed.scenario import Scenario, Script, writes_lease, writes_vote
from tests.simulator.directed.schedule import (
    SPEC_WITH_TWO_VOTERS,
    SPEC_WITH_WITNESS,
    default_plan,
    directed,
    directed_plan,
    reconfigure_host,
)
from tests.simulator.plan import HOST_NAMES, Plan


def _use_failsafe_then_lose_voter(scenario: Scenario) -> Script:
    """Keep the leader in failsafe mode with the third host's acknowledgements for a while, and then partition it from that host."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition_from_consul(holder)
    scenario.partition(holder.name, [candidate.name])
    yield 3.6 + scenario.rng.uniform(0.0, 1.2)
    scenario.partition(holder.name, [third.name])


def _partition_leader_with_witness(scenario: Scenario) -> Script:
    """Partition the leader from Consul and its standby. The witness still reaches every host, and keeps acknowledging the leader."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.partition_from_consul(holder)
    scenario.partition(holder.name, [candidate.name])


@directed("standby-out-of-reach", plan=lambda seed: directed_plan(seed, SPEC_WITH_WITNESS, duration_s=70.0))
def failsafe_leader_cannot_reach_standby(scenario: Scenario) -> Script:
    """A witness keeps the leader in failsafe mode, while its commits wait for an unreachable standby.

    In `sync` mode no commit can finish. The standby has every acknowledged write, and must take over.
    """
    yield from _partition_leader_with_witness(scenario)
    holder, _, _ = scenario.hosts_by_role()
    yield from scenario.expect_other_primary(holder, "commits wait for a healthy standby that is not eligible", within_s=40.0)


def _small_max_lag_plan(seed: int) -> Plan:
    return directed_plan(seed, replace(SPEC_WITH_WITNESS, durability=Durability.ASYNC, max_lag_bytes=20), duration_s=80.0)


@directed("written-by-promises", plan=_small_max_lag_plan)
def failsafe_leader_is_lost_beyond_max_lag(scenario: Scenario) -> Script:
    """A leader in failsafe mode writes more than max_lag, and is then lost.

    In `async` mode it keeps accepting writes. The standby lacks them, and no renewal has recorded their position.
    """
    yield from _partition_leader_with_witness(scenario)
    holder, _, _ = scenario.hosts_by_role()
    yield 30.0
    holder.power_off()
    yield 20.0


@directed("restored-after-failsafe-mode", plan=_small_max_lag_plan)
def failsafe_leader_is_restored_beyond_max_lag(scenario: Scenario) -> Script:
    """A leader in failsafe mode writes more than max_lag, and is then restored to the time of its last renewal.

    Those writes are too recent to be required, and only the voters know of them.
    """
    yield from _partition_leader_with_witness(scenario)
    holder, standby, _ = scenario.hosts_by_role()
    holder.take_snapshot()
    snapshot = holder.snapshots[-1]
    yield 13.0
    holder.restore(snapshot, with_state=False)
    scenario.reconnect(holder.name, [standby.name, *scenario.world.consul.servers])
    holder.power_on()
    yield 30.0


@directed("promised-then-cut", plan=default_plan())
def failsafe_leader_loses_its_voter(scenario: Scenario) -> Script:
    """A leader in failsafe mode loses contact with the voter that acknowledges it."""
    yield from _use_failsafe_then_lose_voter(scenario)


@directed("vote-of-the-dead", plan=default_plan(60.0, patience_s=3.0))
def dead_voter_leaves_vote(scenario: Scenario) -> Script:
    """A voter died long ago, and its vote against the leader is still stored.

    The candidate's own vote is not a quorum.
    """
    yield from scenario.wait_until_stable()
    holder, _, third = scenario.hosts_by_role()
    scenario.partition(holder.name, [third.name])
    yield from scenario.wait_until(lambda: scenario.has_voted_down(third.name), 20.0)
    third.kill_agent(restart_s=80.0)
    scenario.reconnect(holder.name, [third.name])
    yield 30.0 + scenario.rng.uniform(0, 2)
    scenario.isolate(holder)


@directed("vote-of-who-died-in-a-gap", plan=default_plan(50.0))
def voter_dies_while_candidate_cannot_read(scenario: Scenario) -> Script:
    """A voter's last heartbeat arrives while the candidate cannot read from Consul.

    During that time the third host votes against the leader, and dies.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.partition_from_consul(candidate)
    scenario.isolate(holder)
    yield from scenario.wait_until(lambda: scenario.has_voted_down(third.name))
    yield 1.0 + scenario.rng.uniform(0.0, 1.0)
    third.kill_agent(restart_s=50.0)
    yield 27.0
    scenario.reconnect(candidate.name, scenario.world.consul.servers)


@directed("frozen-service-behind-a-cut", plan=default_plan())
def leader_requests_acknowledgement_after_votes(scenario: Scenario) -> Script:
    """The leader requests a failsafe acknowledgement from a voter that has voted against it.

    Both voters have voted against the isolated leader, whose server is frozen. Its agent then reconnects to the third host only.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.keep_frozen(holder, 20.0)
    scenario.isolate(holder)
    yield from scenario.wait_until(lambda: scenario.has_voted_down(candidate.name) and scenario.has_voted_down(third.name))
    yield scenario.rng.uniform(0.0, 0.5)
    scenario.reconnect(holder.name, [third.name])


@directed("voter-dies-after-its-promise", plan=default_plan())
def voter_restarts_after_acknowledgement(scenario: Scenario) -> Script:
    """A voter's agent restarts after it has sent a failsafe acknowledgement."""
    yield from _use_failsafe_then_lose_voter(scenario)
    _, _, third = scenario.hosts_by_role()
    third.kill_agent()


@directed("voter-loses-its-folder", plan=default_plan())
def voter_loses_state_after_acknowledgement(scenario: Scenario) -> Script:
    """A voter's agent restarts without its state directory after it has sent a failsafe acknowledgement."""
    yield from _use_failsafe_then_lose_voter(scenario)
    _, _, third = scenario.hosts_by_role()
    third.lose_state_directory()


@directed("voter-dies-after-its-vote", plan=default_plan())
def voter_restarts_with_vote_in_flight(scenario: Scenario) -> Script:
    """A voter restarts while its vote is in flight, and is then asked for a failsafe acknowledgement."""
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.keep_frozen(holder, 20.0)
    scenario.partition_from_consul(holder)
    scenario.partition(holder.name, [candidate.name, third.name])

    def restart_voter() -> None:
        third.kill_agent()
        scenario.reconnect(holder.name, [third.name])

    scenario.intercept(
        lambda request: writes_vote(request, third, down=True), Interception(delay_s=2.5 + scenario.rng.uniform(0.0, 1.0)), restart_voter
    )


@directed("voters-change-in-the-dark", plan=lambda seed: directed_plan(seed, SPEC_WITH_WITNESS, duration_s=28.0))
def voter_is_removed_without_response(scenario: Scenario) -> Script:
    """The removal of a voter commits, the response is lost, and the leader can reach only the removed voter."""
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()

    def cut_links() -> None:
        scenario.partition_from_consul(holder)
        scenario.partition(holder.name, [candidate.name])

    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: len(record.voters) == 2), Interception(drops_response=True), cut_links
    )
    for name in HOST_NAMES:
        reconfigure_host(scenario.world, name, SPEC_WITH_TWO_VOTERS)


@directed("voters-change-and-the-agent-dies", plan=lambda seed: directed_plan(seed, SPEC_WITH_WITNESS, duration_s=28.0))
def voter_addition_is_lost_and_agent_restarts(scenario: Scenario) -> Script:
    """The addition of a voter is lost, the leader's agent restarts, and it can reach only the new voter."""
    for name in HOST_NAMES:
        scenario.world.hosts[name].spec = SPEC_WITH_TWO_VOTERS
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()

    def cut_links() -> None:
        scenario.partition_from_consul(holder)
        scenario.partition(holder.name, [candidate.name])
        holder.kill_agent()

    scenario.intercept(
        lambda request: writes_lease(request, holder, lambda record: len(record.voters) == 3), Interception(is_dropped=True), cut_links
    )
    for name in HOST_NAMES:
        reconfigure_host(scenario.world, name, SPEC_WITH_WITNESS)


@directed("voter-restarts-as-it-is-counted", plan=default_plan())
def vote_is_withdrawn_during_takeover(scenario: Scenario) -> Script:
    """A vote is withdrawn while a takeover that counts it is in flight.

    Consul delays the takeover. The voter restarts, and withdraws the vote because it has not observed the failure itself.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, third = scenario.hosts_by_role()
    scenario.isolate(holder)
    scenario.intercept(
        lambda request: writes_lease(request, candidate), Interception(delay_s=1.0 + scenario.rng.uniform(0.0, 1.0)), third.kill_agent
    )


@directed("taker-restarts", plan=default_plan())
def candidate_restarts_during_takeover(scenario: Scenario) -> Script:
    """An agent restarts while its takeover is in flight.

    After the restart it withdraws its own vote.
    """
    yield from scenario.wait_until_stable()
    holder, candidate, _ = scenario.hosts_by_role()
    scenario.isolate(holder)
    scenario.intercept(
        lambda request: writes_lease(request, candidate), Interception(delay_s=1.0 + scenario.rng.uniform(0.0, 1.0)), candidate.kill_agent
    )


@directed(
    "vote-of-an-older-epoch",
    plan=default_plan(36.0, durability=Durability.ASYNC, patience_s=3.0, members=SPEC_WITH_WITNESS.members, witnesses=("h3",)),
)
def vote_from_previous_epoch_remains(scenario: Scenario) -> Script:
    """A vote against the previous leader is still stored.

    The witness cast it in the previous epoch. Only one node votes against the new leader.
    """
    yield from scenario.wait_until_stable()
    former_leader, _, third = scenario.hosts_by_role()
    scenario.partition(former_leader.name, [third.name])
    yield from scenario.wait_until(lambda: scenario.has_voted_down(third.name))
    former_leader.kill_service("it crashed")
    yield from scenario.wait_until(lambda: scenario.has_other_primary(former_leader))
    scenario.reconnect(former_leader.name, [third.name])
    yield from scenario.wait_until_stable()
    holder, _, _ = scenario.hosts_by_role()
    scenario.partition_from_consul(holder)
    scenario.partition(holder.name, [former_leader.name])
    scenario.world.is_idle = True  # so that the former leader stays eligible
