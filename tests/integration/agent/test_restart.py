"""A restarted leader renews its lease before it loads the rest of the agent. The lab measures whether that is fast enough."""

import os
import re
import signal
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import ClusterOptions, running_group
from tests.servers.redis_group import running_redis_group

pytestmark = [pytest.mark.slow, pytest.mark.extended]

AGENT = Path(__file__).parents[1] / "agents" / "import_logging_agent.py"
DEFERRED_MODULES = (
    *("agent.operations.groups", "agent.daemon.reloading", "agent.daemon.status_service", "agent.daemon.subsystems"),
    *("agent.jobs", "agent.monitoring", "agent.notifications", "agent.remediation", "agent.traffic", "agent.web.server", "aiohttp.web"),
    *("prometheus_client", "agent.reporting.status", "agent.daemon.client_routing", "agent.preconditions"),
)
"""Modules that are not needed to renew the lease."""


def imports_in(log: str, thread: str = r"\w+") -> set[str]:
    return set(re.findall(rf"imports: {thread} ([\w.]+)", log))


async def test_restarted_leader_renews_its_lease_before_importing_other_modules_in_a_thread(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease={"ttl": "20s", "renew": "400ms"})) as group:
        supervisor = group.cluster.supervisor
        name = f"agent {group.leader}"
        log = group.cluster.directory / "restarted.log"
        program = supervisor.programs[name]
        await supervisor.stop(name, signal.SIGKILL)
        supervisor.start(replace(program, command=[sys.executable, str(AGENT), *program.command[3:]], log=log, should_run=True))
        await eventually_async(lambda: group.status(group.leader), WAIT_LIMIT_S, "the restarted agent responds")
        before, renewal, after = log.read_text().partition("lease.first_renewal")
        assert renewal, before
        assert "agent.group.loop" in imports_in(before)
        assert not imports_in(before) & set(DEFERRED_MODULES)
        assert set(DEFERRED_MODULES) - {"agent.daemon.subsystems"} <= imports_in(after, "other")  # import_module() itself is not audited
        assert not imports_in(after, "main"), "an import on the event loop's thread delays the renewals"
        assert await group.wait_healthy() == group.leader
        pid = supervisor.programs[name].pid or 0
        threads = {os.getpriority(os.PRIO_PROCESS, int(thread.name)) for thread in Path(f"/proc/{pid}/task").iterdir()}
        assert len(threads) == 1, "all threads have the same priority"


@pytest.mark.extended
async def test_restarted_redis_leader_imports_its_client_in_a_thread_and_renews_first(tmp_path: Path) -> None:
    lease = {"ttl": "30s", "renew": "400ms"}
    async with running_redis_group(require_part("Redis"), tmp_path, keys={"lease": lease}) as group:
        leader = await group.wait_healthy()
        log = tmp_path / "restarted.log"
        program = group.supervisor.programs[f"agent {leader}"]
        await group.supervisor.stop(program.name, signal.SIGKILL)
        group.supervisor.start(replace(program, command=[sys.executable, str(AGENT), *program.command[3:]], log=log, should_run=True))
        await eventually_async(lambda: log.exists() and "lease.first_renewal" in log.read_text(), WAIT_LIMIT_S, "the lease is renewed")
        before = log.read_text().partition("lease.first_renewal")[0]
        assert "redis.asyncio.connection" in imports_in(before, "other")
        assert not {name for name in imports_in(before, "main") if name.partition(".")[0] == "redis"}
        assert not imports_in(before) & set(DEFERRED_MODULES)
        assert await group.wait_healthy() == leader
