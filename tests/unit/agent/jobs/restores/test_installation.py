import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from agent.decision.context import Context
from agent.jobs.restores.installation import RestoreParameters
from agent.jobs.restores.postgres import PostgresRestore, Results
from tests.scenarios.building import context

SITES = {"of": {"pg2": "west", "pg3": "east"}}
PG3_UNREACHABLE = {"members": {"pg3": {"heard": "60s ago"}}}


def with_pg2_delayed(state: Context) -> Context:
    members = {**state.view.members, "pg2": replace(state.view.members["pg2"], is_delayed=True)}
    return Context(replace(state.view, members=members), state.memory, state.engine, state.now)


CASES = {
    "delayed": with_pg2_delayed(context({})),
    "remote": context({"group": {"sites": SITES}}),
    "asynchronous": context({"lease": {"sync_set": ["pg3"]}}),
    "not running": context({"service": {"state": "down"}}),
    "delayed, no candidate": with_pg2_delayed(context(PG3_UNREACHABLE)),
    "nofailover, no candidate": context(PG3_UNREACHABLE | {"group": {"members": {"pg1": {}, "pg2": {"nofailover": True}, "pg3": {}}}}),
    "standby site, no candidate": context(PG3_UNREACHABLE | {"group": {"sites": SITES | {"active": "east"}}}),
    "asynchronous, no candidate": context(PG3_UNREACHABLE | {"lease": {"sync_set": ["pg3"]}}),
}


@pytest.mark.parametrize("state", CASES.values(), ids=CASES)
def test_restore_plan_prefers_the_standby_that_is_the_better_failover_candidate(state: Context) -> None:
    host = SimpleNamespace(
        configuration=SimpleNamespace(groups={"main": state.group}),
        loops={"main": SimpleNamespace(decision=SimpleNamespace(context=state))},
    )
    steps = PostgresRestore(host, "main", RestoreParameters()).build_plan(Results("pg1"), ()).steps
    advised = {step.name: re.findall(r"--to (\w+),", step.way_back) for step in steps if step.name in ("swap", "recover")}
    assert advised == {"swap": ["pg3"], "recover": ["pg3"]}
    assert [step.place for step in steps if step.name == "rebuild"] == ["pg3", "pg2"]
