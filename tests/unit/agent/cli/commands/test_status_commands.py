import json
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli.commands import status_commands
from agent.coordination.history import HistoryReason
from agent.reporting.explanation import Explanation, RuleHeld
from agent.reporting.status import WritesStatus, from_json
from agent.reporting.verdict import with_verdict
from tests.unit.agent.cli.conftest import Run, running_agent, write_config
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.web.fake_agent import FakeAgent


def test_status_prints_a_table_or_json(quorate: Run, config: Path) -> None:
    result = quorate("status", "--config", config, "--node", "pg1")
    assert (result.code, result.err) == (0, "")
    assert result.out.startswith("pg-main: healthy")
    assert "leader pg1, epoch 3" in quorate("status", "--details", "--config", config, "--node", "pg1").out
    assert from_json(quorate("status", "--config", config, "--node", "pg1", "--output", "json").out) == document()
    assert json.loads(quorate("status", "pg-main", "--config", config, "--output", "json").out)["name"] == "pg-main"


def test_paused_group_shows_the_operator_who_paused_it(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    fake_agent.document = replace(document(), groups=(replace(document().groups[0], paused=True),))
    fake_agent.history_entries = (
        *fake_agent.history_entries,
        replace(fake_agent.history_entries[-1], reason=HistoryReason.PAUSED, sentence="anna: storage work"),
    )
    assert "by anna: storage work" in quorate("status", "--config", config, "--node", "pg1").out
    fake_agent.history_entries = (*fake_agent.history_entries, replace(fake_agent.history_entries[-1], reason=HistoryReason.UNPAUSED))
    assert "anna" not in quorate("status", "--config", config, "--node", "pg1").out, "that pause has ended; this is a later one"


def test_status_falls_back_to_another_node_when_the_local_agent_is_down(quorate: Run, config: Path) -> None:
    assert quorate("status", "--config", config, "--node", "pg2").code == 0


def test_status_check_exits_2_during_a_write_outage(quorate: Run, tmp_path: Path, closed_port: int) -> None:
    outage_group = with_verdict(
        replace(document().groups[0], writes=WritesStatus(taken=False, node="pg1", for_s=42.0, sentence="it hangs")), "pg1"
    )
    with (
        running_agent(FakeAgent(document=replace(document(), groups=(outage_group,)))) as first_port,
        running_agent(FakeAgent()) as second_port,
    ):
        outage_config, healthy_config = (
            write_config(directory, port, closed_port, closed_port)
            for directory, port in ((tmp_path / "a", first_port), (tmp_path / "b", second_port))
            if directory.mkdir() is None
        )
        assert [quorate("status", "--check", "--config", file, "--node", "pg1").code for file in (outage_config, healthy_config)] == [2, 0]
        assert quorate("status", "--check", "--config", outage_config, "--node", "pg1").out.startswith("pg-main: WRITE OUTAGE")


def test_group_status_comes_from_a_node_that_knows_the_group(quorate: Run, tmp_path: Path, closed_port: int) -> None:
    empty_agent = FakeAgent(document=replace(document(), node="bare", groups=(), checks=(), gates=(), ha=None))
    with running_agent(empty_agent) as first_port, running_agent(FakeAgent()) as second_port:
        file = write_config(tmp_path, first_port, second_port, closed_port)
        assert "pg-main: healthy" in quorate("status", "pg-main", "--config", file, "--node", "pg1").out
        assert "bare has no groups" in quorate("status", "--config", file, "--node", "pg1").out


@pytest.mark.parametrize("command", [["status"], ["explain", "pg-main"], ["history"], ["pause", "pg-main", "--yes"]])
def test_commands_exit_3_when_no_agent_is_reachable(command: list[str], quorate: Run, dead_config: Path) -> None:
    result = quorate(*command, "--config", dead_config)
    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert "(pg1: Connection refused; pg2: Connection refused)" in result.err


@pytest.mark.parametrize("command", ["status", "explain", "history", "switchover", "pause", "resume"])
def test_unknown_group_is_a_usage_error(command: str, quorate: Run, config: Path) -> None:
    result = quorate(command, "pg-mian", "--config", config)
    assert (result.code, result.out) == (64, "")
    assert "pg-main" in result.err


def test_incompatible_agent_response_exits_3(quorate: Run, config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeAgent, "explain", lambda *_: {"weather": "fine"})
    result = quorate("explain", "pg-main", "--config", config, "--node", "pg1")
    assert (result.code, result.err) == (3, "quorate: this version cannot read the response from pg1\n")


def test_watch_refreshes_until_interrupted(quorate: Run, config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sleeps: list[float] = []

    def fake_sleep(seconds: float) -> None:
        sleeps.append(seconds)
        if len(sleeps) == 3:
            raise KeyboardInterrupt

    monkeypatch.setattr(status_commands.time, "sleep", fake_sleep)
    result = quorate("status", "--watch", "--config", config, "--node", "pg1", "--output", "json")
    assert (result.code, sleeps) == (130, [1.0] * 3)
    assert [from_json(line) for line in result.out.splitlines()] == [document()] * 3


def test_watch_continues_when_no_agent_is_reachable(quorate: Run, dead_config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def stop(_: float) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(status_commands.time, "sleep", stop)
    result = quorate("status", "--watch", "--config", dead_config)
    assert result.code == 130
    assert "from any agent" in result.err


# ------------------------------------------------------------------ explain


EXPLANATION = Explanation("pg-main", "pg1", "leading", (RuleHeld("lease", "renew", "Renew when it is due."),), True, ("pg2", "pg3"), (), ())  # noqa: FBT003


def test_explain_shows_candidates_and_write_stalls(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    fake_agent.explanation = EXPLANATION
    result = quorate("explain", "pg-main", "--config", config, "--node", "pg1")
    assert result.code == 0
    assert "pg2 (then pg3)" in result.out
    fake_agent.explanation = replace(EXPLANATION, waiting="commits wait for pg2")
    assert "Writes are stalled: commits wait for pg2" in quorate("explain", "pg-main", "--config", config, "--node", "pg1").out.splitlines()
    parsed = json.loads(quorate("explain", "pg-main", "--config", config, "--node", "pg1", "--output", "json").out)
    assert parsed["heirs"] == ["pg2", "pg3"]


# ------------------------------------------------------------------ history


def test_history_prints_a_table_or_json(quorate: Run, config: Path) -> None:
    result = quorate("history", "pg-main", "--config", config)
    assert result.code == 0
    last = result.out.splitlines()[-1].split()
    assert last[2:8] == ["pg2", "failover", "0.40", "s", "pg1", "0"]
    assert "1970-01-01 00:00:50" in result.out
    parsed = json.loads(quorate("history", "--config", config, "--output", "json").out)
    assert [e["epoch"] for e in parsed["history"]["pg-main"]] == [1, 2]


def test_history_verify_detects_inconsistencies(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    good = quorate("history", "--verify", "--config", config)
    assert (good.code, good.out.splitlines()[-1]) == (0, "the history is consistent")
    fake_agent.history_entries = (fake_agent.history_entries[1], fake_agent.history_entries[0])
    bad = quorate("history", "--verify", "--config", config, "--output", "json")
    assert bad.code == 1
    assert json.loads(bad.out)["contradictions"] == ["pg-main: epoch 1 follows epoch 2, but epochs must increase"]
    assert "must increase" in bad.err
