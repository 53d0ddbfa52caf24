"""Tests how the results of three members' comparisons follow failovers, restarts and rolling changes."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from agent.configuration.model import Configuration
from agent.decision.election.fitness import differs, unfit_members
from agent.decision.settings import for_heartbeat, with_settings
from agent.decision.view import AclUser, Inventory, RedisAccess, RuleTraits, ServiceState, ServiceView
from agent.preconditions import testing
from agent.preconditions.comparison import RELOAD_WAIT_S
from agent.preconditions.definition import Context
from agent.preconditions.definitions.comparisons import same_members
from agent.preconditions.results import report_of
from tests.unit.agent.reporting.samples import ManualClock, leading_view, lease, member, record


def memory(limit, **fields):
    return with_settings(Inventory(**{"usage": (("maxmemory", 50),), **fields}), {"maxmemory": str(limit)})


LARGE = memory(200)
SMALL = memory(10)


class Members:
    def __init__(self, directory, accept=(), **sections):
        groups = {"g": {"engine": "redis", "members": {name: sections.get(name, {}) for name in "abc"}}}
        document = {"coordination": {"consul": {}}, "nodes": {name: {} for name in "abc"}, "groups": groups}
        self.configuration = Configuration.model_validate({**document, "state_dir": str(directory), "preconditions": {"accept": accept}})
        self.clock = ManualClock()
        self.loop = SimpleNamespace(view=None, context=SimpleNamespace(service=None))
        self.heartbeats = {}
        for name in "abc":
            (directory / name / "groups").mkdir(parents=True)
        self.restart_agents()

    def restart_agents(self):
        agent = SimpleNamespace(parts=SimpleNamespace(groups={"g": self.loop}, sentinel_groups={}))
        self.testers = {name: testing.Tester(same_members, Context(self.configuration, name, self.clock, "g", agent)) for name in "abc"}

    async def run(self, leader, **inventories):
        """Return the effect on each member that reports a failure. A member that is not named has no heartbeat."""
        view = leading_view()
        group = replace(view.group, members=dict.fromkeys("abc", view.group.members["pg2"]))
        self.heartbeats = {name: heartbeat for name, heartbeat in self.heartbeats.items() if name in inventories}
        for name, inventory in [*inventories.items()] * 3:
            state = ServiceState.PRIMARY if name == leader else ServiceState.STANDBY
            published = for_heartbeat(inventory, (other for other in self.heartbeats.values() if other.name != name))
            self.heartbeats[name] = replace(member(name, state, 1), heartbeat_at=self.clock.now(), inventory=published)
            view = replace(view, node=name, group=group, members=self.heartbeats, service=ServiceView(state, inventory=inventory))
            self.loop.view = replace(view, lease=lease(replace(record(), holder=leader)))
            await self.testers[name].run(counts_at_once=True)
            assert all(result.state != "unknown" for result in self.testers[name].results)
            self.heartbeats[name] = replace(self.heartbeats[name], preconditions=report_of(self.testers[name].results, ""))
        unfit = unfit_members(self.heartbeats, 1.0, self.clock.now())
        return {
            name: "unfit" if name in unfit else "last" if differs(heartbeat) else "warning"
            for name, heartbeat in self.heartbeats.items()
            if any(finding.state == "failed" for finding in heartbeat.preconditions.findings)
        }


@pytest.mark.parametrize("ending", [LARGE, SMALL], ids=["repaired", "all lowered"])
async def test_the_verdict_outlasts_the_leader_a_promotion_and_restarts_of_the_agents(tmp_path, ending) -> None:
    members = Members(tmp_path)
    for leader, first in (("a", {"a": LARGE}), ("a", {"a": None}), ("a", {}), ("b", {}), ("b", {"a": LARGE})):
        for _ in range(2):
            assert await members.run(leader, b=SMALL, c=LARGE, **first) == {"b": "unfit"}
            members.restart_agents()
    assert await members.run("b", a=ending, b=ending, c=ending) == {}
    members.restart_agents()
    assert await members.run("b", b=memory(5)) == {}


async def test_a_user_that_the_former_leader_lost_in_its_restart_is_still_missed(tmp_path) -> None:
    has, lacks = (Inventory(redis=RedisAccess(str(users), users)) for users in ((AclUser("shop", "", ""),), ()))
    members = Members(tmp_path)
    await members.run("a", a=has, b=lacks, c=lacks)
    assert await members.run("b", b=lacks, a=lacks, c=lacks) == {"b": "unfit", "c": "unfit"}
    assert await members.run("b", b=has, a=has, c=has) == {}


@pytest.mark.parametrize(
    ("a", "b", "c", "expected"),
    [
        (LARGE, memory(0), LARGE, {"b": "warning"}),
        (memory(0), LARGE, memory(0), {"b": "unfit"}),
        (LARGE, memory(100), memory(100), {"b": "last", "c": "last"}),
        (LARGE, SMALL, SMALL, {"b": "unfit", "c": "unfit"}),
        (memory(200, pending_restart=("maxmemory",)), SMALL, LARGE, {"b": "warning"}),
        (*(Inventory(server_version=(15, minor)) for minor in (9, 10, 8)), {"c": "last"}),
        (*(Inventory(redis=RedisAccess(), server_version=v) for v in ((8, 10, 1), (8, 8, 2), (8, 10, 0))), {"b": "unfit", "c": "last"}),
        (*(Inventory(redis=RedisAccess(), server_version=(9, minor), is_valkey=True) for minor in (1, 0, 1)), {"b": "last"}),
        (*(Inventory(redis=RedisAccess(modules=names)) for names in (("json 2",), (), ("json 1",))), {"b": "unfit", "c": "last"}),
        (LARGE, memory(200, server_version=(7, 0)), LARGE, {}),
    ],
    ids=[
        "raised",
        "limited",
        "lowered",
        "lowered too far",
        "rolling restart",
        "minor versions",
        "Redis",
        "Valkey",
        "modules",
        "not reported",
    ],
)
async def test_the_direction_of_a_difference_determines_its_effect(tmp_path, a, b, c, expected) -> None:
    assert await Members(tmp_path).run("a", a=a, b=b, c=c) == expected


@pytest.mark.parametrize(
    "declaration",
    [
        {"b": {"parameters": {"MaxMemory": 10}}},
        {"accept": [{"name": "same_settings", "node": "b", "subject": "maxmemory", "why": "old"}]},
    ],
)
async def test_a_declared_difference_is_silent_whichever_member_leads(tmp_path, declaration) -> None:
    members = Members(tmp_path, **declaration)
    for leader in "abc":
        assert await members.run(leader, a=LARGE, b=SMALL, c=LARGE) == {}


async def test_a_rule_from_the_configuration_counts_only_when_its_reload_is_overdue(tmp_path) -> None:
    old = Inventory(access_rules=((1, "x"),), rule_traits=(RuleTraits(),))
    new = Inventory(access_rules=((2, "y"), (4, "x")), rule_traits=(RuleTraits(is_declared=True), RuleTraits()))
    members = Members(tmp_path, c={"pg_hba": []})
    assert await members.run("a", b=old, a=new, c=old) == {"b": "warning"}
    members.clock.instant = members.clock.instant.after(RELOAD_WAIT_S * 1.1)
    assert await members.run("a", a=new, b=old, c=old) == {"b": "unfit"}
