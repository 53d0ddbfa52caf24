"""Tests which orders and requests `--site` submits for given plans.

tests/integration/sites/test_switchover_and_recovery.py runs it against real agents.
"""

import json
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.cli import site_move
from agent.decision.command import IntentOutcome
from agent.decision.operator.order import Order, OrderKind, OrderRequest, Refusal
from agent.decision.operator.order_plan import OrderPlan
from agent.decision.view import IntentKind, ServiceState
from agent.reporting import client_access
from agent.reporting.status import GroupStatus, SiteStatus, WritesStatus
from agent.toolkit.errors import CoordinationRefused
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.cli.commands.test_operator_commands import Terminal
from tests.unit.agent.cli.conftest import Run, running_agent
from tests.unit.agent.web.fake_agent import LOSSY_PLAN, PLAN, FakeAgent

RECOVER = ("recover", "--site", "west", "--assume-down", "east")
SWITCHOVER = ("switchover", "--site", "west", "--yes")
CONFIRM_FLAGS = ("--yes", "--accept-data-loss")
Configure = Callable[..., Path]


def refused_plan(cause, **details):
    return replace(PLAN, order=None, refusal=Refusal(cause, **details))


@dataclass
class WestAgent(FakeAgent):
    """The fake agent on pg2, with two groups. A leader of None means that the group has lost its leader."""

    leaders: dict[str, str | None] = field(default_factory=lambda: {"one": "pg1", "two": "pg1"})
    plans: dict[str, OrderPlan] = field(default_factory=dict)
    orders: dict[str, tuple[str, ...]] = field(default_factory=dict)
    refused_group: str = ""
    strict_group: str = ""
    """The group whose commits wait for a standby."""

    def group(self, name: str) -> GroupStatus | None:
        sample = self.document.groups[0]
        leader = self.leaders[name]
        members = tuple(
            replace(m, state=ServiceState.PRIMARY if m.name == leader else ServiceState.STANDBY, receiving=m.name != leader)
            for m in sample.members
        )
        writes = WritesStatus(taken=bool(leader), node=leader, for_s=1.0)
        return replace(sample, name=name, leader=leader, members=members, writes=writes, sync_set=(), is_strict=name == self.strict_group)

    async def submit(self, kind: IntentKind, group: str, node: str | None, who: str, why: str, _seen_epoch: int | None = None) -> str:
        self.leaders[group] = node
        return await super().submit(kind, group, node, who, why)

    def plan(self, group: str, request: OrderRequest, site: str = "") -> OrderPlan:
        return replace(self.plans.get(group, PLAN), request=replace(request, node=request.node or ("pg1" if site == "east" else "pg2")))

    async def submit_order(self, group: str, request: OrderRequest, *_: str, **__: bool) -> Order:
        if group == self.refused_group:
            raise CoordinationRefused("no")
        self.orders[group] = request.assume_down
        self.leaders[group] = request.node
        return Order(request, 3, identity="o1")

    async def order(self, group: str, identity: str) -> Order | None:
        return Order(OrderRequest(OrderKind.RECOVER, self.leaders[group] or "pg2"), 3, identity=identity, outcome=IntentOutcome.DONE)


@pytest.fixture
def west() -> WestAgent:
    return WestAgent()


@pytest.fixture
def configure(west: WestAgent, tmp_path: Path) -> Iterator[Configure]:
    def write(*, consuls: int = 2, east_port: int = 1) -> Path:
        (tmp_path / "peer").write_text("00112233445566778899aabbccddeeff")
        two_consuls = {"sites": {"east": {"url": "http://127.0.0.1:3"}, "west": {"url": "http://127.0.0.1:4"}}}
        apis = {"pg1": ("east", east_port), "pg2": ("west", port), "pg3": ("east" if consuls == 2 else "north", 2)}
        groups = {
            name: {
                "engine": "postgres",
                "members": {node: {"data_dir": f"/{name}/{node}", "port": 5000 + 10 * n + int(node[2])} for node in ("pg1", "pg2")},
                "witnesses": ["pg3"],
                "postgres": {"data_dir": "/data", "socket_dir": "/run"},
                "sites": {"first": "east"} if consuls == 2 else {},
            }
            for n, name in enumerate(("one", "two"))
        }
        tree = {
            "coordination": {"consul": two_consuls if consuls == 2 else {"url": "http://127.0.0.1:3"}},
            "api": {"peer_key_file": str(tmp_path / "peer")},
            "nodes": {
                node: {"address": "127.0.0.1", "api": f"127.0.0.1:{api_port}", "site": site} for node, (site, api_port) in apis.items()
            },
            "groups": groups,
        }
        (tmp_path / "quorate.yaml").write_text(yaml.safe_dump(tree))
        return tmp_path / "quorate.yaml"

    with running_agent(west) as port:
        yield write


def run_json(quorate: Run, config: Path, *args: str) -> tuple[int, dict[str, str], dict[str, Any]]:
    command_result = quorate(*args, "--config", config, "--output", "json")
    assert command_result.out, command_result.err
    result = json.loads(command_result.out)
    return command_result.code, {entry["group"]: entry["outcome"] for entry in result["groups"]}, result


@pytest.mark.parametrize(
    ("typed", "options", "outcome"),
    [
        (None, ("--yes",), "refused"),
        (None, CONFIRM_FLAGS, "done"),
        (None, ("--dry-run", *CONFIRM_FLAGS), "planned"),
        ("one\n", (), "refused"),
        ("west\n", (), "done"),
    ],
)
def test_data_loss_in_one_group_is_confirmed_by_typing_the_site_name(
    quorate: Run,
    configure: Configure,
    west: WestAgent,
    monkeypatch: pytest.MonkeyPatch,
    typed: str | None,
    options: tuple[str, ...],
    outcome: str,
) -> None:
    west.leaders = {"one": None, "two": None}
    west.plans = {"two": LOSSY_PLAN}
    if typed is not None:
        monkeypatch.setattr(sys, "stdin", Terminal(typed))
    assert run_json(quorate, configure(), *RECOVER, *options)[:2] == (int(outcome == "refused"), {"one": outcome, "two": outcome})
    assert west.orders == ({"one": ("east",), "two": ("east",)} if outcome == "done" else {})


@pytest.mark.parametrize(("args", "plan"), [((*RECOVER, *CONFIRM_FLAGS), refused_plan("no")), (SWITCHOVER, LOSSY_PLAN)])
def test_one_unacceptable_plan_stops_all_groups(
    quorate: Run, configure: Configure, west: WestAgent, args: tuple[str, ...], plan: OrderPlan
) -> None:
    west.plans = {"two": plan}
    assert (run_json(quorate, configure(), *args)[:2], west.orders) == ((1, {"one": "refused", "two": "refused"}), {})


def test_a_plan_that_changes_during_the_prompt_stops_all_groups(
    quorate: Run, configure: Configure, west: WestAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    class PlanChangingTerminal(Terminal):
        def readline(self, *_: object) -> str:
            west.plans["two"] = replace(PLAN, token="t2")
            return "y\n"

    monkeypatch.setattr(sys, "stdin", PlanChangingTerminal(""))
    assert (run_json(quorate, configure(), *RECOVER)[0], west.orders) == (1, {})


def test_refusal_with_the_longest_retry_delay_is_reported(quorate: Run, configure: Configure, west: WestAgent) -> None:
    west.plans = {"one": refused_plan("nine", retry_after_s=9), "two": refused_plan("ten", retry_after_s=10)}
    assert run_json(quorate, configure(), *RECOVER, *CONFIRM_FLAGS)[2]["sentence"] == "nothing was changed, because ten"


def test_refusal_suggests_the_equivalent_command_with_the_site_option(quorate: Run, configure: Configure, west: WestAgent) -> None:
    sites = (
        SiteStatus("east", ("pg1", "pg3"), is_active=True, is_reachable=False, coordinator_up=False),
        SiteStatus("west", ("pg2",), is_active=False, is_reachable=True, coordinator_up=True),
    )
    west.document = replace(west.document, groups=(replace(west.document.groups[0], sites=sites),))
    recovery = OrderRequest(OrderKind.RECOVER, "pg2", ("pg1", "pg3"))
    west.plans = {name: refused_plan(f"run `{recovery.command_line(name)}`", suggested=recovery) for name in west.leaders}
    for args, command in ((RECOVER[:3], RECOVER), (("switchover", "one", "--to", "pg2"), ("switchover", "one", "--site", "west"))):
        command_result = quorate(*args, "--yes", "--config", configure())
        assert (command_result.code, command_result.err.split("`")[1::2], west.intents) == (1, [f"quorate {' '.join(command)}"], {})


def test_a_move_that_one_group_refuses_is_undone_and_can_be_repeated(quorate: Run, configure: Configure, west: WestAgent) -> None:
    west.refused_group = "two"
    assert run_json(quorate, configure(), *SWITCHOVER)[:2] == (1, {"one": "refused", "two": "refused"})
    assert west.leaders == {"one": "pg1", "two": "pg1"}
    west.refused_group = ""
    west.leaders["one"] = "pg2"
    assert run_json(quorate, configure(), *SWITCHOVER)[:2] == (0, {"one": "skipped", "two": "done"})


@pytest.mark.parametrize(("consuls", "args"), [(2, (*RECOVER, *CONFIRM_FLAGS)), (2, SWITCHOVER), (1, SWITCHOVER)])
@pytest.mark.extended
def test_a_move_fails_until_clients_can_use_every_group(
    quorate: Run, configure: Configure, west: WestAgent, monkeypatch: pytest.MonkeyPatch, consuls: int, args: tuple[str, ...]
) -> None:
    monkeypatch.setattr(client_access, "VERIFY_TIMEOUT_S", 0.1)
    config = configure(consuls=consuls)
    west.strict_group = "two"
    assert run_json(quorate, config, *args)[:2] == (1, {"one": "done", "two": "failed"})
    west.plans = dict.fromkeys(west.leaders, refused_plan("the group needs no recovery"))
    assert run_json(quorate, config, *args)[:2] == (1, {"one": "skipped", "two": "failed"})
    west.strict_group = ""
    assert run_json(quorate, config, *args)[:2] == (0, {"one": "skipped", "two": "skipped"})


def test_only_the_named_group_is_moved(quorate: Run, configure: Configure, west: WestAgent) -> None:
    assert (run_json(quorate, configure(), *SWITCHOVER, "two")[:2], west.orders) == ((0, {"two": "done"}), {"two": ()})


def test_with_one_consul_a_switchover_is_an_ordinary_request(quorate: Run, configure: Configure, west: WestAgent) -> None:
    west.plans = dict.fromkeys(west.leaders, refused_plan("the group needs no recovery"))
    assert run_json(quorate, configure(consuls=1), *SWITCHOVER)[:2] == (0, {"one": "done", "two": "done"})
    assert (sorted((key[:3], entry.node) for key, entry in west.intents.items()), west.orders) == ([("one", "pg2"), ("two", "pg2")], {})


def test_site_reachable_from_the_cli_cannot_be_assumed_down(
    quorate: Run, configure: Configure, west: WestAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(site_move, "PROBE_TIMEOUT_S", WAIT_LIMIT_S)
    west.leaders = {"one": None, "two": None}
    with running_agent(FakeAgent()) as port:
        assert (run_json(quorate, configure(east_port=port), *RECOVER, *CONFIRM_FLAGS)[0], west.orders) == (1, {})


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("switchover", "--site", "wets"), "did you mean west"),
        (("switchover", "--site", "north"), "no member of one, two"),
        (("switchover", "--site", "west", "--to", "pg2"), "--to"),
        (("switchover", "--site", "west", "--no-wait"), "--no-wait"),
        (("switchover", "on", "--site", "west"), "unknown group"),
        (("switchover", "one", "--dry-run"), "--dry-run"),
        (("switchover",), "GROUP"),
        (("failover", "one"), "--to"),
        (("recover", "--to", "pg2"), "GROUP"),
        (("recover", "--site", "west", "--restored"), "--restored"),
        (("recover", "--site", "west", "--assume-down", "esat"), "unknown site or node esat"),
        (("recover", "--site", "west", "--assume-down", "east,west"), "both"),
    ],
)
def test_bad_arguments_get_one_usage_error(quorate: Run, configure: Configure, args: tuple[str, ...], message: str) -> None:
    command_result = quorate(*args, "--yes", "--config", configure(consuls=1))
    assert (command_result.code, command_result.out, [message in line for line in command_result.err.splitlines()]) == (64, "", [True])


def test_site_switchover_is_a_usage_error_if_no_sites_are_configured(quorate: Run, dead_config: Path) -> None:
    assert quorate(*SWITCHOVER, "--config", dead_config).code == 64
