"""The views of a check's measurements and of its detailed report. Nothing here knows a check type."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator

from agent.monitoring.check_report import CheckReport
from agent.monitoring.overview import MAX_SENTENCE
from agent.toolkit.text import format_lsn, size_text
from agent.web.views.parts import Phrase, View, ago, measured, moment, since, value
from checks.base import Unit
from checks.measuring import Description, Sample

HEADROOM_METRIC = "quorate_headroom_ratio"
FACT_UNITS = {"_wall_s": Unit.TIMESTAMP, "_bytes": Unit.BYTES, "_s": Unit.SECONDS, "_ratio": Unit.RATIO}
"""Facts are text. By convention their names end with their unit."""
_NUMBER = re.compile(r"-?[0-9]{1,30}(\.[0-9]+)?(e[-+]?[0-9]{1,2})?")


def _with_unit(number: float, unit: Unit, wall_s: float) -> str | View:
    if not math.isfinite(number):
        return str(number)
    match unit:
        case Unit.BYTES:
            return size_text(round(number))
        case Unit.SECONDS:
            return measured(number)
        case Unit.TIMESTAMP:
            return moment(number, wall_s)
        case Unit.RATIO:  # rounded down near the ends, so that only a ratio of 1 is 100%
            return f"{number:.0%}" if 0.1 <= number <= 0.99 else f"{math.floor(1000 * number + 1e-9) / 10:g}%"
        case _:
            return f"{number:,.3f}".rstrip("0").rstrip(".")


def _values(samples: Iterable[Sample], descriptions: Iterable[Description], wall_s: float) -> Iterator[View]:
    """A sample without a description is left out. A headroom has a `ratio`, which is drawn as a gauge."""
    by_metric = {description.metric: description for description in descriptions}
    for sample in (sample for sample in samples if sample.metric in by_metric):
        description = by_metric[sample.metric]
        text = _with_unit(sample.value, description.unit, wall_s)
        label = " ".join(sample.labels.values())
        if sample.metric == HEADROOM_METRIC:
            yield {**value(label.replace("_", " "), f"{text} {description.title}", help_text=description.help), "ratio": sample.value}
        else:
            yield value(f"{description.title} ({label})" if label else description.title, text, help_text=description.help)


def brief_values(samples: Iterable[Sample], descriptions: Iterable[Description], wall_s: float) -> list[list[View]]:
    """Return the values, with a count and the headroom of the same resource in one entry."""
    by_name: dict[object, list[View]] = {}
    for entry in _values(samples, descriptions, wall_s) if samples else ():
        by_name.setdefault(entry["name"], []).append(entry)
    return [sorted(entries, key=lambda entry: "ratio" in entry) for entries in by_name.values()]


def report_view(report: CheckReport, wall_s: float) -> View:
    check = report.check
    settings = (
        f"{check.level} level",
        check.severity and f"severity {check.severity}",
        check.every_s and f"runs every {check.every_s:g} s",
    )
    summary: Phrase = [" · ".join(text for text in settings if text)]
    summary += [] if check.last_run_wall_s is None else [" · last run ", ago(check.last_run_wall_s, wall_s)]
    summary += [] if check.since_wall_s is None else [f" · {check.status} ", since(check.since_wall_s, wall_s)]
    latencies_s = () if report.day is None else report.day.latencies_s
    highest_s = max((latency_s for latency_s in latencies_s if latency_s is not None), default=None)
    read_wall_s = report.stale_facts_wall_s
    return {
        "message": check.sentence if len(check.sentence) > MAX_SENTENCE else "",
        "summary": summary,
        "values": [*_values(check.measurements, report.measurements, wall_s)],
        "latencies": None if highest_s is None else {"values_s": latencies_s, "title": f"Mean latency (highest {measured(highest_s)})"},
        "log": report.log,
        "facts": [_fact(path, text, wall_s) for path, text in report.facts.items()],
        "facts_title": ["All data of the last run"] if read_wall_s is None else ["Stale data, read ", ago(read_wall_s, wall_s)],
        "has_stale_facts": read_wall_s is not None,
    }


def _fact(path: str, text: str, wall_s: float) -> View:
    suffix = next((suffix for suffix in FACT_UNITS if path.endswith(suffix) and _NUMBER.fullmatch(text)), "")
    name = path.removesuffix(suffix).replace("_", " ").replace(".", " \u203a ")
    if path.endswith("lsn") and re.fullmatch("[0-9]{1,20}", text):
        return value(name, format_lsn(int(text)), help_text=path)
    return value(name, _with_unit(float(text), FACT_UNITS[suffix], wall_s) if suffix else text, help_text=path)
