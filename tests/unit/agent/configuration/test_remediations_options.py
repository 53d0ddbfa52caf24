from __future__ import annotations

from collections.abc import Callable

import pytest

from agent.configuration.remediations import validate_alertmanager_url, validate_confirmation, validate_target_node
from agent.policies.matchers import parse_matcher
from checks.network import validated_by

matcher = validated_by(parse_matcher).func


@pytest.mark.parametrize(
    ("read", "text"),
    [
        (validate_alertmanager_url, "http://192.0.2.11:9093"),
        (validate_alertmanager_url, "https://alerts.example.test/alertmanager"),
        (validate_target_node, "edge1"),
        (validate_target_node, "{instance}"),
        (matcher, "severity=~critical|page"),
    ],
)
def test_what_is_taken_as_it_is(read: Callable[[str], str], text: str) -> None:
    assert read(text) == text


@pytest.mark.parametrize(
    ("read", "given"),
    [
        (validate_alertmanager_url, "http://me:secret@192.0.2.11:9093"),
        (validate_alertmanager_url, "ftp://192.0.2.11"),
        (validate_alertmanager_url, "http://192.0.2.11/?a=b"),
        (validate_target_node, "{}"),
        (validate_target_node, "{a} or {b}"),
        (matcher, "ShopDown"),
        (validate_confirmation, 0),
        (validate_confirmation, True),
        (validate_confirmation, "2"),
    ],
)
def test_what_is_refused(read: Callable[[object], object], given: object) -> None:
    with pytest.raises(ValueError, match="expected"):
        read(given)


def test_an_address_ends_without_a_slash_and_a_check_counts_for_nodes_or_there() -> None:
    assert validate_alertmanager_url("http://192.0.2.11:9093/") == "http://192.0.2.11:9093"
    assert (validate_confirmation("there"), validate_confirmation(2)) == ("there", 2)
