"""Directed schedules in which the group adopts a primary that was serving clients before any agent started."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from agent.decision.command import StopService
from agent.decision.group import Durability
from agent.decision.lease import LeaseState
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import directed, usual
from agent.simulation.directed.stage import Moves, Stage, writes_lease
from agent.simulation.plan import Plan


def _with_a_primary(seed: int) -> Plan:
    return _in(Durability.SYNC if seed % 2 else Durability.ASYNC)(seed)


def _in(durability: Durability) -> Callable[[int], Plan]:
    return lambda seed: replace(usual(60.0, durability=durability)(seed), runs_before=("h1", "h2", "h3")[seed % 3])


@directed("taken-over-as-it-runs", family="late", plan=_with_a_primary)
def install_agents(stage: Stage) -> Moves:
    """Agents are installed around a primary that is serving clients.

    No fault occurs, so the primary must keep running.
    """
    primary = stage.world.hosts[stage.world.plan.runs_before or ""]
    life = primary.database.life
    yield from stage.led()
    yield 5.0
    if primary.database.life != life or not primary.serves_clients:
        stage.world.invariants.broken("progress-after-heal", f"{primary.name} served clients, and was stopped to be taken over")


@directed("coordinator-comes-last", family="late", plan=_with_a_primary)
def install_agents_before_the_coordinator(stage: Stage) -> Moves:
    """The agent of a running primary starts before it can reach the coordinator.

    The primary must keep running until the coordinator is reachable, and afterwards.
    """
    primary = stage.world.hosts[stage.world.plan.runs_before or ""]
    stage.part_from_consul(primary)
    yield 6.0
    life = primary.database.life
    if not primary.serves_clients:
        stage.world.invariants.broken("progress-after-heal", f"{primary.name} served clients, and was ended before anything was known")
    stage.join(primary.name, stage.world.consul.servers)
    yield from stage.led()
    if primary.database.life != life:
        stage.world.invariants.broken("progress-after-heal", f"{primary.name} served clients, and was stopped to be taken over")


@directed("formed-and-gone", family="late", plan=_in(Durability.ASYNC))
def die_as_the_group_is_formed(stage: Stage) -> Moves:
    """The agent of a running primary dies while it bootstraps the group.

    The first lease is committed, but the agent dies before the response arrives, and its host is isolated. In `async` mode another member
    must take over.
    """
    primary = stage.world.hosts[stage.world.plan.runs_before or ""]

    def die() -> None:
        primary.kill_agent(restart_s=None)
        stage.isolate(primary)

    writes = Fate(loses_answer=True)
    stage.gate(lambda request: writes_lease(request, primary, lambda record: record.state is LeaseState.HELD), writes, die)
    yield from stage.another_leads(primary, "no member took over after the first leader failed", within_s=40.0)


@directed("first-record-lost", family="late", plan=_with_a_primary)
def refuse_the_first_record(stage: Stage) -> Moves:
    """The write of the first lease is lost.

    A member renews its bootstrap confirmation while the write is in flight. The group must still be bootstrapped soon afterwards.
    """
    primary = stage.world.hosts[stage.world.plan.runs_before or ""]
    stage.gate(lambda request: writes_lease(request, primary), Fate(is_dropped=True), times=1 + stage.rng.randrange(3))
    yield from stage.until(lambda: stage.record is not None, 30.0)
    yield from stage.somebody_leads("no leader was elected after the first record was lost")


@directed("crashed-on-trial", family="late", plan=_in(Durability.SYNC))
def crash_as_it_is_stopped(stage: Stage) -> Moves:
    """The write of the first lease is lost, and the primary crashes while it is being stopped.

    The watchdog guards the primary provisionally at that time. The node then bootstraps the group as a standby, and in `sync` mode no other
    member is eligible.
    """
    primary = stage.world.hosts[stage.world.plan.runs_before or ""]

    def is_being_stopped() -> bool:
        flights = () if primary.life is None else primary.life.knowledge.in_flight.values()
        return any(isinstance(flight.command, StopService) for flight in flights)

    stage.gate(lambda request: writes_lease(request, primary), Fate(is_dropped=True))
    yield from stage.until(is_being_stopped, 30.0)
    primary.kill_service("it crashed")
    yield from stage.until(lambda: stage.record is not None, 30.0)
    yield from stage.somebody_leads("no leader was elected after the primary crashed during its shutdown")
