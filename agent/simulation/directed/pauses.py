"""Directed schedules in which a paused group's primary must keep running."""

from __future__ import annotations

from agent.decision.view import IntentKind
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import directed, usual
from agent.simulation.directed.stage import Moves, Stage, writes_heartbeat
from agent.simulation.host import Host


def _stall(stage: Stage, host: Host, length_s: float) -> Moves:
    stage.part_from_consul(host)
    yield length_s
    stage.join(host.name, stage.world.consul.servers)


@directed("paused-and-stalled-twice", family="pause", plan=usual(34.0))
def stall_twice(stage: Stage) -> Moves:
    """The coordinator stalls twice during a pause.

    Between two stalls a renewal commits before the leader has read a new heartbeat of any voter.
    """
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.ask(IntentKind.PAUSE)
    yield 4.0
    stage.gate(lambda request: writes_heartbeat(request, request.host), Fate(is_dropped=True), times=40)
    yield from _stall(stage, holder, 4.0)
    yield from stage.renewed()
    yield 3.5
    stage.isolate(holder)
    yield 8.0


@directed("stalled-before-disarming", family="pause", plan=usual())
def stall_before_disarming(stage: Stage) -> Moves:
    """The coordinator stalls just after a pause commits.

    The voters have not confirmed the pause yet, so the watchdog is still armed.
    """
    yield from stage.led()
    holder, standby, third = stage.cast()
    for host in (standby, third):
        stage.part_from_consul(host)
    stage.ask(IntentKind.PAUSE)
    yield from stage.until(lambda: stage.record is not None and stage.record.paused)
    yield 0.1
    yield from _stall(stage, holder, 8.0)
    if not holder.database.serves:
        stage.world.invariants.broken("pause-disarms", "the primary was fenced although the voters could have extended its lease")
