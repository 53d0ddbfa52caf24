"""A value that the user has chosen, such as the result of a query or the length of a queue, and the thresholds for it. Pure."""

from __future__ import annotations

import operator
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Annotated, Any

from pydantic import Field

from checks.base import CheckOptions, Facts, Measurement, Result
from checks.findings import Cause, Finding, degraded, extend, healthy, unhealthy

Limit = Annotated[float, Field(allow_inf_nan=False)]
_RULES = (
    ("unhealthy_above", operator.gt, unhealthy, Cause.VALUE_TOO_HIGH),
    ("unhealthy_below", operator.lt, unhealthy, Cause.VALUE_TOO_LOW),
    ("degraded_above", operator.gt, degraded, Cause.VALUE_TOO_HIGH),
    ("degraded_below", operator.lt, degraded, Cause.VALUE_TOO_LOW),
)


class Thresholds(CheckOptions):
    """The limits for a value. A value that equals a limit is within it."""

    degraded_above: Limit | None = None
    """Report degraded if the value is greater."""
    unhealthy_above: Limit | None = None
    """Report unhealthy if the value is greater."""
    degraded_below: Limit | None = None
    """Report degraded if the value is less."""
    unhealthy_below: Limit | None = None
    """Report unhealthy if the value is less."""

    @property
    def limits(self) -> dict[str, float]:
        """The limits that are set, by key."""
        return {key: limit for key, *_ in _RULES if (limit := getattr(self, key)) is not None}

    def validate_limits(self, source_key: str) -> None:
        """Raise ValueError if the limits contradict each other, or the option `source_key`, which provides the value, is not set."""
        limits = self.limits
        if limits and getattr(self, source_key) is None:
            raise ValueError(f"{next(iter(limits))} requires {source_key}")
        ascending = [key for key in ("unhealthy_below", "degraded_below", "degraded_above", "unhealthy_above") if key in limits]
        for lower, upper in pairwise(ascending):
            if limits[lower] > limits[upper]:
                raise ValueError(f"{lower} must not be greater than {upper}")

    def evaluate(self, subject: str, value: float) -> Finding:
        """Return the finding for `value`. `subject` begins the message, as in "the query returned"."""
        limits = self.limits
        sentence = f"{subject} {value:.15g}"
        for key, exceeds, finding, cause in _RULES:
            if key in limits and exceeds(value, limits[key]):
                return finding(cause, f"{sentence} ({key}: {limits[key]:.15g})")
        return healthy(sentence)


@dataclass(frozen=True, slots=True)
class ValueFacts(Facts):
    """The value, if it could be read, and the facts that the check's level provides."""

    value: float | None
    server: Facts | None

    @property
    def headroom(self) -> Mapping[str, float | None] | None:
        return getattr(self.server, "headroom", None)


def with_value(measurements: Sequence[Measurement[Any]], value: Measurement[ValueFacts]) -> tuple[Measurement[Any], ...]:
    """Return the measurements of a check type whose facts are either its own or ValueFacts."""

    def of_server(measurement: Measurement[Any]) -> Measurement[Any]:
        def read(facts: Facts) -> Any:
            server = facts.server if isinstance(facts, ValueFacts) else facts
            return None if server is None else measurement.read(server)

        return replace(measurement, read=read)

    of_value = replace(value, read=lambda facts: value.read(facts) if isinstance(facts, ValueFacts) else None)
    return (*map(of_server, measurements), of_value)


def add_value(result: Result, reading: tuple[Finding, float | None] | None) -> Result:
    """Return `result` with the finding and the value of the user's query or queue, if that was read."""
    return result if reading is None else extend(result, reading[0], ValueFacts(reading[1], result.facts))
