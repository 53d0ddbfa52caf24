import json
import os
import signal
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agent.cli import override_progress
from agent.decision.operator.order import Divergence, OrderKind, OrderRequest, Refusal
from agent.decision.view import EndpointView, RebuildProgress
from agent.reporting import client_access
from agent.reporting.status import GroupStatus, WritesStatus
from agent.toolkit.errors import CoordinationError
from tests.unit.agent.cli.commands.test_operator_commands import Terminal
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.web.fake_agent import LOSSY_PLAN, FakeAgent

FAILOVER = ("failover", "pg-main", "--to", "pg1")
REINIT = ("reinit", "pg-main", "pg2")
CONFIRM_FLAGS = ("--yes", "--accept-data-loss")


def run_json(quorate: Run, config: Path, *args: str) -> tuple[int, dict[str, Any]]:
    command_result = quorate(*args, "--config", config, "--output", "json")
    return command_result.code, json.loads(command_result.out)


def change_group(fake_agent: FakeAgent, **changes: Any) -> GroupStatus:
    group = replace(fake_agent.document.groups[0], **changes)
    fake_agent.document = replace(fake_agent.document, groups=(group,))
    return group


def change_pg2(fake_agent: FakeAgent, **changes: Any) -> None:
    change_group(
        fake_agent,
        members=tuple(replace(member, **changes) if member.name == "pg2" else member for member in fake_agent.document.groups[0].members),
    )


@pytest.mark.parametrize(
    ("is_lossy", "typed", "options", "outcome"),
    [
        (False, None, (), "refused"),
        (False, None, ("--yes",), "done"),
        (False, "y\n", (), "done"),
        (False, "\n", (), "refused"),
        (True, None, ("--yes",), "refused"),
        (True, None, ("--accept-data-loss",), "refused"),
        (True, None, CONFIRM_FLAGS, "done"),
        (True, None, ("--dry-run", *CONFIRM_FLAGS), "planned"),
        (True, "y\n", ("--yes",), "refused"),
        (True, "pg-main\n", (), "done"),
        (True, "", CONFIRM_FLAGS, "done"),
    ],
)
def test_forced_failover_is_submitted_only_after_confirmation(
    quorate: Run,
    config: Path,
    fake_agent: FakeAgent,
    monkeypatch: pytest.MonkeyPatch,
    is_lossy: bool,
    typed: str | None,
    options: tuple[str, ...],
    outcome: str,
) -> None:
    if is_lossy:
        fake_agent.order_plan = LOSSY_PLAN
    if typed is not None:
        monkeypatch.setattr(sys, "stdin", Terminal(typed))
    code, result = run_json(quorate, config, *FAILOVER, *options)
    assert (code, result["outcome"]) == (int(outcome == "refused"), outcome)
    assert fake_agent.submitted_orders == [(OrderRequest(OrderKind.FAILOVER, "pg1"), fake_agent.order_plan.token, is_lossy)] * (
        outcome == "done"
    )


@pytest.mark.parametrize(
    "args",
    [
        ("failover", "pg-main", "--to", "pg9"),
        ("reinit", "pg-mian", "pg2"),
        ("recover", "pg-main", "--to", "pg1", "--assume-down", "pg2,"),
        ("recover", "pg-main", "--to", "pg1", "--assume-down", "pg2,pg1"),
        (*REINIT, "--reason", "x" * 301),
    ],
)
def test_bad_arguments_are_usage_errors(quorate: Run, dead_config: Path, args: tuple[str, ...]) -> None:
    assert quorate(*args, *CONFIRM_FLAGS, "--config", dead_config).code == 64


def test_a_refused_plan_is_not_submitted(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    fake_agent.order_plan = replace(fake_agent.order_plan, order=None, refusal=Refusal("pg2 is the primary"))
    code, result = run_json(quorate, config, *FAILOVER, *CONFIRM_FLAGS)
    assert (code, result["sentence"], fake_agent.submitted_orders) == (1, "pg2 is the primary", [])


@pytest.mark.parametrize(
    ("args", "withdrawn_as", "code", "outcome"),
    [
        (FAILOVER, ("refused", "cancelled by anna"), 130, "cancelled"),
        (FAILOVER, ("done", "pg1 holds the lease"), 130, "done"),
        (FAILOVER, None, 3, "unknown"),
        (REINIT, ("refused", "cancelled by anna"), 130, "running"),
    ],
)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_during_submission_cancels_a_forced_failover_but_not_a_reinit(
    quorate: Run,
    config: Path,
    fake_agent: FakeAgent,
    monkeypatch: pytest.MonkeyPatch,
    args: tuple[str, ...],
    withdrawn_as: tuple[str, str] | None,
    code: int,
    outcome: str,
    number: signal.Signals,
) -> None:
    def interrupt() -> None:
        fake_agent.error = None if withdrawn_as else CoordinationError("no response")
        os.kill(os.getpid(), number)

    monkeypatch.setattr(override_progress, "WITHDRAW_TIMEOUT_S", 60.0 if withdrawn_as else 0.1)
    fake_agent.request_outcome = None
    fake_agent.on_submit = interrupt
    fake_agent.withdrawal_outcome = withdrawn_as
    exit_code, result = run_json(quorate, config, *args, *CONFIRM_FLAGS)
    assert (exit_code, result["outcome"]) == (code, outcome)


def test_failover_result_suggests_reinit_for_a_diverged_member(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    change_pg2(fake_agent, healthy=False, diverged=Divergence("it has more"))
    code, result = run_json(quorate, config, *FAILOVER, *CONFIRM_FLAGS)
    assert (code, [line.rpartition(": ")[2] for line in result["notes"]]) == (0, ["quorate reinit pg-main pg2 --rewind"])


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"writes": WritesStatus(taken=False, node="pg1", for_s=1.0)}, 3),
        ({"epoch": 2}, 3),
        ({"leader": "pg2", "epoch": 5, "writes": WritesStatus(taken=True, node="pg2", for_s=1.0)}, 1),
    ],
)
def test_failover_does_not_succeed_until_the_named_member_accepts_writes(
    quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch, changes: dict[str, Any], code: int
) -> None:
    monkeypatch.setattr(override_progress, "REQUEST_TIMEOUT_S", 0.1 if code == 3 else 60.0)
    change_group(fake_agent, **changes)
    assert run_json(quorate, config, *FAILOVER, *CONFIRM_FLAGS)[0] == code


@pytest.mark.parametrize("args", [FAILOVER, ("recover", "pg-main", "--to", "pg1"), REINIT])
@pytest.mark.parametrize("problem", ["sync_timeout", "out of memory", "dns db"])
def test_failover_recover_and_reinit_fail_unless_clients_can_write_afterwards(
    quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch, args: tuple[str, ...], problem: str
) -> None:
    unrouted = tuple(
        replace(member, signposts=(EndpointView("dns db", 3, here=False),)) for member in fake_agent.document.groups[0].members
    )
    changes: dict[str, dict[str, Any]] = {
        "sync_timeout": {"is_strict": True, "sync_set": ()},  # the leader has not yet reported the wait
        "out of memory": {"writes": WritesStatus(taken=False, node="pg1", for_s=1.0, sentence="out of memory", cause="out_of_memory")},
        "dns db": {"members": unrouted},
    }
    monkeypatch.setattr(client_access, "VERIFY_TIMEOUT_S", 0.1)
    monkeypatch.setattr(override_progress, "REQUEST_TIMEOUT_S", 5.0)
    change_group(fake_agent, **changes[problem])
    code, result = run_json(quorate, config, *args, *CONFIRM_FLAGS)
    assert (code, result["outcome"], problem in result["sentence"]) == (1, "failed", True)


def test_strict_mode_fails_at_once_if_no_standby_can_stream(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    change_group(fake_agent, sync_set=(), writes=WritesStatus(taken=False, node="pg1", for_s=1.0, cause="no_standby"))
    change_pg2(fake_agent, healthy=False, receiving=False, diverged=Divergence("it has more"))
    command_result = quorate(*FAILOVER, *CONFIRM_FLAGS, "--config", config)
    assert (command_result.code, "waiting:" in command_result.err) == (1, False)
    assert "systemctl reload quorate-agent" in command_result.out
    assert "quorate reinit pg-main pg2" in command_result.out


@pytest.mark.parametrize("changes", [{"upstream": "pg3"}, {"is_reachable": False}])
def test_reinit_does_not_succeed_until_the_member_streams_from_the_leader(
    quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch, changes: dict[str, Any]
) -> None:
    monkeypatch.setattr(override_progress, "REQUEST_TIMEOUT_S", 1.0)
    monkeypatch.setattr(client_access, "VERIFY_TIMEOUT_S", 0.1)
    change_pg2(fake_agent, healthy=False, **changes)
    assert run_json(quorate, config, *REINIT, *CONFIRM_FLAGS)[0] == 3


def test_a_rebuild_shows_its_progress_and_ends_only_when_the_member_streams(
    quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert quorate(*REINIT, "--yes", "--config", config).code == 0
    monkeypatch.setattr(override_progress, "REQUEST_TIMEOUT_S", 1.0)
    change_pg2(fake_agent, receiving=False, rebuild=RebuildProgress("copying", 1 << 30, 4 << 30))
    command_result = quorate(*REINIT, "--yes", "--config", config)
    assert (command_result.code, command_result.err.count("pg2: copying, 1.0 GiB of 4.0 GiB (25%)")) == (3, 1)
