"""Directed schedules of operator actions: rolling configuration changes, and pauses."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.group import Durability
from agent.decision.lease import Terms
from agent.decision.view import IntentKind, ServiceState
from agent.simulation.directed.schedule import configure, directed, usual
from agent.simulation.directed.stage import Moves, Stage


@directed("max-lag-on-the-way", family="C5", plan=usual(durability=Durability.ASYNC, max_lag_bytes=5))
def raise_max_lag_host_by_host(stage: Stage) -> Moves:
    """max_lag is raised host by host during an outage.

    Both standbys exceed max_lag when the leader dies. The one with less WAL gets the higher limit first.
    """
    yield from stage.led()
    holder, ahead, behind = stage.cast()
    for host in (behind, ahead):
        stage.world.network.cut(holder.name, host.name)
        yield 3.0
    holder.power_off()
    yield 8.0
    for host in (behind, ahead):
        configure(stage.world, host.name, replace(host.spec, max_lag_bytes=1000))
        yield 3.0
    if not ahead.database.serves:
        stage.world.invariants.broken("no-acknowledged-loss", "the member with the most WAL was not promoted")


@directed("pause-then-lost", family="late", plan=usual(50.0))
def pause_a_leader_that_is_lost(stage: Stage) -> Moves:
    """The leader dies before it can act on a pause request.

    The next leader must promote its server before it pauses, because a pause forbids promotion.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.ask(IntentKind.PAUSE)
    holder.power_off()
    yield from stage.somebody_leads("a pause that was asked of the last leader keeps the next one from leading")


@directed("pause-on-a-full-disk", family="late", plan=usual(60.0, failsafe=False))
def pause_on_a_full_disk(stage: Stage) -> Moves:
    """A pause is requested while the leader's state disk is full.

    The leader cannot save the pause. It is healthy, and must remain the primary.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    holder.disk.is_full = True
    stage.ask(IntentKind.PAUSE)
    yield from stage.until(lambda: holder.database.state is not ServiceState.PRIMARY, 15.0)
    if holder.database.state is not ServiceState.PRIMARY:
        stage.world.invariants.broken("progress-after-heal", "a healthy leader was fenced because its state disk was full")
    holder.disk.is_full = False
    stage.ask(IntentKind.RESUME)


@directed("async-on-the-way", family="late", plan=usual(50.0))
def change_durability_on_the_way(stage: Stage) -> Moves:
    """A promotion fails while the configuration changes from sync to async.

    The standbys are already configured as async. The synchronous standby takes the lease, but its disk is too full to promote. The other
    standby lacks acknowledged writes.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    for host in (heir, third):
        configure(stage.world, host.name, replace(stage.world.plan.spec, durability=Durability.ASYNC))
    yield 1.0
    stage.part(holder.name, [third.name])
    yield stage.rng.uniform(1.0, 2.5)
    heir.database.is_full = True
    holder.power_off()
    yield 25.0


@directed("witness-on-the-way", family="late", plan=usual(90.0))
def fail_over_on_the_way(stage: Stage) -> Moves:
    """Two failovers occur while a new witness is being added to the configuration.

    Only one node's configuration lists the witness, which is not running yet. That node takes over, and is then lost too.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    configure(stage.world, heir.name, replace(stage.world.plan.spec, witnesses=("h9",)))
    yield 1.0
    holder.power_off()
    yield from stage.until(lambda: heir.database.state is ServiceState.PRIMARY, 20.0)
    holder.power_on()
    yield from stage.until(stage.world.is_well, 20.0)
    yield 5.0
    heir.power_off()
    yield from stage.somebody_leads("a file is on its way, and none of those that have the old one may lead")


@directed("shorter-ttl", family="late", plan=usual(60.0, terms=Terms(30.0, 0.5), renew_s=10.0))
def shorten_the_ttl(stage: Stage) -> Moves:
    """The ttl is reduced to less than the time since the last renewal.

    All nodes reload between two renewals. The leader is healthy, and must remain the primary.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    yield 5.0 + stage.rng.uniform(0.0, 4.0)
    for host in stage.world.voters:
        configure(stage.world, host.name, replace(stage.world.plan.spec, terms=Terms(5.0, 0.5), renew_s=1.0))
    yield from stage.until(lambda: holder.database.state is not ServiceState.PRIMARY, 10.0)
    if holder.database.state is not ServiceState.PRIMARY:
        stage.world.invariants.broken("progress-after-heal", "a healthy leader was fenced by a reload")
