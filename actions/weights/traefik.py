"""Traefik: a weighted service in a file of its file provider, read back from its API and counted from its Prometheus metrics.

A weighted service that names a missing service answers 404 to all clients, even if that one has the weight 0. So a side at 0 is left out.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Annotated, ClassVar
from urllib.parse import quote

from pydantic import BaseModel, Field, TypeAdapter

from actions.base import ActionError
from actions.proxies.common import AtomicFile
from actions.proxies.options import BaseUrl
from actions.proxies.traefik import YamlPath
from actions.proxies.traefik_api import Element, Service, TraefikApi
from actions.weights.base import HEADER, ProxyState, Reading, WeightedProxy, WeightOptions, Weights, percentages, read_managed_file
from actions.weights.traefik_metrics import parse_connections, parse_counters
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.polling import Polling
from agent.toolkit.security.tls_options import TlsOptions
from agent.toolkit.threads import in_thread

MAX_SERVICES = 10_000
ServiceName = Annotated[str, Field(pattern=r"^[A-Za-z0-9_.-]+(@[a-z]+)?$")]


class TraefikWeightOptions(WeightOptions, TlsOptions):
    """Options for a weighted service in a file that Traefik watches."""

    sides_key: ClassVar[str] = "services"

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

    @property
    def measures(self) -> frozenset[str]:
        return frozenset({"errors", "latency"})

    @property
    def may_be_sticky(self) -> bool:
        return self.sticky


class _Child(BaseModel):
    name: str
    weight: int = 1


class _Children(BaseModel):
    """The part of a weighted, mirroring or failover service that names other services."""

    services: tuple[_Child, ...] = ()
    service: str = ""
    fallback: str = ""


class _Service(Service):
    weighted: _Children = _Children()
    mirroring: _Children = _Children()
    failover: _Children = _Children()
    hashed: _Children = Field(default=_Children(), alias="highestRandomWeight")
    routers: tuple[str, ...] = Field(default=(), alias="usedBy")

    @property
    def children(self) -> set[str]:
        provider = self.name.partition("@")[2]
        names = [child.name for child in (*self.weighted.services, *self.hashed.services)]
        names += [self.mirroring.service, self.failover.service, self.failover.fallback]
        return {name if "@" in name else f"{name}@{provider}" for name in names if name}


class _Router(Element):
    using: tuple[str, ...] = ()


_ROUTER = TypeAdapter(_Router)
_SERVICE = TypeAdapter(_Service)
_SERVICES = TypeAdapter(tuple[_Service, ...])


class TraefikWeights(WeightedProxy[TraefikWeightOptions]):
    """One weighted service of this host's Traefik."""

    kind: ClassVar[str] = "traefik_file"
    options_model: ClassVar[type[BaseModel]] = TraefikWeightOptions
    description: ClassVar[str] = "a weighted Traefik service, in a watched file"

    def __init__(self, options: TraefikWeightOptions) -> None:
        super().__init__(options)
        self._file = AtomicFile(options.path, options.timeout)
        self._api = TraefikApi(options.api, options, options.headers_file, options.timeout)
        self._name = f"{options.service}@file"
        self._services = {side: name if "@" in name else f"{name}@file" for side, name in options.services.items()}

    async def read(self) -> ProxyState:
        missing = {}
        down = {}
        for side, name in self._services.items():
            service = await self._service(name)
            if service is None:
                missing[side] = f"Traefik has no service {name} (the side is stopped, or the name is wrong)"
            elif service.is_disabled:
                missing[side] = f"Traefik has disabled the service {name}{service.quoted_error}"
            elif service.is_down:
                down[side] = f"every server of {name} fails Traefik's health check"
        split = await self._service(self._name)
        weights = self._weights_of(split)
        if split is None:
            outage = f"Traefik has no service {self._name}"
        elif split.is_disabled:
            outage = f"Traefik has disabled the service {self._name}{split.quoted_error}"
        else:
            outage = await self._router_problem(split) or "; ".join(reason for side, reason in down.items() if weights.get(side))
        return ProxyState(weights, missing, down, outage)

    async def update(self, weights: Weights) -> None:
        options = self._options
        weighted: dict[str, object] = {
            "services": [{"name": self._services[side], "weight": weight} for side, weight in weights.items() if weight]
        }
        if options.sticky:
            weighted["sticky"] = {"cookie": {"name": f"quorate_{options.service}", "httpOnly": True}}
        text = f"{HEADER}{json.dumps({'http': {'services': {options.service: {'weighted': weighted}}}}, indent=2)}\n"
        if await read_managed_file(self._file) != text:
            await self._file.write(text)
        async for _ in Polling(options.timeout):
            if await self._weights() == weights:
                return
        message = f"Traefik has not loaded {options.path} within {options.timeout:g} s"
        raise ActionError(f"{message}. Check that its file provider watches this directory, and see its log")

    async def counters(self, slow_s: float | None) -> Reading:
        url = self._options.metrics or f"{self._options.api}/metrics"
        response = await self._api.get("Traefik's metrics endpoint", url)
        if response.is_truncated:
            raise ActionError(f"the metrics at {url} are larger than 4 MiB. Use `counts` to query Prometheus instead")
        if response.status != 200 or "\ntraefik_" not in response.text:
            raise ActionError(f"there are no Traefik metrics at {url} (HTTP {response.status}). Enable them with --metrics.prometheus")
        sides = await in_thread(parse_counters, response.text, self._services, slow_s)
        connections = await in_thread(parse_connections, response.text, await self._entry_points())
        unobserved = "responses that break off or hang, which Traefik does not count"
        if reason := await self._disproportion_reason():
            sides = {side: replace(counters, by_weight=0) for side, counters in sides.items()}
            return Reading(sides, (f"{unobserved}; they cannot be inferred from the weights, because {reason}",), connections)
        return Reading(sides, (f"{unobserved}, unless they are frequent in a step below 100 %",), connections)

    async def _entry_points(self) -> set[str]:
        """Return the entry points of the routers that use the split directly."""
        split = await self._service(self._name)
        names = () if split is None else split.routers
        routers = [await self._router(name) for name in names]
        return {entry_point for router in routers if router is not None for entry_point in router.using}

    async def _disproportion_reason(self) -> str:
        """Return why the two sides may get requests out of proportion to their weights, or an empty string if there is no such reason."""
        if self._options.sticky:
            return "clients are sticky"
        sides = set(self._services.values())
        for service in await self._all_services():
            if service.name in sides and service.routers:
                return f"the router {service.routers[0]} also uses a side"
            if service.name != self._name and service.children & sides:
                return f"the service {service.name} also uses a side"
        return ""

    async def _router_problem(self, split: _Service) -> str:
        """Return why no working router leads to the split, directly or through other services; empty if one does."""
        problem = f"no router of Traefik uses the service {self._name}"
        services = None
        parents = [split]
        for parent in parents:  # grows, but has each service only once
            for name in parent.routers:
                router = await self._router(name)
                if router is None:
                    continue
                if not router.is_disabled:
                    return ""
                problem = f"Traefik has disabled the router {name}{router.quoted_error}"
            services = services or await self._all_services()
            parents.extend([candidate for candidate in services if parent.name in candidate.children and candidate not in parents])
        return problem

    async def _weights(self) -> Weights:
        return self._weights_of(await self._service(self._name))

    def _weights_of(self, split: _Service | None) -> Weights:
        children = {} if split is None or split.is_disabled else {child.name: child.weight for child in split.weighted.services}
        return percentages({side: children.get(name, 0) for side, name in self._services.items()})

    async def _service(self, name: str) -> _Service | None:
        return await self._api.read(_SERVICE, f"http/services/{name}")

    async def _router(self, name: str) -> _Router | None:
        return await self._api.read(_ROUTER, f"http/routers/{quote(name, safe='@')}")

    async def _all_services(self) -> tuple[_Service, ...]:
        return await self._api.read(_SERVICES, f"http/services?per_page={MAX_SERVICES}") or ()
