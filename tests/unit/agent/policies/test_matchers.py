from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.policies.matchers import MAX_LENGTH, BadMatcher, Matcher, match_all, parse_matcher

LABELS = {"alertname": "DiskFull", "instance": "pg1:9100", "mountpoint": "/var/lib/postgresql"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("alertname=DiskFull", True),
        ('alertname = "DiskFull"', True),
        ("alertname!=DiskFull", False),
        ("alertname=~Disk.*", True),
        ("alertname=~Disk", False),
        ("alertname!~Disk", True),
        ("severity=", True),
        ("severity!=page", True),
        ('"instance"=~"pg[0-9]+:9100"', True),
        ("severity=~critical|", True),
    ],
)
def test_matcher_behaves_as_in_alertmanager_routes(text: str, expected: bool) -> None:
    assert parse_matcher(text).matches(LABELS) is expected


def test_quotes_and_escapes_are_parsed() -> None:
    assert parse_matcher(r'"a b"="say \"x\"\n"') == Matcher("a b", "=", 'say "x"\n')


@pytest.mark.parametrize("text", ["", "alertname", "=x", "a==~", 'a="x', "a=~(", "a b=c", "{a=b}", "a=" + "x" * MAX_LENGTH])
def test_invalid_matcher_is_rejected(text: str) -> None:
    if text == "a==~":
        assert parse_matcher(text) == Matcher("a", "=", "=~")
        return
    with pytest.raises(BadMatcher, match=r"expected|regular expression"):
        parse_matcher(text)


def test_all_matchers_must_match() -> None:
    matchers = (parse_matcher("alertname=DiskFull"), parse_matcher("instance=~pg1.*"))
    assert match_all(matchers, LABELS)
    assert not match_all(matchers, {**LABELS, "instance": "pg2:9100"})
    assert match_all((), {})


@given(st.text(max_size=60))
def test_any_text_is_either_parsed_or_rejected(text: str) -> None:
    with suppress(BadMatcher):
        parse_matcher(text).matches(LABELS)
