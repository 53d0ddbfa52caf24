from __future__ import annotations

from pathlib import Path

import pytest

from agent.cli.options import Asked, load_configuration, own_node, refuse_unknown, say_json
from agent.reporting.status import from_json
from agent.toolkit.errors import ConfigurationError, UsageError
from tests.unit.agent.cli.conftest import write_config
from tests.unit.agent.reporting.samples import document


def test_the_own_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configuration = load_configuration(write_config(tmp_path, 1, 2, 3))
    monkeypatch.setenv("QUORATE_NODE", "pg2")
    assert (own_node(configuration, None), own_node(configuration, "pg1")) == ("pg2", "pg1")
    monkeypatch.delenv("QUORATE_NODE")
    with pytest.raises(UsageError, match="unknown node"):
        own_node(configuration, "pg9")


def test_an_unknown_group_is_told_its_nearest_name(tmp_path: Path) -> None:
    configuration = load_configuration(write_config(tmp_path, 1, 2, 3))
    refuse_unknown("group", "pg-main", configuration.groups)
    with pytest.raises(UsageError, match=r"group pg-mian.*pg-main"):
        refuse_unknown("group", "pg-mian", configuration.groups)


def test_no_file_is_one_line(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="No such file"):
        load_configuration(tmp_path / "nowhere.yaml")


def test_json_is_what_the_api_says(capfd: pytest.CaptureFixture[str]) -> None:
    say_json(document())
    assert from_json(capfd.readouterr().out) == document()


def test_the_token_beside_the_configuration_need_not_be_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("QUORATE_TOKEN", raising=False)
    file = tmp_path / "quorate.yaml"
    own = tmp_path / "operator.token"
    other = tmp_path / "anna"
    assert Asked(file, None, None).shown_token_file is None
    own.touch()
    assert Asked(file, None, None).shown_token_file == own
    assert Asked(file, None, other).shown_token_file == other
    monkeypatch.setenv("QUORATE_TOKEN", "secret")
    assert Asked(file, None, None).shown_token_file is None
