import pytest
from pydantic import ValidationError

from checks.http import HttpOptions


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"url": f"http://{host}:{port}/health", "expect_text": "well"}


@pytest.mark.parametrize(
    ("value", "expected"), [(200, ("200",)), ("2XX", ("2xx",)), ([200, "3xx"], ("200", "3xx"))], ids=["one code", "one class", "a list"]
)
def test_expect_status_accepts_a_code_a_class_or_a_list(value: object, expected: tuple[str, ...]) -> None:
    assert HttpOptions.model_validate({"url": "http://x/", "expect_status": value}).expect_status == expected


@pytest.mark.parametrize("value", [[], 20, "2x", "700", ["ok"], {"a": 1}])
def test_invalid_expected_codes_are_refused(value: object) -> None:
    with pytest.raises(ValidationError, match="such as 200 or 2xx"):
        HttpOptions.model_validate({"url": "http://x/", "expect_status": value})


@pytest.mark.parametrize(
    "url", ["", "127.0.0.1:80", "ftp://x/", "http:///health", "http://me:secret@x/", "http://x:99999/", "http://[::1/"]
)
def test_invalid_url_is_refused_without_echoing_a_secret(url: str) -> None:
    with pytest.raises(ValidationError) as caught:
        HttpOptions.model_validate({"url": url})
    assert "secret" not in str(caught.value.errors(include_input=False)[0]["msg"])


@pytest.mark.parametrize("headers", [{"A b": "x"}, {"A": "x\r\nB: y"}, {"": "x"}])
def test_invalid_header_and_header_injection_are_refused(headers: dict[str, str]) -> None:
    with pytest.raises(ValidationError, match="Name: text"):
        HttpOptions.model_validate({"url": "http://x/", "headers": headers})


def test_header_values_are_hidden_in_repr_and_json() -> None:
    options = HttpOptions.model_validate({"url": "http://x/", "headers": {"Authorization": "Bearer secret"}})
    assert "secret" not in repr(options)
    assert "secret" not in options.model_dump_json()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"expect_json": {"a-b.status": "UP"}}, "expected a JMESPath expression"),
        ({"expect_regex": "(?!a)"}, "RE2 syntax"),
        ({"body": "x"}, "requires method: POST"),
        ({"method": "HEAD", "reject_text": "x"}, "no body"),
    ],
)
def test_invalid_condition_or_body_is_refused(options: dict[str, object], message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        HttpOptions.model_validate({"url": "http://x/", **options})
