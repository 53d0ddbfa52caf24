"""A private network namespace for the test's thread, so that its changes to the packet filter affect nothing else.

Only the calling thread enters it, along with the threads that it starts while inside. Needs root.
"""

from __future__ import annotations

import ctypes
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.plugins.left_out import left_out, require_part

CLONE_NEWNET = 0x40000000
OWN_NAMESPACE = "/proc/thread-self/ns/net"


def ruleset() -> str:
    """Return the packet filter's rules as `nft` shows them, independently of our own code. Skips the test if `nft` is missing."""
    program = shutil.which("nft")
    if program is None:
        left_out("no nft: reading the packet filter's rules back", "apt-get install nftables")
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
    if os.geteuid() != 0:
        left_out("no root: tests in a private network namespace", "run the tests as root")
    libc = ctypes.CDLL(None, use_errno=True)
    original_namespace = os.open(OWN_NAMESPACE, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if libc.unshare(CLONE_NEWNET) != 0:
            left_out(
                f"no network namespaces ({os.strerror(ctypes.get_errno())}): tests in a private network namespace",
                "run the tests as root of the host",
            )
        try:
            yield
        finally:
            _enter(original_namespace)
    finally:
        os.close(original_namespace)
