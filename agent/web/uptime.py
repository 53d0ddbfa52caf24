"""/api/v1/uptime: the availability of all checks and groups in a period, as JSON or CSV."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC

from aiohttp import web

from agent.configuration.check_labels import parse_label_filter
from agent.coordination.health_report import UptimeQuery
from agent.monitoring.availability.csv_export import omissions, outages_csv, subjects_csv
from agent.monitoring.availability.period import DEFAULT_PERIOD, parse_period
from agent.monitoring.availability.report import MAX_BARS, MAX_OUTAGES, MAX_PATTERNS, UptimeReport
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from agent.web.api import cached_json
from agent.web.single_flight import CachedResponse, SingleFlight
from agent.web.source import StatusSource

DEFAULT_OUTAGES = 100
MAX_PATTERN_LENGTH = 100
MAX_HEADER_LENGTH = 1000
PARAMETERS = ("period", "name", "label", "outages", "bars", "format")
CSV_FORMATS = {"csv": subjects_csv, "outages-csv": outages_csv}


async def read(source: StatusSource, single_flight: SingleFlight, request: web.Request) -> web.StreamResponse:
    """Respond with a report."""
    name = request.query.get("format", "json")
    if name != "json" and name not in CSV_FORMATS:
        raise web.HTTPBadRequest(text=f"format: expected json, {' or '.join(CSV_FORMATS)}")
    query = parse_query(request, source.wall_ms(), MAX_OUTAGES if name == "outages-csv" else DEFAULT_OUTAGES)

    async def build() -> CachedResponse:
        report = await source.uptime(query)
        if name == "json":
            return await in_thread(cached_json, report)
        text = await in_thread(CSV_FORMATS[name], report)
        return CachedResponse(text.encode(), "text/csv; charset=utf-8", headers=_csv_headers(report, lists_outages=name == "outages-csv"))

    return await single_flight.respond(request, f"uptime {request.query_string}", build)


def _csv_headers(report: UptimeReport, *, lists_outages: bool) -> tuple[tuple[str, str], ...]:
    """Return the headers that mark an incomplete CSV: one for programs, and a file name for browsers."""
    reasons = "; ".join(omissions(report, lists_outages=lists_outages))
    if not reasons:
        return ()
    return (
        ("Quorate-Incomplete", clean(reasons, MAX_HEADER_LENGTH).encode("ascii", "replace").decode()),
        ("Content-Disposition", f'attachment; filename="{"outages" if lists_outages else "availability"}-incomplete.csv"'),
    )


def parse_query(request: web.Request, wall_ms: int, default_outages: int = DEFAULT_OUTAGES) -> UptimeQuery:
    parameters = request.query
    if parameters.keys() - set(PARAMETERS):
        raise web.HTTPBadRequest(text=f"expected only the parameters {', '.join(PARAMETERS)}")
    patterns = tuple(parameters.getall("name", ()))
    if len(patterns) > MAX_PATTERNS or any(len(pattern) > MAX_PATTERN_LENGTH for pattern in patterns):
        raise web.HTTPBadRequest(text=f"name: expected at most {MAX_PATTERNS} names or patterns of up to {MAX_PATTERN_LENGTH} characters")
    start_s, end_s = _parsed("period", lambda: parse_period(parameters.get("period", DEFAULT_PERIOD), wall_ms / 1000, UTC))
    return UptimeQuery(
        identity="",
        start_ms=round(1000 * start_s),
        end_ms=max(round(1000 * end_s), round(1000 * start_s) + 1),
        now_ms=wall_ms,
        patterns=patterns,
        labels=_parsed("label", lambda: parse_label_filter(parameters.getall("label", ()))),
        outages=_parsed("outages", lambda: _number(parameters.get("outages", str(default_outages)), MAX_OUTAGES)),
        bars=_parsed("bars", lambda: _number(parameters.get("bars", "0"), MAX_BARS)),
    )


def _number(text: str, maximum: int) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) < 10 and int(text) <= maximum):
        raise ValueError(f"expected a number from 0 to {maximum}")
    return int(text)


def _parsed[T](parameter: str, parse: Callable[[], T]) -> T:
    try:
        return parse()
    except ValueError as error:
        raise web.HTTPBadRequest(text=f"{parameter}: {error}") from None
