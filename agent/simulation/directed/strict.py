"""Directed schedules for strict mode (`sync_timeout: never`), delayed standbys and `nosync`."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.group import Durability
from agent.decision.view import IntentKind, ServiceState
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import WITH_WITNESS, configure, directed, usual
from agent.simulation.directed.stage import Moves, Stage, writes_heartbeat
from agent.simulation.host import Host

STRICT = usual(50.0, is_strict=True)
STRICT_PAIR = usual(60.0, is_strict=True, members=WITH_WITNESS.members, witnesses=WITH_WITNESS.witnesses)


def _commits_resume(stage: Stage, primary: Host, otherwise: str, within_s: float) -> Moves:
    written = primary.database.lsn
    yield from stage.until(lambda: primary.database.acknowledged > written, within_s)
    if primary.database.acknowledged <= written:
        stage.world.invariants.broken("progress-after-heal", otherwise)


def _is_never_awaited(stage: Stage, primary: Host, standby: Host, for_s: float) -> Moves:
    def is_awaited() -> bool:
        return primary.database.state is ServiceState.PRIMARY and standby.name in primary.database.sync_names

    yield from stage.until(is_awaited, for_s)
    if is_awaited():
        stage.world.invariants.broken("progress-after-heal", f"{standby.name} is the synchronous standby, which it must never be")


def _keep_out_of_the_sync_set(stage: Stage, holder: Host, barred: Host, third: Host) -> Moves:
    """Expect that the standby leaves the sync set even without a replacement, and is not added after its restart or a failover."""
    yield from stage.until(lambda: barred.name not in holder.database.sync_names, 3.0)
    yield from _is_never_awaited(stage, holder, barred, 2.0)
    barred.kill_service("it crashed")
    yield 0.1
    stage.gate(lambda request: writes_heartbeat(request, barred), Fate(delay_s=1.0), times=2)
    yield from _is_never_awaited(stage, holder, barred, 5.0)
    third.power_on()
    yield from stage.led()
    holder.power_off()
    yield from _is_never_awaited(stage, third, barred, 12.0)


@directed("strict-standbys-lost", family="strict", plan=STRICT)
def lose_the_standbys_in_turn(stage: Stage) -> Moves:
    """Both standbys are lost, one after the other.

    The second standby replaces the first. When it shuts down too, commits wait until the setting is changed.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    standby.power_off()
    yield 0.5
    yield from _commits_resume(stage, holder, "a streaming standby did not replace the dead one", 6.0)
    yield stage.rng.uniform(0.0, 2.0)
    third.shut_down()
    yield 10.0
    configure(stage.world, holder.name, replace(holder.spec, is_strict=False))
    yield from _commits_resume(stage, holder, "commits still wait after strict mode was turned off", 3.0)


@directed("strict-standby-returns", family="strict", plan=STRICT_PAIR)
def lose_the_standby_and_then_the_primary(stage: Stage) -> Moves:
    """The standby returns after the primary died.

    Nothing was acknowledged while the standby was away, so it can take over when it returns.
    """
    yield from stage.led()
    holder, standby, _ = stage.cast()
    standby.power_off()
    yield stage.rng.uniform(6.0, 9.0)
    holder.power_off()
    standby.power_on()
    yield from stage.another_leads(holder, "the standby has every acknowledged write, but was not promoted", 25.0)


@directed("strict-last-member", family="strict", plan=STRICT_PAIR)
def promote_the_last_member(stage: Stage) -> Moves:
    """The last member is promoted and restarted.

    The new primary has no standby, also after a restart in place, until the old primary returns.
    """
    yield from stage.led()
    holder, standby, _ = stage.cast()
    holder.power_off()
    yield from stage.another_leads(holder, "the synchronous standby did not take over")
    yield stage.rng.uniform(4.0, 6.0)
    standby.kill_service("it crashed")
    yield from stage.somebody_leads("the only member was not restarted")
    yield 4.0
    holder.power_on()
    yield from _commits_resume(stage, standby, "commits still wait although a standby has returned", 15.0)


@directed("strict-standby-never-comes", family="strict", plan=STRICT)
def promote_beside_a_dying_standby(stage: Stage) -> Moves:
    """A new primary's standby cannot reach it.

    The new primary waits for a standby that never connects.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part(heir.name, [third.name])
    holder.power_off()
    yield from stage.another_leads(holder, "the synchronous standby did not take over")
    yield 8.0


@directed("delayed-standby-is-left", family="strict", plan=usual(45.0, durability=Durability.ASYNC))
def fail_over_beside_a_delayed_standby(stage: Stage) -> Moves:
    """The primary crashes, and the only standby is delayed.

    The standby with the higher priority is delayed. Neither a switchover nor a failover promotes it.
    """
    yield from stage.led()
    holder, delayed, third = stage.cast()
    delayed.database.is_delayed = True
    yield 2.0
    stage.ask(IntentKind.SWITCHOVER, delayed.name)
    yield 3.0
    third.power_off()
    holder.kill_service("it crashed")
    yield from stage.until(lambda: delayed.database.state is ServiceState.PRIMARY, 15.0)
    if delayed.database.state is ServiceState.PRIMARY:
        stage.world.invariants.broken("progress-after-heal", "a delayed standby was promoted")


@directed("sync-standby-delayed", family="strict", plan=usual(55.0))
def delay_the_synchronous_standby(stage: Stage) -> Moves:
    """The synchronous standby gets a replay delay."""
    yield from stage.led()
    holder, standby, third = stage.cast()
    third.power_off()
    standby.database.is_delayed = True
    yield from _keep_out_of_the_sync_set(stage, holder, standby, third)


@directed("sync-standby-nosync", family="strict", plan=usual(55.0))
def set_nosync_on_the_synchronous_standby(stage: Stage) -> Moves:
    """The synchronous standby gets nosync."""
    yield from stage.led()
    holder, standby, third = stage.cast()
    third.power_off()
    members = {**holder.spec.members, standby.name: replace(holder.spec.members[standby.name], nosync=True)}
    for host in stage.world.voters:
        configure(stage.world, host.name, replace(host.spec, members=members))
    yield from _keep_out_of_the_sync_set(stage, holder, standby, third)
