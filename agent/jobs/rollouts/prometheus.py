"""Counts the requests of a side with Prometheus queries, for a proxy without counters."""

from __future__ import annotations

import contextlib
import math
from urllib.parse import urlencode

from pydantic import BaseModel, ValidationError

from actions.base import ActionError
from actions.http_exchange import Request, exchange, read_headers
from agent.configuration.sections.traffic import PrometheusCounts
from agent.policies.canary import Counts
from agent.toolkit.text import as_suffix

TIMEOUT_S = 3.0
WINDOWS_S = (5, 10, 15, 20, 25, 30, 45, 60, 90, 120, 300)


class NoData(ActionError):
    """Prometheus has answered, but with no series. `key` is that of the query."""

    def __init__(self, key: str, side: str) -> None:
        super().__init__(f"Prometheus has no data for counts.{key} for {side}")
        self.key = key


class _Series(BaseModel):
    value: tuple[float, float]


class _Data(BaseModel):
    result: tuple[_Series, ...] | tuple[float, float]
    """A vector, or a scalar with its time."""


class _Response(BaseModel):
    data: _Data | None = None
    error: str = ""


async def query_counts(section: PrometheusCounts, side: str, window_s: float) -> Counts:
    """Query the side's request counts, or raise ActionError.

    An empty result is an error, because missing data must not be mistaken for the absence of errors.
    """
    headers = await read_headers(section.headers_file, TIMEOUT_S)
    queries = {"requests": section.requests, "errors": section.errors, "slow": section.slow, "client_errors": section.client_errors}
    numbers = {}
    for key, query in queries.items():
        if query is not None:
            text = query.replace("{side}", side).replace("{window}", f"{max(1, math.floor(window_s))}s")
            url = f"{section.prometheus.rstrip('/')}/api/v1/query?{urlencode({'query': text})}"
            response = await exchange("Prometheus", Request("GET", url, tls=section.client_tls), headers, TIMEOUT_S)
            numbers[key] = _parse_count(response.status, response.text, key, side)
    return Counts(**numbers, latencies=None)


async def longest_delay_s(section: PrometheusCounts, side: str) -> float:
    """Return how long Prometheus may take to count a new series, or raise ActionError if it does not count this side.

    That is two scrape intervals, and a window that has data is longer than one.
    """
    for window_s in WINDOWS_S[:-1]:
        with contextlib.suppress(NoData):
            await query_counts(section, side, window_s)
            return 2.0 * window_s
    await query_counts(section, side, WINDOWS_S[-1])
    return 2.0 * WINDOWS_S[-1]


def _parse_count(status: int, text: str, key: str, side: str) -> int:
    try:
        response = _Response.model_validate_json(text)
    except ValidationError:
        response = _Response()
    if response.data is None:
        raise ActionError(f"Prometheus did not answer counts.{key} for {side} with a number (HTTP {status}){as_suffix(response.error)}")
    result = response.data.result
    values = [item.value[1] for item in result if isinstance(item, _Series)] or [item for item in result[1:] if isinstance(item, float)]
    if not values or not all(math.isfinite(value) and value >= 0 for value in values):
        raise NoData(key, side)
    return round(sum(values))
