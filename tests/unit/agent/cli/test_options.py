from pathlib import Path

import pytest

from agent.cli.options import ClientOptions, echo_json, load_configuration, local_node, require_known
from agent.reporting.status import from_json
from agent.toolkit.errors import ConfigurationError, UsageError
from tests.unit.agent.cli.conftest import write_config
from tests.unit.agent.reporting.samples import document


def test_local_node_comes_from_the_option_or_the_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configuration = load_configuration(write_config(tmp_path, 1, 2, 3))
    monkeypatch.setenv("QUORATE_NODE", "pg2")
    assert (local_node(configuration, None), local_node(configuration, "pg1")) == ("pg2", "pg1")
    monkeypatch.delenv("QUORATE_NODE")
    with pytest.raises(UsageError, match="unknown node"):
        local_node(configuration, "pg9")


def test_unknown_group_error_suggests_the_closest_name(tmp_path: Path) -> None:
    configuration = load_configuration(write_config(tmp_path, 1, 2, 3))
    require_known("group", "pg-main", configuration.groups)
    with pytest.raises(UsageError, match=r"group pg-mian.*pg-main"):
        require_known("group", "pg-mian", configuration.groups)


def test_missing_config_file_raises_configuration_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="No such file"):
        load_configuration(tmp_path / "nowhere.yaml")


def test_json_output_matches_the_api_format(capfd: pytest.CaptureFixture[str]) -> None:
    echo_json(document())
    assert from_json(capfd.readouterr().out) == document()


def test_token_file_next_to_the_configuration_is_the_default(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("QUORATE_TOKEN", raising=False)
    file = tmp_path / "quorate.yaml"
    default_token = tmp_path / "operator.token"
    other = tmp_path / "anna"
    assert ClientOptions(file, None, None).effective_token_file is None
    default_token.touch()
    assert ClientOptions(file, None, None).effective_token_file == default_token
    assert ClientOptions(file, None, other).effective_token_file == other
    monkeypatch.setenv("QUORATE_TOKEN", "secret")
    assert ClientOptions(file, None, None).effective_token_file is None
