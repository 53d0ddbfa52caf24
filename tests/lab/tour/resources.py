"""The memory and CPU time of quorate's own processes on one host."""

import contextlib
import time
from pathlib import Path

from agent.toolkit.system.processes import cpu_time_s, stat_fields
from tests.bench.resource_usage import pss_mb
from tests.lab.installation.debian.hosts import DebianHosts

MEASURE_S = 10.0


def resource_usage(hosts: DebianHosts, node: str) -> str:
    """Measure for a while, during which nothing but Prometheus should query the agent, and return a sentence."""
    agent, watchdog = (_python_processes(hosts.processes(node, unit)) for unit in ("quorate-agent", "quorate-watchdog"))

    def cpu_s() -> float:
        return sum(cpu_time_s(stat_fields(pid)) for pid in (*agent, *watchdog))

    before_s = cpu_s()
    time.sleep(MEASURE_S)
    share = (cpu_s() - before_s) / MEASURE_S
    agent_mb, watchdog_mb = (sum(map(pss_mb, pids)) for pids in (agent, watchdog))
    memory = f"{agent_mb:.0f} MB (PSS) for the agent and its checks, and {watchdog_mb:.0f} MB for the watchdog"
    return f"On {node}, quorate uses {share:.0%} of a core, {memory}."


def _python_processes(pids: list[int]) -> list[int]:
    """Leave out the databases, which run in the agent's unit."""
    selected = []
    for pid in pids:
        with contextlib.suppress(OSError):
            if Path(f"/proc/{pid}/exe").readlink().name.startswith("python"):
                selected.append(pid)
    return selected
