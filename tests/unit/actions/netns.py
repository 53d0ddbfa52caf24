"""A veth pair in a private network namespace, so that an address on one interface is reachable from the other."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

from actions.vip import link as vip_link
from actions.vip import netlink as vip_netlink
from tests.features import require_ipv6
from tests.plugins.left_out import require_part
from tests.servers.network_namespace import own_network

VIP_SCRIPT = """#!/bin/sh
case "$1" in
  up)    ip addr replace "$QUORATE_ADDRESS" dev "$QUORATE_INTERFACE" ;;
  down)  ip addr del "$QUORATE_ADDRESS" dev "$QUORATE_INTERFACE" || true ;;
  check) ip -o addr show to "$QUORATE_ADDRESS" | grep -qF "$QUORATE_ADDRESS" ;;
esac
"""
"""A script that manages a VIP in exec mode. Its argument is `up`, `down` or `check`."""


def ip(*args: str) -> str:
    program = require_part("iproute2")
    return subprocess.run([program, *args], check=True, capture_output=True, text=True, timeout=240).stdout


@contextmanager
def veth_pair() -> Iterator[None]:
    """Enter a namespace in which `near` has 192.0.2.1/24 and 2001:db8::1/64, and its peer `far` has no address.

    The netlink timeout is raised. An agent retries a slow request at its next poll, but a test sends it only once, while other tests keep
    the kernel busy by deleting their namespaces.
    """
    require_ipv6()
    with own_network(), mock.patch.object(vip_netlink, "TIMEOUT_S", 10.0):
        ip("link", "set", "lo", "up")
        ip("link", "add", "near", "type", "veth", "peer", "name", "far")
        for name in ("near", "far"):
            ip("link", "set", name, "up")
        ip("addr", "add", "192.0.2.1/24", "dev", "near")
        ip("addr", "add", "2001:db8::1/64", "dev", "near", "nodad")
        vip_link._sender.cache_clear()
        try:
            yield
        finally:
            if vip_link._sender.cache_info().currsize:  # a socket stays in the namespace in which it was opened
                vip_link._sender().close()
            vip_link._sender.cache_clear()
