"""Writes metrics in Prometheus's text format or in OpenMetrics. No I/O is done.

prometheus_client is not used for this, because it takes about 0.4 s for the 20,000 series of 500 checks. The tests parse the result with
it and with promtool.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import accumulate

TEXT = "text/plain; version=0.0.4; charset=utf-8"
OPEN_METRICS = "application/openmetrics-text; version=1.0.0; charset=utf-8"
_ACCEPTS_OPEN_METRICS = re.compile(r"(^|,)\s*application/openmetrics-text\s*($|[;,])")


class MetricType(StrEnum):
    """The type of a metric."""

    GAUGE = "gauge"
    COUNTER = "counter"
    HISTOGRAM = "histogram"


@dataclass(frozen=True, slots=True)
class Family:
    """A metric with the lines of all its series. The name of a counter ends in `_total`."""

    name: str
    type: MetricType
    help: str
    lines: Iterable[str]


def content_type_for(accept: str) -> str:
    """Return the content type of the response to a scrape with this Accept header."""
    return OPEN_METRICS if _ACCEPTS_OPEN_METRICS.search(accept) else TEXT


def write(families: Iterable[Family], content_type: str) -> bytes:
    """Return the body of the response to a scrape."""
    lines: list[str] = []
    for family in families:
        name = family.name
        summary = family.help.replace("\\", "\\\\").replace("\n", "\\n")
        if content_type == OPEN_METRICS:
            name = name.removesuffix("_total") if family.type is MetricType.COUNTER else name
            summary = _escape(family.help)
        lines += (f"# HELP {name} {summary}\n# TYPE {name} {family.type}\n", *family.lines)
    return "".join((*lines, "# EOF\n" if content_type == OPEN_METRICS else "")).encode()


def series(name: str, labels: Iterable[tuple[str, str]], value: float) -> str:
    """Return the line for one series of a gauge or a counter."""
    return f"{name}{_braces(_labels(labels))} {float(value)!r}\n"


def histogram(
    name: str, labels: Iterable[tuple[str, str]], bounds: Sequence[float], counts: Sequence[float], total: float
) -> Iterator[str]:
    """Yield the lines of a histogram. `counts` are not cumulative, and the last one is for the values above all `bounds`."""
    text = _labels(labels)
    count = 0.0
    start = f"{name}_bucket{{{text}{',' if text else ''}le="
    for bound, count in zip((*bounds, "+Inf"), accumulate(counts), strict=True):
        yield f'{start}"{bound}"}} {count}\n'
    yield f"{name}_count{_braces(text)} {count}\n{name}_sum{_braces(text)} {total}\n"


def _labels(labels: Iterable[tuple[str, str]]) -> str:
    return ",".join([f'{name}="{_escape(value)}"' for name, value in sorted(labels)])


def _braces(labels: str) -> str:
    return f"{{{labels}}}" if labels else ""


def _escape(text: str) -> str:
    return text.replace("\\", "\\\\").replace("\n", "\\n").replace('"', '\\"')
