"""Profiles the failover after Postgres is killed: `python -m tests.bench.crash [--runs 7] [--beside COMMIT]`.

Each run is the lab's scenario `service_killed`. The client's longest outage is divided at the events in the agents' logs, and /proc/stat
shows how busy the machine was during that outage. With `--beside`, the runs of both versions alternate. It needs root and an idle machine.
"""

import argparse
import itertools
import json
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import yaml

from tests.bench.machine import cpu_ticks
from tests.bench.release import THIS_CHECKOUT
from tests.bench.table import markdown, median_and_range
from tests.lab.measurement.measures import read_ledger
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import ROOT

SCENARIO = ROOT / "tests/lab/scenarios/service_killed.yaml"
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


def write_scenario(version: str, file: Path) -> None:
    scenario = yaml.safe_load(SCENARIO.read_text())
    scenario["database"] = "fresh"
    if version != THIS_CHECKOUT:
        scenario["before"] = [{"host": "h1", "shell": shlex.join(["start_with_release", version])}]
    file.write_text(yaml.safe_dump(scenario))


def run(version: str, logs: Path) -> Ticks:
    """Run the scenario once, and return the CPU samples. A slow run fails the scenario's expectations, but still counts here."""
    write_scenario(version, logs / SCENARIO.name)
    command = [sys.executable, "-m", "tests.lab", "run", str(logs / SCENARIO.name), "--logs", str(logs)]
    ticks = {}
    with ThreadPoolExecutor(1) as thread:
        lab = thread.submit(subprocess.run, command, cwd=ROOT, capture_output=True, text=True, timeout=RUN_TIMEOUT_S)
        while wait([lab], SAMPLE_INTERVAL_S).not_done:
            ticks[now_ns() / 1e9] = cpu_ticks()
    if lab.result().returncode not in (0, 1):
        sys.exit(lab.result().stderr)
    return ticks


def profile(logs: Path, ticks: Ticks) -> dict[str, float]:
    writes_s = [row.at_ns / 1e9 for row in read_ledger((logs / "client/ledger").read_text(encoding="ascii"))]
    began_s, ended_s = max(itertools.pairwise(writes_s), key=lambda gap: gap[1] - gap[0])
    lines = (line for log in logs.glob("*/agent.log") for line in log.read_text().splitlines())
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
        "until the VIP is assigned, ms": 1000 * (last_s - began_s),
        "the client reconnects and commits, ms": 1000 * (ended_s - last_s),
        "write downtime, ms": 1000 * (ended_s - began_s),
        "CPU in use meanwhile, % of all cores": 100 * (1 - (last[0] - first[0]) / (last[1] - first[1])),
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.crash", description=__doc__)
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--beside", metavar="COMMIT", action="append", default=[])
    options = parser.parse_args()
    profiles: dict[str, list[dict[str, float]]] = {version: [] for version in (THIS_CHECKOUT, *options.beside)}
    for _ in range(options.runs):
        for version, runs in profiles.items():
            with tempfile.TemporaryDirectory(prefix="q-crash-") as name:
                runs.append(profile(Path(name), run(version, Path(name))))
    rows = (
        [label, *(median_and_range([figures[label] for figures in runs], 0) for runs in profiles.values())]
        for label in profiles[THIS_CHECKOUT][0]
    )
    sys.stdout.write(markdown(["median (range)", *profiles], rows))


if __name__ == "__main__":
    main()
