"""Host name resolution that never blocks the event loop or its thread pool."""

from __future__ import annotations

import contextlib
import socket
from ipaddress import ip_address

from agent.toolkit.threads import in_thread


def look_up(host: str) -> list[str]:
    """All addresses of a name, each once. Blocks. Raises OSError or UnicodeError."""
    found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(entry[4][0]) for entry in found))


async def addresses_of(host: str) -> list[str]:
    """The addresses of a host, at least one; itself, if it is one. Raises OSError with a sentence. The caller keeps the deadline."""
    with contextlib.suppress(ValueError):
        return [str(ip_address(host))]
    try:
        return await in_thread(lambda: look_up(host), f"lookup {host}")
    except (OSError, UnicodeError) as error:
        words = getattr(error, "strerror", None) or "invalid host name"
        raise OSError(0, f"cannot resolve host name {host} ({words})") from None
