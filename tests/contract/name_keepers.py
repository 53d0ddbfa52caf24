"""Who keeps DNS names, as the contract of signposts needs it: a signpost of ours, another hand, and what clients are told.

A provider joins the contract by the `KEEPERS` of its own unit test. All are real servers but two: Route 53 is moto's, over HTTP, and
Cloudflare is tests/servers/cloudflare.
"""

from __future__ import annotations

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
MARK = f"_quorate.{NAME}"
ADDRESSES: Mapping[str, tuple[str, ...]] = {
    "pg1": ("192.0.2.11", "2001:db8::11"),
    "pg2": ("192.0.2.12",),
    "pg3": ("192.0.2.13", "2001:db8::13"),
}
ALIASES: Mapping[str, tuple[str, ...]] = {"east": ("lb.east.invalid",), "west": (f"ns1.{ZONE}",)}
"""By site: a host name outside the zone, and one inside it, which name servers resolve in the same answer."""
COMMON: Mapping[str, Any] = {"name": "db", "addresses": {**ADDRESSES, **ALIASES}}


class Keeper(abc.ABC):
    """One provider with an empty zone. Everything but the signpost blocks: it is another program's doing."""

    compares = True
    """Whether it changes nothing when something else stands there than was read."""
    has_aliases = True

    @abc.abstractmethod
    def endpoint(self, *, secret: str | None = None) -> LeaderEndpoint:
        """A new one; `secret`: a wrong one."""

    @abc.abstractmethod
    def told(self) -> set[str]:
        """The addresses that a client is told, or the target of the CNAME with or without its final dot."""

    @abc.abstractmethod
    def by_hand(self, address: str, mark: str | None = None) -> None:
        """Another hand: the IPv4 address is this one, all else stays; `mark`: and so says the epoch's record."""

    @abc.abstractmethod
    def stop(self) -> None:
        """It answers no more."""


def told_by(address: str, port: int) -> set[str]:
    return set(answers(address, port, NAME, "CNAME")) or {value for kind in ("A", "AAAA") for value in answers(address, port, NAME, kind)}


def send(method: str, url: str, body: object, headers: Mapping[str, str]) -> None:
    request = urllib.request.Request(url, json.dumps(body).encode(), dict(headers), method=method)  # noqa: S310 - our own server
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=240):
        pass


def blocking(make: Callable[[Path], Any]) -> Callable[[Path], AbstractAsyncContextManager[Keeper]]:
    """One that is started and stopped without a loop."""

    @asynccontextmanager
    async def running(folder: Path) -> AsyncIterator[Keeper]:
        with make(folder) as keeper:
            yield keeper

    return running


Keepers = Mapping[str, Callable[[Path], AbstractAsyncContextManager[Keeper]]]
"""Each of them running, by its name: the provider, and where it is tried on a second server, what that is."""
