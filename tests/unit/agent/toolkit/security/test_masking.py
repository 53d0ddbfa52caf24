import html
import json
import re
import time
from pathlib import Path
from urllib.parse import quote, quote_plus

import pytest

from actions.base import ActionError
from agent.configuration.effective import effective_configuration
from agent.configuration.loader import parse
from agent.toolkit.security import masking
from agent.toolkit.security.masking import MASK, MAX_VERSIONS, mask, remember, secrets_in_headers, secrets_in_variables
from agent.toolkit.security.secrets import read_secret
from agent.toolkit.text import clean

SECRET = 'it\'s "a"  b/c+d&é\\'


@pytest.mark.parametrize(
    "form",
    [
        SECRET,
        quote(SECRET),
        quote_plus(SECRET),
        json.dumps(SECRET)[1:-1],
        repr(SECRET)[1:-1],
        html.escape(SECRET),
        SECRET.replace("'", "''"),
    ],
)
def test_secret_is_masked_in_each_encoding(form: str) -> None:
    remember("test", [SECRET])
    assert str(ActionError(f"rejected {form}.")) == f"rejected {MASK}."


def test_secret_is_masked_before_the_message_is_cut() -> None:
    remember("test", ["Correct-Horse-4711"])
    assert clean("rejected Correct-Horse-4711 again", 20) == f"rejected {MASK} a\u2026"


def test_rotated_secrets_stay_masked_up_to_the_limit(tmp_path: Path) -> None:
    for number in range(MAX_VERSIONS + 1):
        (tmp_path / "password").write_text(f"Horse-{number}")
        read_secret(tmp_path / "password")
    assert mask(f"Horse-0 Horse-1 Horse-{MAX_VERSIONS}") == f"Horse-0 {MASK} {MASK}"


@pytest.mark.parametrize("password", ["postgres", "a", "5432", "shop_app", "shop-db1"])
def test_common_password_is_masked_only_where_a_password_stands(password: str) -> None:
    dsn = f"host=a port=5432 user=shop_app dbname=postgres sslpassword={password}"
    shown = effective_configuration(parse(json.dumps({"checks": {"shop-db1": {"type": "postgres", "dsn": dsn}}}), "file", {}))
    assert shown["checks"]["shop-db1"].items() >= {"type": "postgres", "dsn": dsn.removesuffix(password) + MASK}.items()
    message = 'shop-db1: role "shop_app" has no access to the database postgres at a:5432'
    assert mask(message) == message
    assert (
        mask(f"unknown command 'AUTH', with args beginning with: '{password}' ")
        == f"unknown command 'AUTH', with args beginning with: {MASK}"
    )


@pytest.mark.parametrize(
    "template",
    [
        "http://h/up?full=1&key={0}&x={0}: refused",
        "https://{0}@h/ and redis://:{0}@h",
        "ldap ldapbindpasswd={0} radiussecrets={0} ldapport=389",
        "user=a&password={0}&next=b",
        "<password>{0}</password> {{'api_key': '{0}'}}",
        "fix --db-password {0} --force",
        ">>> 'requirepass {0}'",
    ],
)
def test_unknown_secret_is_masked_by_its_place(template: str) -> None:
    assert mask(template.format("Ab-1x9z")) == template.format(MASK)


@pytest.mark.parametrize("password", ["Xk3/ab+9Qz=", "/Xk3ab9", "Xk3/a@b9Qz"])
def test_password_that_should_have_been_percent_encoded_is_masked(password: str) -> None:
    assert mask(f"postgres://app:{password}@db/shop") == f"postgres://app:{MASK}@db/shop"


@pytest.mark.parametrize(
    "message",
    [
        "token: expected a text",
        "Basic authentication failed",
        "add RESTIC_PASSWORD=...",
        "password_file=/etc/a1",
        "http://h:8080/users/a@b and http://[::1]/a@b",
        "postgresql://h/d?sslmode=verify-full",
    ],
)
def test_ordinary_message_is_not_changed(message: str) -> None:
    assert mask(message) == message


def test_only_credentials_count_among_variables_and_headers() -> None:
    variables = {
        "PWD": "/srv",
        "TLS_KEY": "/etc/key",
        "PGPASSWORD": "a",
        "repo1-s3-key-secret": "b",
        "URL": "redis://u:c@h",
        "TOKEN_FILE": "x",
    }
    assert [*secrets_in_variables(variables)] == ["a", "b", "c"]
    assert [*secrets_in_headers({"Host": "shop.test", "Authorization": "Bearer d", "Cookie": "s=e"})] == ["Bearer d", "d", "s=e", "e"]


@pytest.mark.parametrize(
    "piece", ["://a:", "http://", "--", "token='", 'token":"', "token: a", "token>", "basic ", ">>> 'user ", "http://?"]
)
@pytest.mark.extended
def test_repetitive_text_is_masked_quickly(piece: str) -> None:
    started_s = time.process_time()
    mask(piece * (4000 // len(piece)) + "?</")
    assert time.process_time() - started_s < 1, "it needs under 0.1 s unless a pattern backtracks"


def test_shortcut_for_plain_text_changes_no_result(monkeypatch: pytest.MonkeyPatch) -> None:
    """The words come from the patterns, so a new keyword is covered."""
    words = {word for _, pattern in masking._PLACES for word in re.findall(r"[a-z][a-z ]{2,}", pattern.pattern)}
    keys = {*words, *(f"{first}{second}" for first in words for second in ("word", "_key")), "\u017fecret"}
    shapes = ("{}=V", '"{}": "V"', "{}: V", "<{}>V</a>", "--{} V", "{} V", "{}: 'V'", ">>> '{} V'", "a://{}:V@b", "http://a/?{}=V")
    texts = [shape.replace("V", "abc123xyz").format(case(key)) for shape in shapes for key in keys for case in (str.lower, str.upper)]
    with_shortcut = list(map(mask, texts))
    monkeypatch.setattr(masking, "_ANY_PLACE", re.compile(""))
    assert with_shortcut == list(map(mask, texts))
