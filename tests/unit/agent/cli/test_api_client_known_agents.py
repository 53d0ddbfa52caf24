from pathlib import Path

import pytest

from agent.cli.api_client import read_known_agents

FILE = """\
nodes: {pg1: {api: "192.0.2.1:8480"}, pg2: {api: "192.0.2.2:8480", site: b}}
groups: {main: {anything: at all}, cache: {}}
"""


def write_config(directory: Path, text: str) -> Path:
    (directory / "quorate.yaml").write_text(text)
    return directory / "quorate.yaml"


def test_agent_addresses_are_read_without_full_validation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    agents = read_known_agents(write_config(tmp_path, FILE))
    assert agents is not None
    assert (dict(agents.api), agents.groups) == ({"pg1": "192.0.2.1:8480", "pg2": "192.0.2.2:8480"}, ("cache", "main"))
    monkeypatch.delenv("QUORATE_NODE", raising=False)
    assert (agents.preferred_node("pg2"), agents.preferred_node(None)) == ("pg2", None)
    monkeypatch.setenv("QUORATE_NODE", "pg1")
    assert agents.preferred_node(None) == "pg1"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "nodes: [a]\n",
        FILE.replace('api: "192.0.2.1:8480"', ""),
        FILE.replace("192.0.2.1:8480", "192.0.2.1"),
        FILE + "api: {tls: {cert: /c, key: /k}}\n",
        FILE + "nodes: {}\n",
        "nodes: {a: ",
    ],
)
def test_quick_read_of_agent_addresses_returns_none_for_an_unusual_or_invalid_file(tmp_path: Path, text: str) -> None:
    assert read_known_agents(write_config(tmp_path, text)) is None
    assert read_known_agents(tmp_path / "absent.yaml") is None
