"""`quorate init` without a database. With one: tests/integration/setup/test_init.py."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.setup import detect_postgres
from tests.unit.agent.cli.conftest import Run

PATRONI = """\
scope: shop
name: pg1
postgresql:
  connect_address: 192.0.2.11:5432
  data_dir: /srv/pg
  authentication: {replication: {username: repl, password: hunter2}}
watchdog: {mode: required}
"""


def test_patroni_config_is_converted_to_a_valid_configuration(quorate: Run, tmp_path: Path) -> None:
    source = tmp_path / "patroni.yml"
    output = tmp_path / "etc" / "quorate.yaml"
    source.write_text(PATRONI)
    result = quorate("init", "--from", source, "--member", "pg2=192.0.2.12", "--output", output, "--yes")
    assert (result.code, result.out) == (0, f"wrote {output}\n")
    assert f"\nwarning: {source}: watchdog.mode: " in f"\n{result.err}"
    assert "hunter2" not in result.err + output.read_text()
    password = output.with_name("replication.password")
    assert (password.read_text(), password.stat().st_mode & 0o777) == ("hunter2\n", 0o600)
    assert quorate("config", "check", output).code == 0


def test_existing_file_is_backed_up_and_a_second_run_changes_nothing(quorate: Run, tmp_path: Path) -> None:
    source = tmp_path / "patroni.yml"
    output = tmp_path / "quorate.yaml"
    source.write_text(PATRONI)
    output.write_text("nodes: {}\n")
    args = ("init", "--from", source, "--output", output, "--yes")
    assert quorate(*args).out == f"wrote {output} (backup of the previous version: {output}.1)\n"
    assert (tmp_path / "quorate.yaml.1").read_text() == "nodes: {}\n"
    before = {file: file.read_bytes() for file in tmp_path.iterdir()}
    assert quorate(*args).out == f"{output} is unchanged\n"
    assert {file: file.read_bytes() for file in tmp_path.iterdir()} == before


def test_incomplete_configuration_lists_required_actions_and_exits_1(quorate: Run, tmp_path: Path) -> None:
    source = tmp_path / "repmgr.conf"
    output = tmp_path / "quorate.yaml"
    source.write_text("node_name=a\nconninfo='host=192.0.2.11'\n")
    result = quorate("init", "--from", source, "--output", output, "--yes")
    assert result.code == 1
    assert "action required: " in result.err
    assert ".data_dir: " in result.err


def test_unknown_address_exits_1_and_control_characters_are_removed_from_remarks(quorate: Run, tmp_path: Path) -> None:
    source = tmp_path / "patroni.yml"
    source.write_text(PATRONI.replace("192.0.2.11:5432", "'*:5432'") + '"key\\u009b2J": 1\n')
    result = quorate("init", "--from", source, "--member", "pg2=192.0.2.12", "--output", tmp_path / "quorate.yaml", "--yes")
    assert (result.code, result.err.count("action required: the address of pg1")) == (1, 1)
    assert f"{source}: key 2J: not imported" in result.err


def test_unreadable_source_writes_nothing(quorate: Run, tmp_path: Path) -> None:
    result = quorate("init", "--from", tmp_path / "none", "--output", tmp_path / "etc" / "quorate.yaml", "--yes")
    assert (result.code, result.err) == (78, f"cannot read {tmp_path}/none: No such file or directory\n")
    assert not [*tmp_path.iterdir()]


def test_local_postgres_is_ignored_when_importing_sentinel_conf(quorate: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    local_postgres = detect_postgres.RunningPostgres(tmp_path, None, 5432, str(tmp_path), os.geteuid())
    monkeypatch.setattr(detect_postgres, "running_postgres", lambda: (local_postgres,))
    source = tmp_path / "sentinel.conf"
    source.write_text("sentinel monitor cache 192.0.2.31 6379 2\n")
    result = quorate("init", "--from", source, "--output", tmp_path / "quorate.yaml", "--yes", "--apply")
    assert (result.code, result.out) == (0, f"wrote {tmp_path}/quorate.yaml\n")


@pytest.mark.parametrize(
    ("answers", "sentence"),
    [
        ("groups: [shop]", "groups: expected keys and values"),
        ("groups: {shop: {members: [a, b]}}", "groups.shop.members: expected keys and values"),
        ("groups: {shpo: {durability: sync}}", "groups.shpo: a new group needs `engine` and `members`"),
        ("state_dir: /srv/quorate", "three hosts"),
    ],
)
def test_invalid_answers_print_an_error_and_write_nothing(quorate: Run, tmp_path: Path, answers: str, sentence: str) -> None:
    (tmp_path / "patroni.yml").write_text(PATRONI)
    (tmp_path / "answers.yaml").write_text(answers)
    files = ("--from", tmp_path / "patroni.yml", "--answers", tmp_path / "answers.yaml", "--consul-config", tmp_path / "etc" / "consul.hcl")
    result = quorate("init", *files, "--output", tmp_path / "etc" / "quorate.yaml", "--yes")
    assert result.code in (64, 78)
    assert sentence in result.err.splitlines()[-1]
    assert not (tmp_path / "etc").exists()
