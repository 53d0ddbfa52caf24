"""Faults after which the rules cannot continue by themselves, and the operator who is called for them.

A run has at most one disaster. It is drawn separately from the other faults, which continue before and after it.
"""

from dataclasses import replace
from random import Random

from agent.decision.lease import lease_key
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S
from agent.decision.transaction import Operation, Verb
from agent.decision.view import IntentKind
from tests.simulator import faults
from tests.simulator.host import Host
from tests.simulator.plan import GROUP, WARM_UP_S, FaultEvent, Plan
from tests.simulator.world import World

DISASTER_SHARE = 0.25
CANCEL_SHARE = 0.25
RESTORED_DISK_SHARE = 0.4
"""The share of Consul's disasters in which a member's disk is restored at about the same time."""


def call_operator(world: World, _: Host, fault: FaultEvent) -> None:
    world.operator.follow_advice(fault.length_s, cancel_share=CANCEL_SHARE)


def wipe_consul(world: World, _: Host, __: FaultEvent) -> None:
    world.needs_operator = True
    world.consul.wipe()


def overwrite_key(world: World, _: Host, __: FaultEvent) -> None:
    world.needs_operator = True
    world.consul.commit_manually(lambda: world.consul.store.run((Operation(Verb.SET, lease_key(GROUP), value=b"edited by hand"),)))


def _lose_host(host: Host) -> None:
    """Power the host off until the faults end."""
    host.is_lost = True
    host.power_off()


def lose_leader_ahead(world: World, host: Host, fault: FaultEvent) -> None:
    """Stop replication from the leader for a while, and then lose its host."""
    others = [other.name for other in world.members if other is not host]
    faults.cut(world, [(host.name, other) for other in others], replace(fault, length_s=6.0))
    world.after(5.0, lambda: _lose_host(host))


def lose_paused_leader(world: World, host: Host, _: FaultEvent) -> None:
    faults.submit_request(world, IntentKind.PAUSE, None)
    world.after(3.0, lambda: _lose_host(host))


def lose_quorum(world: World, host: Host, fault: FaultEvent) -> None:
    """Lose every voter except one member."""
    survivor = world.members[int(fault.pick * len(world.members))]
    for other in world.voters:
        if other is not survivor:
            _lose_host(other)
    del host


def lose_quorum_and_consul(world: World, host: Host, fault: FaultEvent) -> None:
    lose_quorum(world, host, fault)
    wipe_consul(world, host, fault)


CONSUL_DISASTERS = (wipe_consul, overwrite_key, faults.restore_snapshot, lose_quorum_and_consul)
SLOW_RECOVERY_DISASTERS = (lose_paused_leader, lose_quorum, lose_quorum_and_consul)
DISASTERS = (*CONSUL_DISASTERS, lose_leader_ahead, lose_leader_ahead, lose_paused_leader, lose_quorum)
INJECTORS: dict[str, faults.Injector] = {disaster.__name__: disaster for disaster in (*DISASTERS, faults.restore_data, call_operator)}


def with_disaster(plan: Plan) -> Plan:
    """Return the simulation plan, for some seeds with an added disaster and one or two operators who respond to it."""
    rng = Random(f"disaster {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    if rng.random() >= DISASTER_SHARE:
        return _with_saved_state(plan)
    disaster = rng.choice(DISASTERS)
    at_s = WARM_UP_S + rng.uniform(2.0, 25.0)
    events = [FaultEvent(at_s, disaster.__name__, "leader", 0.0, rng.random()), *plan.faults]
    if disaster in CONSUL_DISASTERS and rng.random() < RESTORED_DISK_SHARE:
        target = rng.choice(("leader", "leader", "other"))
        events.append(FaultEvent(at_s + rng.uniform(-2.0, 6.0), faults.restore_disk.__name__, target, rng.uniform(0.3, 5.0), rng.random()))
    faults_s = plan.faults_s
    if disaster in SLOW_RECOVERY_DISASTERS:  # postpone the later faults, so that some of them coincide with the recovery
        events = [replace(fault, at_s=fault.at_s + ASSUME_DOWN_AFTER_S) if fault.at_s > at_s else fault for fault in events]
        faults_s += ASSUME_DOWN_AFTER_S
    events += [FaultEvent(at_s, call_operator.__name__, "other", WARM_UP_S + faults_s - at_s, 0.0)] * rng.choice((1, 2))
    consul_apart = plan.consul_apart or disaster in (lose_quorum, lose_quorum_and_consul)
    events.sort(key=lambda fault: fault.at_s)
    return _with_saved_state(replace(plan, faults=tuple(events), faults_s=faults_s, consul_apart=consul_apart))


def _with_saved_state(plan: Plan) -> Plan:
    """Return the plan without losses of state directories if Consul loses its data, because only they let the nodes detect that."""
    if {disaster.__name__ for disaster in CONSUL_DISASTERS}.isdisjoint(fault.kind for fault in plan.faults):
        return plan
    kept = (fault for fault in plan.faults if fault.kind != faults.lose_state.__name__)
    data_only = faults.restore_data.__name__
    return replace(plan, faults=tuple(replace(f, kind=data_only) if f.kind == faults.restore_disk.__name__ else f for f in kept))
