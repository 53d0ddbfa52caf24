"""Directed schedules in which hosts shut down in order. A planned reboot must cost no write and no more time than a switchover."""

from __future__ import annotations

from agent.decision.group import Durability
from agent.decision.view import ServiceState
from agent.simulation.directed.schedule import WITH_WITNESS, directed, usual
from agent.simulation.directed.stage import Moves, Stage

TWO_ASYNC_MEMBERS = usual(60.0, members=WITH_WITNESS.members, witnesses=WITH_WITNESS.witnesses, durability=Durability.ASYNC)


@directed("leader-reboots", family="shutdown", plan=usual())
def reboot_the_leader(stage: Stage) -> Moves:
    """The leader's host shuts down.

    The standby takes over well before the lease would expire.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    holder.shut_down()
    yield from stage.another_leads(holder, "the leader's host shut down without a switchover", within_s=2.5)
    yield from stage.until(lambda: not holder.is_up, 2.0)
    if holder.is_up:
        stage.world.invariants.broken("progress-after-heal", "the agent delays the shutdown after the switchover")


@directed("hosts-reboot-in-turn", family="shutdown", plan=TWO_ASYNC_MEMBERS)
def reboot_in_turn(stage: Stage) -> Moves:
    """The leader shuts down right after its standby.

    The leader shuts down while its only standby is still starting. That standby must get every write before it is promoted.
    """
    yield from stage.led()
    holder, standby, _ = stage.cast()
    standby.shut_down()
    yield from stage.until(lambda: not standby.is_up)
    yield stage.rng.uniform(0.5, 2.0)
    stage.part(standby.name, [holder.name])
    standby.power_on()
    yield from stage.until(lambda: standby.database.state is ServiceState.STANDBY)
    yield 0.5
    holder.shut_down()
    yield stage.rng.uniform(0.5, 3.0)
    stage.join(standby.name, [holder.name])
    yield from stage.another_leads(holder, "no standby took over after the shutdown")
    if standby.database.log[: holder.database.lsn] != holder.database.log:
        stage.world.invariants.broken("no-acknowledged-loss", "a planned reboot lost writes")


@directed("sync-standby-reboots", family="shutdown", plan=usual())
def reboot_the_synchronous_standby(stage: Stage) -> Moves:
    """The synchronous standby's host shuts down.

    Commits do not wait for sync_timeout.
    """
    yield from stage.led()
    holder, standby, _ = stage.cast()
    standby.shut_down()
    yield from stage.until(lambda: not standby.database.is_running)
    yield 1.0
    if standby.name in holder.database.sync_names:
        stage.world.invariants.broken("progress-after-heal", "commits wait for a standby that has shut down")


@directed("all-hosts-reboot", family="shutdown", plan=usual(45.0))
def reboot_all(stage: Stage) -> Moves:
    """All hosts shut down at about the same time.

    None may take the lease while it shuts down, or delay its shutdown for long.
    """
    yield from stage.led()
    hosts = list(stage.cast())
    stage.rng.shuffle(hosts)
    for host in hosts:
        host.shut_down()
        yield stage.rng.uniform(0.0, 0.3)
    yield from stage.until(lambda: not any(host.is_up for host in hosts), 25.0)
    if any(host.is_up for host in hosts):
        stage.world.invariants.broken("progress-after-heal", "an agent delays the shutdown of its host")
