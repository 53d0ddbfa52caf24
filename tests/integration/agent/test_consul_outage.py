"""Tests that an agent starts without Consul, joins when it becomes available, and survives its outages."""

import asyncio
import json
import os
import socket
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from agent.demo import client
from tests.lab.servers.consul.consul import Acl, ConsulCluster, ConsulServer, cluster_plans, free_loopback_addresses
from tests.plugins.left_out import require_part
from tests.polling import eventually_async

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]
POLICY = (ROOT / "config" / "consul" / "policy.hcl").read_text()
CONFIG = """\
coordination: {{consul: {{url: {url}, token_file: {folder}/token}}}}
state_dir: {folder}/state
nodes:
  pg1: {{api: "127.0.0.1:1"}}
  edge1: {{api: "127.0.0.1:{port}"}}
groups:
  pg-main:
    engine: postgres
    members: {{pg1: {{data_dir: /nowhere/pg1}}}}
    witnesses: [edge1]
    lease: {{ttl: 2s, renew: 400ms, failsafe: false}}
    postgres: {{socket_dir: /nowhere}}
"""


@asynccontextmanager
async def agent(directory: Path) -> AsyncIterator[tuple[asyncio.subprocess.Process, Path]]:
    log = directory / "agent.log"
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("QUORATE_", "CONSUL_"))}
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "agent", "agent", "--config", str(directory / "quorate.yaml"), "--node", "edge1",
            stdout=output, stderr=output, cwd=ROOT, env=environment,
        )  # fmt: skip
    try:
        yield process, log
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


@pytest.fixture
def cluster(tmp_path: Path) -> ConsulCluster:
    """Provide three Consul servers that are not started yet."""
    addresses = free_loopback_addresses(3)
    plans = cluster_plans(("c1", "c2", "c3"), addresses, tmp_path / "consul", require_part("Consul"), Acl())
    return ConsulCluster([ConsulServer(plan) for plan in plans])


def sessions(cluster: ConsulCluster) -> list[str]:
    """Return the names of all sessions, from the first server that responds."""
    for server in cluster.servers:
        try:
            return [str(session["Name"]) for session in json.loads(server.request("/v1/session/list"))]
        except OSError:
            continue
    return []


@pytest.mark.timeout(300)
async def test_agent_starts_without_consul_and_survives_its_outage(cluster: ConsulCluster, tmp_path: Path) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        port = unused.getsockname()[1]
    (tmp_path / "token").write_text("not-yet\n")
    (tmp_path / "quorate.yaml").write_text(CONFIG.format(url=json.dumps(cluster.urls), folder=tmp_path, port=port))
    api = f"127.0.0.1:{port}"

    async def coordination_is(up: bool) -> bool:
        document = await client.fetch_status(api)
        return document is not None and document.coordination.up is up

    try:
        async with agent(tmp_path) as (process, log):
            await eventually_async(lambda: coordination_is(up=False), 60, "the agent reports Consul as down")
            cluster.start()
            await asyncio.to_thread(cluster.wait_leader)
            await eventually_async(lambda: "ACL not found" in log.read_text(), 60, "Consul rejects the token")
            token = await asyncio.to_thread(cluster.create_token, POLICY)
            (tmp_path / "token").write_text(token)
            await eventually_async(lambda: coordination_is(up=True), 60, "the agent loads the new token and joins")
            assert any("quorate-pg-main-edge1" in name for name in sessions(cluster))
            cluster.kill()
            await eventually_async(lambda: coordination_is(up=False), 60, "the agent notices that Consul is gone")
            await eventually_async(lambda: "coordination.lost" in log.read_text(), 60, "the agent logs the outage")
            cluster.start()
            await eventually_async(lambda: coordination_is(up=True), 60, "the agent reconnects to Consul")
            await eventually_async(lambda: "coordination.found" in log.read_text(), 60, "the agent logs the recovery")
            process.terminate()
            async with asyncio.timeout(60):
                assert await process.wait() == 0
            assert not any("quorate-pg-main-edge1" in name for name in sessions(cluster)), "a non-leader closes its session"
            assert token not in log.read_text()
            assert "Traceback" not in log.read_text()
    finally:
        cluster.kill()
