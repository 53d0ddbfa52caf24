"""Profiles the failover after Postgres is killed: `python -m tests.bench.crash [--runs 7]`. It needs root and an idle machine.

Each run is the lab's scenario `service_killed`. The client's longest outage is divided at the events in the agents' logs, and /proc/stat
shows how busy the machine was during that outage.
"""

from __future__ import annotations

import argparse
import itertools
import json
import statistics
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from tests.bench.table import markdown
from tests.lab.measurement.measures import read_ledger
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import ROOT

STEPS = {
    "service.fenced": "detect the crash and fence",
    "lease.vacated": "remove the VIP and release the lease",
    "lease.taken": "stop replication and acquire the lease",
    "service.promoted": "set the synchronous standby and promote",
    "route.changed": "assign the VIP",
}
"""The steps of a failover, by the log event that ends each one."""
MAX_REPORT_DELAY_S = 0.5
"""How long after the first write an agent may still report a step."""
SAMPLE_INTERVAL_S = 0.05
RUN_TIMEOUT_S = 180

Ticks = dict[float, tuple[int, int]]
"""The machine's idle and total clock ticks, by seconds since boot."""


def run(logs: Path) -> Ticks:
    """Run the scenario once, and return the CPU samples. A slow run fails the scenario's expectations, but still counts here."""
    command = [sys.executable, "-m", "tests.lab", "run", "tests/lab/scenarios/service_killed.yaml", "--logs", str(logs)]
    ticks = {}
    with ThreadPoolExecutor(1) as thread:
        lab = thread.submit(subprocess.run, command, cwd=ROOT, capture_output=True, text=True, timeout=RUN_TIMEOUT_S)
        while wait([lab], SAMPLE_INTERVAL_S).not_done:
            counts = [int(value) for value in Path("/proc/stat").read_text(encoding="ascii").split()[1:9]]
            ticks[now_ns() / 1e9] = counts[3] + counts[4], sum(counts)
    if lab.result().returncode not in (0, 1):
        sys.exit(lab.result().stderr)
    return ticks


def profile(logs: Path, ticks: Ticks) -> dict[str, float]:
    writes_s = [row.at_ns / 1e9 for row in read_ledger((logs / "client/ledger").read_text(encoding="ascii"))]
    began_s, ended_s = max(itertools.pairwise(writes_s), key=lambda gap: gap[1] - gap[0])
    lines = (line for log in logs.glob("*/agent.log") for line in log.read_text(encoding="utf-8").splitlines())
    events = sorted((record["fields"]["boot_s"], record["event"]) for record in map(json.loads, lines) if record["event"] in STEPS)
    figures = {}
    last_s = began_s
    for event, step in STEPS.items():
        reported_s = max(at_s for at_s, name in events if name == event and began_s <= at_s <= ended_s + MAX_REPORT_DELAY_S)
        at_s = min(max(reported_s, last_s), ended_s)  # the VIP and the first write can precede the report of the promotion
        figures[f"{step}, ms"] = 1000 * (at_s - last_s)
        last_s = at_s
    first, *_, last = (counts for at_s, counts in ticks.items() if began_s <= at_s <= ended_s)
    return figures | {
        "the client reconnects and commits, ms": 1000 * (ended_s - last_s),
        "write downtime, ms": 1000 * (ended_s - began_s),
        "CPU in use meanwhile, % of all cores": 100 * (1 - (last[0] - first[0]) / (last[1] - first[1])),
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.crash", description=__doc__)
    parser.add_argument("--runs", type=int, default=7)
    results: dict[str, list[float]] = {}
    for _ in range(parser.parse_args().runs):
        with tempfile.TemporaryDirectory(prefix="q-crash-") as name:
            for label, value in profile(Path(name), run(Path(name))).items():
                results.setdefault(label, []).append(value)
    rows = ([label, *(f"{statistic(values):.0f}" for statistic in (statistics.median, min, max))] for label, values in results.items())
    sys.stdout.write(markdown(["", "median", "minimum", "maximum"], rows))


if __name__ == "__main__":
    main()
