from __future__ import annotations

import io
import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli import operator_requests
from agent.decision.command import IntentOutcome
from agent.decision.view import EndpointView, IntentKind
from agent.reporting import client_access
from agent.reporting.status import SentinelStatus, WritesStatus
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.stage import ShiftedClock
from tests.unit.agent.web.face import Face


class Terminal(io.StringIO):
    """Standard input that pretends to be a terminal."""

    def isatty(self) -> bool:
        return True


@pytest.fixture
def face() -> Face:
    face = Face()
    face.on_submit = face.swap_leader
    return face


def at_a_terminal(monkeypatch: pytest.MonkeyPatch, typed: str) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal(typed))


def test_a_switchover_is_recorded_and_followed_to_its_end(quorate: Run, config: Path, face: Face) -> None:
    ran = quorate("switchover", "pg-main", "--to", "pg2", "--reason", "kernel update", "--config", config, "--node", "pg1")
    assert (ran.code, ran.out) == (0, "done: pg2 leads\n")
    assert "to pg1 (ID a1)" in ran.err
    (intent,) = face.intents.values()
    assert (intent.kind, intent.node, intent.why) == (IntentKind.SWITCHOVER, "pg2", "kernel update")
    assert "@" in intent.who


def test_warnings_come_before_the_confirmation(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    face.document = replace(face.document, groups=(replace(face.document.groups[0], warnings=("slot cdc is lost",)),))
    at_a_terminal(monkeypatch, "no\n")
    ran = quorate("switchover", "pg-main", "--config", config)
    assert (ran.err.splitlines()[0], ran.code, face.intents) == ("warning: slot cdc is lost", 1, {})


@pytest.mark.parametrize("kind", ["pause", "resume"])
def test_pause_and_resume(kind: str, quorate: Run, config: Path, face: Face) -> None:
    assert quorate(kind, "pg-main", "--config", config).code == 0
    assert [i.kind.value for i in face.intents.values()] == [kind]


@pytest.mark.parametrize("outcome", [IntentOutcome.REFUSED, IntentOutcome.EXPIRED])
def test_refused_is_a_no(outcome: IntentOutcome, quorate: Run, config: Path, face: Face) -> None:
    face.ends_as = (outcome, "the group is paused: resume it first")
    ran = quorate("switchover", "pg-main", "--config", config)
    assert (ran.code, ran.out.removeprefix("refused: ")) == (1, "the group is paused: resume it first\n")
    told = json.loads(quorate("switchover", "pg-main", "--config", config, "--output", "json").out)
    assert (told["outcome"], told["identity"], told["kind"]) == (outcome.value, "a2", "switchover")


def test_progress_is_shown_while_it_waits(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    face.ends_as = None
    polls: list[float] = []

    def poll(seconds: float) -> None:
        polls.append(seconds)
        if len(polls) == 2:
            identity, intent = next(iter(face.intents.items()))
            face.intents[identity] = type(intent)(intent.kind, None, 3, intent.who, intent.why, 0.0, IntentOutcome.DONE, "pg2 leads")

    monkeypatch.setattr(operator_requests.time, "sleep", poll)
    ran = quorate("switchover", "pg-main", "--config", config)
    assert (ran.code, ran.out, len(polls)) == (0, "done: pg2 leads\n", 2)
    assert ran.err.count("leader: pg2, epoch 3") == 1, "each change is printed once"


def test_waiting_has_an_end(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    face.ends_as = None
    monkeypatch.setattr(operator_requests, "WAIT_S", 0.5)
    ran = quorate("pause", "pg-main", "--config", config)
    assert ran.code == 3
    assert "did not finish" in ran.err


def test_it_has_an_end_also_when_each_question_takes_long(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    face.ends_as = None
    clock = ShiftedClock()
    monkeypatch.setattr(operator_requests, "SystemClock", lambda: clock)
    polls: list[float] = []

    def poll(seconds: float) -> None:
        polls.append(seconds)
        clock.shift_s += 50.0  # each unreachable node delays a poll by seconds

    monkeypatch.setattr(operator_requests.time, "sleep", poll)
    assert quorate("pause", "pg-main", "--config", config).code == 3
    assert len(polls) == 3


def test_not_waiting(quorate: Run, config: Path, face: Face) -> None:
    face.ends_as = None
    ran = quorate("pause", "pg-main", "--no-wait", "--config", config)
    assert (ran.code, ran.out) == (0, "recorded\n")


def test_a_person_is_asked(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    at_a_terminal(monkeypatch, "n\n")
    ran = quorate("switchover", "pg-main", "--config", config)
    assert (ran.code, ran.out) == (1, "")
    assert "Switch pg-main over to the best" in ran.err
    assert "cancelled" in ran.err
    assert not face.intents
    at_a_terminal(monkeypatch, "y\n")
    assert quorate("switchover", "pg-main", "--config", config).code == 0
    at_a_terminal(monkeypatch, "")
    assert quorate("pause", "pg-main", "--yes", "--config", config).code == 0
    assert quorate("resume", "pg-main", "--config", config).code == 0


def test_a_person_who_leaves_is_no_yes(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    at_a_terminal(monkeypatch, "")
    assert quorate("pause", "pg-main", "--config", config).code == 130
    assert not face.intents


def test_only_a_member_can_lead(quorate: Run, config: Path, face: Face) -> None:
    ran = quorate("switchover", "pg-main", "--to", "pg3", "--config", config)
    assert ran.code == 64
    assert "pg3 is not a member" in ran.err
    assert not face.intents


def test_who_is_the_person_behind_sudo(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SUDO_USER", "anna")
    quorate("pause", "pg-main", "--config", config)
    assert next(iter(face.intents.values())).who.startswith("anna@")


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        ("switchover", "still the leader"),
        ("switchover", "disk full"),
        ("switchover", "dns db"),
        ("switchover", "commits wait"),
        ("resume", "disk full"),
    ],
)
def test_it_is_not_done_unless_clients_can_use_the_group(
    command: str, problem: str, quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch
) -> None:
    def go_wrong() -> None:
        (before,) = face.document.groups
        face.swap_leader()
        (group,) = face.document.groups
        unrouted = tuple(replace(member, signposts=(EndpointView("dns db", 4, here=False),)) for member in group.members)
        after = {
            "still the leader": before,
            "disk full": replace(group, writes=WritesStatus(taken=False, node="pg2", for_s=1.0, sentence="disk full")),
            "dns db": replace(group, members=unrouted),
            "commits wait": replace(group, sync_set=("pg1",)),
        }
        face.document = replace(face.document, groups=(after[problem],))

    monkeypatch.setattr(client_access, "VERIFY_TIMEOUT_S", 0.1)
    face.on_submit = go_wrong
    ran = quorate(command, "pg-main", "--config", config, "--output", "json")
    result = json.loads(ran.out)
    assert (ran.code, result["outcome"], problem in result["sentence"]) == (1, "expired", True)


@pytest.mark.parametrize(("loses_writes", "is_stated"), [(False, False), (True, True), (None, True)])
def test_the_confirmation_states_the_loss_of_a_sentinel_switchover(
    loses_writes: bool | None, is_stated: bool, quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch
) -> None:
    sentinel = SentinelStatus("s", answers=True, agrees=True, master="m", epoch=1, tilted=False, problem="", age_s=0.0)
    group = replace(face.document.groups[0], sentinels=(sentinel,), switchover_loses_writes=loses_writes)
    face.document = replace(face.document, groups=(group,))
    at_a_terminal(monkeypatch, "no\n")
    assert ("LOST" in quorate("switchover", "pg-main", "--config", config).err) is is_stated


def test_a_switchover_fails_if_another_member_than_the_named_one_takes_over(quorate: Run, config: Path, face: Face) -> None:
    def elect_pg3() -> None:
        (group,) = face.document.groups
        members = (*group.members, replace(group.members[0], name="pg3"))
        group = replace(group, leader="pg3", members=members, sync_set=(), writes=WritesStatus(taken=True, node="pg3", for_s=1.0))
        face.document = replace(face.document, groups=(group,))

    face.on_submit = elect_pg3
    assert quorate("switchover", "pg-main", "--to", "pg2", "--config", config).code == 1


def test_a_switchover_fails_at_once_if_the_same_member_is_reelected(quorate: Run, config: Path, face: Face) -> None:
    def reelect() -> None:
        face.document = replace(face.document, groups=(replace(face.document.groups[0], epoch=4),))

    face.on_submit = reelect
    ran = quorate("switchover", "pg-main", "--config", config)
    assert (ran.code, "waiting" in ran.err) == (1, False)
