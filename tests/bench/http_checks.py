"""Compares the CPU time of HTTP checks with blackbox_exporter's: `python -m tests.bench.http_checks [--checks 500] [--every-s 5]`.

All contenders run at the same time and request the same number of URLs from one server, at the same interval. Each check opens a new
connection, as both tools always do; the server counts requests and connections, and the table shows both. blackbox_exporter's own
clients keep their connections and ask for no compression. They simulate Prometheus, and their CPU time is not counted.

quorate is counted in full: scheduling, rise and fall, history and metrics, and on a node in a group also the check worker and the group.
"""

import argparse
import asyncio
import operator
import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from agent.demo import client
from agent.demo.throwaway_postgres import free_port
from agent.toolkit.system.processes import cpu_time_s, stat_fields
from tests.bench import exporters
from tests.bench.http_target import Target, running_target
from tests.bench.resource_usage import workers_of
from tests.bench.service_agents import ServiceAgents, group_of, service_agents
from tests.bench.table import median_and_range
from tests.install import needs
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async

WARM_UP_S = 10


class Round(NamedTuple):
    """What one contender did in one period of measurement."""

    checks: int
    connections: int
    cpu_s: float

    @property
    def rate(self) -> float:
        return self.checks / self.cpu_s


@dataclass
class Contender:
    """One program under test. `name` is its name in the supervisor."""

    name: str
    title: str
    address: str
    is_quorate: bool


@dataclass
class Bench:
    agents: ServiceAgents
    target: Target
    consul_urls: Sequence[str]
    checks: int
    every_s: int

    def urls(self, name: str) -> list[str]:
        return [f"{self.target.url}/{name}/{number}" for number in range(self.checks)]

    def start_quorate(self, name: str, title: str, *, has_group: bool, has_checks: bool = True) -> Contender:
        address = f"127.0.0.1:{free_port()}"
        urls = self.urls(name) if has_checks else ()
        config = {
            "coordination": {"consul": {"url": list(self.consul_urls), "prefix": name}},
            "nodes": {name: {"api": address}},
            "checks": {f"c{n}": {"type": "http", "url": url, "every": f"{self.every_s}s"} for n, url in enumerate(urls)},
        }
        self.agents.start(name, config | ({"groups": {name: group_of([name])}} if has_group else {}))
        return Contender(name, title, address, is_quorate=True)

    def start_blackbox(self, name: str, title: str) -> Contender:
        return Contender(name, title, exporters.start_blackbox(self.agents.supervisor, self.agents.directory, name), is_quorate=False)

    async def scrape(self, contender: Contender, *, in_batches: bool) -> None:
        urls = [exporters.probe_url(contender.address, "http_2xx", url) for url in self.urls(contender.name)]
        await exporters.scrape(urls, self.every_s, in_batches=in_batches)

    def pids(self, contender: Contender) -> tuple[int, ...]:
        pid = self.agents.pid(contender.name)
        return pid, *workers_of(pid)

    async def measure(self, contenders: Sequence[Contender], duration_s: float) -> dict[str, Round]:
        pids = {entry.name: self.pids(entry) for entry in contenders}

        def totals() -> dict[str, Round]:
            cpu_s = {name: sum(cpu_time_s(stat_fields(pid)) for pid in entry) for name, entry in pids.items()}
            return {name: Round(self.target.requests[name], self.target.connections[name], cpu_s[name]) for name in pids}

        before = totals()
        await asyncio.sleep(duration_s)
        return {name: Round(*map(operator.sub, after, before[name], strict=True)) for name, after in totals().items()}


async def is_ready(contender: Contender) -> bool:
    """Return whether the program is listening and, for quorate, whether all its checks are healthy."""
    if contender.is_quorate:
        status = await client.fetch_status(contender.address)
        return status is not None and all(check.status == "healthy" for check in status.checks)
    return await exporters.is_listening(contender.address)


async def compare(bench: Bench, rounds: int, round_s: float) -> None:
    spaced = bench.start_blackbox("spaced", "blackbox_exporter, probes evenly spaced")
    batched = bench.start_blackbox("batched", "blackbox_exporter, one batch a second")
    ungrouped = bench.start_quorate("alone", "quorate in no group: the agent", has_group=False)
    grouped = bench.start_quorate("grouped", "quorate in a group: agent and check worker", has_group=True)
    idle = bench.start_quorate("idle", "quorate in a group, without checks", has_group=True, has_checks=False)
    contenders = (spaced, batched, ungrouped, grouped, idle)

    async def wait_until_ready() -> None:
        for entry in contenders:
            await eventually_async(partial(is_ready, entry), WAIT_LIMIT_S, f"{entry.title} is ready")

    await wait_until_ready()
    async with asyncio.TaskGroup() as tasks:
        scrapers = [tasks.create_task(bench.scrape(entry, in_batches=entry is batched)) for entry in (spaced, batched)]
        await asyncio.sleep(WARM_UP_S)
        measured = [await bench.measure(contenders, round_s) for _ in range(rounds)]
        for scraper in scrapers:
            scraper.cancel()
    await wait_until_ready()
    rows = {entry.title: [sample[entry.name] for sample in measured] for entry in contenders if entry is not idle}
    rows["the same, minus an agent that runs only the group"] = [
        sample[grouped.name]._replace(cpu_s=sample[grouped.name].cpu_s - sample[idle.name].cpu_s) for sample in measured
    ]
    print_line(
        f"{bench.checks} checks every {bench.every_s} s; median (range) of {rounds} rounds of {round_s:g} s; load {os.getloadavg()[0]:.1f}"
    )
    print_table(rows, (rows[spaced.title], rows[batched.title]), round_s)
    if any(sum(sample.checks for sample in row) < 0.95 * rounds * round_s * bench.checks / bench.every_s for row in rows.values()):
        print_line("Some checks did not keep their interval, so the machine is too busy for this number of checks.")


def print_table(rows: Mapping[str, Sequence[Round]], peers: Sequence[Sequence[Round]], round_s: float) -> None:
    print_line("| | checks a second | connections a check | checks per CPU-second | relative to spaced | relative to batched |")
    print_line("| --- " * 6 + "|")
    for title, row in rows.items():
        checks = sum(sample.checks for sample in row)
        cells = (
            title,
            f"{checks / (len(row) * round_s):.0f}",
            f"{sum(sample.connections for sample in row) / checks:.2f}",
            median_and_range([sample.rate for sample in row], 0),
            *(median_and_range([sample.rate / other.rate for sample, other in zip(row, peer, strict=True)], 2) for peer in peers),
        )
        print_line(f"| {' | '.join(cells)} |")


def print_line(line: str) -> None:
    sys.stdout.write(f"{line}\n")


async def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.http_checks", description=__doc__)
    for option, default in (("--checks", 500), ("--every-s", 5), ("--rounds", 3), ("--round-s", 20)):
        parser.add_argument(option, type=int, default=default)
    options = parser.parse_args()
    if needs.prepare_part(exporters.BLACKBOX, print_line) is not None:
        raise SystemExit(1)
    with loopback_cluster(require_part("Consul"), servers=1) as consul:
        async with running_target() as target, service_agents() as agents:
            await compare(Bench(agents, target, consul.urls, options.checks, options.every_s), options.rounds, options.round_s)


if __name__ == "__main__":
    asyncio.run(main())
