"""Reads the declared measurements of a check type from the facts of one run, as a bounded number of plain values. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import islice
from typing import Any

from agent.toolkit.security.masking import mask
from checks.base import IDENTIFIER, AnyCheck, Facts, Measurement, Result, Status, Unit

MAX_SAMPLES = 300
"""The number of samples that one check may have."""
MAX_SERIES = 50
"""The number of samples that one measurement of one check may have."""
MAX_LABEL = 100
MAX_HELP = 300
MAX_CAUSES = 5


@dataclass(frozen=True, slots=True)
class Description:
    """A measurement as the API describes it. `metric` is its name in /metrics."""

    metric: str
    title: str
    unit: Unit
    help: str
    is_counter: bool = False
    is_key: bool = False


@dataclass(frozen=True, slots=True)
class Sample:
    """One value of a measurement."""

    metric: str
    value: float
    labels: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Measured:
    """The samples of one run, and the descriptions of their metrics. `omitted` is the number of samples beyond the limits."""

    descriptions: tuple[Description, ...] = ()
    samples: tuple[Sample, ...] = ()
    omitted: int = 0


def _headroom(facts: Facts) -> Mapping[str, float | None] | None:
    shares = getattr(facts, "headroom", None)
    if not isinstance(shares, Mapping):
        return None
    return {resource: min(max(share, 0.0), 1.0) for resource, share in shares.items() if isinstance(share, int | float)}


NOTHING_MEASURED = Measured()
HEADROOM = Measurement(
    "headroom", Unit.RATIO, "Free share of a resource that can run out.", _headroom, labels=("resource",), is_key=True, title="free"
)
"""Applies to every check type, so its metric is not named after one."""


def describe(kind: str, measurement: Measurement[Any]) -> Description:
    """Return the description of a measurement of the check type `kind`."""
    prefix = "" if measurement is HEADROOM else re.sub(r"[^a-z0-9]+", "_", kind.lower())
    parts = ("quorate", prefix, measurement.name, measurement.unit.value, "total" if measurement.is_counter else "")
    title = _text(measurement.title or measurement.name.replace("_", " "), MAX_LABEL)
    summary = _text(" ".join(measurement.help.split()), MAX_HELP)
    return Description("_".join(filter(None, parts)), title, measurement.unit, summary, measurement.is_counter, measurement.is_key)


@cache
def _declared(kind: type[AnyCheck]) -> tuple[tuple[Description, Measurement[Any]], ...]:
    """Return the type's measurements with their descriptions. Other values are ignored: a plugin may use the attribute differently."""
    declared: Sequence[object] = kind.measurements if isinstance(kind.measurements, tuple | list) else ()
    described = (
        (describe(kind.kind, measurement), measurement) for measurement in (HEADROOM, *declared) if isinstance(measurement, Measurement)
    )
    return tuple({description.metric: (description, measurement) for description, measurement in described}.values())


def measure(kind: type[AnyCheck], facts: Facts | None, secrets: Collection[str] = ()) -> Measured:
    """Return the measurements in `facts`, without `secrets` in their labels. Raises whatever the `read` of a measurement raises."""
    if facts is None:
        return NOTHING_MEASURED
    descriptions: list[Description] = []
    samples: list[Sample] = []
    omitted = 0
    for description, measurement in _declared(kind):
        reading = measurement.read(facts)
        if reading is None:
            continue
        if isinstance(reading, (int, float)) and not measurement.labels and len(samples) < MAX_SAMPLES:  # most are one number
            if math.isfinite(reading):
                descriptions.append(description)
                samples.append(Sample(description.metric, float(reading), {}))
            continue
        values = dict(_values(reading, secrets))
        kept = tuple(islice(values.items(), min(MAX_SERIES, MAX_SAMPLES - len(samples))))
        omitted += len(values) - len(kept)
        descriptions += [description] if kept else []
        samples += (Sample(description.metric, value, dict(zip(measurement.labels, labels, strict=True))) for labels, value in kept)
    return Measured(tuple(descriptions), tuple(samples), omitted)


def _values(reading: float | Mapping[Any, float | None], secrets: Collection[str]) -> Iterator[tuple[tuple[str, ...], float]]:
    for key, value in reading.items() if isinstance(reading, Mapping) else (((), reading),):
        if value is not None and math.isfinite(value):
            yield tuple(_text(mask(str(label), secrets), MAX_LABEL) for label in (key if isinstance(key, tuple) else (key,))), float(value)


def _text(value: object, limit: int) -> str:
    return str(value)[:limit].encode("utf-8", "replace").decode()


def causes_of(result: Result) -> tuple[str, ...]:
    """Return the causes of a result that are valid label values. A healthy result has none."""
    if result.status is Status.HEALTHY:
        return ()
    causes = result.causes if isinstance(result.causes, tuple | list) else (result.causes,)
    return tuple(dict.fromkeys(str(cause) for cause in causes if IDENTIFIER.fullmatch(str(cause))))[:MAX_CAUSES]
