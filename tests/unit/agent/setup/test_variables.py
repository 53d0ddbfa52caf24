"""Tests importing environment files and Compose files."""

import shlex
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.setup.import_result import ImportResult
from agent.setup.variables import read_file
from tests.unit.agent.setup.imports import imported, refusal

COMPOSE = """\
x-shared: &shared
  REPMGR_PARTNER_NODES: pg-0,pg-1
  REPMGR_PASSWORD: pa$$word
services:
  pg-0:
    environment: {<<: *shared, REPMGR_NODE_NAME: pg-0, REPMGR_NODE_PRIORITY: "${UNSET_HERE:-150}"}
    logging: {options: {tag: "{{.Name}}"}}
  pg-1:
    environment: ["REPMGR_PARTNER_NODES=pg-0,pg-1", REPMGR_NODE_NAME=pg-1, REPMGR_NODE_PRIORITY=50, TZ]
  web:
    image: example.test/web
"""


@pytest.mark.parametrize(
    ("line", "value", "warnings"),
    [
        ("PASSWORD=one   # comment", "one", []),
        ("PASSWORD=one#two", "one#two", []),
        ('export PASSWORD = "one # \\"two\\"" # comment', 'one # "two"', []),
        ("PASSWORD='${A}\nB=2'", "${A}\nB=2", []),
        ("A=1\nPASSWORD=x${A}", "x1", []),
        ("PASSWORD=pa$word", "pa$word", ["PASSWORD"]),
        ("set -a\nPASSWORD=", "", ["line 1"]),
    ],
)
def test_a_value_is_read_as_compose_and_shells_read_it(line: str, value: str, warnings: list[str]) -> None:
    reading = ImportResult()
    assert (read_file(line, reading)["PASSWORD"], [remark.setting for remark in reading.remarks]) == (value, warnings)


@settings(derandomize=True)
@given(st.dictionaries(st.sampled_from("ABC"), st.text(' \t\n#$="\\{}aü')))
def test_shell_quoted_values_are_read_back(variables: dict[str, str]) -> None:
    assert read_file("".join(f"{name}={shlex.quote(value)} # comment\n" for name, value in variables.items()), ImportResult()) == variables


def test_the_services_of_a_compose_file_make_one_group(tmp_path: Path) -> None:
    result = imported(tmp_path, COMPOSE)
    assert result.group["members"] == {"pg-0": {"priority": 150}, "pg-1": {"priority": 50}}
    assert (result.password(result.group["postgres"]["replication"]), result.warnings) == ("pa$word", set())


def test_compose_file_without_variables_suggests_docker_compose_config(tmp_path: Path) -> None:
    assert "docker compose config" in refusal(tmp_path, "services: {pg: {env_file: pg.env}}")
