import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli.commands.gate_command import gate_lines
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.reporting.samples import WALL_S, document, gate_closed
from tests.unit.agent.web.fake_agent import FakeAgent

GATES = "gates: {ha: {needs: [answers, silent]}}\n"


@pytest.fixture
def gate_config(config: Path) -> Path:
    """Return a configuration with a gate, in which pg1 is reachable."""
    config.write_text(config.read_text() + GATES)
    return config


def set_gate_state(fake_agent: FakeAgent, state: str) -> None:
    fake_agent.document = replace(document(), gates=(replace(gate_closed(), state=state),))


@pytest.mark.parametrize(("state", "code"), [("open", 0), ("closed", 1), ("unknown", 3), ("ajar", 3)])
def test_exit_code_reflects_the_gate_state(state: str, code: int, quorate: Run, gate_config: Path, fake_agent: FakeAgent) -> None:
    set_gate_state(fake_agent, state)
    result = quorate("gate", "ha", "--config", gate_config, "--node", "pg1")
    assert (result.code, result.err) == (code, "")
    assert result.out.startswith(f"gate ha has been {state} ")
    json_result = quorate("gate", "ha", "--config", gate_config, "--output", "json")
    assert (json_result.code, json.loads(json_result.out)["state"]) == (code, state)


def test_the_hint_to_run_a_check_again_is_given_once() -> None:
    gate = gate_closed()
    needs = (
        *gate.needs,
        replace(gate.needs[0], name="north"),
        replace(gate.needs[0], name="south", todo="Start the agent", suggests_rerun=False),
    )
    text = "\n".join(gate_lines(replace(gate, needs=needs), WALL_S))
    assert (text.count("quorate check"), text.count("Start the agent"), "east" in text) == (1, 1, False)


def scripted_sleep(actions: dict[int, Callable[[], None]]) -> Callable[[float], None]:
    """Return a replacement for time.sleep that runs `actions[n]` on its nth call."""
    calls = 0

    def sleep(_: float) -> None:
        nonlocal calls
        calls += 1
        actions.get(calls, lambda: None)()

    return sleep


def test_wait_returns_when_the_gate_opens(quorate: Run, gate_config: Path, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = {2: lambda: set_gate_state(fake_agent, "unknown"), 4: lambda: set_gate_state(fake_agent, "open")}
    monkeypatch.setattr("time.sleep", scripted_sleep(steps))
    result = quorate("gate", "ha", "--wait", "75m", "--config", gate_config, "--node", "pg1")
    assert (result.code, result.out.count("\n"), result.out.startswith("gate ha has been open")) == (0, 4, True)
    need = next(need for need in gate_closed().needs if need.blocks)
    changes = [line.split(":")[0].split()[2:] for line in result.err.splitlines()]
    assert changes == [["gate", "ha", "is", "closed"], [need.name, "is", "unhealthy"], ["gate", "ha", "is", "unknown"]]


def test_wait_exits_1_when_the_timeout_expires(quorate: Run, gate_config: Path) -> None:
    result = quorate("gate", "ha", "--wait", "10ms", "--config", gate_config, "--node", "pg1")
    assert (result.code, "closed" in result.out) == (1, True)


def test_wait_exits_3_when_no_agent_becomes_reachable(quorate: Run, dead_config: Path) -> None:
    dead_config.write_text(dead_config.read_text() + GATES)
    result = quorate("gate", "ha", "--wait", "10ms", "--config", dead_config)
    assert (result.code, result.out, "from any agent" in result.err) == (3, "", True)


@pytest.mark.parametrize(
    ("args", "message"),
    [(["haa"], "haa (did you mean ha?)"), (["ha", "--wait", "75"], "--wait: expected a duration")],
)
def test_invalid_arguments_print_one_error_line(args: list[str], message: str, quorate: Run, gate_config: Path) -> None:
    result = quorate("gate", *args, "--config", gate_config)
    assert (result.code, result.out, result.err.count("\n")) == (64, "", 1)
    assert message in result.err


def test_rejected_query_reports_the_gate_as_unknown_and_not_closed(quorate: Run, gate_config: Path, fake_agent: FakeAgent) -> None:
    """This happens if the agent has an older configuration, or does not know the token."""
    fake_agent.document = replace(document(), gates=())
    result = quorate("gate", "ha", "--config", gate_config, "--node", "pg1")
    assert result.code == 3
    assert "whether gate ha is open" in result.err
    assert "reload" in result.err
