"""Measures the price of holding Redis's replies: `python -m tests.bench.replies [--runs 3] [--round-trip MS]`.

A primary and one replica run in the lab with default settings, and redis-benchmark on another host. A pause of the group ends the hold and
changes nothing else, so both columns come from the same servers in turn. The exit code is 1 if a target is missed. It needs root and an
idle machine.
"""

import argparse
import statistics
import sys
import threading
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

import yaml

from tests.bench import table
from tests.bench.run import print_progress
from tests.install import needs
from tests.lab.lab import Lab
from tests.lab.priority import high_cpu_share
from tests.lab.scenario import parse
from tests.polling import WAIT_LIMIT_S, eventually

IDLE_S = 10
MAX_MEMORY_MB = 12
WAITING_CLIENTS = """
import asyncio, sys, time
async def write(end):
    reader, writer = await asyncio.open_connection(sys.argv[1], 6379)
    count = 0
    while time.monotonic() < end:
        writer.write(b"LPUSH mylist x\\r\\nWAIT 1 0\\r\\n")
        await reader.readline(), await reader.readline()
        count += 1
    return count
async def main():
    print(sum(await asyncio.gather(*(write(time.monotonic() + 2) for _ in range(50)))) / 2)
asyncio.run(main())
"""
"""redis-benchmark cannot send two different commands."""


class Load(NamedTuple):
    label: str
    options: str
    requests: int
    target: float | None = None
    """The least share of the plain rate."""


LOADS = (
    Load("`LPUSH` a second, 50 clients", "-c 50 -t lpush", 150_000, 0.6),
    Load("the same in pipelines of 16", "-c 50 -P 16 -t lpush", 800_000, 0.55),
    Load("`GET` a second, 50 clients", "-c 50 -t get", 150_000, 0.75),
    Load("`LPUSH` a second, one client", "-c 1 -t lpush", 10_000),
)
WITH_WAIT = "`LPUSH` and `WAIT 1` a second, 50 clients"


def scenario(round_trip_ms):
    tree = {"about": "Two members.", "engine": "redis", "start": {"leader": "h1"}, "hosts": {"h1": {}, "h2": {}, "h3": {"witness": True}}}
    if round_trip_ms:
        tree["hosts"] = {"h1": {"site": "east"}, "h2": {"site": "west"}, "h3": {"site": "east", "witness": True}}
        tree["links"] = [{"between": ["east", "west"], "round_trip": f"{round_trip_ms}ms"}]
    return parse(yaml.safe_dump(tree), "the benchmark's scenario")


def measure(lab, round_trip_ms):
    """Yield the rate of each load."""
    client = lab.client.host
    primary = lab.members()[0]
    for load in LOADS:
        is_slow = round_trip_ms and "lpush" in load.options
        requests = load.requests // (10 * round_trip_ms if is_slow else 1)
        command = ["redis-benchmark", "-h", primary.address, "--csv", "-n", str(requests), *load.options.split()]
        yield load.label, float(client.run(command, WAIT_LIMIT_S).stdout.splitlines()[-1].split(",")[1].strip('"'))
    yield WITH_WAIT, float(client.run([sys.executable, "-c", WAITING_CLIENTS, primary.address], WAIT_LIMIT_S).stdout)
    client.run(["redis-cli", "-h", primary.address, "UNLINK", "mylist"])


def holder_usage(lab):
    """Return the holder's PSS in MB, and its share of a core while no client is connected."""
    directories = (Path(f"/proc/{pid}") for pid in lab.members()[0].host.processes())
    holder = next(directory for directory in directories if b"reply-holder" in (directory / "cmdline").read_bytes())
    before_ns = int((holder / "schedstat").read_text().split()[0])
    threading.Event().wait(IDLE_S)
    share = (int((holder / "schedstat").read_text().split()[0]) - before_ns) / 1e9 / IDLE_S
    return int((holder / "smaps_rollup").read_text().partition("\nPss:")[2].split()[0]) / 1024, share


def _cell(values):
    return f"{statistics.median(values):,.0f} ({min(values):,.0f}-{max(values):,.0f})"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.replies", description=__doc__)
    parser.add_argument("--runs", type=int, default=3, help="runs per cell (default 3)")
    parser.add_argument("--round-trip", type=int, default=0, metavar="MS", help="delay the link to the replica")
    options = parser.parse_args()
    needs.use_cache()
    plain = defaultdict(list)
    held = defaultdict(list)
    with high_cpu_share(), Lab(scenario(options.round_trip), print_progress, coordinator="etcd", in_memory=True) as lab:
        lab.start()
        lab.client.stop()
        primary = lab.members()[0]
        lab.run_script(primary, 'eventually grep -q "^appendonly yes" "$CONF"')
        for _ in range(options.runs):
            for rates, command in ((plain, "pause"), (held, "resume")):
                lab.run_script(primary, f"quorate {command} main")
                eventually(lambda rates=rates: bool(lab.observer.sync_set) is (rates is held))
                for label, rate in measure(lab, options.round_trip):
                    rates[label].append(rate)
        memory_mb, cpu_share = holder_usage(lab)
    shares = {label: statistics.median(held[label]) / statistics.median(plain[label]) for label in plain}
    rows = [[label, _cell(plain[label]), _cell(held[label]), f"{share:.2f}"] for label, share in shares.items()]
    added_ms = 1000 / statistics.median(held[LOADS[-1].label]) - 1000 / statistics.median(plain[LOADS[-1].label])
    usage = f"The holder has {memory_mb:.1f} MB, and uses {cpu_share:.2%} of a core when idle."
    sys.stdout.write(f"{table.markdown(['', 'not held', 'held', 'ratio'], rows)}\nOne client waits {added_ms:.2f} ms longer. {usage}\n")
    missed = [load.label for load in LOADS if load.target and shares[load.label] < load.target and not options.round_trip]
    return int(bool(missed) or memory_mb > MAX_MEMORY_MB)


if __name__ == "__main__":
    sys.exit(main())
