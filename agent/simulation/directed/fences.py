"""Directed schedules of fencing and forced takeovers."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from agent.decision.group import Durability
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import FORCED, directed, usual
from agent.simulation.directed.stage import Moves, Stage, writes_lease, writes_receipt
from agent.simulation.host import Host
from agent.simulation.plan import CONSUL_NAMES, NAMES


def _forced_out(stage: Stage, then: Callable[[Host], None]) -> Moves:
    """Cause a forced takeover: the leader's server is unreachable, but its agent keeps renewing the lease and does not step down."""
    yield from stage.led()
    holder, _, _ = stage.cast()
    holder.disk.is_full = True
    stage.part(holder.name, [name for name in NAMES if name != holder.name])
    stage.gate(lambda r: any(writes_lease(r, host) for host in stage.world.voters if host is not holder), Fate(), lambda: then(holder))
    yield from stage.until(lambda: stage.record is not None and stage.record.holder != holder.name, 30.0)


def force_out_unfenced(stage: Stage) -> Moves:
    """Cause a forced takeover in which nothing fences the old primary, and one voter sees that it still accepts writes."""
    found: list[Host] = []

    def freeze(holder: Host) -> None:
        found.append(holder)
        stage.isolate(holder)
        holder.watchdog.is_frozen = True
        assert holder.life is not None
        holder.life.is_frozen = True

    yield from _forced_out(stage, freeze)
    taker, *_ = stage.cast()
    stage.join(found[0].name, [name for name in NAMES if name not in {found[0].name, taker.name}])


@directed("forced-out-behind-a-cut", family="A2", plan=FORCED)
def force_out_and_cut(stage: Stage) -> Moves:
    """The old leader never learns of a forced takeover.

    It accepts writes until its deadline.
    """
    yield from _forced_out(stage, stage.isolate)


@directed("forced-out-then-replaced", family="A3", plan=FORCED)
def force_out_and_replace(stage: Stage) -> Moves:
    """The new leader releases the lease right after a forced takeover.

    Its successor must also wait until the old leader's lease has expired.
    """
    yield from _forced_out(stage, stage.isolate)
    taker, _, _ = stage.cast()
    end_s = stage.world.now_s + 4.0
    while stage.record is not None and stage.record.holder == taker.name and stage.world.now_s < end_s:
        taker.watchdog.kill()
        yield 0.05


@directed("forced-out-unfenced", family="veto", plan=FORCED)
def forced_out_unfenced(stage: Stage) -> Moves:
    """Nothing fences the old primary after a forced takeover."""
    return force_out_unfenced(stage)


@directed("forced-out-and-killed", family="A2", plan=FORCED)
def force_out_and_kill(stage: Stage) -> Moves:
    """After a forced takeover, the old leader's agent dies while it writes its fencing confirmation."""
    yield from _forced_out(stage, lambda _: None)
    holder = next(host for host in stage.world.members if host.disk.is_full)
    holder.disk.is_full = False
    stage.gate(lambda r: writes_receipt(r, holder), Fate(), lambda: holder.kill_agent(restart_s=8.0))


@directed("pause-asked-for-then-cut", family="A17", plan=usual())
def pause_and_cut(stage: Stage) -> Moves:
    """A pause is requested but never commits.

    The leader is then isolated and its agent dies. Later the operator resumes the group.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.gate(lambda r: writes_lease(r, holder, lambda record: record.paused), Fate(is_dropped=True), times=20)
    stage.strike("pause", holder, length_s=6.0 + stage.rng.uniform(0.0, 3.0))
    yield from stage.until(lambda: holder.watchdog.state is not None and holder.watchdog.state.suspended, 3.0)
    stage.isolate(holder)
    holder.kill_agent(restart_s=20.0)


@directed("frozen-with-its-watchdog", family="A18", plan=lambda seed: replace(usual()(seed), has_kernel_layer=True))
def freeze_with_watchdog(stage: Stage) -> Moves:
    """The leader's agent and watchdog both freeze.

    Only the kernel fence is left, with the deadline that it was last given.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.strike("freeze_agent_and_watchdog", holder, length_s=15.0)
    stage.isolate(holder)


@directed("frozen-as-it-promotes", family="D", plan=usual(durability=Durability.ASYNC))
def freeze_as_it_promotes(stage: Stage) -> Moves:
    """An agent freezes in the middle of a promotion.

    It freezes just before the promote step, and another member takes over. Then it runs one more step, and dies.
    """
    yield from stage.led()
    former, _, _ = stage.cast()
    found: list[Host] = []

    def stop(host: Host) -> None:
        if not found:
            found.append(host)
            stage.strike("freeze_agent", host, length_s=11.0 + stage.rng.uniform(0.0, 2.0))

    def die(host: Host) -> None:
        stage.world.after(0.001, lambda: host.kill_agent(restart_s=8.0))

    stage.at_step("PromoteService", "place_history", stop)
    former.kill_service("it crashed")
    yield from stage.until(lambda: bool(found))
    stage.at_step("PromoteService", "promote", lambda host: die(host) if host in found else None)


@directed("foreign-hand", family="A8", plan=usual())
def start_by_hand(stage: Stage) -> Moves:
    """The former primary is started manually while another member is the leader."""
    yield from stage.led()
    holder, _, _ = stage.cast()
    holder.kill_service("it crashed")
    yield from stage.until(lambda: stage.is_led_by_another(holder))
    yield stage.rng.uniform(0.0, 1.0)
    holder.kill_service("an operator stops it")
    holder.start_service()
    stage.world.invariants.look()


@directed("address-by-hand", family="fault 51", plan=lambda seed: replace(usual()(seed), has_vip=True))
def address_by_hand(stage: Stage) -> Moves:
    """The VIP is assigned manually to a host outside the group, and then the leader changes."""
    yield from stage.led()
    holder, _, _ = stage.cast()
    stranger = stage.world.hosts[CONSUL_NAMES[0]]
    holder.take_address("somebody")
    stranger.address.put(None)
    holder.kill_service("it crashed")
    yield 10.0
    stranger.take_address("somebody")
