"""Tests rendering quorate.yaml as text."""

from agent.configuration.parsing.document import read_document
from agent.setup.import_result import Keys
from agent.setup.render import WIDTH, render_configuration

KEYS: Keys = {
    "groups": {
        "pg": {
            "engine": "postgres",
            "members": {"pg1": {}, "pg2": {"priority": 90, "nofailover": True}},
            "postgres": {"data_dir": "/a b: #c", "monitor": {"user": "NO", "password": "${PW}"}},
            "follows_leader": [{"vip": {"address": ["192.0.2.100/24", "2001:db8::64/64"]}}],
        }
    },
    "checks": {"web": {"type": "exec", "command": ["/bin/sh", "-c", "a || exit 2, {b}"], "env": {"A": "", "B": "it's"}}},
    "nodes": {"pg1": {"address": "2001:db8::1", "api": "[2001:db8::1]:8480"}, "pg2": {"site": "12:30"}},
}


def test_rendered_file_parses_back_to_the_same_values() -> None:
    document = read_document(render_configuration(KEYS), {"PW": "secret"})
    assert not document.problems
    groups = document.values["groups"]
    assert groups["pg"]["postgres"]["monitor"].pop("password") == "secret"  # type: ignore[index, call-overload, union-attr]
    expected = {**KEYS}
    expected["groups"]["pg"]["postgres"]["monitor"].pop("password")  # type: ignore[index, call-overload, union-attr]
    assert document.values == expected


def test_rendered_keys_have_comments_and_fit_the_line_width() -> None:
    lines = render_configuration(KEYS).splitlines()
    assert any("data_dir" in line and "# Data directory" in line for line in lines)
    assert any("command" in line and "# The program and its arguments" in line for line in lines)
    assert max(map(len, lines)) <= WIDTH
