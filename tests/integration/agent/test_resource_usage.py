"""Tests that an agent uses few resources: its wake-ups, its requests to Consul and its watchdog's memory.

The agent's memory and CPU time depend on the machine, so tests/bench/resource_usage.py measures them.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import cast

import aiohttp
import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from agent.demo import client
from agent.demo.cluster import GROUP, MEMBERS, Cluster
from agent.web.api import METRICS_CACHE_S
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async

pytestmark = pytest.mark.extended

WATCHDOG_MB = 15
RENEW_S = 0.4
PERIODS = 20
CHECKS = 10
"""The number of extra Postgres checks on each node."""
CHECK_INTERVAL_S = 5
MAX_WAKEUPS_PER_S = 80
MAX_REQUESTS_PER_PERIOD = {"session": 1.2, "transact": 2.6, "read": 1.2}
"""One session check; a heartbeat, a renewal and health reports; and hardly any reads besides the blocking queries."""
ROUNDS = 12

Tree = dict[str, object]


@pytest.fixture
async def cluster(postgres_bin: Path) -> AsyncIterator[Cluster]:
    """Provide three agents with a healthy group on Consul and Postgres checks."""
    with loopback_cluster(require_part("Consul"), servers=1) as consul:
        cluster = Cluster(postgres_bin, lambda _: None)
        try:
            await cluster.prepare()
            add_consul_and_checks(cluster, consul.urls, CHECKS)
            cluster.start()
            await client.wait_for_group(cluster.api, WAIT_LIMIT_S)
            yield cluster
        finally:
            await cluster.close_uninterruptibly()


def add_consul_and_checks(cluster: Cluster, urls: tuple[str, ...], count: int) -> None:
    """Add Consul, more checks and a peer key to the configuration. Disable the kernel fence, which would change this host's firewall."""
    tree = cast("Tree", yaml.safe_load(cluster.config_file.read_text()))
    key = cluster.directory / "secrets" / "peer"
    key.write_text("00112233445566778899aabbccddeeff", encoding="ascii")
    key.chmod(0o600)
    tree |= {"coordination": {"consul": {"url": list(urls)}}, "api": {"peer_key_file": str(key)}}
    checks = cast("dict[str, Tree]", tree["checks"])
    templates = list(checks.values())
    for number in range(count):
        for check in templates:
            checks[f"{cast('list[str]', check['on'])[0]}-{number}"] = {**check, "every": f"{CHECK_INTERVAL_S}s"}
    cast("dict[str, Tree]", tree["groups"])[GROUP]["fence"] = ["seal", "watchdog"]
    cluster.config_file.write_text(yaml.safe_dump(tree, sort_keys=False))


def proc_status(pid: int) -> Mapping[str, int]:
    """Return the numeric fields of /proc/PID/status. Memory is in kB."""
    lines = (line.split() for line in Path(f"/proc/{pid}/status").read_text(encoding="ascii").splitlines())
    return {fields[0].rstrip(":"): int(fields[1]) for fields in lines if len(fields) > 1 and fields[1].isdecimal()}


def pss_mb(pid: int) -> float:
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024


async def request_counts(address: str) -> dict[str, float]:
    """Return the number of requests that an agent has sent to Consul, by request type."""
    async with aiohttp.ClientSession(trust_env=False) as session, session.get(f"http://{address}/metrics") as response:
        text = await response.text()
    name = "quorate_coordination_request_duration_seconds"
    families = {family.name: family for family in text_string_to_metric_families(text)}
    counts: dict[str, float] = {}
    for sample in families[name].samples:
        if sample.name == f"{name}_count":
            counts[sample.labels["request"]] = counts.get(sample.labels["request"], 0) + sample.value
    return counts


async def request_rates(address: str) -> dict[str, float]:
    """Return an agent's requests per renewal period, over at least PERIODS writes. The time includes both scrapes, which can be slow."""
    await asyncio.sleep(METRICS_CACHE_S)  # so that the first counts do not come from the agent's cache
    started_s = time.monotonic()
    before = await request_counts(address)
    await asyncio.sleep(PERIODS * RENEW_S)

    async def has_written() -> dict[str, float] | None:
        counts = await request_counts(address)
        return counts if counts["transact"] >= before["transact"] + PERIODS else None

    after = await eventually_async(has_written, 60, "the agent has written its heartbeats")
    periods = (time.monotonic() - started_s) / RENEW_S
    return {kind: round((count - before.get(kind, 0)) / periods, 2) for kind, count in after.items()}


async def lowest_request_rates(api: Mapping[str, str]) -> dict[str, dict[str, float]]:
    """Measure each agent's `request_rates` repeatedly until all are within the limits, and return the last measurement.

    Retrying is valid because a busy machine can only raise the rates: timeouts and late renewals cause extra writes.
    """
    for _ in range(ROUNDS):
        rates = await asyncio.gather(*map(request_rates, api.values()))
        if all(agent_rates[kind] <= limit for agent_rates in rates for kind, limit in MAX_REQUESTS_PER_PERIOD.items()):
            break
    return dict(zip(api, rates, strict=True))


async def lowest_wakeup_rate(pid: int) -> float:
    """Return the lowest rate of main-thread wake-ups per second over several check intervals.

    The lowest is used because a busy machine only adds wake-ups. Send no requests to the agent meanwhile, because they wake it.
    """
    lowest = float("inf")
    for _ in range(ROUNDS):
        before = proc_status(pid)["voluntary_ctxt_switches"]
        started_s = time.monotonic()
        await asyncio.sleep(CHECK_INTERVAL_S)
        lowest = min(lowest, (proc_status(pid)["voluntary_ctxt_switches"] - before) / (time.monotonic() - started_s))
        if lowest < MAX_WAKEUPS_PER_S:
            break
    return lowest


async def test_agent_stays_within_its_wakeup_request_and_memory_limits(cluster: Cluster) -> None:
    pids = {name: program.pid for name, program in cluster.supervisor.programs.items()}

    async def every_check_ran() -> bool:
        statuses = [await client.fetch_status(address) for address in cluster.api.values()]
        return all(
            status is not None and len(status.checks) > CHECKS and all(check.status == "healthy" for check in status.checks)
            for status in statuses
        )

    await eventually_async(every_check_ran, 30, "every check is healthy")
    wakeup_rates = await asyncio.gather(*(lowest_wakeup_rate(cast("int", pids[f"agent {name}"])) for name in MEMBERS))
    for name, wakeups in zip(MEMBERS, wakeup_rates, strict=True):
        assert wakeups < MAX_WAKEUPS_PER_S, f"the main thread of {name} wakes up {wakeups:.0f} times a second"

    for name, rates in (await lowest_request_rates(cluster.api)).items():
        for kind, limit in MAX_REQUESTS_PER_PERIOD.items():
            assert rates[kind] <= limit, f"{name} sends more than {limit} {kind} requests in a renew period: {rates}"
        assert pss_mb(cast("int", pids[f"watchdog {name}"])) < WATCHDOG_MB, f"the watchdog of {name}"
