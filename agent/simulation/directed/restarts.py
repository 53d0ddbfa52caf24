"""Directed schedules of agent restarts: the deadline adopted from the watchdog, and the state kept on disk."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.lease import Terms
from agent.decision.view import IntentKind, ServiceState
from agent.simulation.directed.schedule import configure, directed, usual
from agent.simulation.directed.stage import Moves, Stage
from agent.simulation.host import Host


def _has_renewed(host: Host) -> bool:
    tenure = None if host.life is None else host.life.knowledge.tenure
    return tenure is not None and tenure.dated is not None


@directed("shorter-ttl-then-restarted", family="late", plan=usual(28.0, terms=Terms(8.0, 0.5), failsafe=False))
def shorten_the_ttl_and_restart(stage: Stage) -> Moves:
    """A restarted agent adopts the watchdog's long deadline after the ttl was shortened.

    Then the leader is isolated, and its agent dies.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    shorter = replace(stage.world.plan.spec, terms=Terms(2.0, 0.5))
    for host in stage.world.voters:
        configure(stage.world, host.name, shorter)
    yield from stage.until(lambda: stage.record is not None and stage.record.terms == shorter.terms)
    yield stage.rng.uniform(0.0, 0.1)
    holder.kill_agent()
    yield from stage.until(lambda: _has_renewed(holder))
    yield from stage.renewed()
    stage.isolate(holder)
    holder.kill_agent(restart_s=20.0)


@directed("vote-written-late", family="late", plan=usual(45.0, patience_s=5.0))
def write_a_vote_late(stage: Stage) -> Moves:
    """A vote whose save timed out still reaches the disk, and replaces a saved failsafe acknowledgement.

    The voter then sends another acknowledgement, and restarts.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part_from_consul(holder)
    yield 3.0
    stage.join(holder.name, stage.world.consul.servers)
    yield 9.0  # the acknowledgement has expired, but is still on disk
    third.disk.late = 1
    stage.part(holder.name, [third.name])
    yield from stage.until(lambda: third.disk.late == 0, 12.0)
    stage.join(holder.name, [third.name])
    yield 6.5
    yield from stage.renewed()
    stage.part_from_consul(holder)
    stage.part(holder.name, [heir.name])
    yield 3.6 + stage.rng.uniform(0.0, 1.2)
    stage.part(holder.name, [third.name])
    third.kill_agent()


@directed("service-restarted-in-a-pause", family="late", plan=usual(60.0))
def restart_the_service_in_a_pause(stage: Stage) -> Moves:
    """An operator restarts the paused leader's service.

    It must accept writes again. After the resume, it must start read-only.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.ask(IntentKind.PAUSE)
    yield from stage.until(lambda: not holder.database.sealed, 8.0)
    holder.kill_service("its operator stops it")
    yield stage.rng.uniform(0.1, 3.0)
    holder.start_service()
    if not holder.database.serves:
        stage.world.invariants.broken("progress-after-heal", "in a pause the leader's service came back read-only")
    yield 2.0
    stage.ask(IntentKind.RESUME)
    yield from stage.until(lambda: stage.record is not None and not stage.record.paused, 8.0)
    holder.kill_service("it crashed")
    holder.start_service()
    if holder.database.serves:
        stage.world.invariants.broken("single-writer", "a manually started server is writable after the pause")


@directed("restarted-in-a-pause", family="late", plan=usual(60.0))
def restart_in_a_pause(stage: Stage) -> Moves:
    """The agent of a paused leader restarts while Consul is down.

    The watchdog remembers the pause, so its old deadline does not apply. The primary must keep running.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.ask(IntentKind.PAUSE)
    yield from stage.until(lambda: holder.watchdog.state is not None and holder.watchdog.state.suspended, 6.0)
    yield 8.0
    consul = stage.world.consul
    consul.down.update(consul.servers)
    stage.world.changed()
    yield 1.0
    holder.kill_agent()
    yield from stage.until(lambda: holder.database.state is not ServiceState.PRIMARY, 6.0)
    if holder.database.state is not ServiceState.PRIMARY:
        stage.world.invariants.broken("progress-after-heal", "a paused primary was fenced because its agent restarted")
    consul.down.clear()
    stage.world.changed()
    stage.ask(IntentKind.RESUME)
