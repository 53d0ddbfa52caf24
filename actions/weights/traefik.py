"""Traefik: a weighted service in a file of its file provider, read back from its API and counted from its Prometheus metrics.

A weighted service that names a missing service answers 404 to all clients, even if that one has the weight 0. So a side at 0 is left out.
"""

from __future__ import annotations

import asyncio
import json
import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, ClassVar

from pydantic import BaseModel, Field, ValidationError

from actions.base import ActionError
from actions.proxies.options import BaseUrl
from actions.proxies.parts import WholeFile, look_until
from actions.proxies.traefik import YamlPath
from actions.weights.base import HEADER, POLL_S, Counters, ProxyState, WeightedProxy, WeightOptions, Weights, percentages, read_own
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.tls_options import TlsOptions
from agent.toolkit.units import format_duration
from agent.toolkit.words import quoted

if TYPE_CHECKING:
    from prometheus_client.samples import Sample

    from actions.http_exchange import HttpResponse

DURATIONS = "traefik_service_request_duration_seconds"
CLIENT_LEFT = "499"
"""How Traefik counts a request that hung until its client gave up."""
ServiceName = Annotated[str, Field(pattern=r"^[A-Za-z0-9_.-]+(@[a-z]+)?$")]


class TraefikWeightOptions(WeightOptions, TlsOptions):
    """Options for a weighted service in a file that Traefik watches."""

    sides_key: ClassVar[str] = "services"
    measures: ClassVar[frozenset[str]] = frozenset({"errors", "latency"})

    path: YamlPath
    """A dedicated .yaml file in the directory that Traefik's file provider watches."""
    service: Annotated[str, Field(pattern=r"^[A-Za-z0-9_.-]+$")]
    """The weighted service that quorate defines. Routers refer to it as NAME@file."""
    services: dict[str, ServiceName]
    """The Traefik service of each side, such as blue@docker. Without a provider, @file is assumed."""
    api: BaseUrl = "http://127.0.0.1:8080"
    """The URL of the entry point that serves Traefik's API."""
    metrics: BaseUrl | None = None
    """The URL of Traefik's Prometheus metrics. Default: /metrics at `api`."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines for the requests to the API and the metrics, such as Authorization."""
    sticky: bool = False
    """Keep each client on one side with a cookie, for as long as that side has any weight."""


class _Child(BaseModel):
    name: str
    weight: int = 1


class _Weighted(BaseModel):
    services: tuple[_Child, ...] = ()


class _Service(BaseModel):
    status: str
    error: tuple[str, ...] = ()
    weighted: _Weighted = _Weighted()


class TraefikWeights(WeightedProxy[TraefikWeightOptions]):
    """One weighted service of this host's Traefik."""

    kind: ClassVar[str] = "traefik_file"
    options_model: ClassVar[type[BaseModel]] = TraefikWeightOptions
    leads_by: ClassVar[str] = "a weighted Traefik service, in a watched file"

    def __init__(self, options: TraefikWeightOptions) -> None:
        super().__init__(options)
        self._file = WholeFile(options.path, options.timeout)
        self._services = {side: name if "@" in name else f"{name}@file" for side, name in options.services.items()}

    async def read(self) -> ProxyState:
        missing = {}
        for side, name in self._services.items():
            service = await self._service(name)
            if service is None:
                missing[side] = f"Traefik has no service {name} (the side is stopped, or the name is wrong)"
            elif service.status == "disabled":
                missing[side] = f"Traefik has disabled the service {name}{quoted('; '.join(service.error))}"
        return ProxyState(await self._weights(), missing)

    async def update(self, weights: Weights) -> None:
        options = self._options
        weighted: dict[str, object] = {"services": [{"name": self._services[side], "weight": w} for side, w in weights.items() if w]}
        if options.sticky:
            weighted["sticky"] = {"cookie": {"name": f"quorate_{options.service}", "httpOnly": True}}
        text = f"{HEADER}{json.dumps({'http': {'services': {options.service: {'weighted': weighted}}}}, indent=2)}\n"
        if await read_own(self._file) != text:
            await self._file.write(text)
        if await look_until(self._weights, lambda found: found == weights, options.timeout, POLL_S) != weights:
            late = f"Traefik has not loaded {options.path} within {options.timeout:g} s"
            raise ActionError(f"{late}. Check that its file provider watches this directory, and see its log")

    async def counters(self, slow_s: float | None) -> Mapping[str, Counters]:
        url = self._options.metrics or f"{self._options.api}/metrics"
        response = await self._get("Traefik's metrics endpoint", url)
        if response.is_truncated:
            raise ActionError(f"the metrics at {url} are larger than 4 MiB. Use `counts` to query Prometheus instead")
        if response.status != 200 or "\ntraefik_" not in response.text:
            raise ActionError(f"there are no Traefik metrics at {url} (HTTP {response.status}). Enable them with --metrics.prometheus")
        return await asyncio.to_thread(counters_in, response.text, self._services, slow_s)

    async def _weights(self) -> Weights:
        service = await self._service(f"{self._options.service}@file")
        children = {} if service is None or service.status == "disabled" else {c.name: c.weight for c in service.weighted.services}
        return percentages({side: children.get(name, 0) for side, name in self._services.items()})

    async def _service(self, name: str) -> _Service | None:
        api = self._options.api
        response = await self._get(f"Traefik's API at {api}", f"{api}/api/http/services/{name}")
        if response.status == 404 and "service not found" in response.text:
            return None
        try:
            return _Service.model_validate_json(response.text)
        except ValidationError:
            hint = "Set headers_file" if response.status in (401, 403) else "Enable it, or set `api` to the URL of its entry point"
            raise ActionError(f"Traefik's API is not available at {api} (HTTP {response.status}). {hint}") from None

    async def _get(self, whom: str, url: str) -> HttpResponse:
        from actions.http_exchange import Request, exchange, read_headers  # noqa: PLC0415 - validating options needs no client

        options = self._options
        headers = await read_headers(options.headers_file, options.timeout)
        return await exchange(whom, Request("GET", url, tls=options.client_tls), headers, options.timeout)


def counters_in(metrics: str, services: Mapping[str, str], slow_s: float | None) -> Mapping[str, Counters]:
    """A service has no series before its first request. A stream is never slow, because its duration says nothing about latency."""
    from prometheus_client.parser import text_string_to_metric_families  # noqa: PLC0415 - only during a rollout

    labels = [f'service="{name}"' for name in services.values()]
    lines = "\n".join(line for line in metrics.splitlines() if line.startswith(DURATIONS) and any(each in line for each in labels))
    try:
        samples = [sample for family in text_string_to_metric_families(lines) for sample in family.samples]
        return {side: _counters([s for s in samples if s.labels.get("service") == name], slow_s) for side, name in services.items()}
    except (ValueError, KeyError, IndexError, OverflowError):
        raise ActionError("Traefik did not return valid Prometheus metrics") from None


def _counters(samples: list[Sample], slow_s: float | None) -> Counters:
    totals = [sample for sample in samples if sample.name == f"{DURATIONS}_count"]
    errors = sum(sample.value for sample in totals if sample.labels["code"].startswith("5") or sample.labels["code"] == CLIENT_LEFT)
    at_most: dict[float, float] = {}
    for sample in samples:
        if sample.name == f"{DURATIONS}_bucket" and sample.labels.get("protocol") not in ("websocket", "sse"):
            bound_s = float(sample.labels["le"])
            at_most[bound_s] = at_most.get(bound_s, 0) + sample.value
    if at_most and slow_s is not None and slow_s not in at_most:
        buckets = ", ".join(format_duration(bound_s) for bound_s in sorted(at_most) if math.isfinite(bound_s))
        raise ActionError(f"rollout.slow is {format_duration(slow_s)}, but must be one of Traefik's histogram buckets: {buckets}")
    slow = at_most[math.inf] - at_most[slow_s] if at_most and slow_s is not None else 0
    return Counters(round(sum(sample.value for sample in totals)), round(errors), round(slow))
