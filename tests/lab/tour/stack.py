"""Installs config/examples/full-stack, unchanged, on three Debian hosts with a real systemd, and reads the agents' status."""

import json
import secrets
import shutil
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from agent.reporting.status import GroupStatus, Level, StatusDocument, from_json
from tests.lab.engines.postgres_template import PROBE_SQL
from tests.lab.installation.debian.hosts import DebianHosts, debian_hosts
from tests.lab.installation.debian.package import build_package
from tests.lab.tour import outside
from tests.lab.tour.outside import Outside
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.network_namespace import network_of

HERE = Path(__file__).parent
NODES = {"node1": 11, "node2": 12, "node3": 13}
GROUPS = ("pg-main", "cache", "edge")
API_PORT = 8480
PARTS = (
    "iproute2",
    "nftables",
    "debootstrap",
    "Debian 12",
    "wheels",
    "Consul",
    "Traefik",
    "BIND",
    "Prometheus",
    "Alertmanager",
    "Kubernetes",
)

wait_for = partial(eventually, min_pause_s=1.0)
"""Polls slowly, because the whole stack shares this machine's cores."""


def _new_secret() -> str:
    return secrets.token_hex(16)


@dataclass(frozen=True)
class Stack:
    """The running stack. Use it only from the thread that made it, which is in the network namespace of the monitoring host."""

    hosts: DebianHosts
    outside: Outside
    tokens: dict[str, str] = field(default_factory=lambda: {role: _new_secret() for role in ("operator", "read", "alerts")})
    passwords: dict[str, str] = field(default_factory=lambda: {name: _new_secret() for name in ("shop", "redis")})

    def address(self, node: str) -> str:
        return self.hosts.hosts[node].address

    def get(self, node: str, path: str) -> bytes:
        headers = {"Authorization": f"Bearer {self.tokens['read']}"}
        request = urllib.request.Request(f"http://{self.address(node)}:{API_PORT}{path}", headers=headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=WAIT_LIMIT_S) as response:
            return response.read()

    def status(self, node: str) -> StatusDocument:
        return from_json(self.get(node, "/api/v1/status"))

    def group(self, name: str, node: str) -> GroupStatus:
        group = self.status(node).group(name)
        assert group is not None
        return group

    def consul_term(self, node: str) -> int:
        """Return Raft's term, which each round of an election increases."""
        return int(self.hosts.run_on(node, "quorate coordinator run consul info | grep -w term").rpartition("=")[2])

    def leaders(self, node: str) -> dict[str, str | None]:
        """Return the leader of each group according to `node`."""
        return {group.name: group.leader for group in self.status(node).groups}

    def problems(self) -> list[str]:
        """Return whatever any node reports as not healthy, or as not ready for a failover."""
        problems = []
        for node in NODES:
            try:
                status = self.status(node)
            except OSError as error:
                return [f"{node}: {error}"]
            problems += [f"{node}: {verdict.line}" for verdict in status.verdicts if verdict.level is not Level.GOOD]
            ready = [group.name for group in status.groups if group.readiness is not None and group.readiness.is_ready]
            problems += [f"{node}: the failover of {name} is not ready" for name in GROUPS if name not in ready]
        return problems

    def wait_until_healthy(self) -> None:
        try:
            wait_for(lambda: not self.problems())
        except AssertionError:
            raise AssertionError(f"the stack is not healthy after {WAIT_LIMIT_S:g} s: {'; '.join(self.problems())}") from None


@contextmanager
def running_stack(say: Callable[[str], None]) -> Iterator[Stack]:
    """Yield the stack once its agents have been started."""
    say("Booting three Debian hosts, and building the package.")
    with debian_hosts(NODES, require_part("Debian 12"), in_memory=True) as hosts, ThreadPoolExecutor(len(NODES)) as pool:
        building = pool.submit(build_package, hosts.shared_dir)
        monitoring_host = hosts.network.add("monitoring", outside.NUMBER)
        with network_of(monitoring_host.netns):
            stack = Stack(hosts, Outside(monitoring_host, hosts.network.directory / "monitoring"))
            _share_files(stack, stack.outside.start())
            building.result()
            say("Installing Postgres, Redis, Traefik, Consul, the shop and quorate, with config/examples/full-stack/quorate.yaml.")
            for stage, nodes in (("servers", NODES), ("primary", ["node1"]), ("start", NODES)):
                list(pool.map(hosts.run_on, nodes, [f"sh /mnt/install.sh {stage}"] * len(nodes)))
            stack.outside.start_monitoring(stack.tokens["alerts"])
            with hosts.pager.outage("the tour causes failures, and verifies their messages itself"):
                yield stack


def _share_files(stack: Stack, outside_files: dict[str, str]) -> None:
    shared_dir = stack.hosts.shared_dir
    for file in (HERE / "install.sh", HERE / "shop.py"):
        shutil.copy(file, shared_dir)
    shutil.copy(require_part("Traefik"), shared_dir / "traefik")
    (shared_dir / "probe.sql").write_text("".join(f"{statement};\n" for statement in PROBE_SQL), encoding="ascii")
    files = {
        **outside_files,
        **{f"{name}.password": password for name, password in stack.passwords.items()},
        "tokens.yaml": json.dumps({"tokens": [{"name": role, "roles": [role], "token": token} for role, token in stack.tokens.items()]}),
        "operator.token": stack.tokens["operator"],
    }
    (shared_dir / "secrets").mkdir()
    for name, text in files.items():
        (shared_dir / "secrets" / name).touch(0o600)
        (shared_dir / "secrets" / name).write_text(f"{text}\n", encoding="ascii")
