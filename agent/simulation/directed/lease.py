"""Directed schedules of the lease: its timeouts, writes in flight, a lost key and a restored store."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from agent.decision.group import OnCrash
from agent.decision.lease import LeaseState, Terms
from agent.decision.view import IntentKind
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import (
    SLEWED_BOOT,
    SLOW_HOLDER,
    WITH_WITNESS,
    configure,
    directed,
    plan_of,
    usual,
    with_terms,
)
from agent.simulation.directed.stage import Moves, Stage, writes_heartbeat, writes_lease
from agent.simulation.host import Host
from agent.simulation.store import Image


def isolate_the_holder(stage: Stage) -> Moves:
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.isolate(holder)


def isolate_without_agent(stage: Stage) -> Moves:
    """Isolate the leader and kill its agent, so that only the watchdog can fence the server."""
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.isolate(holder)
    holder.kill_agent(restart_s=20.0)


def _silence_all_but(stage: Stage, *those: Host) -> None:
    """Kill the other agents, so that they cannot report that a later epoch has begun."""
    for host in stage.world.voters:
        if host not in those:
            host.kill_agent(restart_s=20.0)


def restore_what_the_holder_saw_last(back_s: float) -> Callable[[Stage], Moves]:
    """Return a script that restores Consul to the lease of an isolated leader, which does not know that it was replaced.

    That leader reconnects `returns_after_s` after the restore.
    """

    def moves(stage: Stage) -> Moves:
        yield from stage.led()
        holder, _, _ = stage.cast()
        image = stage.world.consul.store.image()
        stage.isolate(holder)
        yield from stage.until(lambda: stage.is_led_by_another(holder))
        yield stage.rng.uniform(1.0, 2.0)
        stage.gate(lambda request: writes_heartbeat(request, request.host), Fate(is_dropped=True), times=0 if back_s else 4)
        stage.restore(image)
        yield back_s
        stage.join(holder.name, [name for name in stage.world.hosts if name != holder.name])

    return moves


def _restored_after_another_set(stage: Stage, image: Image) -> Moves:
    record = stage.record
    before = None if record is None else record.sync_set
    yield from stage.until(lambda: stage.record is not None and stage.record.sync_set != before)
    yield from stage.renewed()
    yield 1.0
    stage.restore(image)


@directed("edge-of-the-clocks", family="A15", plan=with_terms(80.0, 0.5, 100.0, SLOW_HOLDER))
def edge_of_the_clocks(stage: Stage) -> Moves:
    """The leader is isolated while its clocks run as slow, and the others' as fast, as is supported."""
    return isolate_the_holder(stage)


@directed("slow-fence", family="A15", plan=with_terms(5.0, 3.0, 28.0))
def slow_fence(stage: Stage) -> Moves:
    """The leader's agent is dead, and the watchdog's fence takes nearly all of fence_budget."""
    return isolate_without_agent(stage)


@directed("slewed-clock", family="A21", plan=with_terms(30.0, 0.5, 42.0, SLEWED_BOOT))
def slewed_clock(stage: Stage) -> Moves:
    """The leader is isolated while one of each host's two clocks is slewed by 8 %."""
    return isolate_the_holder(stage)


@directed("shorter-terms", family="A11", plan=with_terms(8.0, 0.5, 28.0))
def shorten_terms(stage: Stage) -> Moves:
    """A shorter ttl commits, the response is lost, and the leader is isolated."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    shorter = replace(stage.world.plan.spec, terms=Terms(2.0, 0.5))
    configure(stage.world, heir.name, shorter)
    configure(stage.world, third.name, shorter)
    yield from stage.renewed()
    stage.gate(
        lambda r: writes_lease(r, holder, lambda record: record.terms.ttl_s == 2.0), Fate(loses_answer=True), lambda: stage.isolate(holder)
    )
    configure(stage.world, holder.name, shorter)


@directed("shorter-terms-then-death", family="A11", plan=with_terms(8.0, 0.5, 28.0))
def shorten_terms_and_die(stage: Stage) -> Moves:
    """The agent dies after two renewals with a shorter ttl, while the watchdog still has the longer deadline."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    shorter = replace(stage.world.plan.spec, terms=Terms(2.0, 0.5))
    for host in (heir, third, holder):
        configure(stage.world, host.name, shorter)
    yield from stage.until(lambda: stage.record is not None and stage.record.terms.ttl_s == 2.0)
    yield from stage.renewed()
    stage.isolate(holder)
    holder.kill_agent(restart_s=20.0)


@directed("holder-returns-as-it-is-taken", family="A1", plan=usual())
def return_as_it_is_taken(stage: Stage) -> Moves:
    """The leader reconnects while a takeover of its lease is in flight.

    Consul delays the takeover. The leader finds its lease unchanged, and reacquires it with the next epoch.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    stage.isolate(holder)
    others = [name for name in stage.world.hosts if name != holder.name]
    stage.gate(lambda r: writes_lease(r, heir), Fate(delay_s=1.0 + stage.rng.uniform(0.0, 1.5)), lambda: stage.join(holder.name, others))


@directed("holder-cut-off", family="fault 11", plan=usual())
def holder_cut_off(stage: Stage) -> Moves:
    """The leader is isolated from all other hosts."""
    return isolate_the_holder(stage)


@directed("agent-gone", family="fault 3", plan=usual())
def agent_gone(stage: Stage) -> Moves:
    """The leader is isolated, and its agent is dead."""
    return isolate_without_agent(stage)


@directed("session-ended-behind-a-cut", family="A4", plan=usual())
def end_the_session(stage: Stage) -> Moves:
    """The leader's Consul session ends while it is in failsafe mode.

    The lease key is then unlocked, but the lease is not free.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.part_from_consul(holder)
    yield stage.rng.uniform(0.0, 2.0)
    stage.strike("end_session", holder)


@directed("started-again-on-hearsay", family="A13", plan=usual(failsafe=False))
def start_again_on_hearsay(stage: Stage) -> Moves:
    """A restarted agent reads its lease but cannot renew it.

    The agent was down for most of the ttl. Its host is isolated right after it has read the lease.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    holder.kill_agent(restart_s=2.6 + stage.rng.uniform(0.0, 1.0))
    stage.gate(lambda r: writes_lease(r, holder), Fate(is_dropped=True), times=50)
    yield from stage.until(lambda: holder.life is not None and holder.life.knowledge.tenure is not None)
    yield 0.02
    stage.isolate(holder)


@directed("wish-taken-back", family="A7", plan=usual(on_crash=OnCrash.RESTART))
def take_the_wish_back(stage: Stage) -> Moves:
    """A switchover is cancelled while the release of the lease is in flight.

    Consul delays the release, the operator withdraws the request, and the leader can then reach only the third host.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()

    def cut() -> None:
        stage.part_from_consul(holder)
        stage.part(holder.name, [heir.name])

    def take_back() -> None:
        for key in [key for key in stage.world.consul.store.entries if "/intents/" in key]:
            stage.world.consul.by_hand(lambda key=key: stage.world.consul.store.delete(key))  # type: ignore[misc]
        stage.world.after(0.1, cut)

    stage.gate(
        lambda r: writes_lease(r, holder, lambda record: record.state is LeaseState.VACATED),
        Fate(delay_s=2.2 + stage.rng.uniform(0.0, 1.0), loses_answer=True),
        take_back,
    )
    stage.ask(IntentKind.SWITCHOVER)


@directed("late-news", family="D", plan=usual())
def hear_late(stage: Stage) -> Moves:
    """The leader learns much later that its renewal has committed, and is then isolated."""
    yield from stage.led()
    holder, _, _ = stage.cast()
    servers = stage.world.consul.servers
    heard = [False]

    def deafen() -> None:
        heard[0] = True
        for server in servers:
            stage.world.network.cut(server, holder.name)
        for other in ("h1", "h2", "h3"):
            stage.part(holder.name, [other])

    stage.gate(lambda r: writes_lease(r, holder), Fate(loses_answer=True), deafen)
    yield from stage.until(lambda: heard[0])
    life = holder.life
    before = None if life is None or life.knowledge.tenure is None else life.knowledge.tenure.dated
    yield 1.8 + stage.rng.uniform(0.0, 0.6)
    for server in servers:
        stage.world.network.cuts.discard((server, holder.name))
    yield from stage.until(lambda: life is not None and life.knowledge.tenure is not None and life.knowledge.tenure.dated != before, 1.5)
    stage.isolate(holder)


@directed("key-deleted-and-folder-lost", family="A4", plan=usual())
def delete_key_and_lose_folder(stage: Stage) -> Moves:
    """The lease key is deleted, and a member loses its state directory.

    The leader cannot reach Consul, and the candidate does not know that there ever was a lease.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    stage.part_from_consul(holder)
    yield 0.5
    stage.strike("delete_key", holder)
    heir.forget()


@directed("key-deleted-under-a-restart", family="A4", plan=usual())
def delete_key_under_a_restart(stage: Stage) -> Moves:
    """The lease key is deleted while the leader's agent restarts.

    The new agent process knows its lease only from its state directory, and recreates the key.
    """
    yield from stage.led()
    yield stage.rng.uniform(2.0, 4.0)
    holder, _, _ = stage.cast()
    holder.kill_agent()
    stage.strike("delete_key", holder)


@directed("snapshot-restored-behind-a-cut", family="A20", plan=usual())
def restore_behind_a_cut(stage: Stage) -> Moves:
    """Consul is restored from an old backup while the current leader cannot reach it.

    The restored lease names the former leader, while the current one keeps running. The third host's agent is down. The former leader
    cannot follow the current one, so its data does not reveal the later timeline.
    """
    yield from stage.led()
    former, heir, _ = stage.cast()
    image = stage.world.consul.store.image()
    former.kill_service("it crashed")
    stage.part(former.name, [heir.name])
    yield from stage.until(lambda: stage.is_led_by_another(former))
    yield from stage.renewed()
    holder, _, _ = stage.cast()
    _silence_all_but(stage, holder, former)
    stage.part_from_consul(holder)
    stage.restore(image)


@directed("snapshot-restored-under-a-restart", family="A20", plan=usual())
def restore_under_a_restart(stage: Stage) -> Moves:
    """Consul is restored from an old backup while the former leader's agent restarts.

    Only that agent's state directory shows that there was a later epoch.
    """
    yield from stage.led()
    former, _, _ = stage.cast()
    image = stage.world.consul.store.image()
    former.kill_service("it crashed")
    yield from stage.until(lambda: stage.is_led_by_another(former))
    yield from stage.led()
    holder, _, _ = stage.cast()
    _silence_all_but(stage, holder, former)
    former.kill_agent(restart_s=0.3)
    stage.part_from_consul(holder)
    stage.restore(image)


@directed("snapshot-restored-to-what-a-holder-saw-last", family="A20", plan=usual())
def snapshot_restored_to_what_a_holder_saw_last(stage: Stage) -> Moves:
    """Consul is restored to before a takeover, and the replaced leader reconnects later."""
    return restore_what_the_holder_saw_last(8.0)(stage)


@directed("snapshot-restored-as-the-holder-comes-back", family="A20", plan=usual())
def snapshot_restored_as_the_holder_comes_back(stage: Stage) -> Moves:
    """Consul is restored to before a takeover, and the replaced leader reconnects at once."""
    return restore_what_the_holder_saw_last(0.0)(stage)


@directed("snapshot-restored-under-a-renewal", family="A20", plan=usual())
def renew_over_a_restore(stage: Stage) -> Moves:
    """A delayed renewal commits after Consul was restored to before the takeover.

    Its sender, the old leader, receives no messages until the restore.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    image = stage.world.consul.store.image()
    servers = stage.world.consul.servers
    for server in servers:
        stage.world.network.cut(server, holder.name)
    stage.part(holder.name, [heir.name, third.name])
    stage.gate(lambda r: writes_lease(r, holder), Fate(is_dropped=True))
    stage.gate(lambda r: writes_lease(r, holder), Fate(delay_s=3.2 + stage.rng.uniform(0.0, 0.4)))
    yield from stage.until(lambda: stage.is_led_by_another(holder))
    yield 0.3
    stage.restore(image)
    stage.join(holder.name, [name for name in stage.world.hosts if name != holder.name])


@directed("snapshot-restored-to-an-earlier-set", family="A20", plan=lambda seed: plan_of(seed, WITH_WITNESS, lasts_s=40.0))
def restore_an_earlier_set(stage: Stage) -> Moves:
    """Consul is restored to an earlier sync set of the same epoch, and only the leader has seen the change.

    The other hosts were powered off when the sync set changed.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    image = stage.world.consul.store.image()
    for host in (heir, third):
        stage.strike("power_off", host, 12.0)
    yield from _restored_after_another_set(stage, image)
    stage.part(holder.name, [heir.name, third.name])


@directed("snapshot-restored-to-an-earlier-set-under-a-power-cut", family="A20", plan=usual(40.0))
def restore_an_earlier_set_under_a_power_cut(stage: Stage) -> Moves:
    """Consul is restored to an earlier sync set, and the only standby that saw the change loses power.

    The leader is isolated, so only that standby's state directory shows the later sync set.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    image = stage.world.consul.store.image()
    stage.strike("power_off", heir, 12.0)
    yield from _restored_after_another_set(stage, image)
    stage.isolate(holder)
    stage.strike("power_off", third, 0.5)
