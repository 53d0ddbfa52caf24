from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli import operator_commands
from agent.decision.view import ServiceState
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.web.face import Face


def standing_by(face: Face, name: str) -> None:
    """`name` stands by a leader, as the agent's document has it."""
    (group,) = (each for each in face.document.groups if each.name == "pg-main")
    members = tuple(replace(m, state=ServiceState.STANDBY, receiving=True) if m.name == name else m for m in group.members)
    others = tuple(each for each in face.document.groups if each.name != "pg-main")
    face.document = replace(face.document, groups=(replace(group, members=members, leader="pg2"), *others))


def test_a_standby_is_started_anew(quorate: Run, config: Path, face: Face) -> None:
    standing_by(face, "pg1")
    ran = quorate("restart", "pg-main", "pg1", "--reason", "max_connections", "--config", config, "--node", "pg1")
    assert (ran.code, "pg1 was restarted" in ran.out) == (0, True)
    (heard,) = face.heard
    assert heard.startswith("restart of pg-main by ")
    assert heard.endswith(": max_connections")


def test_in_a_pause_it_is_done_by_hand(quorate: Run, config: Path, face: Face) -> None:
    standing_by(face, "pg1")
    face.document = replace(face.document, groups=tuple(replace(group, paused=True) for group in face.document.groups))
    ran = quorate("restart", "pg-main", "--config", config, "--node", "pg1")
    assert ran.code == 1
    assert "is paused" in ran.err
    assert not face.heard


def test_who_never_stands_by_is_no_success(quorate: Run, config: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(operator_commands, "WAIT_S", 0.05)
    standing_by(face, "pg1")
    face.document = replace(face.document, groups=tuple(replace(group, restart_wanted="ann") for group in face.document.groups))
    ran = quorate("restart", "pg-main", "pg1", "--config", config, "--node", "pg1")
    assert ran.code == 3
    assert "for pg1 to stream again" in ran.err


def test_a_strange_member_is_a_usage_error(quorate: Run, config: Path) -> None:
    assert quorate("restart", "pg-main", "pg9", "--config", config, "--node", "pg1").code == 64
