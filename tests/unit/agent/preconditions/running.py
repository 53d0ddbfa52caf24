"""Runs preconditions as a command or a status does, and returns their failures."""

import asyncio
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from types import SimpleNamespace
from typing import cast

from agent.configuration.model import Configuration
from agent.decision.election.quorum import is_fresh
from agent.decision.findings import Finding
from agent.decision.severity import Severity
from agent.decision.view import Inventory, MemberView, ServiceState, ServiceView, View
from agent.preconditions import testing
from agent.preconditions.catalogue import all_preconditions, applicable
from agent.preconditions.definition import Context, Observation, RunningAgent, Scope
from agent.preconditions.definitions.comparisons import same_members
from tests.unit.agent.reporting.samples import ManualClock, leading_view


async def failures(configuration: Configuration, node: str, *modules: str) -> list[Finding]:
    """Return the failures of the preconditions in these modules of definitions/, tested without an agent."""
    tests = (test for test in applicable(configuration, node, ManualClock()) if test[0].test.__module__.rpartition(".")[2] in modules)
    results = [result for test in tests for result in await testing.run_once(*test)]
    assert not [result for result in results if result.sentence.startswith("internal error")]
    return [result for result in results if result.state == "failed"]


def file_findings(configuration: Configuration) -> list[Observation]:
    """Return what the file alone would add to `quorate status`, which is everything but advice."""
    tests = [test for test in applicable(configuration, "", ManualClock()) if test[0].severity is not Severity.INFO]
    return [found for entry, context in tests for found in cast("Iterator[Observation]", entry.test(context)) if found.state != "passed"]


def comparisons(engine: str, members: Mapping[str, MemberView] | None = None, sentinel: object = None) -> list[tuple[str, str]]:
    """Return the name and the sentence of each comparison that fails for these heartbeats of pg1 and pg2, or for a Sentinel loop."""
    return [(result.name, result.sentence) for result in comparison_results(engine, members, sentinel) if result.state != "passed"]


def comparison_results(engine: str, members: Mapping[str, MemberView] | None, sentinel: object = None) -> list[Finding]:
    view: View = leading_view()
    view = view if members is None else replace(view, members=members)
    parts = SimpleNamespace(groups={"g": SimpleNamespace(view=view)}, sentinel_groups={} if sentinel is None else {"g": sentinel})
    document = {"coordination": {"consul": {}}, "nodes": {"pg1": {}}, "groups": {"g": {"engine": engine, "members": {"pg1": {}}}}}
    document["state_dir"] = "/dev/null/nowhere"
    context = Context(Configuration.model_validate(document), "pg1", ManualClock(), "g", cast("RunningAgent", SimpleNamespace(parts=parts)))
    testers = [
        testing.Tester(entry, context) for entry in all_preconditions() if entry.scope is Scope.COMPARISON and entry.applies(context)
    ]
    for tester in testers:
        tester.compare()
    if (standby := view.members.get("pg2")) is not None and is_fresh(standby, view.group.renew_s, context.clock.now()):
        parts.groups["g"].view = replace(view, node="pg2", service=ServiceView(ServiceState.STANDBY, inventory=standby.inventory))
    testers.append(testing.Tester(same_members, replace(context, node="pg2")))
    with ThreadPoolExecutor() as pool:  # the caller may be on an event loop
        pool.submit(asyncio.run, testers[-1].run(counts_at_once=True)).result()
    return [result for tester in testers for result in tester.results]


def compare_inventories(engine: str, primary: Inventory | None, standby: Inventory | None) -> list[tuple[str, str]]:
    members = leading_view().members
    return comparisons(engine, {"pg1": replace(members["pg1"], inventory=primary), "pg2": replace(members["pg2"], inventory=standby)})
