import asyncio
import io
import json
import signal
import sys
import threading
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.decision.command import IntentOutcome
from agent.decision.view import EndpointView, IntentKind
from agent.operations import requests
from agent.reporting import client_access
from agent.reporting.status import WritesStatus
from agent.toolkit import polling
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.web.fake_agent import FakeAgent


class Terminal(io.StringIO):
    """Standard input that pretends to be a terminal."""

    def isatty(self) -> bool:
        return True


@pytest.fixture
def fake_agent() -> FakeAgent:
    fake_agent = FakeAgent()
    fake_agent.on_submit = fake_agent.swap_leader
    return fake_agent


def type_at_terminal(monkeypatch: pytest.MonkeyPatch, typed: str) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal(typed))


def test_switchover_is_submitted_and_followed_until_done(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    result = quorate("switchover", "pg-main", "--to", "pg2", "--reason", "kernel update", "--config", config, "--node", "pg1")
    assert (result.code, result.out) == (0, "done: pg2 leads\n")
    assert "to pg1 (ID a1)" in result.err
    (intent,) = fake_agent.intents.values()
    assert (intent.kind, intent.node, intent.why) == (IntentKind.SWITCHOVER, "pg2", "kernel update")
    assert "@" in intent.who


def test_warnings_come_before_the_confirmation(quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    fake_agent.document = replace(fake_agent.document, groups=(replace(fake_agent.document.groups[0], warnings=("slot cdc is lost",)),))
    type_at_terminal(monkeypatch, "no\n")
    result = quorate("switchover", "pg-main", "--config", config)
    assert (result.err.splitlines()[0], result.code, fake_agent.intents) == ("warning: slot cdc is lost", 1, {})


@pytest.mark.parametrize("kind", ["pause", "resume"])
def test_pause_and_resume_submit_their_request(kind: str, quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    assert quorate(kind, "pg-main", "--config", config).code == 0
    assert [i.kind.value for i in fake_agent.intents.values()] == [kind]


@pytest.mark.parametrize("outcome", [IntentOutcome.REFUSED, IntentOutcome.EXPIRED])
def test_refused_or_expired_request_exits_1(outcome: IntentOutcome, quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    fake_agent.request_outcome = (outcome, "the group is paused: resume it first")
    result = quorate("switchover", "pg-main", "--config", config)
    assert (result.code, result.out.removeprefix("refused: ")) == (1, "the group is paused: resume it first\n")
    document = json.loads(quorate("switchover", "pg-main", "--config", config, "--output", "json").out)
    assert (document["outcome"], document["identity"], document["kind"]) == (outcome.value, "a2", "switchover")


def test_progress_is_shown_while_waiting(quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    fake_agent.request_outcome = None
    polls: list[float] = []

    async def poll(seconds: float) -> None:
        polls.append(seconds)
        if len(polls) == 2:
            identity, intent = next(iter(fake_agent.intents.items()))
            fake_agent.intents[identity] = type(intent)(intent.kind, None, 3, intent.who, intent.why, 0.0, IntentOutcome.DONE, "pg2 leads")

    monkeypatch.setattr(polling, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": poll}))
    result = quorate("switchover", "pg-main", "--config", config)
    assert (result.code, result.out, len(polls)) == (0, "done: pg2 leads\n", 2)
    assert result.err.count("leader: pg2, epoch 3") == 1, "each change is printed once"


def test_waiting_for_a_request_times_out(quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    fake_agent.request_outcome = None
    monkeypatch.setattr(requests, "REQUEST_TIMEOUT_S", 0.5)
    result = quorate("pause", "pg-main", "--config", config)
    assert result.code == 3
    assert "did not finish" in result.err


def test_timeout_counts_elapsed_time_when_polls_are_slow(
    quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_agent.request_outcome = None
    clock = ShiftedClock()
    monkeypatch.setattr(polling, "_timer_now", clock.now)
    polls: list[float] = []

    async def poll(seconds: float) -> None:
        polls.append(seconds)
        clock.shift_s += 50.0  # each unreachable node delays a poll by seconds

    monkeypatch.setattr(polling, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": poll}))
    assert quorate("pause", "pg-main", "--config", config).code == 3
    assert polls == [requests.POLL_S] * 3 + [0], "the last attempt follows without a pause"


def test_ctrl_c_ends_the_wait(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    fake_agent.request_outcome = None
    fake_agent.on_submit = lambda: signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
    try:
        result = quorate("switchover", "pg-main", "--config", config)
    finally:
        signal.signal(signal.SIGINT, previous)
    assert (result.code, result.out) == (130, "")


def test_no_wait_returns_once_the_request_is_recorded(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    fake_agent.request_outcome = None
    result = quorate("pause", "pg-main", "--no-wait", "--config", config)
    assert (result.code, result.out) == (0, "recorded\n")


def test_operator_is_prompted_for_confirmation_at_a_terminal(
    quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    type_at_terminal(monkeypatch, "n\n")
    result = quorate("switchover", "pg-main", "--config", config)
    assert (result.code, result.out) == (1, "")
    assert "Switch pg-main over to the best" in result.err
    assert "cancelled" in result.err
    assert not fake_agent.intents
    type_at_terminal(monkeypatch, "y\n")
    assert quorate("switchover", "pg-main", "--config", config).code == 0
    type_at_terminal(monkeypatch, "")
    assert quorate("pause", "pg-main", "--yes", "--config", config).code == 0
    assert quorate("resume", "pg-main", "--config", config).code == 0


def test_end_of_input_at_the_prompt_aborts(quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    type_at_terminal(monkeypatch, "")
    assert quorate("pause", "pg-main", "--config", config).code == 130
    assert not fake_agent.intents


def test_switchover_to_a_non_member_is_a_usage_error(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    result = quorate("switchover", "pg-main", "--to", "pg3", "--config", config)
    assert result.code == 64
    assert "pg3 is not a member" in result.err
    assert not fake_agent.intents


def test_request_records_the_sudo_user(quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SUDO_USER", "anna")
    quorate("pause", "pg-main", "--config", config)
    assert next(iter(fake_agent.intents.values())).who.startswith("anna@")


ROUTE_IS_PENDING = "dns db does not send clients to pg2 (ns2 lags), although pg2 accepts writes"


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        ("switchover", "still the leader"),
        ("switchover", "disk full"),
        ("switchover", ROUTE_IS_PENDING),
        ("switchover", "commits wait"),
        ("resume", "disk full"),
    ],
)
def test_switchover_and_resume_fail_unless_clients_can_write_afterwards(
    command: str, problem: str, quorate: Run, config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    def go_wrong() -> None:
        (before,) = fake_agent.document.groups
        fake_agent.swap_leader()
        (group,) = fake_agent.document.groups
        unrouted = tuple(
            replace(member, signposts=(EndpointView("dns db", 4, here=False, sentence="ns2 lags"),)) for member in group.members
        )
        after = {
            "still the leader": before,
            "disk full": replace(group, writes=WritesStatus(taken=False, node="pg2", for_s=1.0, sentence="disk full")),
            ROUTE_IS_PENDING: replace(group, members=unrouted),
            "commits wait": replace(group, sync_set=("pg1",)),
        }
        fake_agent.document = replace(fake_agent.document, groups=(after[problem],))

    monkeypatch.setattr(client_access, "VERIFY_TIMEOUT_S", 0.1)
    fake_agent.on_submit = go_wrong
    result = quorate(command, "pg-main", "--config", config, "--output", "json")
    document = json.loads(result.out)
    assert (result.code, document["outcome"], problem in document["sentence"]) == (1, "expired", True)


def test_switchover_fails_if_a_different_member_takes_over(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    def elect_pg3() -> None:
        (group,) = fake_agent.document.groups
        members = (*group.members, replace(group.members[0], name="pg3"))
        group = replace(group, leader="pg3", members=members, sync_set=(), writes=WritesStatus(taken=True, node="pg3", for_s=1.0))
        fake_agent.document = replace(fake_agent.document, groups=(group,))

    fake_agent.on_submit = elect_pg3
    assert quorate("switchover", "pg-main", "--to", "pg2", "--config", config).code == 1


def test_a_switchover_fails_at_once_if_the_same_member_is_reelected(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    def reelect() -> None:
        fake_agent.document = replace(fake_agent.document, groups=(replace(fake_agent.document.groups[0], epoch=4),))

    fake_agent.on_submit = reelect
    result = quorate("switchover", "pg-main", "--config", config)
    assert (result.code, "waiting" in result.err) == (1, False)
