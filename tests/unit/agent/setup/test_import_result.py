"""Tests Reading, which holds the settings of an imported file under the keys of quorate.yaml."""

import pytest

from agent.setup.import_result import NOT_IMPORTED, ImportResult, Remark, host_and_port, to_name
from agent.setup.settings import Settings
from agent.toolkit.hosts import with_port


def test_literal_password_goes_into_a_file_but_a_variable_reference_is_kept() -> None:
    reading = ImportResult()
    assert reading.login("admin", "postgres", "hunter2") == {"user": "postgres", "password_file": "/etc/quorate/admin.password"}
    assert reading.secrets == {"admin.password": "hunter2"}
    assert reading.login("rewind", "r", "${REWIND}") == {"user": "r", "password": "${REWIND}"}
    assert reading.login("rewind", None, None) is None
    assert "rewind.password" not in reading.secrets


def test_unimported_settings_get_one_remark_per_reason() -> None:
    reading = ImportResult()
    settings = Settings({"a": {"b": "1", "c": "2"}, "d": "3", "e": "4"})
    reading.report_unread(settings, {"a": "elsewhere", "a.c": "elsewhere", "d": ""}, {"a.b": "lost"})
    assert reading.remarks == [Remark("a.b", "lost", is_warning=True), Remark("a.c", "elsewhere"), Remark("e", NOT_IMPORTED)]


@pytest.mark.parametrize(
    ("text", "expected"), [("PG1.example.test", "pg1-example-test"), ("__x__", "x"), ("..", "node"), ("a" * 80, "a" * 63)]
)
def test_names_are_normalised_to_valid_node_names(text: str, expected: str) -> None:
    assert to_name(text) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("pg1:5433", ("pg1", 5433)),
        ("pg1", ("pg1", 1)),
        ("[2001:db8::1]:5433", ("2001:db8::1", 5433)),
        ("2001:db8::1", ("2001:db8::1", 1)),
    ],
)
def test_host_and_port_are_split_with_a_default_port(text: str, expected: tuple[str, int]) -> None:
    assert host_and_port(text, 1, "place") == expected
    assert host_and_port(with_port(*expected), 1, "place") == expected
