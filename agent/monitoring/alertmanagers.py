"""Queries the Alertmanagers for open alerts, because a webhook may be old, or its alert may have been silenced since.

The API has no pagination, so each query has filters. They select a superset of what the remediations match; the matchers still decide.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from urllib.parse import urlencode

from actions.base import ActionError
from agent.configuration.sections.remediations import Alerts
from agent.policies.matchers import Matcher
from agent.toolkit.clients.http_response import BODY_LIMIT_BYTES
from agent.toolkit.text import size_text
lazy from actions.http_exchange import Request, exchange, read_headers

TIMEOUT_S = 3.0
"""For all queries to one Alertmanager."""
HTTP_OK = 200
MAX_QUERY_CHARACTERS = 6000
"""Proxies commonly refuse a request line of more than 8 KiB."""
_LABEL = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_PORTABLE_PATTERN = re.compile(r"(?:[A-Za-z0-9_|-]|\.[*+]?)+")
"""Patterns that mean the same to Python and to Alertmanager."""

Labels = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class OpenAlerts:
    """The labels of the active alerts. `suppressed` are those that are silenced or inhibited."""

    firing: tuple[Labels, ...]
    suppressed: tuple[Labels, ...] = ()


async def fetch_open_alerts(settings: Alerts, matchers: Iterable[Iterable[Matcher]]) -> tuple[OpenAlerts | None, dict[str, str]]:
    """Return the open alerts that may match one of the matcher lists, and a message for the URL of each Alertmanager that failed.

    The alerts are None if no Alertmanager responded.
    """
    queries = queries_for(matchers)
    results = await asyncio.gather(*(_query_alertmanager(settings, url, queries) for url in settings.alertmanagers))
    responses = [item for result in results if isinstance(result, list) for item in result]
    failures = {url: result for url, result in zip(settings.alertmanagers, results, strict=True) if isinstance(result, str)}
    if not responses:
        return None, failures
    firing = (item for response in responses for item in response.firing)
    suppressed = (item for response in responses for item in response.suppressed)
    return OpenAlerts(tuple(firing), tuple(suppressed)), failures


def queries_for(matchers: Iterable[Iterable[Matcher]]) -> list[str]:
    """Return the query strings with which to fetch the matching alerts from Alertmanager.

    Remediations that filter by the same labels are combined into one query, up to the maximum query length.
    """
    batches: dict[frozenset[str], list[list[dict[str, str]]]] = {}
    for matcher_list in matchers:
        patterns = {matcher.label: pattern for matcher in matcher_list if (pattern := _pattern(matcher))}
        if not patterns:
            return [""]
        similar = batches.setdefault(frozenset(patterns), [[]])
        if similar[-1] and len(_query([*similar[-1], patterns])) > MAX_QUERY_CHARACTERS:
            similar.append([])
        similar[-1].append(patterns)
    return [_query(batch) for similar in batches.values() for batch in similar]


def _query(batch: list[dict[str, str]]) -> str:
    choices = {label: "|".join(dict.fromkeys(patterns[label] for patterns in batch)) for label in batch[0]}
    return "?" + urlencode([("filter", f'{label}=~"(?s){pattern}"') for label, pattern in choices.items()])


def _pattern(matcher: Matcher) -> str:
    """Return a regular expression for an Alertmanager query that matches every label value that the matcher accepts.

    The expression contains no quotes or escapes, and may also match other values. Return "" if no such expression can be built.
    """
    if _LABEL.fullmatch(matcher.label) is None:
        return ""
    if matcher.operator == "=":
        return re.sub(r"[^A-Za-z0-9_-]", ".", matcher.value)
    is_portable = matcher.operator == "=~" and _PORTABLE_PATTERN.fullmatch(matcher.value) is not None
    return matcher.value if is_portable and not matcher.matches({}) else ""


async def _query_alertmanager(settings: Alerts, url: str, queries: Iterable[str]) -> list[OpenAlerts] | str:
    """Return the result of every query, or an error message if one of them failed."""
    name = f"Alertmanager at {url}"
    results = []
    try:
        async with asyncio.timeout(TIMEOUT_S):
            for query in queries:
                request = Request("GET", f"{url}/api/v2/alerts{query}", tls=settings.client_tls)
                response = await exchange(name, request, await read_headers(settings.headers_file, TIMEOUT_S), TIMEOUT_S)
                if response.status != HTTP_OK:
                    hint = "; check the credentials in alerts.headers_file" if response.status in {401, 403} else ""
                    return f"{name} returned HTTP {response.status}{hint}"
                if response.is_truncated:
                    return f"{name} has more than {size_text(BODY_LIMIT_BYTES)} of open alerts; give each remediation an `=` matcher"
                if (alerts := parse_alerts(response.text)) is None:
                    return f"{name} sent an invalid response"
                results.append(alerts)
    except TimeoutError:
        return f"{name} did not respond within {TIMEOUT_S:g} s"
    except ActionError as error:
        return str(error)
    return results


def parse_alerts(text: str) -> OpenAlerts | None:
    """Parse one response, or return None if it is invalid."""
    try:
        payload = json.loads(text)
        alerts = [(alert["status"]["state"], {str(name): str(value) for name, value in alert["labels"].items()}) for alert in payload]
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return None
    if not isinstance(payload, list):
        return None
    suppressed = tuple(labels for state, labels in alerts if state == "suppressed")
    return OpenAlerts(tuple(labels for state, labels in alerts if state != "suppressed"), suppressed)
