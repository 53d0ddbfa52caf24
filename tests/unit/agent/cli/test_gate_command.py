from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli import gate_command
from agent.cli.gate_command import gate_lines
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.reporting.samples import WALL_S, document, gate_closed
from tests.unit.agent.web.face import Face

GATES = "gates: {ha: {needs: [answers, silent]}}\n"


@pytest.fixture
def gated(config: Path) -> Path:
    """Return a configuration with a gate, in which pg1 is reachable."""
    config.write_text(config.read_text() + GATES)
    return config


def show(face: Face, state: str) -> None:
    face.document = replace(document(), gates=(replace(gate_closed(), state=state),))


@pytest.mark.parametrize(("state", "code"), [("open", 0), ("closed", 1), ("unknown", 3), ("ajar", 3)])
def test_its_exit_code_is_the_answer(state: str, code: int, quorate: Run, gated: Path, face: Face) -> None:
    show(face, state)
    ran = quorate("gate", "ha", "--config", gated, "--node", "pg1")
    assert (ran.code, ran.err) == (code, "")
    assert ran.out.startswith(f"gate ha has been {state} ")
    told = quorate("gate", "ha", "--config", gated, "--output", "json")
    assert (told.code, json.loads(told.out)["state"]) == (code, state)


def test_the_hint_to_run_a_check_again_is_given_once() -> None:
    gate = gate_closed()
    needs = (
        *gate.needs,
        replace(gate.needs[0], name="north"),
        replace(gate.needs[0], name="south", todo="Start the agent", suggests_rerun=False),
    )
    text = "\n".join(gate_lines(replace(gate, needs=needs), WALL_S))
    assert (text.count("quorate check"), text.count("Start the agent"), "east" in text) == (1, 1, False)


def sleeping(then: dict[int, Callable[[], None]]) -> Callable[[float], None]:
    """Return a replacement for time.sleep that runs `actions[n]` on its nth call."""
    pauses = 0

    def sleep(_: float) -> None:
        nonlocal pauses
        pauses += 1
        then.get(pauses, lambda: None)()

    return sleep


def test_it_waits_until_the_gate_is_open(quorate: Run, gated: Path, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = {2: lambda: show(face, "unknown"), 4: lambda: show(face, "open")}
    monkeypatch.setattr(gate_command.time, "sleep", sleeping(steps))
    ran = quorate("gate", "ha", "--wait", "75m", "--config", gated, "--node", "pg1")
    assert (ran.code, ran.out.count("\n"), ran.out.startswith("gate ha has been open")) == (0, 4, True)
    need = next(need for need in gate_closed().needs if need.blocks)
    changes = [line.split(":")[0].split()[2:] for line in ran.err.splitlines()]
    assert changes == [["gate", "ha", "is", "closed"], [need.name, "is", "unhealthy"], ["gate", "ha", "is", "unknown"]]


def test_it_waits_no_longer_than_it_was_told(quorate: Run, gated: Path) -> None:
    ran = quorate("gate", "ha", "--wait", "10ms", "--config", gated, "--node", "pg1")
    assert (ran.code, "closed" in ran.out) == (1, True)


def test_it_waits_for_agents_too(quorate: Run, dead_config: Path) -> None:
    dead_config.write_text(dead_config.read_text() + GATES)
    ran = quorate("gate", "ha", "--wait", "10ms", "--config", dead_config)
    assert (ran.code, ran.out, "from any agent" in ran.err) == (3, "", True)


@pytest.mark.parametrize(
    ("words", "said"),
    [(["haa"], "haa (did you mean ha?)"), (["ha", "--wait", "75"], "--wait: expected a duration")],
)
def test_wrong_words_are_one_line(words: list[str], said: str, quorate: Run, gated: Path) -> None:
    ran = quorate("gate", *words, "--config", gated)
    assert (ran.code, ran.out, ran.err.count("\n")) == (64, "", 1)
    assert said in ran.err


def test_who_is_not_answered_does_not_know_that_it_is_closed(quorate: Run, gated: Path, face: Face) -> None:
    """This happens if the agent has an older configuration, or does not know the token."""
    face.document = replace(document(), gates=())
    ran = quorate("gate", "ha", "--config", gated, "--node", "pg1")
    assert ran.code == 3
    assert "whether gate ha is open" in ran.err
    assert "reload" in ran.err
