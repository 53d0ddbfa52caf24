"""Saves what this checkout stores as the fixture of a release: `python -m tests.stored.save 0.7.0`.

It runs real agents on loopback, uses them through their commands, stops them as for an upgrade, and packs what they have left.
test_releases.py expects the results of these steps.
"""
# ruff: noqa: T201 - it prints its progress

import asyncio
import io
import os
import re
import shutil
import signal
import sqlite3
import sys
import tarfile
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent.demo.supervisor import Supervisor
from agent.demo.throwaway_postgres import find_bin_dir, free_port
from agent.toolkit.system.machine import machine_id
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.alertmanager import Alertmanager
from tests.servers.etcd import etcd_cluster
from tests.servers.group import Cluster, ClusterOptions
from tests.servers.haproxy import HAProxyServer
from tests.servers.one_process import OneProcess
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import make_server_dir
from tests.servers.redis_group import NAMES, RedisGroup
from tests.servers.restic import ResticRepositories

RELEASES = Path(__file__).with_name("releases")
ROOT = Path(__file__).parents[2]
TOKEN = "the-token-of-a-temporary-installation"
LEASE = {"ttl": "15s", "renew": "2s", "fence_budget": "2s"}
OMITTED = re.compile(r"/records/|\.(lock|sock|log)$")
"""Only the version that wrote a decision record can read it."""
COMPOSE_FILE = "services: {db: {image: 'postgres:17', environment: {POSTGRES_PASSWORD: x}, volumes: ['pg:/pg']}}\nvolumes: {pg: {}}\n"

PAUSE_PROXY = """
import asyncio, pathlib, sys
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.proxy_pauses import ProxyPauses
from agent.toolkit.clock import SystemClock
async def main():
    coordinator = await LocalCoordinator.open(pathlib.Path(sys.argv[1]), SystemClock())
    await ProxyPauses(coordinator, "main", "pg1").add("127.0.0.1:6432", ["shop"])
    await coordinator.close()
asyncio.run(main())
"""
"""The key exists only during a switchover, so its writer is called."""
ADOPT = """
import pathlib
from agent.setup.compose.group import Adoption
from agent.setup.compose.stack import write_adoption
adoption = Adoption("db", "postgres", 5432, 999, 999, "/pg", "/pg", "", "192.0.2", has_sidecars=False)
write_adoption(pathlib.Path("quorate/quorate.yaml"), adoption)
"""
"""`init --failover` would need a Docker Engine to learn these facts."""

type Files = dict[str, bytes]


async def python(*arguments: object, directory: Path = Path("/")) -> str:
    """Run Python with the release's code, and return its output. Raises RuntimeError."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(sys.executable, *map(str, arguments), cwd=directory, stdout=pipe, stderr=pipe)
    output, errors = await asyncio.wait_for(process.communicate(), 2 * WAIT_LIMIT_S)
    if process.returncode:
        raise RuntimeError(f"{arguments}: {output.decode()}{errors.decode()}")
    return output.decode()


@dataclass
class Installation:
    """Running agents with one configuration file."""

    file: Path
    supervisor: Supervisor
    api: dict[str, str]

    async def quorate(self, command: str, node: str = "") -> None:
        """Run a command, and repeat it while the group is not ready for it."""

        async def succeeds() -> bool:
            try:
                await python("-m", "agent", *command.split(), "--config", self.file, "--node", node or [*self.api][-1])
            except RuntimeError as error:
                print(error)
                return False
            return True

        await eventually_async(succeeds, what=command)

    async def stop(self, group: str) -> Files:
        """Pause the group, stop the agents, and return their state directories."""
        await self.quorate(f"pause {group} --reason upgrade --yes")
        await asyncio.sleep(2)
        for node in self.api:
            await self.supervisor.stop(f"agent {node}")
        return files_in(self.file.parent, "state/**/*")


def files_in(directory: Path, *patterns: str) -> Files:
    paths = (path for pattern in patterns for path in directory.glob(pattern) if path.is_file() and not OMITTED.search(str(path)))
    return {str(path.relative_to(directory)): path.read_bytes() for path in paths}


def under(directory: str, files: Files) -> Files:
    return {f"{directory}/{name}": content for name, content in files.items()}


def secret_file(path: Path, text: str) -> str:
    path.touch(0o600)
    path.write_text(text)
    return str(path)


def api_section(directory: Path) -> dict[str, str]:
    os.environ["QUORATE_TOKEN_FILE"] = secret_file(directory / "token", TOKEN)
    tokens = secret_file(directory / "tokens.yaml", f"tokens: [{{name: anna, roles: [operator], token: {TOKEN}}}]")
    return {"tokens_file": tokens, "peer_key_file": secret_file(directory / "peer.key", "0123456789abcdef" * 2)}


class PostgresStory:
    """A Postgres group on the local coordinator, with every feature that stores something."""

    def __init__(self, stack: ExitStack) -> None:
        self.site = stack.enter_context(OneProcess("site"))
        self.site_port = free_port()
        (self.site.directory / "page").touch()
        self.site.run(sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", self.site.directory, str(self.site_port))
        self.haproxy = stack.enter_context(HAProxyServer(require_part("HAProxy"), {"b1": self.site_port, "g1": self.site_port}))
        self.haproxy.mode = "http"
        self.haproxy.start()
        self.alertmanager = stack.enter_context(Alertmanager(require_part("Alertmanager")))
        self.repositories = stack.enter_context(Repositories())
        self.cluster = Cluster(ClusterOptions(find_bin_dir(), LEASE, adjust_configuration=self.configure, has_templates=True))
        self.agents = Installation(self.cluster.config_file, self.cluster.supervisor, self.cluster.api)

    def configure(self, tree: dict[str, Any]) -> None:
        url = f"http://127.0.0.1:{self.site_port}"
        page = {"type": "http", "url": f"{url}/page", "every": "1s", "rise": 1, "fall": 1, "on": ["pg1"]}
        tree["api"] = api_section(self.cluster.directory)
        tree["checks"] = {"page": page, "site": page | {"url": url}}
        tree["gates"] = {"shop": {"needs": ["page"]}}
        tree["notifications"] = {"ops": {"webhook": {"url": url}, "after": "1s"}}  # it refuses them, so they stay queued
        tree["alerts"] = {"alertmanagers": [self.alertmanager.url]}
        remediation = {"matchers": ["alertname=ShopDown"], "node": "pg1", "confirm": {"page": "there"}, "mode": "ask"}
        tree["remediations"] = {"shop-hangs": remediation | {"steps": [{"command": {"run": ["/bin/true"]}}]}}
        proxy = {"socket": self.haproxy.socket, "backend": "app", "servers": {"blue": ["b1"], "green": ["g1"]}}
        tree["traffic"] = {"shop": {"on": ["pg1"], "sides": {"blue": {"needs": ["site"]}, "green": {"needs": ["site"]}}, "haproxy": proxy}}
        group = tree["groups"]["main"]
        group["backups"] = {"pgbackrest": {"config": f"{self.repositories.directory}/{{node}}.conf"}, "schedules": []}
        group["postgres"] |= {"parameters": {"work_mem": "16MB"}, "pg_hba": ["host all plain 198.51.100.0/24 md5"]}
        group["members"]["pg1"]["priority"] = 100
        group["members"]["pg2"]["priority"] = 90
        group["members"]["pg3"]["nofailover"] = True

    async def run(self) -> Files:
        try:
            await self.cluster.prepare()
            self.archive_wal()
            self.alertmanager.start(f"http://{self.cluster.api['pg1']}/api/v1/alerts", TOKEN)
            self.cluster.start()
            await self.wait_for("pg1")
            for step in self.steps():
                print(step.__name__)
                await step()
            files = await self.agents.stop("main")
            await self.pause_proxy()
            with closing(sqlite3.connect(self.cluster.coordination)) as store:
                store.execute("PRAGMA wal_checkpoint(TRUNCATE)")
            files |= files_in(self.cluster.directory, "coordination.sqlite", "pg1/*.conf", "pg1/data.quorate.[sw]*")
            return files | under("repository", files_in(self.repositories.path(), "archive/**/quorate.owner*", "backup/main/backup.info"))
        finally:
            await self.cluster.close()

    def steps(self) -> list[Callable[[], Awaitable[None]]]:
        return [self.back_up, self.set_weights, self.fail_check, self.alert, self.silence, self.change_leaders, self.recover]

    def archive_wal(self) -> None:
        for name, server in self.cluster.servers.items():
            server.settings |= self.repositories.settings(
                self.repositories.write_config(name, server.data_dir, server.socket_dir, server.port)
            )
            server.write_config()

    async def wait_for(self, leader: str, *, is_whole: bool = True) -> None:
        """Wait until this member leads and, if `is_whole`, the other candidate has been its synchronous standby for a while."""
        query = "SELECT count(*), bool_or(sync_state <> 'async' AND application_name ~ 'pg[12]$') FROM pg_stat_replication"

        def leads() -> bool:
            with suppress(RuntimeError):
                return self.cluster.servers[leader].psql(f"{query} WHERE state = 'streaming'") == ("2|t" if is_whole else "1|f")
            return False

        for _ in range(3):
            await eventually_async(lambda: asyncio.to_thread(leads), what=f"{leader} leads")
            await asyncio.sleep(3)

    async def back_up(self) -> None:
        await self.agents.quorate("backup setup main", "pg1")
        await self.agents.quorate("backup run main --reason first")

    async def set_weights(self) -> None:
        await self.agents.quorate("traffic shop --set green=30 --reason canary")

    async def fail_check(self) -> None:
        (self.site.directory / "page").unlink()
        await asyncio.sleep(12)

    async def alert(self) -> None:
        self.alertmanager.post_alert({"alertname": "ShopDown"})
        await asyncio.sleep(8)
        await self.agents.quorate("remediation pause --reason storage")

    async def silence(self) -> None:
        await self.agents.quorate("silence site --for 1h --reason move")

    async def change_leaders(self) -> None:
        """Switch over to pg2, and let its lease expire."""
        await self.agents.quorate("switchover main --to pg2 --reason patching --yes")
        await self.wait_for("pg2")
        await self.cluster.supervisor.stop("agent pg2", signal.SIGKILL)
        self.cluster.kill_service("pg2")
        await self.wait_for("pg1", is_whole=False)
        self.cluster.start_agent("pg2")
        await self.wait_for("pg1")

    async def recover(self) -> None:
        await self.agents.quorate("pause main --reason repair --yes")
        await asyncio.sleep(4)
        self.cluster.kill_service("pg1")
        await asyncio.sleep(3)
        await self.agents.quorate("recover main --to pg2 --reason disk --yes --accept-data-loss")
        await self.wait_for("pg2")

    async def pause_proxy(self) -> None:
        await python("-c", PAUSE_PROXY, self.cluster.coordination)


class RedisStory:
    """A Redis group on a coordinator with servers."""

    def __init__(self, stack: ExitStack, coordination: dict[str, Any]) -> None:
        directory = make_server_dir("q-redis-")
        stack.callback(shutil.rmtree, directory)
        self.restic = ResticRepositories(directory)
        keys = {"durability": "async", "fence": ["seal", "watchdog"], "lease": LEASE | {"failsafe": False}, **self.backups()}
        sections = {"coordination": coordination, "api": api_section(directory)}
        self.group = RedisGroup(require_part("Redis"), directory, {"appendonly": "yes"}, keys, sections)
        self.agents = Installation(directory / "quorate.yaml", self.group.supervisor, self.group.api)

    def backups(self) -> dict[str, object]:
        return self.restic.keys()

    async def run(self, *steps: Callable[[], Awaitable[None]]) -> Files:
        try:
            self.group.start()
            first = await self.group.wait_healthy()
            await self.group.ask(first, "MSET", "a", 1, "b", 2)
            await asyncio.sleep(25)  # a new state directory counts as lost for one takeover_wait
            await self.agents.quorate(f"switchover cache --to {next(name for name in NAMES if name != first)} --reason patching --yes")
            for step in steps:
                await self.group.wait_healthy()
                await step()
            return await self.agents.stop("cache") | files_in(self.group.folder, "snapshots.json", "r?/quorate.history", "r?/quorate.dates")
        finally:
            await self.group.close()

    async def back_up(self) -> None:
        await self.agents.quorate("backup setup cache")
        await self.agents.quorate("backup run cache --reason first")
        (self.group.folder / "snapshots.json").write_bytes(self.restic.run("snapshots", "--json"))


async def on_local() -> Files:
    with ExitStack() as stack:
        return await PostgresStory(stack).run()


async def on_consul() -> Files:
    with ExitStack() as stack:
        consul = stack.enter_context(loopback_cluster(require_part("Consul"), servers=1))

        async def stall() -> None:
            """Let the lease expire without a successor, which suspends the primary."""
            await asyncio.sleep(4)
            consul.servers[0].freeze()
            await asyncio.sleep(18)
            consul.servers[0].thaw()
            await story.group.wait_healthy()
            await asyncio.sleep(8)

        story = RedisStory(stack, {"consul": {"url": list(consul.urls)}})
        return await story.run(story.back_up, stall) | {"keys.json": consul.servers[0].request("/v1/kv/?recurse")}


async def on_etcd() -> Files:
    with ExitStack() as stack:
        etcd = stack.enter_context(etcd_cluster(servers=1))
        files = await RedisStory(stack, {"etcd": {"url": list(etcd.urls)}}).run()
        return files | {"keys.json": etcd.etcdctl("get", "", "--prefix", "-w", "json").stdout.encode()}


def compose_environment(directory: Path) -> dict[str, str]:
    """Return the variables with which `docker` has Compose and no Docker Engine."""
    (directory / "cli-plugins").mkdir()
    (directory / "cli-plugins/docker-compose").symlink_to(require_part("Compose"))
    return {"DOCKER_CONFIG": str(directory), "DOCKER_HOST": f"unix://{directory}/none"}


async def in_compose() -> Files:
    with OneProcess("compose") as scratch:
        os.environ |= compose_environment(scratch.directory)
        project = scratch.directory / "shop"
        (project / "quorate").mkdir(parents=True)
        (project / "compose.yaml").write_text(COMPOSE_FILE)
        await python("-c", ADOPT, directory=project)
        await python("-m", "agent", "init", "--from", "compose.yaml", directory=project)
        return files_in(project, "*.yaml", "quorate/*.yaml", "quorate/*.json", "quorate/*.hcl", "quorate/*.cfg")


PARTS = {"local": on_local, "consul": on_consul, "etcd": on_etcd, "compose": in_compose}


def pack(files: Files, archive: Path) -> None:
    """Write the files unchanged, except that zeros replace this machine's ID."""
    machine = machine_id().encode()
    for name, content in files.items():
        for private in (ROOT, Path.home(), sys.prefix, TOKEN):
            assert os.fsencode(private) not in content, f"{name} contains {private}"
    with tarfile.open(archive, "w:xz") as tar:
        for name, content in sorted(files.items()):
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content.replace(machine, b"0" * len(machine))))


async def save(version: str, source: Path = ROOT) -> None:
    os.chdir("/")
    os.environ |= {"PYTHONPATH": str(source), "USER": "anna", "LOGNAME": "anna"}
    files: Files = {}
    for name, part in PARTS.items():
        print(name)
        files |= under(name, await part())
    pack(files, RELEASES / f"{version}.tar.xz")


if __name__ == "__main__":
    asyncio.run(save(sys.argv[1]))
