"""A small model check of the decision core, with two or three members and seeded random faults.

At all times there is at most one primary, no acknowledged write is lost in `sync`, and no standby follows a different history. When the
faults end, there is a primary that all other members follow. Unlike the full simulator, this runs in seconds, so it suits every change to
the core.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.coordination.intents import StoredIntent
from agent.coordination.values import encode
from agent.decision import lease, records, safeguards
from agent.decision.election import candidate
from agent.decision.group import Durability, GroupSpec, OnCrash
from agent.decision.lease import Terms
from agent.decision.transaction import Operation, Verb
from agent.decision.view import IntentKind, ServiceState
from tests.scenarios.building import scene
from tests.scenarios.toy_parts import GROUP, Node
from tests.scenarios.toy_world import InvariantViolation, World, find_leader

FAULT_PHASE_S = 13.0
RECOVERY_PHASE_S = 12.0
BASE_GROUP = replace(
    scene().view.group, name="pg-main", terms=Terms(2.0, 0.3), renew_s=0.4, patience_s=3.0, restart_timeout_s=4.0, sync_timeout_s=1.0
)

FORCING_GROUP = replace(BASE_GROUP, patience_s=1.0, cooldown_s=0.1, forced_takeovers=16, durability=Durability.SYNC, max_lag_bytes=10**9)
"""A group whose voters soon vote against an unusable primary."""


def group(members: int, durability: Durability, on_crash: OnCrash) -> GroupSpec:
    names = dict(list(BASE_GROUP.members.items())[:members])
    return replace(BASE_GROUP, members=names, durability=durability, on_crash=on_crash, max_lag_bytes=10**9)


# ------------------------------------------------------------------ faults


def crash_service(_: World, node: Node) -> None:
    node.service.kill()


def kill_agent(world: World, node: Node) -> None:
    """Kill the agent. Its supervisor restarts it after a while."""
    world.kill_agent(node)
    world.after(world.rng.uniform(0.2, 4.0), lambda: world.start_agent(node) if node.runtime_state is None else None)


def freeze_agent(world: World, node: Node) -> None:
    node.frozen_until_s = world.now_s + world.rng.uniform(0.5, 5.0)


def partition(world: World, node: Node) -> None:
    node.partitioned_until_s = world.now_s + world.rng.uniform(0.3, 4.0)


def stall_host(world: World, node: Node) -> None:
    """Partition the host and freeze its agent, while its service keeps running."""
    node.frozen_until_s = node.partitioned_until_s = world.now_s + world.rng.uniform(1.0, 6.0)


def reboot_host(world: World, node: Node) -> None:
    """Power the host off and on again."""
    node.service.kill()
    node.watchdog_state = node.watchdog_state._replace(deadline=None, latched=False)
    kill_agent(world, node)


def hide_service(world: World, node: Node) -> None:
    """Make the service unreachable for long enough that a quorum votes against it and takes the lease by force."""
    node.hidden_until_s = world.now_s + world.rng.uniform(2.0, 8.0)


def end_session(world: World, node: Node) -> None:
    """End the agent's session. The agent opens a new one at once."""
    if node.runtime_state is not None and node.runtime_state.session is not None:
        world.store.end_session(node.runtime_state.session)
        node.runtime_state.session = f"{node.runtime_state.session}+"
        world.store.sessions.add(node.runtime_state.session)


def stop_store(world: World, _: Node) -> None:
    world.store.is_up = False
    world.after(world.rng.uniform(0.3, 3.0), lambda: setattr(world.store, "is_up", True))


def switch_over(world: World, node: Node) -> None:
    """Write a switchover request directly to the coordinator, as an operator's command does."""
    entry = world.store.entries.get(lease.lease_key(GROUP))
    epoch = 0 if entry is None else lease.decode_record(entry.value).epoch
    intent = StoredIntent(IntentKind.SWITCHOVER, world.rng.choice([None, node.name]), epoch, "ada", "maintenance", 0.0)
    world.store.run((Operation(Verb.SET, lease.intent_key(GROUP, f"i{world.sequence}"), value=encode(intent)),))


FAULTS: tuple[Callable[[World, Node], None], ...] = (
    *(switch_over, crash_service, kill_agent, freeze_agent, partition, stall_host, reboot_host, end_session, stop_store, hide_service),
)


def inject_faults(world: World) -> None:
    """Inject a fault about every 1.5 s until the fault phase ends. Most faults hit the leader."""
    if world.now_s >= FAULT_PHASE_S:
        return
    leader = find_leader(world)
    node = leader if leader is not None and world.rng.random() < 0.6 else world.rng.choice(list(world.nodes.values()))
    fault = world.rng.choice(FAULTS)
    world.log(node, fault.__name__)
    fault(world, node)
    world.after(world.rng.expovariate(1 / 1.5), lambda: inject_faults(world))


def run_with_faults(seed: int, spec: GroupSpec) -> World:
    world = World(seed, spec)
    world.run(3.0)
    inject_faults(world)
    world.run(FAULT_PHASE_S)
    world.is_lossy = False
    world.run(FAULT_PHASE_S + RECOVERY_PHASE_S)
    return world


def assert_healthy(world: World) -> None:
    leader = find_leader(world)
    assert leader is not None, "no primary in the end"
    for node in world.nodes.values():
        if node is not leader:
            assert (node.service.state, node.service.upstream, node.service.receiving) == (ServiceState.STANDBY, leader.name, True), node
    assert leader.service.log, "nothing was written"


@pytest.mark.parametrize("seed", range(8))
def test_random_faults_cause_no_split_brain_or_lost_write_and_end_with_a_primary(seed: int) -> None:
    durability = Durability.SYNC if seed % 3 else Durability.ASYNC
    spec = group(3 if seed % 4 else 2, durability, OnCrash.RESTART if seed % 5 == 0 else OnCrash.FAILOVER)
    world = run_with_faults(seed, spec)
    try:
        assert_healthy(world)
    except AssertionError as error:
        raise AssertionError("\n".join([str(error), *world.trace[-60:]])) from error


def test_same_seed_gives_the_same_trace() -> None:
    spec = group(3, Durability.SYNC, OnCrash.FAILOVER)
    assert run_with_faults(1, spec).trace == run_with_faults(1, spec).trace


def test_group_without_faults_promotes_exactly_once() -> None:
    world = World(0, group(3, Durability.SYNC, OnCrash.FAILOVER))
    world.run(3.0)
    assert find_leader(world) is not None
    assert world.promotions == 1


# ------------------------------------------------------------------ forced takeover


def force_takeover(spec: GroupSpec = FORCING_GROUP) -> tuple[World, Node]:
    """Make the primary unreachable until another node holds the lease. Return the world and that node."""
    world = World(3, spec)
    world.is_lossy = False
    world.run(3.0)
    old_leader = find_leader(world)
    assert old_leader is not None
    old_leader.hidden_until_s = 60.0
    while world.now_s < 20.0:
        world.run(world.now_s + 0.05)
        new_leader = next((n for n in world.nodes.values() if n is not old_leader and n.runtime_state and n.runtime_state.held_lease), None)
        if new_leader is not None:
            return world, new_leader
    raise AssertionError("no node took the lease by force: " + "\n".join(world.trace[-20:]))


@pytest.fixture
def leader_ignores_votes(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (safeguards, records):
        monkeypatch.setattr(module, "must_yield_to_votes", lambda _: False)


@pytest.mark.usefixtures("leader_ignores_votes")
def test_leader_that_does_not_step_down_is_replaced_and_confirms_its_fencing() -> None:
    world, new_leader = force_takeover()
    takeover_at_s = world.now_s
    while find_leader(world) is not new_leader and world.now_s < takeover_at_s + 10:
        world.run(world.now_s + 0.05)
    assert find_leader(world) is new_leader
    assert world.now_s - takeover_at_s < FORCING_GROUP.terms.takeover_wait_s, "the fencing confirmation should end the wait early"
    assert any("WriteReceipt" in line for line in world.trace)
    world.run(world.now_s + 12)
    assert_healthy(world)


@pytest.mark.usefixtures("leader_ignores_votes")
def test_new_leader_waits_for_a_frozen_leader_that_was_forced_out() -> None:
    world, new_leader = force_takeover()
    takeover_at_s = world.now_s
    for node in world.nodes.values():
        if node is not new_leader and node.service.state is ServiceState.PRIMARY:
            node.frozen_until_s = takeover_at_s + 9
    world.run(takeover_at_s + FORCING_GROUP.terms.takeover_wait_s - 0.2)
    assert new_leader.service.state is ServiceState.STANDBY, "the new leader must not promote during the fencing wait"
    world.run(takeover_at_s + FORCING_GROUP.terms.takeover_wait_s + 2)
    assert find_leader(world) is new_leader


@pytest.mark.usefixtures("leader_ignores_votes")
def test_forced_takeover_without_the_fencing_wait_causes_split_brain(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(records, "_inherited_debts", lambda ctx: ctx.debts)
    with pytest.raises(InvariantViolation, match="accept writes at once"):  # noqa: PT012 - any of these runs may raise
        world, new_leader = force_takeover()
        for node in world.nodes.values():
            if node is not new_leader and node.service.state is ServiceState.PRIMARY:
                node.frozen_until_s = world.now_s + 9
        world.run(world.now_s + 3)


@pytest.mark.usefixtures("leader_ignores_votes")
def test_pending_fencing_wait_is_inherited_when_the_new_leader_is_replaced() -> None:
    """The first leader is frozen. The second takes the lease by force and dies. The third must wait for the first, too."""
    world, new_leader = force_takeover(replace(FORCING_GROUP, terms=Terms(4.0, 0.3), durability=Durability.ASYNC))
    takeover_at_s = world.now_s
    for node in world.nodes.values():
        if node is not new_leader and node.service.state is ServiceState.PRIMARY:
            node.frozen_until_s = takeover_at_s + 9
    world.run(takeover_at_s + 0.5)
    world.kill_agent(new_leader)
    world.run(takeover_at_s + 25)
    assert world.promotions >= 2, "\n".join(world.trace[-30:])


def test_leader_that_is_voted_out_steps_down() -> None:
    world, _ = force_takeover()
    assert any("a quorum of voters" in line for line in world.trace)
    world.run(world.now_s + 12)
    assert_healthy(world)


def finds_violation(sentence: str) -> bool:
    """Return whether any of several seeds breaks an invariant with a message that contains `sentence`."""
    for seed in (4, 9, 15, 20, *range(30)):
        world = World(seed, group(3, Durability.SYNC, OnCrash.FAILOVER))
        try:
            world.run(3.0)
            inject_faults(world)
            world.run(FAULT_PHASE_S)
        except InvariantViolation as violation:
            if sentence in str(violation):
                return True
    return False


def test_model_finds_split_brain_without_the_watchdog(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(World, "run_watchdog", lambda *_: None)
    assert finds_violation("accept writes at once")


def test_model_finds_a_lost_write_if_the_sync_set_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(candidate, "_satisfies_durability", lambda *_: True)
    assert finds_violation("acknowledged")


def test_invariant_check_detects_two_primaries() -> None:
    world = World(0, group(2, Durability.SYNC, OnCrash.FAILOVER))
    for node in world.nodes.values():
        node.service.state = ServiceState.PRIMARY
    with pytest.raises(InvariantViolation, match="accept writes at once"):
        world.check_invariants()


def test_invariant_check_detects_a_lost_write() -> None:
    world = World(0, group(2, Durability.SYNC, OnCrash.FAILOVER))
    world.nodes["pg1"].service.state = ServiceState.PRIMARY
    world.acknowledged.add(99)
    with pytest.raises(InvariantViolation, match="lacks 1 acknowledged"):
        world.check_invariants()
