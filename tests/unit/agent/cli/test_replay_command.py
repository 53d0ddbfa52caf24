from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from agent.decision.memory import Memory
from agent.engines.rules import decide
from agent.group.disk import decision_record as record_module
from agent.group.disk.decision_record import DecisionRecord
from agent.group.disk.decision_recorder import build_record
from agent.toolkit.codec import dumps
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.reporting.samples import NOW, leading_view


@pytest.fixture
def same() -> DecisionRecord:
    view = leading_view()
    now = NOW.after(1.5)
    decision = decide(Memory(), view, now)
    return replace(build_record(Memory(), view, now, decision, 1_700_000_000.0), version="0.0.9")


@pytest.fixture
def folder(same: DecisionRecord, tmp_path: Path) -> Path:
    """Return a directory with two records. Replaying the first gives the same decision, and the second a different one."""
    kept = tmp_path / "records"
    kept.mkdir()
    (kept / "00000001-pg-main.json").write_bytes(dumps(same))
    (kept / "00000002-pg-main.json").write_bytes(dumps(replace(same, situation="crashed", commands=())))
    return kept


def test_the_same_is_exit_0(quorate: Run, folder: Path) -> None:
    ran = quorate("replay", folder / "00000001-pg-main.json")
    assert (ran.code, ran.err) == (0, "")
    assert all(word in ran.out for word in ("00000001-pg-main.json", "2023-11-14 22:13:20", "leading", "renew", "RenewLease", "same"))
    assert "Renew the lease" in ran.out
    assert ran.out.endswith("1 replayed, 0 different\n")


def test_a_folder_is_all_its_records_and_a_difference_is_exit_1(quorate: Run, folder: Path) -> None:
    ran = quorate("replay", folder, folder / "00000001-pg-main.json")
    assert (ran.code, ran.err) == (1, "")
    assert f"{folder}/00000002-pg-main.json: situation: recorded crashed, now leading\n" in ran.out
    assert f"{folder}/00000002-pg-main.json: commands: recorded none, now RenewLease, SetSyncNames\n" in ran.out
    assert ran.out.endswith("2 replayed, 1 different\n")


def test_as_json(quorate: Run, folder: Path) -> None:
    ran = quorate("replay", folder, "--output", "json")
    told = json.loads(ran.out)
    assert (ran.code, told["replayed"], told["different"], told["unreadable"]) == (1, 2, 1, [])
    one, other = told["records"]
    assert (one["node"], one["situation"], one["rule"], one["differences"]) == ("pg1", "leading", "renew", [])
    assert (one["commands"], one["commands"][0]["class"]) == (one["now"]["commands"], "RenewLease")
    assert "renew" in [rule["name"] for rule in one["now"]["rules"]]
    assert other["differences"][0] == {"place": "situation", "recorded": "crashed", "replayed": "leading"}


def unreadable(same: DecisionRecord) -> dict[str, bytes]:
    raw = json.loads(dumps(same))
    raw["view"]["fate\nof"] = 1
    foreign = json.loads(dumps(same))
    foreign["view"]["group"]["engine"] = "oracle"
    return {"renamed": json.dumps(raw).encode(), "foreign": json.dumps(foreign).encode(), "text": b"hello\n", "binary": bytes(range(256))}


@pytest.mark.parametrize(
    ("name", "sentence"),
    [
        ("renamed", "of this version"),
        ("foreign", "oracle"),
        ("text", "invalid JSON"),
        ("binary", "not a decision record"),
        ("gone", "No such file"),
    ],
)
def test_a_file_that_cannot_be_read_is_one_line_and_exit_64(
    name: str, sentence: str, quorate: Run, folder: Path, same: DecisionRecord
) -> None:
    for each, content in unreadable(same).items():
        (folder / f"{each}.x").write_bytes(content)
    ran = quorate("replay", folder / f"{name}.x")
    assert (ran.code, ran.out, ran.err.count("\n")) == (64, "", 1)
    assert ran.err.startswith("quorate: ")
    assert sentence in ran.err
    assert f"{name}.x" in ran.err


def test_one_that_cannot_be_read_does_not_keep_the_others_from_being_replayed(quorate: Run, folder: Path) -> None:
    (folder / "00000000-old.json").write_bytes(b"{}")
    ran = quorate("replay", folder, "-o", "json")
    assert (ran.code, json.loads(ran.out)["replayed"], ran.err.count("\n")) == (1, 2, 1)
    (folder / "00000002-pg-main.json").unlink()
    ran = quorate("replay", folder, "-o", "json")
    assert (ran.code, json.loads(ran.out)["replayed"], len(json.loads(ran.out)["unreadable"])) == (64, 1, 1)


def test_an_empty_folder_or_none_at_all_is_wrong_usage(quorate: Run, tmp_path: Path) -> None:
    assert quorate("replay", tmp_path).code == 64
    assert f"found in {tmp_path}" in quorate("replay", tmp_path).err
    assert quorate("replay").code == 64


def test_a_file_without_an_end_is_not_read_to_it(quorate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_module, "MAX_BYTES", 1000)
    ran = quorate("replay", "/dev/zero")
    assert (ran.code, "/dev/zero" in ran.err, "larger than 1000 B" in ran.err) == (64, True, True)
