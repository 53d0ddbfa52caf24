from collections.abc import Callable

import pytest

from agent.configuration.sections.remediations import validate_alertmanager_url, validate_confirmation, validate_target_node
from agent.policies.matchers import parse_matcher
from checks.network import validated_by

matcher = validated_by(parse_matcher).func


@pytest.mark.parametrize(
    ("validate", "text"),
    [
        (validate_alertmanager_url, "http://192.0.2.11:9093"),
        (validate_alertmanager_url, "https://alerts.example.test/alertmanager"),
        (validate_target_node, "edge1"),
        (validate_target_node, "{instance}"),
        (matcher, "severity=~critical|page"),
    ],
)
def test_valid_remediation_values_are_returned_unchanged(validate: Callable[[str], str], text: str) -> None:
    assert validate(text) == text


@pytest.mark.parametrize(
    ("validate", "value"),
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
def test_invalid_remediation_values_are_rejected(validate: Callable[[object], object], value: object) -> None:
    with pytest.raises(ValueError, match="expected"):
        validate(value)


def test_alertmanager_url_is_normalised_and_valid_confirm_values_are_accepted() -> None:
    assert validate_alertmanager_url("http://192.0.2.11:9093/") == "http://192.0.2.11:9093"
    assert (validate_confirmation("there"), validate_confirmation(2)) == ("there", 2)
