"""Directed schedules with delayed requests, and with surviving nodes that lack information.

Consul can execute a request minutes after it was sent, if the server or its machine hung in between. Random runs rarely produce this.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from agent.decision.group import Durability
from agent.decision.lease import Terms
from agent.decision.view import IntentKind
from agent.simulation.consul import Fate
from agent.simulation.directed.fences import force_out_unfenced
from agent.simulation.directed.schedule import TWO_VOTERS, WITH_WITNESS, configure, directed, plan_of, usual
from agent.simulation.directed.stage import Moves, Stage, writes_heartbeat, writes_lease, writes_vote
from agent.simulation.host import Host
from agent.simulation.plan import NAMES
from agent.simulation.store import Image


def _hide(stage: Stage, host: Host, from_host: Host) -> None:
    """Partition `host` from Consul and from `from_host`."""
    stage.part_from_consul(host)
    stage.part(host.name, [from_host.name])


def _lead_out_of_sight(stage: Stage, former: Host, leader: Host, third: Host) -> Moves:
    """Let `leader` take over without `third` noticing, and then restore Consul to its state before the takeover."""
    image = stage.world.consul.store.image()
    stage.part_from_consul(third)
    yield from stage.until(lambda: stage.is_led_by_another(former))
    yield 10.0 + stage.rng.uniform(0.0, 5.0)
    yield from stage.renewed()
    _hide(stage, leader, third)
    stage.restore(image)
    stage.join(third.name, stage.world.consul.servers)
    yield 1.5


def _restore_without_memory(stage: Stage, image: Image, holder: Host, others: tuple[Host, ...]) -> None:
    """Isolate the leader, power-cycle the other hosts so that they know only what is on their disks, and restore Consul."""
    stage.isolate(holder)
    for host in others:
        stage.strike("power_off", host)
    stage.restore(image)


@directed("formed-late", family="late", plan=usual(40.0))
def form_late(stage: Stage) -> Moves:
    """A delayed bootstrap write arrives while another member is the leader.

    By then that leader cannot reach Consul, the lease key has been deleted, and the sender has lost its state directory.
    """
    first = stage.world.hosts["h1"]
    stage.gate(lambda r: writes_lease(r, first), Fate(delay_s=20.0))
    yield from stage.led()
    first.kill_service("it crashed")
    yield from stage.until(lambda: stage.is_led_by_another(first))
    yield 16.0 + stage.rng.uniform(0.0, 1.0) - stage.world.now_s
    for host in stage.world.voters:
        if host is not first:
            _hide(stage, host, first)
    yield 0.3
    stage.strike("delete_key", first)
    first.forget()


@directed("holder-off-the-list", family="late", plan=lambda seed: plan_of(seed, WITH_WITNESS, lasts_s=30.0))
def take_the_holder_off_the_list(stage: Stage) -> Moves:
    """The lease key is deleted while one node's configuration omits the leader.

    That node cannot reach the leader, and has lost its state directory.
    """
    yield from stage.led()
    holder, other, witness = stage.cast()
    for host in (holder, witness):
        _hide(stage, host, other)
    yield 0.3
    stage.strike("delete_key", holder)
    other.forget()
    other.spec = replace(other.spec, members={other.name: other.spec.members[other.name]})


@directed("copy-of-a-vote", family="late", plan=usual(45.0, durability=Durability.ASYNC))
def copy_a_vote(stage: Stage) -> Moves:
    """A duplicate of a withdrawn vote arrives late.

    All of the group's keys were deleted in between. The duplicate arrives while its voter sends failsafe acknowledgements for the recreated
    lease.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    arrive = stage.copy_of(lambda r: writes_vote(r, third, down=True))
    stage.part(holder.name, [third.name])
    yield from stage.until(lambda: stage.says_down(third.name), 20.0)
    stage.join(holder.name, [third.name])
    yield from stage.until(lambda: not stage.says_down(third.name), 20.0)
    yield 1.0
    consul = stage.world.consul
    for key in tuple(consul.store.entries):
        consul.by_hand(lambda key=key: consul.store.delete(key))  # type: ignore[misc]
    yield 3.0
    yield from stage.renewed()
    _hide(stage, holder, heir)
    yield from stage.until(lambda: stage.says_down(heir.name))
    yield 4.0 + stage.rng.uniform(0.0, 1.0)
    stage.part_from_consul(third)
    yield 0.1
    arrive()


@directed("copy-of-a-heartbeat", family="late", plan=usual(40.0, durability=Durability.ASYNC))
def copy_a_heartbeat(stage: Stage) -> Moves:
    """A duplicate of an old heartbeat reaches a restored Consul.

    Consul is restored to before a takeover. The new leader is unreachable, and its old heartbeat suggests that no takeover happened.
    """
    yield from stage.led()
    former, _, _ = stage.cast()
    leader = stage.world.hosts["h2"]
    third = stage.world.hosts["h3"]
    stage.isolate(former)
    yield from stage.until(lambda: stage.says_down(leader.name) and stage.says_down(third.name))
    arrive = stage.copy_of(lambda r: writes_heartbeat(r, leader))
    yield 2.2  # the duplicated heartbeat and the next one have both committed
    yield from _lead_out_of_sight(stage, former, leader, third)
    arrive()


@directed("copy-of-an-earlier-life", family="late", plan=usual(45.0, durability=Durability.ASYNC))
def copy_a_heartbeat_of_an_earlier_life(stage: Stage) -> Moves:
    """A duplicate of a heartbeat from an agent's previous run reaches a restored Consul.

    This is like `copy-of-a-heartbeat`, except that the agent has restarted since it sent the heartbeat.
    """
    yield from stage.led()
    former, _, _ = stage.cast()
    leader = stage.world.hosts["h2"]
    third = stage.world.hosts["h3"]
    arrive = stage.copy_of(lambda r: writes_heartbeat(r, leader))
    yield 2.2
    leader.kill_agent()
    yield 3.0
    stage.isolate(former)
    yield from stage.until(lambda: stage.says_down(leader.name) and stage.says_down(third.name))
    yield 2.2
    yield from _lead_out_of_sight(stage, former, leader, third)
    arrive()


@directed("veto-lifted", family="late", plan=usual(50.0, durability=Durability.ASYNC, patience_s=3.0))
def lift_a_veto(stage: Stage) -> Moves:
    """A voter's old heartbeat arrives after the voter has reported a veto.

    Nothing fences the old primary after a forced takeover, and one voter sees that it still accepts writes.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    others = [host for host in stage.world.voters if host is not holder]
    copies = {host.name: stage.copy_of(partial(writes_heartbeat, host=host)) for host in others}
    yield 1.5
    yield from force_out_unfenced(stage)
    taker, _, _ = stage.cast()
    yield 9.0 + stage.rng.uniform(0.0, 1.0)
    for name, arrive in copies.items():
        if name != taker.name:
            arrive()


@directed("resume-comes-late", family="late", plan=usual(40.0))
def resume_late(stage: Stage) -> Moves:
    """A delayed renewal that ends one pause commits during the next pause.

    By then the agent has been stopped, because the group seemed to be paused.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    dog = holder.watchdog
    stage.ask(IntentKind.PAUSE)
    yield from stage.until(lambda: dog.state is not None and dog.state.suspended, 6.0)
    yield 2.0 + stage.rng.uniform(0.0, 1.0)
    resumes = lambda r: writes_lease(r, holder, lambda record: not record.paused)  # noqa: E731
    stage.gate(resumes, Fate(delay_s=3.0), lambda: stage.ask(IntentKind.PAUSE))
    stage.ask(IntentKind.RESUME)
    yield from stage.until(lambda: dog.state is not None and not dog.state.suspended, 6.0)
    yield from stage.until(lambda: dog.state is not None and dog.state.suspended, 6.0)
    yield 0.1
    holder.kill_agent(restart_s=30.0)
    yield 5.0
    stage.isolate(holder)


@directed("forgotten-voters", family="late", plan=lambda seed: plan_of(seed, WITH_WITNESS, lasts_s=30.0))
def forget_fewer_voters(stage: Stage) -> Moves:
    """A renewal that removes a voter commits after its sender has lost its state directory.

    The leader then extends its lease in failsafe mode, with acknowledgements from the removed voter.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    fewer = Fate(delay_s=1.5, loses_answer=True)
    stage.gate(lambda r: writes_lease(r, holder, lambda record: record.voters == TWO_VOTERS.voters), fewer, holder.forget)
    for name in NAMES:
        configure(stage.world, name, TWO_VOTERS)
    yield from stage.until(lambda: holder.life is None)
    for name in NAMES:
        configure(stage.world, name, WITH_WITNESS)
    stage.gate(lambda r: writes_lease(r, holder), Fate(is_dropped=True), times=100)
    yield from stage.until(lambda: holder.life is not None and holder.life.knowledge.tenure is not None, 3.0)
    _hide(stage, holder, heir)


@directed("hidden-leader", family="late", plan=usual(45.0))
def restore_beside_a_hidden_leader(stage: Stage) -> Moves:
    """Consul is restored while the leader is in failsafe mode.

    Neither the leader nor the voter that acknowledges it can reach Consul. The restored lease names the former leader, which then
    reconnects.
    """
    yield from stage.led()
    former, _, _ = stage.cast()
    image = stage.world.consul.store.image()
    stage.isolate(former)
    yield from stage.until(lambda: stage.is_led_by_another(former))
    yield 2.0 + stage.rng.uniform(0.0, 2.0)
    for host in stage.world.voters:
        if host is not former:
            stage.part_from_consul(host)
    stage.restore(image)
    yield stage.rng.uniform(0.0, 2.0)
    stage.join(former.name, stage.world.consul.servers)


@directed("pause-restored-away", family="late", plan=usual(40.0))
def restore_a_pause_away(stage: Stage) -> Moves:
    """Consul is restored to its state before a pause.

    The paused leader is isolated, and the other hosts, which had seen the pause, reboot.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    image = stage.world.consul.store.image()
    stage.ask(IntentKind.PAUSE)
    yield from stage.until(lambda: holder.watchdog.state is not None and holder.watchdog.state.suspended, 5.0)
    yield 1.0 + stage.rng.uniform(0.0, 1.0)
    _restore_without_memory(stage, image, holder, (heir, third))


@directed("terms-restored-away", family="late", plan=usual(40.0))
def restore_shorter_terms(stage: Stage) -> Moves:
    """Consul is restored to its state before the ttl was increased.

    The leader is isolated, and the other hosts, which had seen the longer ttl, reboot.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    image = stage.world.consul.store.image()
    configure(stage.world, holder.name, replace(stage.world.plan.spec, terms=Terms(20.0, 0.5)))
    yield from stage.until(lambda: stage.record is not None and stage.record.terms.ttl_s == 20.0)
    yield 2.5
    yield from stage.renewed()
    _restore_without_memory(stage, image, holder, (heir, third))
