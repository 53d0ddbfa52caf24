"""The demo's group in two sites, each with its own coordinator: pg1 and pg2 are in east, which is active first, and pg3 in west."""

import asyncio
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import aiohttp
import yaml

from agent.demo import client
from agent.demo.cluster import GROUP, Cluster
from agent.reporting.status import GroupStatus
from tests.lab.servers.consul.consul import ConsulCluster, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.etcd import EtcdCluster, etcd_cluster
from tests.servers.group import TestGroup
from tests.servers.postgres import server_base_dir
from tests.servers.sampler import Sampler

SITES = {"east": ("pg1", "pg2"), "west": ("pg3",)}


@dataclass
class TwoSites:
    cluster: Cluster
    coordinators: dict[str, ConsulCluster | EtcdCluster]

    async def until(self, node: str, condition: Callable[[GroupStatus], object]) -> GroupStatus:
        """Wait until the group, as this node reports it, meets the condition."""
        document = None

        async def status() -> GroupStatus | None:
            nonlocal document
            document = await client.fetch_status(self.cluster.api[node])
            return document.groups[0] if document is not None and document.groups and condition(document.groups[0]) else None

        try:
            return await eventually_async(status)
        except AssertionError as error:
            error.add_note(f"the last verdict of {node}: {document and [group.verdict for group in document.groups]}")
            raise

    async def post(self, node: str, path: str, body: dict) -> dict:
        url = f"http://{self.cluster.api[node]}/api/v1/groups/{GROUP}/{path}"
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(WAIT_LIMIT_S)) as session, session.post(url, json=body) as response:
            return await response.json()

    async def quorate(self, node: str, *args: str) -> tuple[int | None, str]:
        """Run a command on this node. Returns its exit code and all its output."""
        command = (sys.executable, "-m", "agent", *args, "-c", str(self.cluster.config_file), "--node", node)
        pipes = {"stdin": asyncio.subprocess.DEVNULL, "stdout": asyncio.subprocess.PIPE, "stderr": asyncio.subprocess.STDOUT}
        process = await asyncio.create_subprocess_exec(*command, **pipes)
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    async def power_off(self, site: str) -> None:
        for node in SITES[site]:
            for program in ("agent", "watchdog"):
                await self.cluster.supervisor.stop(f"{program} {node}", signal.SIGKILL)
            self.cluster.kill_service(node)
        self.coordinators[site].kill()


@asynccontextmanager
async def two_sites(
    postgres_bin: Path,
    edit: Callable[[dict], object] = lambda _: None,
    adjust: Callable[[Cluster], object] = lambda _: None,
    set_up: Callable[[TwoSites, str], Awaitable[object]] | None = None,
    kind: str = "consul",
) -> AsyncIterator[TwoSites]:
    """Yields the group when all its members stream. `edit` changes the configuration first, and `adjust` the stopped servers.

    `set_up` is called with the primary's name, for a group that is not healthy without it.
    """
    with ExitStack() as stack:
        start = etcd_cluster if kind == "etcd" else partial(loopback_cluster, require_part("Consul"))
        coordinators = {site: stack.enter_context(start(servers=1)) for site in SITES}
        cluster = Cluster(postgres_bin, lambda _: None, server_base_dir())
        try:
            await cluster.prepare()
            key = cluster.directory / "secrets" / "peer"
            key.touch(0o600)
            key.write_text("00112233445566778899aabbccddeeff")
            tree = yaml.safe_load(cluster.config_file.read_text())
            tree["coordination"] = {kind: {"sites": {site: {"url": list(servers.urls)} for site, servers in coordinators.items()}}}
            tree["api"] = {"peer_key_file": str(key)}
            for site, nodes in SITES.items():
                for node in nodes:
                    tree["nodes"][node]["site"] = site
            del tree["groups"][GROUP]["lease"]  # the default one withstands a busy machine
            tree["groups"][GROUP] |= {"sites": {"first": "east"}, "fence": ["seal", "watchdog"]}
            edit(tree)
            adjust(cluster)
            cluster.config_file.write_text(yaml.safe_dump(tree, sort_keys=False))
            cluster.start()
            sites = TwoSites(cluster, coordinators)
            if set_up is not None:
                await set_up(sites, await TestGroup(cluster, "", Sampler({})).new_leader(WAIT_LIMIT_S))
            await client.wait_for_group(cluster.api, WAIT_LIMIT_S)
            yield sites
        except BaseException:
            print(TestGroup(cluster, "", Sampler({})).logs())  # noqa: T201 - the logs are deleted with the cluster
            raise
        finally:
            await cluster.close_uninterruptibly()
