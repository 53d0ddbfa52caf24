"""Simulates the results of the preconditions' tests. A failure is only reported: the member would in fact work as the leader.

No invariant may depend on the results, so a failure that was injected is never healed.
"""

from dataclasses import replace
from random import Random

from agent.decision.election.fitness import planned_change
from agent.decision.findings import PLANNED_LOSSES, Finding, FindingState
from agent.decision.preconditions import COLLATIONS, VIP_LINK, PreconditionReport
from agent.decision.severity import Severity
from tests.simulator import faults
from tests.simulator.host import Host
from tests.simulator.plan import HOST_NAMES, WARM_UP_S, FaultEvent, Plan
from tests.simulator.world import World

SHARE = 0.2
TEST_INTERVAL_S = 0.5
PORT = "port"
SETTINGS = "same_settings"


def fail_precondition(world: World, host: Host, _: FaultEvent) -> None:
    """Make a member unfit."""
    fail(world, host, PORT)


def differ(world: World, host: Host, _: FaultEvent) -> None:
    """Give a member a harmless difference from the leader."""
    fail(world, host, SETTINGS)


def lose_vip_link(world: World, host: Host, fault: FaultEvent) -> None:
    fail(world, host, VIP_LINK)
    world.after(fault.length_s, lambda: host.failed_preconditions.discard(VIP_LINK))


def fail(world: World, host: Host, name: str) -> None:
    host.failed_preconditions.add(name)
    if not world.tests_preconditions:
        world.tests_preconditions = True
        _run_tests(world)


def _run_tests(world: World) -> None:
    for host in world.voters:
        if host.agent is not None and host.agent.is_running and (view := host.agent.group.view) is not None:
            findings = tuple(
                Finding(
                    name,
                    host.name,
                    FindingState.FAILED.value,
                    (Severity.WARNING if name in (SETTINGS, *PLANNED_LOSSES) else Severity.CRITICAL).value,
                    subject="2.41" if name == COLLATIONS else "",
                    member=host.name,
                )
                for name in sorted(host.failed_preconditions)
            )
            report = PreconditionReport(findings, VIP_LINK not in host.failed_preconditions, planned_change(view))
            host.agent.deliver(host.agent.group.set_preconditions, report)
    world.after(TEST_INTERVAL_S, lambda: _run_tests(world))


INJECTORS: dict[str, faults.Injector] = {injector.__name__: injector for injector in (fail_precondition, differ, lose_vip_link)}


def with_failed_preconditions(plan: Plan) -> Plan:
    """Return the plan, for some seeds with a few failed preconditions."""
    rng = Random(f"preconditions {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    if rng.random() >= SHARE:
        return plan
    events = [
        FaultEvent(
            WARM_UP_S + rng.uniform(0.0, plan.faults_s - length_s),
            rng.choice(tuple(INJECTORS)),
            rng.choice(HOST_NAMES),
            length_s,
            rng.random(),
        )
        for length_s in (rng.uniform(1.0, 15.0) for _ in range(rng.randint(1, 4)))
    ]
    return replace(plan, faults=tuple(sorted((*plan.faults, *events), key=lambda fault: fault.at_s)))
