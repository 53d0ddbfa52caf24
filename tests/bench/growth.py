"""Measures whether an agent grows over hours: `python -m tests.bench.growth [MINUTES]`.

Three agents run a Postgres group and a Redis group on Consul. The first runs 50 checks every 5 s. A third of them change their status about
every 15 s, and each change is notified. Its metrics and its status are requested every 15 s. Every 45 s it reloads a file in which one
check has a new name. Each minute, the private memory of the agent and its check worker is printed. Unlike PSS, it does not depend on other
processes.

It needs root, and exits with 1 if the memory grows by more than 10 kB a minute in the second half of the run.
"""

import argparse
import asyncio
import contextlib
import os
import signal
import statistics
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import aiohttp
import yaml
from aiohttp import web

from agent.demo import client
from agent.demo.cluster import MEMBERS, Cluster
from tests.bench.resource_usage import CHECKS, EVERY_S, workers_of
from tests.bench.traffic import enter_namespace
from tests.integration.agent.test_resource_usage import add_consul_and_checks
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.servers.postgres import find_bin_dir
from tests.servers.redis_group import RedisGroup

NODE = MEMBERS[0]
PORT = 8080
"""The benchmark has a network namespace of its own."""
MINUTE_S = 60
FLAP_S = 15
SCRAPE_S = 15
SCRAPES_PER_RELOAD = 3
MAX_GROWTH_KB_PER_MINUTE = 10


@contextlib.asynccontextmanager
async def running_server(counts: Counter[str]) -> AsyncIterator[None]:
    """Serve the flapping checks and receive the notifications."""

    async def flap(request: web.Request) -> web.Response:
        period = (time.monotonic() + int(request.match_info["number"])) // FLAP_S
        return web.Response(status=503 if period % 2 else 200, text=f"period {period}")

    async def notified(_: web.Request) -> web.Response:
        counts["notifications"] += 1
        return web.Response()

    application = web.Application()
    application.add_routes([web.get("/flap/{number}", flap), web.post("/notify", notified)])
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", PORT).start()
        yield
    finally:
        await runner.cleanup()


def configure(cluster: Cluster, reloads: int) -> None:
    config = yaml.safe_load(cluster.config_file.read_text())
    postgres = config["checks"][f"{NODE}-deep"] | {"every": f"{EVERY_S}s"}
    checks = {f"{NODE}-deep": postgres}
    for number in range(1, CHECKS):
        http = {"type": "http", "url": f"http://127.0.0.1:{PORT}/flap/{number}", "rise": 1, "fall": 1}
        kind = (postgres, http, {"type": "tcp", "address": f"127.0.0.1:{PORT}"})[number % 3]
        name = f"renamed-{reloads}" if number == 1 else f"check-{number}"
        checks[name] = {**kind, "on": [NODE], "every": f"{EVERY_S}s"}
    config["checks"] = checks
    limit = {"messages": 1000, "within": "1h"}
    config["notifications"] = {"ops": {"webhook": {"url": f"http://127.0.0.1:{PORT}/notify"}, "after": "3s", "at_most": limit}}
    for group in config["groups"].values():
        group["lease"] = {"ttl": "30s"}  # so that other work on the machine causes no failover
    cluster.config_file.write_text(yaml.safe_dump(config))


def add_redis(cluster: Cluster) -> RedisGroup:
    """Add a Redis group to the cluster's configuration. The result only stops its servers."""
    (folder := cluster.directory / "redis").mkdir()
    servers = RedisGroup(require_part("Redis"), folder, {}, {"fence": ["seal", "watchdog"]})
    (group,) = yaml.safe_load((folder / "quorate.yaml").read_text())["groups"].values()
    config = yaml.safe_load(cluster.config_file.read_text())
    config["groups"]["queue"] = {**group, "members": dict(zip(MEMBERS, group["members"].values(), strict=True))}
    cluster.config_file.write_text(yaml.safe_dump(config))
    return servers


async def serving_groups(cluster: Cluster) -> list[str]:
    status = await client.fetch_status(cluster.api[NODE])
    return [f"{group.name} on {group.leader} ({group.durability})" for group in (status.groups if status else ()) if group.writes.taken]


def private_kb(pid: int) -> int:
    fields = (line.split() for line in Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii").splitlines())
    return sum(int(field[1]) for field in fields if field[0] in ("Pss_Anon:", "SwapPss:"))


async def disturb(cluster: Cluster, pid: int, counts: Counter[str]) -> None:
    async with aiohttp.ClientSession(f"http://{cluster.api[NODE]}", raise_for_status=True) as session:
        while True:
            for _ in range(SCRAPES_PER_RELOAD):
                await asyncio.sleep(SCRAPE_S)
                for path in ("/metrics", "/api/v1/status", "/api/v1/overview"):
                    async with session.get(path) as response:
                        await response.read()
            counts["reloads"] += 1
            configure(cluster, counts["reloads"])
            os.kill(pid, signal.SIGHUP)


async def sample(pid: int, minutes: int, counts: Counter[str]) -> list[int]:
    """Return the private memory of the agent and its workers after each minute, in kB."""
    totals_kb = []
    for minute in range(1, minutes + 1):
        await asyncio.sleep(MINUTE_S)
        workers = workers_of(pid)
        agent_kb = private_kb(pid)
        workers_kb = sum(private_kb(worker) for worker in workers)
        totals_kb.append(agent_kb + workers_kb)
        descriptors = len(list(Path(f"/proc/{pid}/fd").iterdir()))
        figures = f"agent {agent_kb} kB, {descriptors} descriptors; workers {workers} {workers_kb} kB"
        sys.stdout.write(f"minute {minute}: {figures}; {counts['reloads']} reloads, {counts['notifications']} notifications\n")
        sys.stdout.flush()
    return totals_kb


async def run(minutes: int) -> Sequence[int]:
    postgres_bin = find_bin_dir()
    assert postgres_bin is not None, "Postgres was not found; set PG_BIN"
    counts: Counter[str] = Counter()
    cluster = Cluster(postgres_bin, lambda _: None)
    async with contextlib.AsyncExitStack() as stack:
        consul = stack.enter_context(loopback_cluster(require_part("Consul"), servers=1)).servers[0]
        await stack.enter_async_context(running_server(counts))
        stack.push_async_callback(cluster.close_uninterruptibly)
        await cluster.prepare()
        add_consul_and_checks(cluster, (consul.plan.url,), 0)
        stack.push_async_callback(add_redis(cluster).close)
        stack.push_async_callback(cluster.supervisor.close)  # first, or the agents would start Redis again
        configure(cluster, 0)
        cluster.start()
        await client.wait_for_group(cluster.api, WAIT_LIMIT_S)
        pid = cluster.supervisor.programs[f"agent {NODE}"].pid or 0
        tasks = await stack.enter_async_context(asyncio.TaskGroup())
        stack.callback(tasks.create_task(disturb(cluster, pid, counts)).cancel)
        totals_kb = await sample(pid, minutes, counts)
        groups = await serving_groups(cluster)
        sys.stdout.write(f"serving at the end: {', '.join(groups)}\n")
        assert len(groups) == 2, "a group is down, so its work was not measured"
        return totals_kb


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.growth", description=__doc__)
    parser.add_argument("minutes", type=int, nargs="?", default=120)
    options = parser.parse_args()
    enter_namespace()
    second_half_kb = asyncio.run(run(options.minutes))[options.minutes // 2 :]
    growth_kb = statistics.linear_regression(range(len(second_half_kb)), second_half_kb).slope
    sys.stdout.write(f"growth in the second half: {growth_kb:.1f} kB a minute (limit: {MAX_GROWTH_KB_PER_MINUTE})\n")
    return int(growth_kb > MAX_GROWTH_KB_PER_MINUTE)


if __name__ == "__main__":
    sys.exit(main())
