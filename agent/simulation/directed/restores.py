"""Directed schedules in which a member's data is put back to an earlier state."""

from __future__ import annotations

from agent.decision.group import Durability, OnCrash
from agent.decision.view import IntentKind
from agent.simulation.directed.schedule import WITH_WITNESS, directed, usual
from agent.simulation.directed.stage import Moves, Stage
from agent.simulation.host import Host
from agent.simulation.postgres import DiskSnapshot


def _snapshot(host: Host) -> DiskSnapshot:
    host.take_snapshot()
    return host.snapshots[-1]


def restore_the_leader(stage: Stage, *, with_state: bool) -> Moves:
    """Restore the leader's old data after a power cut, and start it long before its synchronous standby."""
    yield from stage.led()
    holder, standby, third = stage.cast()
    stage.part(holder.name, [third.name])
    yield 0.2
    snapshot = _snapshot(holder)
    yield 10.0
    for host in (standby, third):
        host.power_off()
    holder.restore(snapshot, with_state=with_state)
    stage.join(holder.name, [third.name])
    yield 1.0
    for host in (holder, third):
        host.power_on()
    yield 20.0
    standby.power_on()
    yield from stage.another_leads(holder, "the synchronous standby has every write and does not take over", 10.0)


@directed("leader-restored", family="restore", plan=usual(55.0))
def leader_restored(stage: Stage) -> Moves:
    """The leader's data is restored."""
    return restore_the_leader(stage, with_state=False)


@directed("leader-restored-with-state", family="restore", plan=usual(55.0))
def leader_restored_with_state(stage: Stage) -> Moves:
    """The leader's data and state directory are restored."""
    return restore_the_leader(stage, with_state=True)


@directed("standby-restored", family="restore", plan=usual(50.0))
def restore_the_standby(stage: Stage) -> Moves:
    """The synchronous standby's data is restored.

    The leader's host dies, and the synchronous standby comes back with old data.
    """
    yield from stage.led()
    holder, standby, _ = stage.cast()
    snapshot = _snapshot(standby)
    yield 3.0
    holder.power_off()
    standby.restore(snapshot, with_state=stage.rng.random() < 0.5)
    yield 1.0
    standby.power_on()
    yield 20.0
    if stage.record is not None and stage.record.holder == standby.name:
        stage.world.invariants.broken("quorate-action", f"{standby.name} was elected without the acknowledged writes")
    holder.power_on()
    yield from stage.another_leads(standby, "the last leader has every write and does not lead again")


@directed("last-moment-restored", family="restore", plan=usual(on_crash=OnCrash.RESTART))
def restore_the_last_moment(stage: Stage) -> Moves:
    """The leader loses the writes since its last renewal.

    Only its standbys show that it is behind.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    snapshot = _snapshot(holder)
    yield 0.7
    holder.kill_service("it crashed")
    holder.database.log = list(snapshot.log)


@directed("promotion-restored-away", family="restore", plan=usual(45.0, members=WITH_WITNESS.members, witnesses=WITH_WITNESS.witnesses))
def restore_after_an_unrecorded_promotion(stage: Stage) -> Moves:
    """A leader's data is restored before its promotion is recorded.

    A new leader acknowledges writes alone, before any renewal records its promotion. Its restored data shows no promotion either.
    """
    yield from stage.led()
    holder, standby, _ = stage.cast()
    snapshot = _snapshot(standby)
    yield 3.0
    holder.power_off()
    yield from stage.until(lambda: stage.record is not None and stage.record.holder == standby.name)
    stage.part_from_consul(standby)
    yield from stage.until(lambda: standby.database.serves)
    yield 4.0
    standby.restore(snapshot, with_state=stage.rng.random() < 0.5)
    stage.join(standby.name, stage.world.consul.servers)
    for host in (holder, standby):
        host.power_on()
    yield 20.0


@directed("restored-in-async", family="restore", plan=usual(on_crash=OnCrash.RESTART, durability=Durability.ASYNC))
def restore_in_async(stage: Stage) -> Moves:
    """An asynchronous leader's data is restored.

    The leader comes back with old data a moment before its standbys, which are within max_lag.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    snapshot = _snapshot(holder)
    yield 3.0
    written = standby.database.lsn
    holder.kill_service("it crashed")
    holder.database.log = list(snapshot.log)
    for host in (standby, third):
        host.kill_agent(restart_s=5.0)
        host.kill_service("it crashed")
    yield from stage.somebody_leads("no leader was elected after the standbys returned")
    primary = stage.world.primary()
    if primary is not None and primary.database.history[-1].switch_lsn < written:
        stage.world.invariants.broken("no-acknowledged-loss", f"{primary.name} was promoted although a standby had more")


@directed("resumed-before-the-restore", family="restore", plan=usual(32.0))
def prepare_a_restore(stage: Stage) -> Moves:
    """A group is resumed with a restore pending.

    The operator prepares a point-in-time restore on the paused leader, and resumes too early.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.ask(IntentKind.PAUSE)
    yield 4.0
    holder.database.has_pending_restore = True
    holder.kill_service("the operator stops it")
    if stage.rng.random() < 0.5:
        holder.power_off()
        holder.power_on()
    yield 8.0
    stage.ask(IntentKind.RESUME)
    yield 8.0
    if stage.record is None or not stage.record.paused or not holder.watchdog.state or not holder.watchdog.state.suspended:
        stage.world.invariants.broken("pause-disarms", "the pause ended although a restore was pending")
    holder.database.has_pending_restore = False
