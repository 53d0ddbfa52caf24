"""Counts a benchmark's network traffic, in a network namespace of its own. All counts include the TCP/IP headers."""

import json
import os
import sys
from pathlib import Path

from tests.lab.network import run_checked
from tests.plugins.left_out import require_part

OUTER_NAMESPACE = "QUORATE_BENCH_OUTER_NAMESPACE"


def enter_namespace() -> None:
    """Run this command again in a new network namespace, unless it already is in one."""
    namespace = str(Path("/proc/self/ns/net").readlink())
    if os.environ.setdefault(OUTER_NAMESPACE, namespace) == namespace:
        as_root = () if os.geteuid() == 0 else ("--map-root-user",)
        os.execvp("unshare", ("unshare", "--net", *as_root, *sys.orig_argv))  # noqa: S606, S607 - util-linux
    run_checked([str(require_part("iproute2")), "link", "set", "lo", "up"])


def loopback_bytes() -> int:
    (line,) = (line for line in Path("/proc/net/dev").read_text(encoding="ascii").splitlines() if line.strip().startswith("lo:"))
    return int(line.partition(":")[2].split()[0])


class PortCounter:
    """Counts the bytes to and from one TCP port of one address. Call `enter_namespace` first."""

    def __init__(self, address: str, port: int) -> None:
        assert OUTER_NAMESPACE in os.environ
        self._nft = str(require_part("nftables"))
        self._table = f"bench_{address.replace('.', '_')}_{port}"
        rules = f"ip daddr {address} tcp dport {port} counter name port; ip saddr {address} tcp sport {port} counter name port;"
        chain = f"chain input {{ type filter hook input priority 0; {rules} }};"
        run_checked([self._nft, f"table ip {self._table} {{ counter port {{ }}; {chain} }}"])

    def total_bytes(self) -> int:
        listing = json.loads(run_checked([self._nft, "--json", "list", "counter", "ip", self._table, "port"]))
        return next(item["counter"]["bytes"] for item in listing["nftables"] if "counter" in item)
