import pytest

from agent.configuration.gates import validate_need


@pytest.mark.parametrize("text", ["east", "east-1/matchpoint-runners_nodepool.v2", "a/0:1"])
def test_a_check_or_a_part_of_one(text: str) -> None:
    assert validate_need(text) == text


@pytest.mark.parametrize("given", ["", "East", "east/", "/pool", "east/a/b", "east pool", 5, None, ["east"]])
def test_anything_else_names_none(given: object) -> None:
    with pytest.raises(ValueError, match=r"^expected the name of a check, or CHECK/PART$"):
        validate_need(given)
