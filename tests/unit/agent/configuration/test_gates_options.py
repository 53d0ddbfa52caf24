import pytest

from agent.configuration.sections.gates import validate_check_reference


@pytest.mark.parametrize("text", ["east", "east-1/matchpoint-runners_nodepool.v2", "a/0:1"])
def test_need_may_name_a_check_or_one_of_its_components(text: str) -> None:
    assert validate_check_reference(text) == text


@pytest.mark.parametrize("value", ["", "East", "east/", "/pool", "east/a/b", "east pool", 5, None, ["east"]])
def test_malformed_need_is_rejected(value: object) -> None:
    with pytest.raises(ValueError, match=r"^expected the name of a check, or CHECK/PART$"):
        validate_check_reference(value)
