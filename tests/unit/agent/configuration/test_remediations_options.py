from __future__ import annotations

from collections.abc import Callable

import pytest

from agent.configuration.remediations import address, place, sureness
from agent.policies.matchers import parse_matcher
from checks.network import as_written

matcher = as_written(parse_matcher).func


@pytest.mark.parametrize(
    ("read", "text"),
    [
        (address, "http://192.0.2.11:9093"),
        (address, "https://alerts.example.test/alertmanager"),
        (place, "edge1"),
        (place, "{instance}"),
        (matcher, "severity=~critical|page"),
    ],
)
def test_what_is_taken_as_it_is(read: Callable[[str], str], text: str) -> None:
    assert read(text) == text


@pytest.mark.parametrize(
    ("read", "given"),
    [
        (address, "http://me:secret@192.0.2.11:9093"),
        (address, "ftp://192.0.2.11"),
        (address, "http://192.0.2.11/?a=b"),
        (place, "{}"),
        (place, "{a} or {b}"),
        (matcher, "ShopDown"),
        (sureness, 0),
        (sureness, True),
        (sureness, "2"),
    ],
)
def test_what_is_refused(read: Callable[[object], object], given: object) -> None:
    with pytest.raises(ValueError, match="expected"):
        read(given)


def test_an_address_ends_without_a_slash_and_a_check_counts_for_nodes_or_there() -> None:
    assert address("http://192.0.2.11:9093/") == "http://192.0.2.11:9093"
    assert (sureness("there"), sureness(2)) == ("there", 2)
