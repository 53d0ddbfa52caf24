"""The options common to all DNS providers (`dns: {provider: ...}`). Provider-specific options are defined beside each provider.

Options never contain secrets: each provider names a file, or reads its usual environment variable.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address
from typing import Annotated, Self

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, PrivateAttr, model_validator

from agent.toolkit.option_types import normalise

LABEL = r"[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?"
APEX = "@"
"""The name of the zone itself, as in zone files."""


def _parse_domain(text: str) -> str:
    if re.fullmatch(rf"{LABEL}(\.{LABEL})*\.?", text, re.ASCII) is None or len(text) > 253:
        raise ValueError("expected a domain name: letters, digits, - and _ between single dots")
    return text.removesuffix(".").lower()


def _parse_host_name(text: str) -> str:
    return text if text == APEX else _parse_domain(text)


def _parse_address(text: str) -> str:
    return normalise(ip_address, text, "expected an IP address, such as 192.0.2.11 or 2001:db8::11")


def has_host_name(targets: tuple[str, ...]) -> bool:
    """Return whether the targets contain a host name. This relies on no top-level domain being numeric."""
    return any(":" not in target and not target.rpartition(".")[2].isdigit() for target in targets)


def _parse_target(text: str) -> str:
    with suppress(ValueError):
        return _parse_address(text)
    with suppress(ValueError):
        if "." in (name := _parse_domain(text)) and has_host_name((name,)):
            return name
    raise ValueError("expected an IP address or a fully qualified host name, such as 192.0.2.11 or lb.example.test")


def _check_single_host_name(targets: tuple[str, ...]) -> tuple[str, ...]:
    if len(targets) > 1 and has_host_name(targets):
        raise ValueError("expected either IP addresses or one host name, because a CNAME record cannot share its name with other records")
    return targets


def _parse_seconds(value: object) -> object:
    """Convert a duration such as `5s` or `1m` to the number of seconds that DNS uses. Other values are returned unchanged."""
    match = re.fullmatch(r"([0-9]{1,6})([smh])", value, re.ASCII) if isinstance(value, str) else None
    return value if match is None else int(match[1]) * {"s": 1, "m": 60, "h": 3600}[match[2]]


def _validate_server(text: str) -> str:
    parse_server(text)
    return text


def parse_server(text: str, default_port: int = 53) -> tuple[str, int]:
    """Return the host and port of `HOST`, `HOST:PORT`, an IPv6 address or `[IPV6]:PORT`. Raises ValueError for anything else."""
    is_bare_ipv6 = text.count(":") > 1 and not text.startswith("[")
    match = None if is_bare_ipv6 else re.fullmatch(r"(?:\[([0-9A-Fa-f:.]+)\]|([^\s:\[\]/@]+))(?::([0-9]{1,5}))?", text, re.ASCII)
    if is_bare_ipv6:
        return _parse_address(text), default_port
    if match is None or not 1 <= int(match[3] or default_port) <= 65535:
        raise ValueError("expected a server: HOST or HOST:PORT")
    return match[1] or match[2], int(match[3] or default_port)


Domain = Annotated[str, AfterValidator(_parse_domain)]
HostName = Annotated[str, AfterValidator(_parse_host_name)]
Targets = Annotated[
    tuple[Annotated[str, AfterValidator(_parse_target)], ...], Field(min_length=1, max_length=8), AfterValidator(_check_single_host_name)
]
Server = Annotated[str, AfterValidator(_validate_server)]


class DnsOptions(BaseModel):
    """The options common to all DNS providers."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    provider: str
    """The DNS provider."""
    name: HostName | Annotated[tuple[HostName, ...], Field(min_length=1, max_length=16)]
    """The record name relative to the zone, such as db, or a list of names. Use @ for the zone apex."""
    ttl: Annotated[int, BeforeValidator(_parse_seconds), Field(ge=1, le=86400)] = 5
    """The TTL of the records in seconds. Clients may take this much longer to find a new leader."""
    addresses: Mapping[str, Targets] = {}
    """For each member or site, the IP addresses that clients use, or one host name for a CNAME. Default: the member's `address`."""

    @property
    def names(self) -> tuple[str, ...]:
        """The names as they are written in the configuration."""
        return (self.name,) if isinstance(self.name, str) else self.name

    @property
    def location(self) -> str:
        """What tells two copies of a zone at this provider apart, such as a public and a private one."""
        return ""

    def makes_cname(self, targets: tuple[str, ...]) -> bool:
        return has_host_name(targets)


class NameServerOptions(BaseModel):
    """The options of providers that are updated through an API."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    name_servers: tuple[Server, ...] | None = None
    """The authoritative name servers at which the name is verified, as HOST or HOST:PORT. Default: those that the zone names."""


class ZonedOptions(DnsOptions):
    """The options of providers that manage zones."""

    zone: Domain
    """The zone that contains the record."""
    _shows_location: bool = PrivateAttr(default=False)

    @model_validator(mode="after")
    def _check_names_are_relative(self) -> Self:
        """Reject a fully qualified name. It would become db.example.test.example.test, and the real record would never be updated."""
        for name in self.names:
            if f".{name}".endswith(f".{self.zone}"):
                relative_name = name.removesuffix(self.zone).removesuffix(".") or APEX
                raise ValueError(f"expected name: {relative_name}, relative to the zone, instead of {name}")
        return self

    @property
    def full_names(self) -> tuple[str, ...]:
        """The fully qualified names, without the final dot."""
        return tuple(self.zone if name == APEX else f"{name}.{self.zone}" for name in self.names)

    @property
    def label(self) -> str:
        """The provider in the route's name."""
        return f"{self.provider} {self.location}" if self._shows_location else self.provider

    def with_location_shown(self) -> Self:
        """Return these options for a route that would otherwise have the name of another."""
        options = self.model_copy()
        options._shows_location = True  # noqa: SLF001 - its own class
        return options
