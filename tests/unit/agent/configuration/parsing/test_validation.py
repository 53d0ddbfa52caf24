from enum import StrEnum
from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field

from agent.configuration.parsing.document import Tree
from agent.configuration.parsing.validation import Section, path_of_loc, validate


class Colour(StrEnum):
    RED = "red"


class Inner(BaseModel):
    model_config = ConfigDict(extra="forbid")
    number: int
    text: str = "x"
    ratio: float = 0.5


class Outer(BaseModel):
    model_config = ConfigDict(extra="forbid")
    inner: Inner | None = None
    choice: Literal["all"] | tuple[Colour, ...] = "all"
    names: dict[Annotated[str, Field(pattern="^[a-z]+$")], Inner] = {}


def validate_outer(values: dict[str, Tree]) -> tuple[Outer | None, list[tuple[str | int, ...]], tuple[tuple[str | int, ...], ...]]:
    result = validate(Outer, values, Section({}))
    return result.model, [problem.path for problem in result.problems], result.removed


def test_valid_values_give_no_errors_and_drop_nothing() -> None:
    model, problems, dropped = validate_outer({"inner": {"number": 5}, "choice": ["red"]})
    assert model == Outer(inner=Inner(number=5), choice=(Colour.RED,))
    assert (problems, dropped) == ([], ())


def test_scalars_are_coerced_to_text_and_floats() -> None:
    model, problems, _ = validate_outer({"inner": {"number": 5, "text": 12, "ratio": "0.25"}, "names": {"a": {"number": 1, "text": True}}})
    assert problems == []
    assert model is not None
    assert model.inner == Inner(number=5, text="12", ratio=0.25)
    assert model.names["a"].text == "true"


def test_text_is_coerced_to_a_number_only_if_it_is_plain_digits() -> None:
    assert validate_outer({"inner": {"number": "0x5", "ratio": "1e3"}})[1] == [("inner", "number"), ("inner", "ratio")]
    assert validate_outer({"inner": {"number": "5"}})[0] == Outer(inner=Inner(number=5))


def test_invalid_optional_value_is_dropped_and_the_rest_is_used() -> None:
    model, problems, dropped = validate_outer({"inner": {"number": 5, "text": []}, "choice": "all"})
    assert model == Outer(inner=Inner(number=5))
    assert problems == [("inner", "text")]
    assert dropped == (("inner", "text"),)


def test_section_with_a_missing_key_is_dropped_and_reported_once() -> None:
    model, problems, dropped = validate_outer({"inner": {"text": "y"}, "names": {"a": {"number": "x"}, "b": {"number": 1}}})
    assert problems == [("inner", "number"), ("names", "a", "number")]
    assert model == Outer(names={"b": Inner(number=1)})
    assert {("inner",), ("names", "a")} <= set(dropped)


def test_union_error_comes_from_the_branch_that_matched_furthest() -> None:
    assert validate_outer({"choice": ["red", "blue"]})[1] == [("choice", 1)]
    assert validate_outer({"choice": "none"})[1] == [("choice",)]
    assert validate_outer({"choice": ["red", "blue"]})[2] == (("choice",),)


def test_invalid_name_is_reported_at_its_key() -> None:
    assert validate_outer({"names": {"A": {"number": 1}}})[1] == [("names", "A")]


def test_missing_key_is_not_reported_together_with_its_misspelling() -> None:
    assert validate_outer({"inner": {"numbre": 5}})[1] == [("inner", "numbre")]


def test_missing_key_at_the_root_gives_no_model() -> None:
    result = validate(Inner, {"text": "x"}, Section({}, ("at",)))
    assert result.model is None
    assert [problem.path for problem in result.problems] == [("at", "number")]


def test_error_path_omits_pydantic_type_names() -> None:
    assert path_of_loc({"choice": ["red"]}, ("choice", "tuple[Colour, ...]", 0)) == ("choice", 0)
