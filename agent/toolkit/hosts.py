"""The syntax of a host. Hosts end up in connection strings and proxy configurations, where other characters have a meaning. Pure."""

from __future__ import annotations

import re
from ipaddress import ip_address

_NAME = re.compile(r"(?:\w[\w-]*+\.)*+(?:\w[\w-]*+)?")
_ZONE = re.compile(r"[\w.-]+", re.ASCII)


def is_host(text: str) -> bool:
    """Return whether the text is an IP address (IPv6 without brackets) or a host name."""
    address, has_zone, zone = text.partition("%")
    try:
        ip_address(address)
    except ValueError:
        return bool(text) and _NAME.fullmatch(text) is not None and re.fullmatch(r"[0-9]+(\.[0-9]+){3}", text) is None
    return not has_zone or (":" in address and _ZONE.fullmatch(zone) is not None)


def as_network(host: str) -> str:
    """Return an IP address as a network that contains only it. A host name is returned unchanged."""
    try:
        return f"{host}/{ip_address(host).max_prefixlen}"
    except ValueError:
        return host


def with_port(host: str, port: int | str) -> str:
    """Return `host:port`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
