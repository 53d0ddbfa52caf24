"""Counts the requests of a side with Prometheus queries, for a proxy without counters."""

from __future__ import annotations

import math
from urllib.parse import urlencode

from pydantic import BaseModel, ValidationError

from actions.base import ActionError
from actions.http_exchange import Request, exchange, read_headers
from agent.configuration.traffic import PrometheusCounts
from agent.policies.canary import Counts
from agent.toolkit.words import quoted

TIMEOUT_S = 3.0


class _Series(BaseModel):
    value: tuple[float, float]


class _Data(BaseModel):
    result: tuple[_Series, ...] | tuple[float, float]
    """A vector, or a scalar with its time."""


class _Answer(BaseModel):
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
            numbers[key] = _number(response.status, response.text, f"counts.{key} for {side}")
    return Counts(**numbers)


def _number(status: int, text: str, what: str) -> int:
    try:
        answer = _Answer.model_validate_json(text)
    except ValidationError:
        answer = _Answer()
    if answer.data is None:
        raise ActionError(f"Prometheus did not answer {what} with a number (HTTP {status}){quoted(answer.error)}")
    result = answer.data.result
    values = [each.value[1] for each in result if isinstance(each, _Series)] or [each for each in result[1:] if isinstance(each, float)]
    if not values or not all(math.isfinite(value) and value >= 0 for value in values):
        raise ActionError(f"Prometheus has no data for {what}")
    return round(sum(values))
