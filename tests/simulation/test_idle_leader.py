"""An idle group writes no decision records, which would displace those of its last failover."""

from collections import Counter
from dataclasses import replace

import pytest

from agent.group.disk.decision_recorder import Recorder
from agent.toolkit.clock import SystemClock
from tests.simulator import run
from tests.simulator.directed.scenario import Scenario, Script, start_script
from tests.simulator.directed.schedule import default_plan

IDLE_S = 35.0


@pytest.mark.parametrize(
    ("engine", "is_coordinator_down", "repeating"),
    [
        ("postgres", False, {"RenewLease", "ProbeRoutes"}),
        ("redis", False, {"RenewLease", "ProbeRoutes"}),
        ("postgres", True, {"RenewLease", "ProbeRoutes", "AskPromises"}),
    ],
    ids=["Postgres", "Redis", "failsafe mode"],
)
def test_idle_group_records_nothing(engine: str, is_coordinator_down: bool, repeating: set[str]) -> None:
    class Ring(list):
        add = list.append

    records = Ring()
    issued: Counter[str] = Counter()
    while_idle = []

    def script(scenario: Scenario) -> Script:
        world = scenario.world
        recorders = {name: Recorder(records, SystemClock()) for name in world.hosts}

        def on_decision(host, decision) -> None:
            recorders[host.name].on_decision(decision.context.view, decision, decision.context.now)
            issued.update(command.stored_as for command in decision.commands)

        world.on_decision = on_decision
        yield from scenario.wait_until_stable()
        for host in world.voters if is_coordinator_down else ():
            scenario.partition_from_consul(host)
        yield 20.0
        assert records, "the start is recorded"
        records.clear()
        issued.clear()
        yield IDLE_S
        while_idle.append(([(record.view.node, record.rules) for record in records], {name for name, count in issued.items() if count > 1}))

    plan = replace(default_plan(IDLE_S + 40, engine=engine)(0), has_vip=True, has_kernel_layer=True)
    with run.quiet():
        assert run.run_world(start_script(plan, script, 0)).violation is None
    assert while_idle == [([], repeating)]
