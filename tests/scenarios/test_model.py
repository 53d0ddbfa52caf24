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
from agent.decision import candidate, lease, records, safeguards
from agent.decision.group import Durability, GroupSpec, OnCrash
from agent.decision.lease import Terms
from agent.decision.transaction import Operation, Verb
from agent.decision.view import IntentKind, ServiceState
from tests.scenarios.building import scene
from tests.scenarios.toy_parts import GROUP, Node
from tests.scenarios.toy_world import Broken, World, leads

TROUBLE_S = 13.0
CALM_S = 12.0
BASE = replace(
    scene().view.group, name="pg-main", terms=Terms(2.0, 0.3), renew_s=0.4, patience_s=3.0, restart_timeout_s=4.0, sync_timeout_s=1.0
)

FORCING = replace(BASE, patience_s=1.0, cooldown_s=0.1, forced_takeovers=16, durability=Durability.SYNC, max_lag_bytes=10**9)
"""A group whose voters soon vote against an unusable primary."""


def group(members: int, durability: Durability, on_crash: OnCrash) -> GroupSpec:
    names = dict(list(BASE.members.items())[:members])
    return replace(BASE, members=names, durability=durability, on_crash=on_crash, max_lag_bytes=10**9)


# ------------------------------------------------------------------ faults


def crash_service(_: World, node: Node) -> None:
    node.service.kill()


def kill_agent(world: World, node: Node) -> None:
    """Kill the agent. Its supervisor restarts it after a while."""
    world.kill_agent(node)
    world.after(world.rng.uniform(0.2, 4.0), lambda: world.start_agent(node) if node.runtime_state is None else None)


def freeze_agent(world: World, node: Node) -> None:
    node.frozen_until_s = world.now_s + world.rng.uniform(0.5, 5.0)


def cut_off(world: World, node: Node) -> None:
    node.cut_until_s = world.now_s + world.rng.uniform(0.3, 4.0)


def stall_host(world: World, node: Node) -> None:
    """Partition the host and freeze its agent, while its service keeps running."""
    node.frozen_until_s = node.cut_until_s = world.now_s + world.rng.uniform(1.0, 6.0)


def lose_host(world: World, node: Node) -> None:
    """Power the host off and on again."""
    node.service.kill()
    node.guard = node.guard._replace(deadline=None, latched=False)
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
    wish = StoredIntent(IntentKind.SWITCHOVER, world.rng.choice([None, node.name]), epoch, "ada", "maintenance", 0.0)
    world.store.run((Operation(Verb.SET, lease.intent_key(GROUP, f"i{world.count}"), value=encode(wish)),))


TROUBLES: tuple[Callable[[World, Node], None], ...] = (
    *(switch_over, crash_service, kill_agent, freeze_agent, cut_off, stall_host, lose_host, end_session, stop_store, hide_service),
)


def make_trouble(world: World) -> None:
    """Inject a fault about every 1.5 s until the fault phase ends. Most faults hit the leader."""
    if world.now_s >= TROUBLE_S:
        return
    leader = leads(world)
    node = leader if leader is not None and world.rng.random() < 0.6 else world.rng.choice(list(world.nodes.values()))
    trouble = world.rng.choice(TROUBLES)
    world.say(node, trouble.__name__)
    trouble(world, node)
    world.after(world.rng.expovariate(1 / 1.5), lambda: make_trouble(world))


def play(seed: int, spec: GroupSpec) -> World:
    world = World(seed, spec)
    world.run(3.0)
    make_trouble(world)
    world.run(TROUBLE_S)
    world.is_lossy = False
    world.run(TROUBLE_S + CALM_S)
    return world


def assert_well(world: World) -> None:
    leader = leads(world)
    assert leader is not None, "no primary in the end"
    for node in world.nodes.values():
        if node is not leader:
            assert (node.service.state, node.service.upstream, node.service.receiving) == (ServiceState.STANDBY, leader.name, True), node
    assert leader.service.log, "nothing was written"


@pytest.mark.parametrize("seed", range(8))
def test_never_two_nothing_lost_and_a_primary_in_the_end(seed: int) -> None:
    durability = Durability.SYNC if seed % 3 else Durability.ASYNC
    spec = group(3 if seed % 4 else 2, durability, OnCrash.RESTART if seed % 5 == 0 else OnCrash.FAILOVER)
    world = play(seed, spec)
    try:
        assert_well(world)
    except AssertionError as error:
        raise AssertionError("\n".join([str(error), *world.trace[-60:]])) from error


def test_the_same_seed_is_the_same_world() -> None:
    spec = group(3, Durability.SYNC, OnCrash.FAILOVER)
    assert play(1, spec).trace == play(1, spec).trace


def test_a_world_without_trouble_has_one_leader_from_its_first_second() -> None:
    world = World(0, group(3, Durability.SYNC, OnCrash.FAILOVER))
    world.run(3.0)
    assert leads(world) is not None
    assert world.promotions == 1


# ------------------------------------------------------------------ forced takeover


def forced_out(spec: GroupSpec = FORCING) -> tuple[World, Node]:
    """Make the primary unreachable until another node holds the lease. Return the world and that node."""
    world = World(3, spec)
    world.is_lossy = False
    world.run(3.0)
    old = leads(world)
    assert old is not None
    old.hidden_until_s = 60.0
    while world.now_s < 20.0:
        world.run(world.now_s + 0.05)
        taker = next((n for n in world.nodes.values() if n is not old and n.runtime_state and n.runtime_state.held_lease), None)
        if taker is not None:
            return world, taker
    raise AssertionError("no node took the lease by force: " + "\n".join(world.trace[-20:]))


@pytest.fixture
def stubborn(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (safeguards, records):
        monkeypatch.setattr(module, "must_yield_to_votes", lambda _: False)


@pytest.mark.usefixtures("stubborn")
def test_a_holder_that_does_not_step_down_is_replaced_and_says_that_it_is_over() -> None:
    world, taker = forced_out()
    taken_s = world.now_s
    while leads(world) is not taker and world.now_s < taken_s + 10:
        world.run(world.now_s + 0.05)
    assert leads(world) is taker
    assert world.now_s - taken_s < FORCING.terms.takeover_wait_s, "the fencing confirmation should end the wait early"
    assert any("WriteReceipt" in line for line in world.trace)
    world.run(world.now_s + 12)
    assert_well(world)


@pytest.mark.usefixtures("stubborn")
def test_a_forced_out_holder_that_is_frozen_is_waited_for() -> None:
    world, taker = forced_out()
    taken_s = world.now_s
    for node in world.nodes.values():
        if node is not taker and node.service.state is ServiceState.PRIMARY:
            node.frozen_until_s = taken_s + 9
    world.run(taken_s + FORCING.terms.takeover_wait_s - 0.2)
    assert taker.service.state is ServiceState.STANDBY, "the new leader must not promote during the fencing wait"
    world.run(taken_s + FORCING.terms.takeover_wait_s + 2)
    assert leads(world) is taker


@pytest.mark.usefixtures("stubborn")
def test_without_the_debt_there_are_two(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(records, "_inherited_debts", lambda ctx: ctx.debts)
    with pytest.raises(Broken, match="accept writes at once"):  # noqa: PT012 - any of these runs may raise
        world, taker = forced_out()
        for node in world.nodes.values():
            if node is not taker and node.service.state is ServiceState.PRIMARY:
                node.frozen_until_s = world.now_s + 9
        world.run(world.now_s + 3)


@pytest.mark.usefixtures("stubborn")
def test_a_taker_that_is_replaced_hands_the_debt_on() -> None:
    """The first leader is frozen. The second takes the lease by force and dies. The third must wait for the first, too."""
    world, taker = forced_out(replace(FORCING, terms=Terms(4.0, 0.3), durability=Durability.ASYNC))
    taken_s = world.now_s
    for node in world.nodes.values():
        if node is not taker and node.service.state is ServiceState.PRIMARY:
            node.frozen_until_s = taken_s + 9
    world.run(taken_s + 0.5)
    world.kill_agent(taker)
    world.run(taken_s + 25)
    assert world.promotions >= 2, "\n".join(world.trace[-30:])


def test_a_holder_that_is_called_steps_down_by_itself() -> None:
    world, _ = forced_out()
    assert any("a quorum of voters" in line for line in world.trace)
    world.run(world.now_s + 12)
    assert_well(world)


def finds(sentence: str) -> bool:
    """Return whether any of several seeds breaks an invariant with a message that contains `sentence`."""
    for seed in (4, 9, 15, 20, *range(30)):
        world = World(seed, group(3, Durability.SYNC, OnCrash.FAILOVER))
        try:
            world.run(3.0)
            make_trouble(world)
            world.run(TROUBLE_S)
        except Broken as broken:
            if sentence in str(broken):
                return True
    return False


def test_without_the_watchdog_the_model_finds_two_that_take_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(World, "watch_over", lambda *_: None)
    assert finds("accept writes at once")


def test_with_a_candidate_from_outside_the_set_the_model_finds_a_lost_write(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(candidate, "_satisfies_durability", lambda *_: True)
    assert finds("acknowledged")


def test_two_that_take_writes_are_seen() -> None:
    world = World(0, group(2, Durability.SYNC, OnCrash.FAILOVER))
    for node in world.nodes.values():
        node.service.state = ServiceState.PRIMARY
    with pytest.raises(Broken, match="accept writes at once"):
        world.check()


def test_a_lost_write_is_seen() -> None:
    world = World(0, group(2, Durability.SYNC, OnCrash.FAILOVER))
    world.nodes["pg1"].service.state = ServiceState.PRIMARY
    world.acknowledged.add(99)
    with pytest.raises(Broken, match="lacks 1 acknowledged"):
        world.check()
