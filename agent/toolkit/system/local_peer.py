"""Identifies the local user at the other end of a loopback connection, from /proc/net/tcp.

It authorises requests that have no token, so it never guesses: an uncertain result is None.
"""

from __future__ import annotations

import asyncio
import ipaddress
import struct
from pathlib import Path

from agent.toolkit.threads import in_thread

TIMEOUT_S = 2.0
IPV6 = 6
STATE = 3
UID = 7
INODE = 9
"""The column numbers in the kernel's table."""
ESTABLISHED = "01"

Address = tuple[str, int]


async def uid_of_peer(peer: Address, local: Address) -> int | None:
    """Return the uid that owns the other end of the connection, as this process sees users, or None if it cannot be determined."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            return await in_thread(find_uid, peer, local)
    except OSError, ValueError, TimeoutError:
        return None


def find_uid(peer: Address, local: Address) -> int | None:
    """Return the uid that owns the peer's socket of a local TCP connection, or None if it cannot be determined.

    The socket is looked up in /proc/net/tcp or tcp6, as the row whose local address is `peer` and whose remote address is `local`. Only an
    established connection whose socket is still open counts, because the kernel lists a closed socket as owned by uid 0. May raise OSError
    or ValueError.
    """
    addresses = (_unmapped_address(peer[0]), _unmapped_address(local[0]))
    table = "/proc/net/tcp6" if addresses[0].version == IPV6 else "/proc/net/tcp"
    key = (_kernel_hex(addresses[0], peer[1]), _kernel_hex(addresses[1], local[1]))
    with Path(table).open(encoding="ascii") as rows:
        for row in rows:
            columns = row.split()
            if len(columns) > INODE and (columns[1], columns[2]) == key:
                is_owned = columns[STATE] == ESTABLISHED and columns[INODE] != "0"
                return int(columns[UID]) if is_owned else None
    return None


def is_loopback(host: str) -> bool:
    """Return whether the address is a loopback address."""
    try:
        return _unmapped_address(host).is_loopback
    except ValueError:
        return False


def _unmapped_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Parse an address, converting an IPv4-mapped IPv6 address to IPv4."""
    address = ipaddress.ip_address(host)
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return mapped or address


def _kernel_hex(address: ipaddress.IPv4Address | ipaddress.IPv6Address, port: int) -> str:
    """Format an address and port as the kernel does: in hexadecimal, as 32-bit words in the machine's byte order."""
    words = struct.unpack(f"={len(address.packed) // 4}I", address.packed)
    return "".join(f"{word:08X}" for word in words) + f":{port:04X}"
