"""The options of the provider `rfc2136`, which both the endpoint and its client read."""

from __future__ import annotations

from typing import Literal

from actions.dns.options import Server, ZonedOptions, parse_server
from agent.toolkit.option_types import AbsolutePath


class Rfc2136Options(ZonedOptions):
    """Options for dynamic updates (RFC 2136) on your own server: BIND, Knot or PowerDNS."""

    provider: Literal["rfc2136"]
    server: Server
    """The zone's primary server, which receives the updates."""
    tsig_file: AbsolutePath | None = None
    """The TSIG key, in the format of `tsig-keygen`. It signs updates and queries, so it can select a BIND view."""
    secondaries: tuple[Server, ...] | None = None
    """The secondary servers that must serve a change before it is complete. Defaults to the zone's NS records, at the primary's port."""

    @property
    def location(self) -> str:
        host, port = parse_server(self.server)
        return " ".join(str(part) for part in (host.lower(), port != 53 and f"port {port}", self.tsig_file) if part)
