"""Measures the resource usage of a fleet of agents, and its load on Consul: `python -m tests.bench.fleet [AGENTS ...] [--beside COMMIT]`.

For each size (5 and 50 by default), the agents share one configuration and one Consul server, in groups of five with the default lease.
Everything runs in a new network namespace, so the bytes on its loopback interface are the fleet's traffic, including TCP/IP headers.
Writes are the entries of Consul's Raft log.

CPU time, traffic and writes are too low if the machine cannot keep up. The last rows therefore show whether the agents kept their cadence.
"""

import argparse
import asyncio
import base64
import contextlib
import json
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from agent.coordination.heartbeat import Heartbeat, decode_heartbeat
from agent.coordination.values import decode_lease
from agent.decision.lease import LeaseRecord
from agent.toolkit.system.processes import cpu_time_s, stat_fields
from tests.bench import release
from tests.bench.resource_usage import pss_mb
from tests.bench.service_agents import ServiceAgents, group_of, service_agents
from tests.bench.traffic import enter_namespace, loopback_bytes
from tests.integration.agent.test_resource_usage import proc_status
from tests.lab.servers.consul.consul import ConsulCluster, ConsulServer, ServerPlan
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async

GROUP_SIZE = 5
RENEW_S = 1.0
"""The default renewal interval, which is also the heartbeat interval."""
FIRST_PORT = 20_000
WARM_UP_S = 10
MIN_CADENCE = 0.9


class FleetConsul(ServerPlan):
    """A Consul server with a higher connection limit. The default is 200 per client address, and here all agents share one."""

    def configuration(self) -> dict[str, object]:
        return super().configuration() | {"limits": {"http_max_conns_per_client": 5000}}


@contextlib.contextmanager
def running_consul() -> Iterator[ConsulServer]:
    with tempfile.TemporaryDirectory(prefix="q-consul-") as directory:
        consul = ConsulServer(FleetConsul("consul", Path(directory), require_part("Consul")))
        consul.start()
        try:
            ConsulCluster([consul]).wait_leader(WAIT_LIMIT_S)
            yield consul
        finally:
            consul.kill()


def count_connections(port: int) -> int:
    """Return the number of established connections to this port."""
    rows = (line.split() for line in Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()[1:])
    return sum(remote.endswith(f":{port:04X}") and state == "01" for _, _, remote, state, *_ in rows)


@dataclass(frozen=True)
class Totals:
    """The counters at one moment."""

    at_s: float
    cpu_s: Mapping[int, float]
    traffic_bytes: int
    raft_index: int
    heartbeats: Mapping[str, Heartbeat]
    leases: Mapping[str, LeaseRecord]


def read_totals(consul: ConsulServer, pids: Sequence[int] = ()) -> Totals:
    entries = json.loads(consul.request("/v1/kv/?recurse", timeout_s=WAIT_LIMIT_S))
    values = {entry["Key"]: base64.b64decode(entry["Value"] or "") for entry in entries}
    return Totals(
        time.monotonic(),
        {pid: cpu_time_s(stat_fields(pid)) for pid in pids},
        loopback_bytes(),
        int(json.loads(consul.request("/v1/agent/self", timeout_s=WAIT_LIMIT_S))["Stats"]["raft"]["last_log_index"]),
        {
            key: member
            for key, value in values.items()
            if "/members/" in key and (member := decode_heartbeat(key.rpartition("/")[2], value))
        },
        {key: lease for key, value in values.items() if key.endswith("/lease") and (lease := decode_lease(value))},
    )


async def start_fleet(agents: ServiceAgents, consul: ConsulServer, names: Sequence[str]) -> None:
    """Start the groups one at a time, so that the startup of one does not starve the leaders of the others."""
    key = agents.directory / "peer.key"
    key.write_text(os.urandom(16).hex(), encoding="ascii")
    key.chmod(0o600)
    groups = [names[first : first + GROUP_SIZE] for first in range(0, len(names), GROUP_SIZE)]
    configuration = {
        "coordination": {"consul": {"url": consul.plan.url}},
        "api": {"peer_key_file": str(key)},
        "nodes": {name: {"address": "127.0.0.1", "api": f"127.0.0.1:{FIRST_PORT + number}"} for number, name in enumerate(names)},
        "groups": {f"g{number}": group_of(members) for number, members in enumerate(groups)},
    }
    for count, members in enumerate(groups, start=1):
        for name in members:
            agents.start(name, configuration)
        await eventually_async(lambda count=count: len(read_totals(consul).leases) == count, WAIT_LIMIT_S, f"{count} groups have a lease")
    await eventually_async(lambda: len(read_totals(consul).heartbeats) == len(names), WAIT_LIMIT_S, "every agent has written a heartbeat")


async def measure(size: int, version: str, duration_s: float) -> dict[str, str]:
    """Measure the resource usage of `size` agents, and return the formatted figures by their row label."""
    names = [f"n{number}" for number in range(size)]
    with running_consul() as consul, release.environment_of(version) as environment:
        async with service_agents(environment) as agents:
            await start_fleet(agents, consul, names)
            await asyncio.sleep(WARM_UP_S)
            pids = [agents.pid(name) for name in names]
            before = read_totals(consul, (*pids, consul.pid))
            await asyncio.sleep(duration_s)
            after = read_totals(consul, (*pids, consul.pid))
            elapsed_s = after.at_s - before.at_s
            cpu = {pid: 100 * (after.cpu_s[pid] - before.cpu_s[pid]) / elapsed_s for pid in after.cpu_s}
            return {
                "an agent's CPU, % of one core: median (maximum)": summary([cpu[pid] for pid in pids], 1),
                "an agent's RSS, MB": summary([proc_status(pid)["VmRSS"] / 1024 for pid in pids], 0),
                "an agent's PSS, MB": summary([pss_mb(pid) for pid in pids], 0),
                "traffic per agent, kB/s": f"{(after.traffic_bytes - before.traffic_bytes) / elapsed_s / size / 1000:.1f}",
                "connections to Consul per agent": f"{count_connections(consul.plan.http_port) / size:.1f}",
                "Consul's writes a second": f"{(after.raft_index - before.raft_index) / elapsed_s:.1f}",
                "Consul's CPU, % of one core": f"{cpu[consul.pid]:.0f}",
                "Consul's RSS, MB": f"{proc_status(consul.pid)['VmRSS'] / 1024:.0f}",
                **cadence(before, after),
                "load average": f"{os.getloadavg()[0]:.1f}",
            }


def cadence(before: Totals, after: Totals) -> dict[str, str]:
    periods = (after.at_s - before.at_s) / RENEW_S
    heartbeats = [(after.heartbeats[key].beat - member.beat) / periods for key, member in before.heartbeats.items()]
    renewals = [(after.leases[key].sequence - lease.sequence) / periods for key, lease in before.leases.items()]
    elections = sum(after.leases[key].epoch - lease.epoch for key, lease in before.leases.items())
    return {
        "heartbeats per period, slowest agent": f"{min(heartbeats):.2f}",
        "renewals per period, slowest leader": f"{min(renewals):.2f}",
        "new elections": str(elections),
        "cadence kept": "yes" if min(*heartbeats, *renewals) >= MIN_CADENCE and not elections else "NO: do not use these figures",
    }


def summary(values: Sequence[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({max(values):.{digits}f})"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.fleet", description=__doc__)
    parser.add_argument("agents", type=int, nargs="*", default=[5, 50])
    parser.add_argument("--duration-s", type=int, default=30)
    parser.add_argument("--beside", metavar="COMMIT", action="append", default=[])
    options = parser.parse_args()
    enter_namespace()
    fleets = [(size, version) for size in options.agents for version in (release.THIS_CHECKOUT, *options.beside)]
    columns = [asyncio.run(measure(size, version, options.duration_s)) for size, version in fleets]
    rows = [
        ("", *(f"{size} agents, {version}" for size, version in fleets)),
        ("---",) * (1 + len(columns)),
        *((title, *(column[title] for column in columns)) for title in columns[0]),
    ]
    sys.stdout.writelines(f"| {' | '.join(row)} |\n" for row in rows)


if __name__ == "__main__":
    main()
