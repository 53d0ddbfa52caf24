"""Host name resolution that never blocks the event loop or its thread pool. The caller enforces the deadline."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable
from ipaddress import ip_address

from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded

Lookup = Callable[[str], list[str]]


class UnresolvedName(OSError):
    """A host name has no address. `strerror` is a complete message."""

    def __str__(self) -> str:
        return str(self.strerror)


def look_up(host: str) -> list[str]:
    """Return the distinct addresses of a host name. Blocks. Raises OSError or UnicodeError."""
    entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(entry[4][0]) for entry in entries))


def is_address(host: str) -> bool:
    """Return whether `host` is a literal IP address."""
    try:
        ip_address(host.partition("%")[0])
    except ValueError:
        return False
    return True


class Resolver:
    """Resolves names in dedicated threads. A hung name service costs one thread per name."""

    def __init__(self, lookup: Lookup = look_up) -> None:
        self._lookup = lookup
        self._pending: dict[tuple[asyncio.AbstractEventLoop, str], asyncio.Future[list[str]]] = {}

    async def resolve(self, host: str) -> list[str]:
        """Return the addresses of `host`, at least one. Raises UnresolvedName."""
        if is_address(host):
            return [host]
        key = (asyncio.get_running_loop(), host)
        pending = self._pending.get(key)
        if pending is None:
            pending = self._pending[key] = in_thread(self._look_up, host)
            pending.add_done_callback(lambda _: self._pending.pop(key))
        return await shielded(pending)

    def _look_up(self, host: str) -> list[str]:
        try:
            return self._lookup(host)
        except OSError as error:
            raise UnresolvedName(0, f"the host name {host} cannot be resolved: {error.strerror or error}") from None
        except UnicodeError:
            raise UnresolvedName(0, f"{clean(host)} is not a valid host name") from None


class FallbackResolver:
    """Resolves names, and falls back to a name's last addresses when its lookup fails or takes longer than `timeout_s`."""

    def __init__(self, timeout_s: float, lookup: Lookup = look_up) -> None:
        self.timeout_s = timeout_s
        self._lookup = lookup
        self._resolver = Resolver(self._look_up_and_store)
        self._last_addresses: dict[str, list[str]] = {}
        self._failing: set[str] = set()
        """Names whose last completed lookup failed."""

    async def resolve(self, host: str) -> list[str]:
        """Return the current or the last known addresses. Raises UnresolvedName only for a name that has never been resolved."""
        return (await self.resolve_with_status(host))[0]

    def has_address(self, host: str) -> bool:
        """Return whether `host` is an address, or has been resolved before."""
        return host in self._last_addresses or is_address(host)

    async def resolve_with_status(self, host: str) -> tuple[list[str], bool]:
        """Return the addresses as `resolve` does, and whether the name still resolves."""
        if host not in self._last_addresses:
            return await self._resolver.resolve(host), True
        with contextlib.suppress(UnresolvedName, TimeoutError):
            async with asyncio.timeout(self.timeout_s):
                return await self._resolver.resolve(host), True
        return self._last_addresses[host], host not in self._failing

    def _look_up_and_store(self, host: str) -> list[str]:
        """Look up a name and store the result. This runs in the lookup's thread, so a late result is available to the next call."""
        try:
            addresses = self._last_addresses[host] = self._lookup(host)
        except OSError, UnicodeError:
            self._failing.add(host)
            raise
        self._failing.discard(host)
        return addresses


RESOLVER = Resolver()
"""The process's shared resolver: one lookup per name at a time."""


async def addresses_of(host: str) -> list[str]:
    """Return the addresses of a host. An IP address is returned in its canonical form. Raises UnresolvedName."""
    with contextlib.suppress(ValueError):
        return [str(ip_address(host))]
    return await RESOLVER.resolve(host)
