"""Harnesses for the DNS providers in the endpoint contract: each creates endpoints, edits records manually and resolves the name.

A provider joins the contract through `HARNESSES` in its unit test. All are real servers except two: Route 53 is moto over HTTP, and
Cloudflare is the fake in tests/servers/cloudflare.py.
"""

import abc
import json
import urllib.request
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

from actions.endpoint import LeaderEndpoint
from tests.servers.name_servers import ZONE, answers

NAME = f"db.{ZONE}"
EPOCH_RECORD = f"_quorate.{NAME}"
ADDRESSES: Mapping[str, tuple[str, ...]] = {
    "pg1": ("192.0.2.11", "2001:db8::11"),
    "pg2": ("192.0.2.12",),
    "pg3": ("192.0.2.13", "2001:db8::13"),
}
ALIASES: Mapping[str, tuple[str, ...]] = {"east": ("lb.east.invalid",), "west": (f"ns1.{ZONE}",)}
"""CNAME targets by site: one outside the zone, and one inside it, which name servers resolve in the same response."""
COMMON_OPTIONS: Mapping[str, Any] = {"name": "db", "addresses": {**ADDRESSES, **ALIASES}}


class DnsHarness(abc.ABC):
    """A DNS provider with an empty zone. Its methods block, because they represent the actions of other programs."""

    has_cas = True
    """Whether the provider rejects an update if the records have changed since they were read."""
    has_aliases = True
    has_name_server = True
    name_servers_key = "name_servers"

    @abc.abstractmethod
    def endpoint(self, *, secret: str | None = None, **options: Any) -> LeaderEndpoint:
        """Return a new endpoint. Pass `secret` to give it wrong credentials. `options` replace the usual ones."""

    @abc.abstractmethod
    def resolve(self) -> set[str]:
        """Return the addresses that a client resolves, or the CNAME target with or without its final dot."""

    @abc.abstractmethod
    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        """Set the IPv4 address as an operator would, and the epoch's TXT record if `epoch_text` is given. Leave other records unchanged."""

    def create_cname(self, target: str) -> None:
        """Make the name a CNAME record, as it was before quorate. Only for a provider that `has_aliases`."""
        raise NotImplementedError

    @abc.abstractmethod
    def stop(self) -> None:
        """Stop the provider, so that it no longer responds."""


def resolve_at(address: str, port: int) -> set[str]:
    return set(answers(address, port, NAME, "CNAME")) or {value for kind in ("A", "AAAA") for value in answers(address, port, NAME, kind)}


def send(method: str, url: str, body: object, headers: Mapping[str, str]) -> None:
    request = urllib.request.Request(url, json.dumps(body).encode(), dict(headers), method=method)  # noqa: S310 - a local test server
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=240):
        pass


def async_harness(make: Callable[[Path], Any]) -> Callable[[Path], AbstractAsyncContextManager[DnsHarness]]:
    """Wrap a harness factory that is a synchronous context manager in an asynchronous one."""

    @asynccontextmanager
    async def running(directory: Path) -> AsyncIterator[DnsHarness]:
        with make(directory) as harness:
            yield harness

    return running


DnsHarnesses = Mapping[str, Callable[[Path], AbstractAsyncContextManager[DnsHarness]]]
"""Harness factories by name. The name is the provider, followed by the server if the provider is tested on more than one."""
