"""The typed responses of Traefik's API: its routers and services, and which of their servers are up. Pure.

Traefik reports a server as UP until an active health check fails. For a service without a health check, UP proves nothing.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum

from pydantic import Field
from pydantic.dataclasses import dataclass as parsed

from checks.base import Facts, Measurement, Unit

UP = "UP"


class State(StrEnum):
    """The status of a router or service in Traefik."""

    ENABLED = "enabled"
    WARNING = "warning"
    DISABLED = "disabled"


@parsed(frozen=True)
class Count:
    """The number of routers, services or middlewares, with their warnings and errors."""

    total: int = 0
    warnings: int = 0
    errors: int = 0


@parsed(frozen=True)
class Section:
    """The counts for one protocol."""

    routers: Count = field(default_factory=Count)
    services: Count = field(default_factory=Count)
    middlewares: Count = field(default_factory=Count)


@parsed(frozen=True)
class Overview:
    """`/api/overview`."""

    http: Section
    tcp: Section = field(default_factory=Section)
    udp: Section = field(default_factory=Section)

    @property
    def errors(self) -> int:
        return sum(count.errors for count in self._counts)

    @property
    def warnings(self) -> int:
        return sum(count.warnings for count in self._counts)

    @property
    def _counts(self) -> tuple[Count, ...]:
        return tuple(
            count for section in (self.http, self.tcp, self.udp) for count in (section.routers, section.services, section.middlewares)
        )


@parsed(frozen=True)
class EntryPoint:
    """An entry of `/api/entrypoints`."""

    name: str
    address: str = ""

    @property
    def port(self) -> int | None:
        """Its TCP port."""
        port = self.address.rpartition(":")[2].removesuffix("/tcp")
        return int(port) if port.isdecimal() else None


@parsed(frozen=True)
class RouterTls:
    """The TLS settings of a router."""

    resolver: str = Field(default="", alias="certResolver")


@parsed(frozen=True)
class Router:
    """An entry of `/api/http/routers` or `/api/tcp/routers`."""

    name: str
    status: State
    error: tuple[str, ...] = ()
    rule: str = ""
    entry_points: tuple[str, ...] = Field(default=(), alias="entryPoints")
    tls: RouterTls | None = None


@parsed(frozen=True)
class Server:
    """A server of a load balancer. With the weight 0 it receives no requests."""

    url: str = ""
    address: str = ""
    """Instead of `url`, for TCP."""
    weight: int = 1


@parsed(frozen=True)
class Share:
    """An entry of a weighted service."""

    name: str
    weight: int = 1


@parsed(frozen=True)
class Forwarding:
    """The section `weighted`, `mirroring` or `failover` of a service that passes requests on to others."""

    services: tuple[Share, ...] = ()
    service: str = ""
    fallback: str = ""


@parsed(frozen=True)
class LoadBalancer:
    """The load balancer of a service. Only its servers and the presence of a health check are read."""

    servers: tuple[Server, ...] = ()
    health_check: object = Field(default=None, alias="healthCheck")


@parsed(frozen=True)
class Service:
    """An entry of `/api/http/services` or `/api/tcp/services`."""

    name: str
    status: State
    error: tuple[str, ...] = ()
    server_status: dict[str, str] | None = Field(default=None, alias="serverStatus")
    load_balancer: LoadBalancer | None = Field(default=None, alias="loadBalancer")
    weighted: Forwarding | None = None
    mirroring: Forwarding | None = None
    failover: Forwarding | None = None

    @property
    def forwards_to(self) -> tuple[str, ...]:
        """The full names of the services that answer its requests."""
        section = self.weighted or self.mirroring or self.failover or Forwarding()
        names = (*(share.name for share in section.services if share.weight > 0), section.service, section.fallback)
        return tuple(name if "@" in name else f"{name}@{self.name.partition('@')[2]}" for name in names if name)

    @property
    def serving(self) -> int:
        """The number of its own servers that receive requests."""
        unused = {server.url or server.address for server in (self.load_balancer or LoadBalancer()).servers if server.weight <= 0}
        return max(0, (self.servers or 0) - len(unused.union(self.down)))

    @property
    def servers(self) -> int | None:
        """The number of the service's backend servers, or None if it forwards to other services or is internal to Traefik."""
        return None if self.load_balancer is None else max(len(self.load_balancer.servers), len(self.server_status or {}))

    @property
    def down(self) -> tuple[str, ...]:
        """The servers that fail Traefik's health check."""
        return tuple(sorted(address for address, status in (self.server_status or {}).items() if status != UP))

    @property
    def is_checked(self) -> bool:
        """Whether the service has a health check. Without one, Traefik reports its servers as UP without testing them."""
        return self.load_balancer is not None and self.load_balancer.health_check is not None


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate that Traefik serves for a name or has loaded."""

    names: str
    serial: int
    expires_wall_s: float


@dataclass(frozen=True, slots=True)
class TraefikFacts(Facts):
    """The measurements of one run. Values that were not requested or could not be read are empty."""

    overview: Overview | None = None
    routers: tuple[Router, ...] = ()
    services: tuple[Service, ...] = ()
    certificates: tuple[Certificate, ...] = ()
    reloaded_wall_s: float | None = None
    """When it last loaded a configuration, in whole seconds."""


def _load_balanced(facts: TraefikFacts) -> list[Service]:
    """Return the load-balanced services, starting with those that have a server down.

    With this order, the limit on the number of metric series drops the healthy services first.
    """
    return sorted((service for service in facts.services if service.servers is not None), key=lambda service: not service.down)


def _expiries(facts: TraefikFacts) -> dict[str, float]:
    expiries: dict[str, float] = {}
    for certificate in sorted(facts.certificates, key=lambda item: item.expires_wall_s):
        expiries.setdefault(certificate.names, certificate.expires_wall_s)
    return expiries


MEASUREMENTS: tuple[Measurement[TraefikFacts], ...] = (
    Measurement("routers", Unit.NONE, "HTTP routers.", lambda f: f.overview.http.routers.total if f.overview else None, is_key=True),
    Measurement("services", Unit.NONE, "HTTP services.", lambda f: f.overview.http.services.total if f.overview else None),
    Measurement(
        "errors", Unit.NONE, "Routers, services and middlewares with an error.", lambda f: f.overview.errors if f.overview else None
    ),
    Measurement(
        "warnings", Unit.NONE, "Routers, services and middlewares with a warning.", lambda f: f.overview.warnings if f.overview else None
    ),
    Measurement(
        "servers_down",
        Unit.NONE,
        "Servers of all services that fail Traefik's health check.",
        lambda f: sum(len(service.down) for service in f.services) if f.services else None,
        is_key=True,
    ),
    Measurement(
        "servers", Unit.NONE, "Servers of a service.", lambda f: {s.name: s.servers for s in _load_balanced(f)}, labels=("service",)
    ),
    Measurement(
        "servers_up",
        Unit.NONE,
        "Servers of a service that receive requests.",
        lambda f: {s.name: s.serving for s in _load_balanced(f)},
        labels=("service",),
    ),
    Measurement("certificate_expiry", Unit.TIMESTAMP, "When a certificate expires.", _expiries, labels=("name",)),
    Measurement("reload", Unit.TIMESTAMP, "The last reload; needs metrics_url.", lambda f: f.reloaded_wall_s, title="reloaded"),
)


def entries_named(entries: Iterable[Router] | Iterable[Service], name: str) -> tuple[Router | Service, ...]:
    """Return the entries called `name`. A name without `@provider` matches any provider."""
    return tuple(entry for entry in entries if entry.name == name or entry.name.partition("@")[0] == name)


def final_services(service: Service, services: Iterable[Service]) -> list[Service]:
    """Return the services that in the end answer the requests which `service` passes on."""
    unvisited = {other.name: other for other in services}
    pending = list(service.forwards_to)
    reached = []
    while pending:
        if (other := unvisited.pop(pending.pop(0), None)) is not None:
            reached.append(other)
            pending += other.forwards_to
    return [other for other in reached if not other.forwards_to]
