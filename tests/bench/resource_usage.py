"""Measures the memory and CPU time of agents and their check workers: `python -m tests.bench.resource_usage [CHECKS]`.

Three agents run a Postgres group on Consul. The primary's and one standby's run 50 checks (or CHECKS) every 5 s, in equal numbers of
postgres (deep), http and tcp checks. The other standby's runs none, which shows the cost of the group alone. Afterwards it times the
requests that Prometheus and the web UI make. It exits with 1 if a node exceeds the memory budget.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import statistics
import sys
import time
from pathlib import Path

import aiohttp
import yaml

from agent.demo import client
from agent.demo.cluster import MEMBERS, Cluster
from agent.monitoring.history_file import FILE_NAME
from agent.toolkit.processes import cpu_time_s, stat_fields
from agent.web.api import METRICS_CACHE_S
from tests.integration.agent.test_resource_usage import add_consul_and_checks, proc_status
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.servers.postgres import find_bin_dir

CHECKS = 50
BUDGET_MB = 120
"""PSS of an agent and its check workers together."""
REQUESTS = 15
WARM_UP_S = 20
MEASURE_S = 60


def pss_mb(pid: int) -> float:
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024


def workers_of(agent_pid: int) -> list[int]:
    pids = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"\0check-worker\0{agent_pid}\0".encode() in (process / "cmdline").read_bytes():
                pids.append(int(process.name))
    return pids


def configure(cluster: Cluster, urls: tuple[str, ...], count: int) -> None:
    add_consul_and_checks(cluster, urls, 0)
    config = yaml.safe_load(cluster.config_file.read_text(encoding="utf-8"))
    checks = {}
    for name in MEMBERS[:2]:
        http = {"type": "http", "url": f"{urls[0]}/v1/status/leader"}
        kinds = (config["checks"][f"{name}-alive"], http, {"type": "tcp", "address": urls[0].removeprefix("http://")})
        # Postgres starts a process for each run, so more of these checks at 5 s would measure only the server's load on this machine.
        intervals = (f"{5 * max(1, count // CHECKS)}s", "5s", "5s")
        checks |= {f"{name}-{number}": {**kinds[number % 3], "on": [name], "every": intervals[number % 3]} for number in range(count)}
    config["checks"] = checks
    for group in config["groups"].values():
        group.pop("lease", None)
    cluster.config_file.write_text(yaml.safe_dump(config), encoding="utf-8")


async def measure(cluster: Cluster) -> float:
    """Print the figures, and return the highest PSS of a node, in MB."""
    await client.wait_for_group(cluster.api, 120)
    await asyncio.sleep(WARM_UP_S)
    agents = {name: cluster.supervisor.programs[f"agent {name}"].pid or 0 for name in MEMBERS}
    pids = {name: (pid, *workers_of(pid)) for name, pid in agents.items()}
    before = {pid: cpu_time_s(stat_fields(pid)) for processes_of_node in pids.values() for pid in processes_of_node}
    began_s = time.monotonic()
    await asyncio.sleep(MEASURE_S)
    figures = {
        "PSS MB": pss_mb,
        "RSS MB": lambda pid: proc_status(pid)["VmRSS"] / 1024,
        "CPU %": lambda pid: 100 * (cpu_time_s(stat_fields(pid)) - before[pid]) / (time.monotonic() - began_s),
    }
    for name, processes in pids.items():
        for label, figure in figures.items():
            values = [figure(pid) for pid in processes]
            sys.stdout.write(f"{name} {label}: {' + '.join(f'{value:.1f}' for value in values)} = {sum(values):.1f}\n")
    sys.stdout.write(f"agent + worker; load {os.getloadavg()[0]:.1f}\n")
    return max(sum(map(pss_mb, processes)) for processes in pids.values())


async def time_requests(cluster: Cluster) -> None:
    address = cluster.api[MEMBERS[0]]
    async with aiohttp.ClientSession(headers={"Accept": "application/openmetrics-text;version=1.0.0"}, raise_for_status=True) as session:
        for path in ("/metrics", "/api/v1/status", "/api/v1/overview"):
            times_ms = []
            for _ in range(REQUESTS):
                await asyncio.sleep(METRICS_CACHE_S + 0.1)  # so that no response comes from the cache
                began_s = time.monotonic()
                async with session.get(f"http://{address}{path}") as response:
                    body = await response.read()
                times_ms.append(1000 * (time.monotonic() - began_s))
            size = f"{len(body) >> 10} KiB, {len(body.splitlines())} lines"
            sys.stdout.write(f"{path}: median {statistics.median(times_ms):.0f} ms, maximum {max(times_ms):.0f} ms; {size}\n")
    status = await client.fetch_status(address)
    assert status is not None
    sys.stdout.write(f"{status.check_verdicts[0].line}; epoch {status.groups[0].epoch}\n")
    sys.stdout.write(f"history files: {[path.stat().st_size for path in cluster.directory.rglob(FILE_NAME)]} bytes\n")


async def main() -> int:
    postgres_bin = find_bin_dir()
    assert postgres_bin is not None, "Postgres was not found; set PG_BIN"
    with loopback_cluster(require_part("Consul"), servers=1) as consul:
        cluster = Cluster(postgres_bin, lambda _: None)
        try:
            await cluster.prepare()
            configure(cluster, consul.urls, int(sys.argv[1]) if sys.argv[1:] else CHECKS)
            cluster.start()
            highest_mb = await measure(cluster)
            await time_requests(cluster)
        finally:
            await cluster.close_uninterruptibly()
    sys.stdout.write(f"highest PSS: {highest_mb:.1f} MB (budget: {BUDGET_MB} MB)\n")
    return int(highest_mb > BUDGET_MB)


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
