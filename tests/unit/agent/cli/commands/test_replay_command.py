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
def matching_record() -> DecisionRecord:
    view = leading_view()
    now = NOW.after(1.5)
    decision = decide(Memory(), view, now)
    return replace(build_record(Memory(), view, now, decision, 1_700_000_000.0), version="0.0.9")


@pytest.fixture
def records_dir(matching_record: DecisionRecord, tmp_path: Path) -> Path:
    """Return a directory with two records. Replaying the first gives the same decision, and the second a different one."""
    directory = tmp_path / "records"
    directory.mkdir()
    (directory / "00000001-pg-main.json").write_bytes(dumps(matching_record))
    (directory / "00000002-pg-main.json").write_bytes(dumps(replace(matching_record, situation="crashed", commands=())))
    return directory


def test_identical_decision_exits_0(quorate: Run, records_dir: Path) -> None:
    result = quorate("replay", records_dir / "00000001-pg-main.json")
    assert (result.code, result.err) == (0, "")
    assert all(text in result.out for text in ("00000001-pg-main.json", "2023-11-14 22:13:20", "leading", "renew", "RenewLease", "same"))
    assert "Renew the lease" in result.out
    assert result.out.endswith("1 replayed, 0 different\n")


def test_directory_replays_all_records_and_a_difference_exits_1(quorate: Run, records_dir: Path) -> None:
    result = quorate("replay", records_dir, records_dir / "00000001-pg-main.json")
    assert (result.code, result.err) == (1, "")
    assert f"{records_dir}/00000002-pg-main.json: situation: recorded crashed, now leading\n" in result.out
    assert f"{records_dir}/00000002-pg-main.json: commands: recorded none, now RenewLease, SetSyncNames\n" in result.out
    assert result.out.endswith("2 replayed, 1 different\n")


def test_json_output_lists_records_and_differences(quorate: Run, records_dir: Path) -> None:
    result = quorate("replay", records_dir, "--output", "json")
    document = json.loads(result.out)
    assert (result.code, document["replayed"], document["different"], document["unreadable"]) == (1, 2, 1, [])
    first, second = document["records"]
    assert (first["node"], first["situation"], first["rule"], first["differences"]) == ("pg1", "leading", "renew", [])
    assert (first["commands"], first["commands"][0]["class"]) == (first["now"]["commands"], "RenewLease")
    assert "renew" in [rule["name"] for rule in first["now"]["rules"]]
    assert second["differences"][0] == {"place": "situation", "recorded": "crashed", "replayed": "leading"}


def unreadable_records(matching_record: DecisionRecord) -> dict[str, bytes]:
    raw = json.loads(dumps(matching_record))
    raw["view"]["fate\nof"] = 1
    foreign = json.loads(dumps(matching_record))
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
def test_unreadable_record_prints_one_line_and_exits_64(
    name: str, sentence: str, quorate: Run, records_dir: Path, matching_record: DecisionRecord
) -> None:
    for stem, content in unreadable_records(matching_record).items():
        (records_dir / f"{stem}.x").write_bytes(content)
    result = quorate("replay", records_dir / f"{name}.x")
    assert (result.code, result.out, result.err.count("\n")) == (64, "", 1)
    assert result.err.startswith("quorate: ")
    assert sentence in result.err
    assert f"{name}.x" in result.err


def test_unreadable_record_does_not_stop_the_other_replays(quorate: Run, records_dir: Path) -> None:
    (records_dir / "00000000-old.json").write_bytes(b"{}")
    result = quorate("replay", records_dir, "-o", "json")
    assert (result.code, json.loads(result.out)["replayed"], result.err.count("\n")) == (1, 2, 1)
    (records_dir / "00000002-pg-main.json").unlink()
    result = quorate("replay", records_dir, "-o", "json")
    assert (result.code, json.loads(result.out)["replayed"], len(json.loads(result.out)["unreadable"])) == (64, 1, 1)


def test_empty_directory_or_missing_argument_is_a_usage_error(quorate: Run, tmp_path: Path) -> None:
    assert quorate("replay", tmp_path).code == 64
    assert f"found in {tmp_path}" in quorate("replay", tmp_path).err
    assert quorate("replay").code == 64


def test_endless_file_is_rejected_at_the_size_limit(quorate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_module, "MAX_BYTES", 1000)
    result = quorate("replay", "/dev/zero")
    assert (result.code, "/dev/zero" in result.err, "larger than 1000 B" in result.err) == (64, True, True)
