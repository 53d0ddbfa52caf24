"""Counts the requests of a side with Prometheus queries, for a proxy without counters."""

from __future__ import annotations

import math
from urllib.parse import urlencode

from pydantic import BaseModel, ValidationError

from actions.base import ActionError
from actions.http_exchange import Request, exchange, read_headers
from agent.configuration.sections.traffic import PrometheusCounts
from agent.policies.canary import Counts
from agent.toolkit.text import as_suffix

TIMEOUT_S = 3.0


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
            numbers[key] = _parse_count(response.status, response.text, f"counts.{key} for {side}")
    return Counts(**numbers)


def _parse_count(status: int, text: str, label: str) -> int:
    try:
        response = _Response.model_validate_json(text)
    except ValidationError:
        response = _Response()
    if response.data is None:
        raise ActionError(f"Prometheus did not answer {label} with a number (HTTP {status}){as_suffix(response.error)}")
    result = response.data.result
    values = [item.value[1] for item in result if isinstance(item, _Series)] or [item for item in result[1:] if isinstance(item, float)]
    if not values or not all(math.isfinite(value) and value >= 0 for value in values):
        raise ActionError(f"Prometheus has no data for {label}")
    return round(sum(values))
