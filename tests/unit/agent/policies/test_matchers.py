from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.policies.matchers import MAX_LENGTH, BadMatcher, Matcher, match_all, parse_matcher

LABELS = {"alertname": "DiskFull", "instance": "pg1:9100", "mountpoint": "/var/lib/postgresql"}


@pytest.mark.parametrize(
    ("text", "holds"),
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
def test_as_in_alertmanagers_routes(text: str, holds: bool) -> None:
    assert parse_matcher(text).matches(LABELS) is holds


def test_quotes_and_escapes() -> None:
    assert parse_matcher(r'"a b"="say \"x\"\n"') == Matcher("a b", "=", 'say "x"\n')


@pytest.mark.parametrize("text", ["", "alertname", "=x", "a==~", 'a="x', "a=~(", "a b=c", "{a=b}", "a=" + "x" * MAX_LENGTH])
def test_what_is_no_matcher(text: str) -> None:
    if text == "a==~":
        assert parse_matcher(text) == Matcher("a", "=", "=~")
        return
    with pytest.raises(BadMatcher, match=r"expected|regular expression"):
        parse_matcher(text)


def test_all_must_hold() -> None:
    matchers = (parse_matcher("alertname=DiskFull"), parse_matcher("instance=~pg1.*"))
    assert match_all(matchers, LABELS)
    assert not match_all(matchers, {**LABELS, "instance": "pg2:9100"})
    assert match_all((), {})


@given(st.text(max_size=60))
def test_garbage_is_refused_or_a_matcher(text: str) -> None:
    with suppress(BadMatcher):
        parse_matcher(text).matches(LABELS)
