"""The two phases of a run.

In the first phase the plan's faults are injected, and each invariant is checked whenever it could be violated. In the second phase all
faults end, and there must be a primary within a time limit.
"""

from dataclasses import dataclass, field
from functools import partial

from agent.decision.operator.order import OrderKind
from tests.simulator import disasters, faults, preconditions, site_faults
from tests.simulator.dead_ends import check_needs_operator
from tests.simulator.plan import WARM_UP_S, FaultEvent
from tests.simulator.scheduler import InvariantViolation, TraceLine
from tests.simulator.world import World

HEALED_WITHIN_S = 90.0
INJECTORS = {**faults.INJECTORS, **disasters.INJECTORS, **site_faults.INJECTORS, **preconditions.INJECTORS}


@dataclass(frozen=True, slots=True)
class RunResult:
    """The result of a run. `violation` names the violated invariant. `healed_s` is the time from healing until there was a primary."""

    seed: int
    violation: str | None
    sentence: str
    at_s: float
    healed_s: float | None
    promotions: int
    takeovers: int
    events: int
    needs_operator: bool
    trace: tuple[TraceLine, ...] = field(default=(), repr=False)


def run(world: World, *, heals: bool = True) -> RunResult:
    """Run from the first start until the group has healed. Without `heals`, stop when the faults end."""
    healed_s: float | None = None
    try:
        start(world)
        world.run_until(WARM_UP_S + world.plan.faults_s)
        if not heals:
            return _result(world, None, None)
        faults.heal(world)
        healed_at_s = world.now_s
        if not world.needs_operator and not _may_hold_members(world):  # an order that was submitted earlier may still be carried out
            world.run_until(healed_at_s + HEALED_WITHIN_S, lambda: world.is_healthy() or _may_hold_members(world))
        if not world.needs_operator and _may_hold_members(world):
            _wait_until_healthy(world, (OrderKind.REINIT,))
        if not world.is_healthy() and (world.needs_operator or check_needs_operator(world)):
            _wait_until_healthy(world, tuple(OrderKind))
        if not world.is_healthy():
            sentence = f"no primary with all members following {world.now_s - healed_at_s:.0f} s after the last fault: {world.summary()}"
            world.fail("progress-after-heal", sentence)
        healed_s = world.now_s - healed_at_s
        leader = world.primary()
        assert leader is not None
        world.invariants.final_check(leader)
    except InvariantViolation as violation:
        return _result(world, violation, None)
    return _result(world, None, healed_s)


def _may_hold_members(world: World) -> bool:
    """Return whether a member may rightly wait for `reinit`. After failovers that can lose no acknowledged write, none may."""
    return world.invariants.has_overrides or (world.plan.holds_lost_writes and not world.plan.protects_commits)


def _wait_until_healthy(world: World, allowed: tuple[OrderKind, ...]) -> None:
    """Run the simulation until the group is healthy, with an operator who may run only the `allowed` kinds of command.

    An operator who could always force a failover or recovery would hide rules that fail to make progress.
    """
    world.operator.follow_advice(HEALED_WITHIN_S, kinds=allowed)
    world.run_until(world.now_s + HEALED_WITHIN_S, world.is_healthy)


def start(world: World) -> None:
    """Start the world, and schedule the plan's faults."""
    world.start()
    for fault in world.plan.faults:
        world.at(fault.at_s, partial(_inject, world, fault))


def _inject(world: World, fault: FaultEvent) -> None:
    host = world.resolve_target(fault.target, fault.pick)
    world.log_event(host.name, f"FAULT {fault.kind}", f"for {fault.length_s:.2f} s")
    INJECTORS[fault.kind](world, host, fault)


def _result(world: World, violation: InvariantViolation | None, healed_s: float | None) -> RunResult:
    return RunResult(
        seed=world.plan.seed,
        violation=None if violation is None else violation.name,
        sentence="" if violation is None else violation.sentence,
        at_s=world.now_s,
        healed_s=healed_s,
        promotions=world.invariants.promotions,
        takeovers=world.invariants.takeovers,
        events=world.event_count,
        needs_operator=world.needs_operator,
        trace=tuple(world.trace),
    )
