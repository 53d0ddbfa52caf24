import json
import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import yaml

from actions.endpoint import Leader
from actions.proxies.traefik import TraefikConsulEndpoint, TraefikConsulOptions, TraefikFileEndpoint, TraefikFileOptions
from tests.contract.proxy_harness import NODES, ConsulHarness, ProxyHarness
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.servers.named_backend import name_behind
from tests.servers.traefik import TraefikServer

LEADER = Leader("pg-main", 7, "pg1", "2001:db8::11", 5432)
SERVERS = "traefik/tcp/services/db/loadbalancer/servers"


def needed_operations(keys: dict[str, str], **overrides: object) -> list[tuple[str, str]]:
    """Return the verb and key of each operation that is needed when Consul holds these keys."""
    endpoint = TraefikConsulEndpoint(TraefikConsulOptions.model_validate({"service": "db", **overrides}))
    return [(operation["KV"]["Verb"], operation["KV"]["Key"]) for operation in endpoint._needed_operations(keys, LEADER)]


def test_the_leader_becomes_the_only_server() -> None:
    address = "[2001:db8::11]:5432"
    assert needed_operations({}) == [("set", f"{SERVERS}/0/address")]
    assert needed_operations({f"{SERVERS}/0/address": address}) == []
    assert needed_operations({f"{SERVERS}/0/address": address, f"{SERVERS}/1/address": "x"}) == [("delete", f"{SERVERS}/1/address")]


def test_server_key_with_uppercase_letters_is_replaced() -> None:
    """Traefik ignores the case of keys, so it would otherwise see two servers."""
    mixed_case_key = "traefik/tcp/services/db/loadBalancer/servers/0/address"
    assert needed_operations({mixed_case_key: "x"}) == [("delete", mixed_case_key), ("set", f"{SERVERS}/0/address")]


def test_keys_set_by_the_operator_are_kept() -> None:
    operator_keys = {f"{SERVERS}/0/tls": "true", "traefik/tcp/services/db/loadbalancer/healthcheck/interval": "1s"}
    assert needed_operations(operator_keys) == [("set", f"{SERVERS}/0/address")]


@pytest.mark.parametrize(
    ("protocol", "section", "server"),
    [
        ("tcp", "tcp", {"address": "[2001:db8::11]:80"}),
        ("http", "http", {"url": "http://[2001:db8::11]:80"}),
        ("https", "http", {"url": "https://[2001:db8::11]:80"}),
    ],
)
async def test_file_is_written_in_traefiks_yaml_format(tmp_path: Path, protocol: str, section: str, server: dict[str, str]) -> None:
    raw = {"service": "db", "path": str(tmp_path / "db.yaml"), "protocol": protocol, "port": 80, "load_balancer": {"strategy": "wrr"}}
    endpoint = TraefikFileEndpoint(TraefikFileOptions.model_validate(raw))
    await endpoint.update(LEADER, GUARD)
    text = (tmp_path / "db.yaml").read_text()
    assert json.loads(text.partition("\n")[0].removeprefix("# quorate: "))["epoch"] == 7
    assert yaml.safe_load(text) == {section: {"services": {"db": {"loadBalancer": {"strategy": "wrr", "servers": [server]}}}}}


# ------------------------------------------------------------------ harness for tests/contract


class TraefikConsulHarness(ConsulHarness):
    """A Traefik that reads a TCP route from Consul."""

    endpoint_type = TraefikConsulEndpoint

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        for name, value in (("rule", "HostSNI(`*`)"), ("service", "app"), ("entrypoints/0", "web")):
            self.put(f"traefik/tcp/routers/app/{name}", value)
        consul_address = self.consul.plan.url.removeprefix("http://")
        self.traefik = stack.enter_context(TraefikServer(require_part("Traefik"), "", f"--providers.consul.endpoints={consul_address}"))
        self.traefik.start()

    def options(self) -> Mapping[str, object]:
        return {**super().options(), "service": "app", "api": self.traefik.url}

    def reached_node(self) -> str | None:
        nodes = {name_behind("127.0.0.1", self.traefik.web_port) for _ in NODES}  # repeated, because Traefik uses round robin
        return nodes.pop() if len(nodes) == 1 else None

    def is_serving(self) -> bool:
        return name_behind("127.0.0.1", self.traefik.web_port) is not None

    def tamper(self) -> None:
        for number, port in enumerate(self.ports.values(), start=1):
            self.put(f"traefik/tcp/services/app/loadBalancer/servers/{number}/address", f"127.0.0.1:{port}")

    def restart(self) -> None:
        self.traefik.kill()
        self.traefik.start()


class TraefikFileHarness(ProxyHarness):
    """A Traefik that reads an HTTP route from files."""

    endpoint_type = TraefikFileEndpoint

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        router = "http: {routers: {app: {rule: 'PathPrefix(`/`)', service: app, entryPoints: [web]}}}"
        self.traefik = stack.enter_context(TraefikServer(require_part("Traefik"), router, watches_folder=True))
        self.traefik.start()
        self.file = self.traefik.directory / "leader.yaml"

    def options(self) -> Mapping[str, object]:
        health = {"path": "/", "interval": "1s"}
        return {
            "path": str(self.file),
            "service": "app",
            "protocol": "http",
            "load_balancer": {"healthCheck": health},
            "api": self.traefik.url,
        }

    def reached_node(self) -> str | None:
        return name_behind("127.0.0.1", self.traefik.web_port)

    def tamper(self) -> None:
        first, second = (str(port) for port in self.ports.values())
        text = self.file.read_text()
        self.file.write_text(text.replace(first, second) if first in text else text.replace(second, first))

    def restart(self) -> None:
        self.traefik.kill()
        self.traefik.start()

    @contextmanager
    def unresponsive(self) -> Iterator[None]:
        """Simulate a hung disk with a pipe that has no writer. It is in another directory, because Traefik would block on it too."""
        original = self.file
        with TemporaryDirectory(prefix="q-hung-") as directory:
            self.file = Path(directory) / original.name
            os.mkfifo(self.file)
            try:
                yield
            finally:
                os.close(os.open(self.file, os.O_RDWR))  # unblocks any remaining reader
                self.file = original
