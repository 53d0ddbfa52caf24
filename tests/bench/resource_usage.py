"""Measures the memory, CPU time and traffic of a node: `python -m tests.bench.resource_usage [CHECKS] [--beside COMMIT] [--peers]`.

Three agents run a Postgres group on Consul. The primary's and one standby's run 50 checks (or CHECKS) every 5 s, in equal numbers of
postgres (deep), http and tcp checks. The other standby's runs none, which shows the cost of the group alone. Afterwards it times the
requests that Prometheus and the web UI make. It needs root, and exits with 1 if a node exceeds the memory budget.

`--beside` runs a group of an earlier commit at the same time. `--peers` runs a group under Patroni, whose exporters are scraped once for
each check. Every group has its own Consul server.
"""

import argparse
import asyncio
import contextlib
import os
import statistics
import sys
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import aiohttp
import yaml

from agent.demo import client
from agent.demo.cluster import MEMBERS, Cluster
from agent.monitoring.availability.store import FILE_NAME
from agent.toolkit.system.processes import cpu_time_s, stat_fields
from agent.web.api import METRICS_CACHE_S
from tests.bench import exporters, release
from tests.bench.http_target import Target, running_target
from tests.bench.patroni_stack import running_stack
from tests.bench.table import markdown
from tests.bench.traffic import OUTER_NAMESPACE, PortCounter, enter_namespace
from tests.install import needs
from tests.integration.agent.test_resource_usage import add_consul_and_checks, pss_mb
from tests.lab.servers.consul.consul import ConsulServer, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.servers.postgres import find_bin_dir

CHECKS = 50
EVERY_S = 5
BUDGET_MB = 135
"""For an agent and its worker with CHECKS checks."""
FURTHER_CHECK_MB = 0.05
"""PSS of an agent and its check workers together."""
REQUESTS = 15
WARM_UP_S = 20
MEASURE_S = 60

Node = Mapping[str, Sequence[int]]
"""The pids of a node's programs, by their names."""


@dataclass(frozen=True)
class Group:
    """Three members under one tool. `nodes` has those that are measured, by their descriptions."""

    title: str
    nodes: Mapping[str, Node]
    consul_traffic: PortCounter


def workers_of(agent_pid: int) -> list[int]:
    pids = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"\0check-worker\0{agent_pid}\0".encode() in (process / "cmdline").read_bytes():
                pids.append(int(process.name))
    return pids


def configure(cluster: Cluster, consul_url: str, target: Target, count: int) -> None:
    add_consul_and_checks(cluster, (consul_url,), 0)
    config = yaml.safe_load(cluster.config_file.read_text())
    checks = {}
    for name in MEMBERS[:2]:
        kinds = (config["checks"][f"{name}-deep"], {"type": "http", "url": f"{target.url}/"}, {"type": "tcp", "address": target.address})
        # Postgres starts a process for each run, so more of these checks at 5 s would measure only the server's load on this machine.
        intervals = (f"{EVERY_S * max(1, count // CHECKS)}s", f"{EVERY_S}s", f"{EVERY_S}s")
        checks |= {f"{name}-{number}": {**kinds[number % 3], "on": [name], "every": intervals[number % 3]} for number in range(count)}
    config["checks"] = checks
    for group in config["groups"].values():
        group.pop("lease", None)
    cluster.config_file.write_text(yaml.safe_dump(config))


@contextlib.asynccontextmanager
async def running_cluster(version: str, consul: ConsulServer, target: Target, count: int) -> AsyncIterator[Cluster]:
    postgres_bin = find_bin_dir()
    assert postgres_bin is not None, "Postgres was not found; set PG_BIN"
    cluster = Cluster(postgres_bin, lambda _: None)
    with release.environment_of(version) as cluster.environment:
        try:
            await cluster.prepare()
            configure(cluster, consul.plan.url, target, count)
            cluster.start()
            await client.wait_for_group(cluster.api, WAIT_LIMIT_S)
            yield cluster
        finally:
            await cluster.close_uninterruptibly()


def nodes_of(cluster: Cluster) -> dict[str, Node]:
    nodes = {}
    for name, description in zip(MEMBERS, ("primary", "standby", "standby without checks"), strict=True):
        pid = cluster.supervisor.programs[f"agent {name}"].pid or 0
        nodes[description] = {"agent": [pid]} | ({"check worker": workers} if (workers := workers_of(pid)) else {})
    return nodes


@contextlib.asynccontextmanager
async def running_peers(consul: ConsulServer, target: Target, count: int) -> AsyncIterator[Node]:
    async with running_stack(consul.plan.url) as stack, asyncio.TaskGroup() as tasks:
        kinds = (
            f"http://{stack.postgres_exporter}/metrics",
            exporters.probe_url(stack.blackbox, "http_2xx", f"{target.url}/"),
            exporters.probe_url(stack.blackbox, "tcp_connect", target.address),
        )
        scraper = tasks.create_task(exporters.scrape([kinds[number % 3] for number in range(count)], EVERY_S))
        yield {name: [pid] for name, pid in stack.pids.items()}
        scraper.cancel()


async def measure(groups: Sequence[Group]) -> None:
    """Print the figures of all groups for the same period."""
    pids = [pid for group in groups for node in group.nodes.values() for program in node.values() for pid in program]
    cpu_before_s = {pid: cpu_time_s(stat_fields(pid)) for pid in pids}
    traffic_before = {group.title: group.consul_traffic.total_bytes() for group in groups}
    began_s = time.monotonic()
    await asyncio.sleep(MEASURE_S)
    elapsed_s = time.monotonic() - began_s
    cpu = {pid: 100 * (cpu_time_s(stat_fields(pid)) - cpu_before_s[pid]) / elapsed_s for pid in pids}
    memory_mb = {pid: pss_mb(pid) for pid in pids}
    rows = []
    for group in groups:
        traffic = f"{(group.consul_traffic.total_bytes() - traffic_before[group.title]) / elapsed_s / len(MEMBERS) / 1000:.1f}"
        for description, node in group.nodes.items():
            rows.append([group.title, description, " + ".join(node), _sum_cell(node, cpu, 2), _sum_cell(node, memory_mb, 0), traffic])
    sys.stdout.write(markdown(["", "node", "programs", "CPU, % of one core", "PSS, MB", "traffic with Consul per node, kB/s"], rows))
    sys.stdout.write(f"load {os.getloadavg()[0]:.1f}\n")


def _sum_cell(node: Node, by_pid: Mapping[int, float], digits: int) -> str:
    values = [sum(by_pid[pid] for pid in pids) for pids in node.values()]
    return " + ".join(f"{value:.{digits}f}" for value in values) + (f" = {sum(values):.{digits}f}" if len(values) > 1 else "")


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


async def run(count: int, versions: Sequence[str], *, has_peers: bool) -> float:
    """Print the figures, and return the highest PSS of a node of this checkout, in MB."""
    async with contextlib.AsyncExitStack() as stack:
        target = await stack.enter_async_context(running_target())
        titles = [*versions, *(["peers"] if has_peers else [])]
        consuls = {title: stack.enter_context(loopback_cluster(require_part("Consul"), servers=1)).servers[0] for title in titles}
        nodes: dict[str, Mapping[str, Node]] = {}
        clusters = {title: await stack.enter_async_context(running_cluster(title, consuls[title], target, count)) for title in versions}
        if has_peers:
            nodes["peers"] = {"standby": await stack.enter_async_context(running_peers(consuls["peers"], target, count))}
        await asyncio.sleep(WARM_UP_S)
        nodes |= {title: nodes_of(cluster) for title, cluster in clusters.items()}
        counters = {title: PortCounter(consul.plan.address, consul.plan.http_port) for title, consul in consuls.items()}
        await measure([Group(title, nodes[title], counters[title]) for title in titles])
        highest_mb = max(sum(pss_mb(pid) for pids in node.values() for pid in pids) for node in nodes[release.THIS_CHECKOUT].values())
        await time_requests(clusters[release.THIS_CHECKOUT])
    return highest_mb


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.resource_usage", description=__doc__)
    parser.add_argument("checks", type=int, nargs="?", default=CHECKS)
    parser.add_argument("--beside", metavar="COMMIT", action="append", default=[])
    parser.add_argument("--peers", action="store_true")
    options = parser.parse_args()
    if options.peers and OUTER_NAMESPACE not in os.environ:  # the namespace has no access to a package registry
        parts = (needs.PARTS["Patroni"], exporters.POSTGRES_EXPORTER, exporters.BLACKBOX)
        if any(needs.prepare_part(part, lambda line: sys.stderr.write(f"{line}\n")) for part in parts):
            return 1
    enter_namespace()
    highest_mb = asyncio.run(run(options.checks, [release.THIS_CHECKOUT, *options.beside], has_peers=options.peers))
    budget_mb = BUDGET_MB + FURTHER_CHECK_MB * max(0, options.checks - CHECKS)
    sys.stdout.write(f"highest PSS: {highest_mb:.1f} MB (budget: {budget_mb:g} MB)\n")
    return int(highest_mb > budget_mb)


if __name__ == "__main__":
    sys.exit(main())
