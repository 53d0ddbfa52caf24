import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from checks.exec import MAX_MEASURES, Measure, parse_performance_data


@pytest.mark.parametrize(
    ("text", "measures"),
    [
        ("/var=42MB;80;90;0;100", (Measure("/var", 42.0, "MB", "80", "90"),)),
        (" time=0.002s;;;0.000 size=512B;;;0", (Measure("time", 0.002, "s"), Measure("size", 512.0, "B"))),
        ("'disk of ''x'' a=b'=1,5%;~:10;@5:8", (Measure("disk of 'x' a=b", 1.5, "%", "~:10", "@5:8"),)),
        ("load1=.5;5;10 rta=1e-3ms", (Measure("load1", 0.5, "", "5", "10"), Measure("rta", 0.001, "ms"))),
        ("users=U nothing here = 3 x=", ()),
    ],
)
def test_plugin_performance_data_is_parsed(text: str, measures: tuple[Measure, ...]) -> None:
    assert parse_performance_data(text) == measures


def test_number_of_parsed_measures_is_limited() -> None:
    assert len(parse_performance_data("a=1 " * 10000)) == MAX_MEASURES


BOUNDS = st.sampled_from(["", "10", "10:", "~:1.5", "@5:8"])
MEASURES = st.builds(
    Measure,
    st.text("ab1/_ ='é", min_size=1, max_size=8).filter(lambda label: not label.startswith("'")),
    st.floats(allow_nan=False, allow_infinity=False),
    st.sampled_from(["", "s", "ms", "%", "B", "MB", "c"]),
    BOUNDS,
    BOUNDS,
)


@settings(derandomize=True, database=None)
@given(st.lists(MEASURES, max_size=4), st.sampled_from([" ", "  ", "\n", "\r\n"]), st.sampled_from(["", ";0", ";0;100"]))
def test_formatted_performance_data_round_trips(measures: list[Measure], separator: str, limits: str) -> None:
    def format_measure(measure: Measure) -> str:
        label = "'{}'".format(measure.label.replace("'", "''")) if set(measure.label) & set(" ='") else measure.label
        return f"{label}={measure.value!r}{measure.unit};{measure.warn};{measure.crit}{limits}"

    assert list(parse_performance_data(separator.join(map(format_measure, measures)))) == measures


@settings(derandomize=True, database=None)
@given(st.text(alphabet="a='; 0123456789.,eE+-%|\n", max_size=200))
def test_arbitrary_text_is_parsed_without_error(text: str) -> None:
    assert all(math.isfinite(measure.value) for measure in parse_performance_data(text))


@pytest.mark.extended
@pytest.mark.parametrize("unit", ["a", "'", "a''", "a'''", "' ", "=", "1", "a=", '{"id":1},'])
def test_a_mebibyte_without_measures_is_parsed_in_linear_time(unit: str) -> None:
    """A quadratic search needs hours for these, so the test runner's timeout ends it."""
    parsed = parse_performance_data(unit * ((1 << 20) // len(unit)) + " last=1")
    assert [(measure.label, measure.value) for measure in parsed] == [("last", 1.0)]
