"""Real agents on loopback with everything that their verdicts read, each of which a test can cut or freeze.

A test calls the `with_...` methods, then `start`. All settings but the channels' `after` and the heartbeat's interval are the defaults.
"""

import asyncio
import json
import os
import signal
import socket
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import aiohttp
import yaml

from agent.demo.client import fetch_status
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.reporting.status import Level, Verdict
from agent.toolkit.waiting import cancel_and_wait
from agent.watchdog.process import service_pids
from tests.plugins.left_out import require_part
from tests.polling import eventually, eventually_async, repeat_async
from tests.servers.alertmanager import Alertmanager
from tests.servers.etcd import EtcdServer, etcd_cluster
from tests.servers.freezing import freeze
from tests.servers.one_process import OneProcess
from tests.servers.prometheus import Prometheus
from tests.servers.redis_group import NAMES, RedisGroup
from tests.servers.relay import Relay
from tests.servers.restic import ResticRepositories, quorate, replicate
from tests.servers.traffic import counts_from
from tests.servers.webhook_receiver import Receiver, receiving
from tests.servers.weighted_proxies import browser, fetch, running, two_sides

AFTER_S = 1.0
HEARTBEAT_S = 1.0
MISSED_HEARTBEATS = 5
SITE_RPO_S = 10.0
ROLLED_BACK = "the rollout gives green no traffic"
TOKEN = "0123456789abcdef" * 4


class WatchedSite:
    """The agents and their surroundings. Verdicts are read from `observer`, and a fault of a node hits `victim`."""

    def __init__(self, folder: Path, stack: AsyncExitStack, etcd: EtcdServer, pager: Receiver) -> None:
        self.folder = folder
        self._stack = stack
        self.etcd = etcd
        self.pager = pager
        self.observer, self.victim = NAMES[:2]
        self.api = {name: f"127.0.0.1:{free_port()}" for name in NAMES[:2]}
        self.supervisor = Supervisor()
        self.group: RedisGroup | None = None
        self.repositories: ResticRepositories | None = None
        self.switch: Receiver | None = None
        self.prometheus: Prometheus | None = None
        self._group_keys: dict[str, object] = {}
        self._is_rolling_out = False
        self._last_heartbeat = (0, time.monotonic())
        self.sections: dict[str, Any] = {
            "state_dir": str(folder / "state"),
            "coordination": {"etcd": {"url": etcd.url}},
            "api": {"peer_key_file": self._secret("peer.key", TOKEN)},
            "checks": {},
            "notifications": {"pager": {"webhook": {"url": pager.url}, "after": f"{AFTER_S}s"}},
        }

    def _secret(self, name: str, text: str) -> str:
        file = self.folder / name
        file.write_text(text)
        file.chmod(0o600)
        return str(file)

    # ------------------------------------------------------------ what the site has

    async def with_one_node(self) -> None:
        del self.api[self.victim]
        self.victim = self.observer

    async def with_check(self) -> None:
        """The check `shop` of a web server, which only `victim` runs."""
        port = free_port()
        self.shop = self._stack.enter_context(OneProcess("shop"))
        self.shop.run(sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={self.shop.directory}", str(port))
        self.shop.wait_for_startup(lambda: _is_listening(port))
        self.sections["checks"]["shop"] = {"type": "http", "url": f"http://127.0.0.1:{port}/", "on": [self.victim]}

    async def with_job(self) -> None:
        """The check `export`, and a job that keeps calling it."""
        options = {"period": "5s", "grace": "5s", "token_file": self._secret("job.token", TOKEN)}
        self.sections["checks"]["export"] = {"type": "heartbeat", "on": [self.victim], **options}

        async def call() -> None:
            with suppress(aiohttp.ClientError):
                async with aiohttp.request("POST", f"http://{self.api[self.victim]}/heartbeats/export?token={TOKEN}"):
                    pass

        self.job = asyncio.create_task(repeat_async(call))
        self._stack.callback(self.job.cancel)

    async def with_gate(self) -> None:
        self.sections["gates"] = {"deploy": {"needs": ["shop"], "hold": "1s"}}

    async def with_remediation(self) -> None:
        self.alertmanager = self._stack.enter_context(Alertmanager(require_part("Alertmanager")))
        self.alertmanager.start(f"http://{self.api[self.observer]}/api/v1/alerts")
        self.sections["alerts"] = {"alertmanagers": [self.alertmanager.url]}
        steps = [{"command": {"run": ["/bin/true"]}}]
        remediation = {"matchers": ["alertname=ShopDown"], "node": self.victim, "confirm": {"shop": 1}, "steps": steps}
        self.sections["remediations"] = {"shop-down": remediation}

    async def with_chat(self) -> None:
        """The channel `chat`, whose URL is in a file and leads through a relay."""
        self.chat = await self._stack.enter_async_context(receiving())
        self.chat_link = Relay("127.0.0.2", self.chat.port)
        await self.chat_link.start()
        self._stack.push_async_callback(self.chat_link.close)
        url_file = self._secret("chat.url", self.chat.url.replace("127.0.0.1", self.chat_link.host))
        self.sections["notifications"]["chat"] = {"webhook": {"url_file": url_file}, "after": f"{AFTER_S}s"}

    async def with_heartbeat_instead_of_pager(self) -> None:
        self.switch = await self._stack.enter_async_context(receiving())
        del self.sections["notifications"]["pager"]
        self.sections["notifications"]["pulse"] = {"webhook": {"url": self.switch.url}, "every": f"{HEARTBEAT_S}s"}

    async def with_rollout(self) -> None:
        """The split `shop` behind an HAProxy on `victim`, with clients. Its rollout stays at 50 %."""
        self.sides = await self._stack.enter_async_context(two_sides())
        self.proxy = self._stack.enter_context(running("haproxy", self.sides))
        for name, side in self.sides.items():
            self.sections["checks"][name] = {"type": "http", "url": f"http://127.0.0.1:{side.health_port}/health"}
        split = {"on": [self.victim], "sides": {name: {"needs": [name]} for name in self.sides}, "haproxy": self.proxy.options}
        self.sections["traffic"] = {"shop": {**split, "rollout": {"steps": [50, 100], "hold": "30m"}}}

        async def send_requests() -> None:
            async with browser() as session, asyncio.TaskGroup() as requests:
                await repeat_async(lambda: asyncio.sleep(0, requests.create_task(fetch(session, f"{self.proxy.clients}/patient", 600))))

        self._stack.push_async_callback(cancel_and_wait, asyncio.create_task(send_requests()))

    async def with_prometheus(self) -> None:
        self.prometheus = self._stack.enter_context(Prometheus(require_part("Prometheus")))
        self.prometheus.start([f"127.0.0.1:{side.health_port}" for side in self.sides.values()], {}, [f"127.0.0.1:{free_port()}"])
        self.sections["traffic"]["shop"]["counts"] = counts_from(self.prometheus, 'requests_total{side="{side}"%s}')

    async def with_two_sites(self) -> None:
        """r1 and r2 are in the active site, and r3 in the other one."""
        (self.west_etcd,) = self._stack.enter_context(etcd_cluster(servers=1)).servers
        self.sections["coordination"] = {"etcd": {"sites": {"east": {"url": self.etcd.url}, "west": {"url": self.west_etcd.url}}}}
        sites = {"r1": "east", "r2": "east", "r3": "west"}
        self.sections["nodes"] = {name: {"api": f"127.0.0.1:{free_port()}", "site": site} for name, site in sites.items()}
        self._group_keys = {"sites": {"first": "east"}, "objectives": {"failover": {"rpo": f"{SITE_RPO_S}s"}}}

    async def with_backups(self) -> None:
        self.repositories = ResticRepositories(self.folder)

    async def with_group(self) -> None:
        """The Redis group `cache`. Once it has started, `observer` and `victim` are its standbys. Call this last."""
        keys = {"lease": {}, **self._group_keys, **({} if self.repositories is None else self.repositories.keys())}
        self.group = RedisGroup(require_part("Redis"), self.folder, {}, keys, self.sections)
        self._stack.push_async_callback(self.group.close)
        self.group.api |= {name: node["api"] for name, node in self.sections.get("nodes", {}).items()}
        self.api = self.group.api
        self.supervisor = self.group.supervisor

    async def start(self) -> None:
        """Start the agents, and wait until every verdict is good and no problem is open."""
        file = self.folder / "quorate.yaml"
        if self.group is None:
            file.write_text(yaml.safe_dump({**self.sections, "nodes": {name: {"api": api} for name, api in self.api.items()}}))
            self._stack.push_async_callback(self.supervisor.close)
        module = "agent" if self.repositories is None else "tests.integration.agents.backup_agent"
        for name in self.api:
            command = [sys.executable, "-m", module, "agent", "--config", str(file), "--node", name]
            self.supervisor.start(Program(f"agent {name}", command, self.folder / f"agent.{name}.log"))
        if self.group is not None:
            self.primary = await self.group.wait_healthy()
            self.observer, self.victim = (name for name in NAMES if name != self.primary)
        if self.group is not None and self.repositories is not None:
            await quorate(self.group, "backup", "setup", "cache", "--node", self.primary)
            await replicate(self.group, "saved")
            await quorate(self.group, "backup", "run", "cache")
        await eventually_async(self._is_settled, what="all verdicts are good")
        if "traffic" in self.sections:
            command = (sys.executable, "-m", "agent", "rollout", "shop", "--detach", "--config", str(file), "--node", self.observer)
            assert await (await asyncio.create_subprocess_exec(*command)).wait() == 0
            await eventually_async(lambda: self.sides["green"].requests > 50)
            self._is_rolling_out = True
        self.pager.accepted.clear()

    async def _is_settled(self) -> bool:
        stages = {(notice["event"], notice["subject"]): notice["stage"] for notice in self.pager.notices()}
        verdicts = await self.verdicts()
        is_good = bool(verdicts) and all(verdict.level is Level.GOOD for verdict in verdicts)
        return is_good and {*stages.values()} <= {"over", "happened"} and (self.switch is None or bool(self.switch.accepted))

    # ------------------------------------------------------------ what a person sees

    async def verdicts(self) -> tuple[Verdict, ...]:
        """Return what `quorate status --check` prints on `observer`, and whether a rollout has given up."""
        status = await fetch_status(self.api[self.observer])
        if status is None:
            return ()
        has_given_up = self._is_rolling_out and status.traffic[0].weights["green"] == 0
        return (*status.verdicts, *[Verdict(Level.FAIR, ROLLED_BACK)] * has_given_up)

    def messages(self) -> list[str]:
        """Return the event and subject of each problem that the pager has received, and the alarm of the dead man's switch."""
        if self.switch is not None:
            if self._last_heartbeat[0] != len(self.switch.accepted):
                self._last_heartbeat = len(self.switch.accepted), time.monotonic()
            return ["no heartbeat"] if time.monotonic() - self._last_heartbeat[1] > MISSED_HEARTBEATS * HEARTBEAT_S else []
        return [f"{notice['event']} {notice['subject']}" for notice in self.pager.notices() if notice["level"] != Level.GOOD]

    # ------------------------------------------------------------ faults

    def kill_agent(self) -> None:
        self.supervisor.programs[f"agent {self.victim}"].should_run = False
        assert self.supervisor.send_signal(f"agent {self.victim}", signal.SIGKILL)

    def freeze_agent(self) -> None:
        assert self.supervisor.send_signal(f"agent {self.victim}", signal.SIGSTOP)

    def freeze_check_workers(self) -> None:
        """Stop each worker together with the supervisor that would replace it. Only a node of a group has them."""
        (node,) = self.sections["checks"]["shop"]["on"]
        log = self.folder / f"agent.{node}.log"
        eventually(lambda: "shop is healthy" in log.read_text())
        lines = log.read_text().splitlines()
        (supervisor,) = (json.loads(line)["pid"] for line in lines if "check_worker.started" in line)
        for pid in (supervisor, *map(int, Path(f"/proc/{supervisor}/task/{supervisor}/children").read_text(encoding="ascii").split())):
            freeze(pid)
            self._stack.callback(os.kill, pid, signal.SIGCONT)

    def kill_server(self, name: str) -> None:
        """Kill a member's Redis so that its agent cannot start it again."""
        assert self.group is not None
        with self.group.config_file(name).open("a") as file:
            file.write("no-such-setting yes\n")
        self.group.kill(name)

    def freeze_server(self, name: str) -> None:
        for pid in service_pids(str(self.folder / name), os.geteuid()):
            freeze(pid)

    def freeze_replication(self) -> None:
        """Leave r3 connected, but unable to apply a write. Without that write, it would not be behind."""
        assert self.group is not None
        assert self.group.raw_reply("r3", "CLIENT", "PAUSE", "900000", "WRITE") == "+OK\r\n"
        assert self.group.raw_reply(self.primary, "SET", "unapplied", "1") == "+OK\r\n"

    def freeze_watchdog(self) -> None:
        freeze(int((self.folder / "state" / self.primary / "watchdog.lock").read_text(encoding="ascii").split()[0]))

    def remove_repository(self) -> None:
        (self.folder / "repo1").rename(self.folder / "unmounted")

    def freeze_repository(self) -> None:
        """Make restic block on the repository's key, as on a hung mount."""
        (key,) = (self.folder / "repo1" / "keys").iterdir()
        os.mkfifo(self.folder / "pipe")
        self._stack.callback(os.close, os.open(self.folder / "pipe", os.O_RDWR))  # which ends the blocked reads
        self._stack.callback(key.unlink)
        (self.folder / "pipe").replace(key)

    def stop_backup_reports(self) -> None:
        """Give only the leader a configuration without backups."""
        file = self.folder / "quorate.yaml"
        tree = yaml.safe_load(file.read_text())
        del tree["groups"]["cache"]["backups"]
        file.write_text(yaml.safe_dump(tree, sort_keys=False))
        assert self.supervisor.send_signal(f"agent {self.primary}", signal.SIGHUP)

    def revoke_chat(self) -> None:
        self.chat.status = 404

    def during_an_outage(self, fault: Callable[[], object]) -> None:
        """Cause a fault of a channel, and give the channel something to deliver."""
        fault()
        self.shop.kill()


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@asynccontextmanager
async def watched_site(folder: Path) -> AsyncIterator[WatchedSite]:
    """Yield a site whose agents have yet to start, and stop all of its processes afterwards."""
    async with AsyncExitStack() as stack:
        (etcd,) = stack.enter_context(etcd_cluster(servers=1)).servers
        yield WatchedSite(folder, stack, etcd, await stack.enter_async_context(receiving()))
