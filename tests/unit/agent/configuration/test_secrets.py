from pathlib import Path

import pytest
from pydantic import SecretStr

from agent.configuration.parsing.document import Tree
from agent.configuration.secrets import masked, read_login
from agent.configuration.sections.instances import Login


def test_login_without_a_password_is_read_with_none_as_its_password() -> None:
    assert read_login(Login(user="a")) == ("a", None)


def test_inline_password_is_returned() -> None:
    assert read_login(Login(user="a", password=SecretStr("b"))) == ("a", "b")


@pytest.mark.parametrize(
    ("content", "password"), [("b", "b"), ("b\n", "b"), ("b\r\n", "b"), (" b ", " b "), ("ü\n", "ü"), ("\ufeffb\r\n", "b")]
)
def test_password_file_is_read_without_line_ending_or_bom(tmp_path: Path, content: str, password: str) -> None:
    file = tmp_path / "password"
    file.write_bytes(content.encode())
    assert read_login(Login(user="a", password_file=file)) == ("a", password)


@pytest.mark.parametrize(
    ("tree", "expected"),
    [
        ({"password": "x", "password_file": "/x"}, {"password": "********", "password_file": "/x"}),
        ({"token": ["x", "y"]}, {"token": ["********", "********"]}),
        ({"password": 5}, {"password": "********"}),
        ({"dsn": "host=a password=hunter2 user=b"}, {"dsn": "host=a password=******** user=b"}),
        ({"dsn": "host=a password = 'a b\\' c' user=b"}, {"dsn": "host=a password = ******** user=b"}),
        ({"url": "http://me:hunter2@host/x"}, {"url": "http://me:********@host/x"}),
        ({"dsn": "postgresql://me:hun:ter2@host/x?password=abc&a=b"}, {"dsn": "postgresql://me:********@host/x?password=********&a=b"}),
        ({"headers": {"X": "**********"}}, {"headers": {"X": "********"}}),
        ({"a": [{"secret": "x"}], "n": 5, "t": True}, {"a": [{"secret": "********"}], "n": 5, "t": True}),
    ],
)
def test_secrets_in_a_tree_are_masked(tree: Tree, expected: Tree) -> None:
    assert masked(tree) == expected
