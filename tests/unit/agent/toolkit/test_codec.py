import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from typing import ClassVar

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.jobs.record import JobId
from agent.toolkit.codec import CodecError, dumps, from_json, loads, loads_strictly, to_json


class Colour(StrEnum):
    RED = "red"
    BLUE = "blue"


class Size(IntEnum):
    SMALL = 1


@dataclass(frozen=True, slots=True)
class Point:
    x: int
    y: float = 0.5


class AnyShape:
    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Shape(AnyShape):
    sides: ClassVar[int] = 0
    name: str


@dataclass(frozen=True, slots=True)
class Circle(Shape):
    centre: Point


@dataclass(frozen=True, slots=True)
class Ring(Circle):
    stored_as: ClassVar[str] = "Hoop"
    width: int | None = None


@dataclass(frozen=True, slots=True)
class Everything:
    flag: bool
    text: str
    raw: bytes
    colour: Colour
    size: Size
    maybe: Point | None
    either: int | str
    points: tuple[Point, ...]
    pair: tuple[int, str]
    pairs: tuple[tuple[int, int], ...]
    colours: frozenset[Colour]
    by_name: Mapping[str, Point]
    by_colour: Mapping[Colour, int]
    shape: AnyShape
    shapes: tuple[AnyShape, ...]
    extra: dict[str, int] = field(default_factory=dict)


points = st.builds(Point, st.integers(), st.floats(allow_nan=False, allow_infinity=False))
shapes = st.one_of(
    st.builds(Shape, st.text()),
    st.builds(Circle, st.text(), points),
    st.builds(Ring, st.text(), points, st.none() | st.integers()),
)
everything = st.builds(
    Everything,
    flag=st.booleans(),
    text=st.text() | st.just("/srv/caf\udce9"),
    raw=st.binary(),
    colour=st.sampled_from(Colour),
    size=st.sampled_from(Size),
    maybe=st.none() | points,
    either=st.integers() | st.text(),
    points=st.lists(points, max_size=3).map(tuple),
    pair=st.tuples(st.integers(), st.text()),
    pairs=st.lists(st.tuples(st.integers(), st.integers()), max_size=3).map(tuple),
    colours=st.frozensets(st.sampled_from(Colour)),
    by_name=st.dictionaries(st.text(), points, max_size=3),
    by_colour=st.dictionaries(st.sampled_from(Colour), st.integers()),
    shape=shapes,
    shapes=st.lists(shapes, max_size=3).map(tuple),
    extra=st.dictionaries(st.text(), st.integers(), max_size=2),
)


@given(everything)
def test_every_supported_type_round_trips_with_its_class(value: Everything) -> None:
    decoded = loads(Everything, dumps(value))
    assert decoded == value
    assert type(decoded.shape) is type(value.shape)
    assert dumps(decoded) == dumps(value)


def test_class_name_is_stored_only_for_a_derived_dataclass() -> None:
    assert to_json(Circle("c", Point(1))) == {"class": "Circle", "name": "c", "centre": {"x": 1, "y": 0.5}}
    assert to_json(Shape("s")) == {"name": "s"}


def test_derived_class_is_decoded_only_as_itself_or_one_of_its_bases() -> None:
    ring = {"class": "Hoop", "name": "r", "centre": {"x": 1}, "width": None}
    assert from_json(Circle, ring) == from_json(Shape, ring) == from_json(Ring, ring) == Ring("r", Point(1))
    with pytest.raises(CodecError, match=r"'Circle' is not a subclass of Ring"):
        from_json(Ring, {"class": "Circle", "name": "c", "centre": {"x": 1}})


def test_missing_field_gets_its_default() -> None:
    assert from_json(Point, {"x": 1}) == Point(1, 0.5)


@pytest.mark.parametrize(
    ("kind", "raw", "message"),
    [
        (int, "1", "Expected `int`, got `str`"),
        (int, True, "Expected `int`, got `bool`"),
        (int, 1.0, "Expected `int`, got `float`"),
        (bool, 1, "Expected `bool`, got `int`"),
        (str, 1, "Expected `str`, got `int`"),
        (float, "1", "Expected `float`, got `str`"),
        (float, True, "Expected `float`, got `bool`"),
        (float, 10**400, "Number out of range"),
        (bytes, "!", "Invalid base64"),
        (bytes, 7, "Expected `bytes`, got `int`"),
        (Colour, "green", "Invalid enum value 'green'"),
        (Colour, "\udc80", "surrogates not allowed"),
        (Size, True, "Expected `int`, got `bool`"),
        (Point, [], "Expected `object`, got `array`"),
        (Point, {"y": 1}, "missing required field `x`"),
        (Circle, {"name": "c", "centre": {"x": 1}}, "None is not a subclass of Circle"),
        (Circle, {"class": "Circle", "name": "c", "centre": {"x": "1"}}, "Expected `int`, got `str` - at `$.centre.x`"),
        (Shape, {"class": "Square", "name": "s"}, "'Square' is not a subclass of Shape"),
        (tuple[AnyShape, ...], [{"class": [], "name": "s"}], "[] is not a subclass of Shape - at `$[0]`"),
        (tuple[int, ...], {}, "Expected `array`, got `object`"),
        (tuple[int, ...], [1, "2"], "Expected `int`, got `str` - at `$[1]`"),
        (tuple[int, str], [1], "Expected `array` of length 2"),
        (Mapping[str, int], {"a": "b"}, "Expected `int`, got `str` - at `$[...]`"),
        (Mapping[str, int], 7, "Expected `object`, got `int`"),
        (int | None, "x", "Expected `int | null`, got `str`"),
        (JobId, "0123abcd\n", "Expected `str` matching regex"),
        (JobId, "../0123abcd", "Expected `str` matching regex"),
        (type(None), 0, "Expected `null`, got `int`"),
    ],
    ids=str,
)
def test_value_of_the_wrong_type_is_refused_with_its_path(kind: type[object], raw: object, message: str) -> None:
    with pytest.raises(CodecError) as error:
        from_json(kind, raw)
    assert message in str(error.value)


@pytest.mark.parametrize("text", [b"", b"{", b"\xff", b"[" * 100_000, b'{"x": 1, "y": NaN}', b'{"x": 1, "y": 1e999}'], ids=range(6))
def test_invalid_json_is_refused(text: bytes) -> None:
    with pytest.raises(CodecError, match="invalid JSON"):
        loads(Point, text)


def test_plain_json_that_was_read_can_be_written_again() -> None:
    raw = {"results": [1, ["a"], {"b": []}]}
    assert to_json(from_json(Mapping[str, object], raw)) == raw


@pytest.mark.parametrize("value", [float("nan"), float("inf"), object(), Point])
def test_value_without_a_json_representation_is_not_encoded(value: object) -> None:
    with pytest.raises(CodecError):
        to_json(value)


def test_output_is_compact_unless_an_indent_is_given() -> None:
    assert json.loads(dumps(Point(1), indent=1)) == {"x": 1, "y": 0.5}
    assert b"\n" in dumps(Point(1), indent=1)
    assert b"\n" not in dumps(Point(1))


@pytest.mark.parametrize("key", ["z", "class"])
def test_unknown_key_is_ignored_unless_the_reading_is_strict(key: str) -> None:
    kind = dict[str, tuple[Point, ...]]
    text = dumps({"line": [{"x": 1}, {"x": 2, key: 1}]})
    assert loads(kind, text) == loads_strictly(kind, b'{"line": [{"x": 1}, {"x": 2}]}') == {"line": (Point(1), Point(2))}
    with pytest.raises(CodecError) as error:
        loads_strictly(kind, text)
    assert str(error.value) == f"$.line[1].{key}: unknown key"
