"""Measures the price of synchronous replication: `python -m tests.bench.commits [--runs 3] [--seconds 20]`.

quorate and Patroni each run in both modes, in the lab's busy profile without its background load. The exit code is 1 if quorate's `sync`
has less than MIN_SHARE of Patroni's transactions per second. It needs root and an idle machine.
"""

import argparse
import contextlib
import os
import re
import signal
import statistics
import sys
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

from tests.bench import parts, table
from tests.bench.busy_drivers import BusyDriver, create_driver
from tests.bench.contenders import CONTENDERS, Contender
from tests.bench.run import print_progress
from tests.lab.network import Host
from tests.lab.priority import high_cpu_share
from tests.polling import WAIT_LIMIT_S, eventually

QUORATE = CONTENDERS["quorate-postgres-defaults"]
PATRONI = CONTENDERS["patroni-defaults-sync"]
COLUMNS = (QUORATE, PATRONI, replace(QUORATE, is_sync=False), replace(PATRONI, is_sync=False))
CLIENTS = 16
SCALE = 16
WARM_UP_S = 5
MIN_SHARE = 0.95


def pgbench_tps(driver: BusyDriver, clients: int, seconds: int) -> float:
    """Return the transactions per second of pgbench's `simple-update`, run on the client's host."""
    primary = eventually(driver.healthy_primary, WAIT_LIMIT_S, "the group is healthy")
    assert primary.server is not None
    command = [str(primary.server.bin_dir / "pgbench"), "-nN", "-M", "prepared", "-c", str(clients), "-T", str(seconds)]
    result = driver.lab.client.host.run([*command, f"host={primary.address} user=plain dbname=postgres"], seconds + WAIT_LIMIT_S)
    result.check_returncode()
    return float(re.findall(r"^tps = ([0-9.]+)", result.stdout, re.MULTILINE)[-1])


def stop_the_load(client: Host) -> None:
    """End the profile's script, and the pgbench that outlives it."""
    client.stop_unit("load")
    for pid in client.processes():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if Path(f"/proc/{pid}/comm").read_text() == "pgbench\n":
                os.kill(pid, signal.SIGKILL)


def measure(contender: Contender, seconds: int) -> tuple[float, float]:
    """Return the transactions per second of CLIENTS clients, and the mean milliseconds of one client's transaction."""
    driver = create_driver(contender, SCALE)
    with driver.lab:
        driver.start()
        stop_the_load(driver.lab.client.host)
        driver.lab.client.stop()
        pgbench_tps(driver, CLIENTS, WARM_UP_S)
        return pgbench_tps(driver, CLIENTS, seconds), 1000 / pgbench_tps(driver, 1, seconds)


def _cell(values: list[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f}-{max(values):.{digits}f})"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.commits", description=__doc__)
    parser.add_argument("--runs", type=int, default=3, help="runs per cell (default 3)")
    parser.add_argument("--seconds", type=int, default=20, help="length of each measurement (default 20)")
    options = parser.parse_args()
    if parts.prepare(COLUMNS, print_progress):
        return 1
    rates: dict[str, list[float]] = defaultdict(list)
    latencies_ms: dict[str, list[float]] = defaultdict(list)
    with high_cpu_share():
        for contender in COLUMNS * options.runs:  # in turn, so that a slow period of the machine affects all alike
            rate, latency_ms = measure(contender, options.seconds)
            print_progress(f"{contender.name}: {rate:.0f} transactions a second, {latency_ms:.2f} ms")
            rates[contender.name].append(rate)
            latencies_ms[contender.name].append(latency_ms)
    headings = [f"{contender.product.value}, `{'sync' if contender.is_sync else 'async'}`" for contender in COLUMNS]
    rows = [
        [f"transactions a second, {CLIENTS} clients", *(_cell(values, 0) for values in rates.values())],
        ["ms for a transaction, one client", *(_cell(values, 2) for values in latencies_ms.values())],
    ]
    share = statistics.median(rates[QUORATE.name]) / statistics.median(rates[PATRONI.name])
    sys.stdout.write(f"{table.markdown(['', *headings], rows)}\nIn `sync`, quorate has {share:.2f} of Patroni's rate.\n")
    return int(share < MIN_SHARE)


if __name__ == "__main__":
    sys.exit(main())
