"""A private network namespace for the test's thread, so that its changes to the packet filter affect nothing else.

Only the calling thread enters it, along with the threads that it starts while inside. Needs root.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.features import require_network_namespace
from tests.plugins.left_out import require_part

CLONE_NEWNET = 0x40000000
OWN_NAMESPACE = "/proc/thread-self/ns/net"


def ruleset() -> str:
    """Return the packet filter's rules as `nft` shows them, independently of our own code. Skips the test if `nft` is missing."""
    program = require_part("nftables")
    return subprocess.run([program, "list", "ruleset"], check=True, capture_output=True, text=True, timeout=240).stdout


@contextmanager
def own_loopback(*addresses: str) -> Iterator[None]:
    """Enter a network namespace with only a loopback interface, which is up and also has these addresses."""
    ip = require_part("iproute2")
    with own_network():
        subprocess.run([ip, "link", "set", "lo", "up"], check=True, timeout=240)
        for address in addresses:
            subprocess.run([ip, "address", "add", address, "dev", "lo"], check=True, timeout=240)
        yield


@contextmanager
def network_of(namespace: str) -> Iterator[None]:
    """Enter the existing network namespace at this path."""
    with Path(OWN_NAMESPACE).open("rb") as original, Path(namespace).open("rb") as other:
        _enter(other.fileno())
        try:
            yield
        finally:
            _enter(original.fileno())


def _enter(descriptor: int) -> None:
    assert ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())


@contextmanager
def own_network() -> Iterator[None]:
    """Enter an empty network namespace, whose only interface is a loopback that is down."""
    require_network_namespace()
    with Path(OWN_NAMESPACE).open("rb") as original:
        assert ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
        try:
            yield
        finally:
            _enter(original.fileno())
