"""Harnesses for the proxy types: the real proxy, two nodes behind it, and a client that connects through it.

A proxy type joins the contract by defining a `ProxyHarness` in its unit test.
"""

import abc
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import ClassVar

from actions.endpoint import AnyEndpoint, Leader, PausableEndpoint
from tests.lab.servers.consul.consul import ConsulCluster, ConsulServer, ServerPlan, free_loopback_addresses
from tests.plugins.left_out import require_part
from tests.servers.named_backend import named_backend

NODES = ("pg1", "pg2")
TIMEOUT = "10s"
"""Long enough that nothing times out on a busy machine."""
DNS_PORT = 8600


class MemoryPauses(dict[str, frozenset[str]]):
    """A PauseRegister for a single node."""

    async def add(self, proxy, databases):
        self[proxy] = frozenset(databases)

    async def read(self, proxy, **_):
        return self.get(proxy, frozenset())

    async def clear(self, proxy, **_):
        self.pop(proxy, None)


class ProxyHarness(abc.ABC):
    """A running proxy of one type, as its clients see it."""

    endpoint_type: ClassVar[type[AnyEndpoint]]
    has_cas = True
    """Whether the proxy stores the epoch, so that a newer epoch wins."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.pauses = MemoryPauses()
        self.ports = self.backends()
        self._epochs = count(9_999_000_000)  # a recovery sets the epoch to a Unix time

    def backends(self) -> Mapping[str, int]:
        """Start a backend for each node that replies with the node's name, and return their ports."""
        return {node: self.stack.enter_context(named_backend(node)) for node in NODES}

    def leader(self, node: str, epoch: int | None = None) -> Leader:
        """Return `node` as a newly elected leader."""
        return Leader("pg-main", epoch or next(self._epochs), node, "127.0.0.1", self.ports[node])

    def endpoint(self, timeout: str = TIMEOUT) -> AnyEndpoint:
        """Return a new endpoint, like that of an agent that has just started."""
        endpoint = self.endpoint_type(self.endpoint_type.options_model.model_validate({**self.options(), "timeout": timeout}))
        if isinstance(endpoint, PausableEndpoint):
            endpoint.register = self.pauses
        return endpoint

    @abc.abstractmethod
    def options(self) -> Mapping[str, object]:
        """Return the endpoint's options as they are written in quorate.yaml."""

    @abc.abstractmethod
    def reached_node(self) -> str | None:
        """Return the node that a new client reaches, or None if there is none or clients reach different nodes."""

    def is_serving(self) -> bool:
        """Return whether clients currently get any response."""
        return self.reached_node() is not None

    @abc.abstractmethod
    def tamper(self) -> None:
        """Manually undo a part of the last update."""

    @abc.abstractmethod
    def restart(self) -> None:
        """Kill the proxy and start it again."""

    @abc.abstractmethod
    @contextmanager
    def unresponsive(self) -> Iterator[None]:
        """Make the API that the endpoint uses unresponsive for the duration of the block."""


class ConsulHarness(ProxyHarness):
    """A harness with a single Consul server."""

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="q-consul-")))
        (address,) = free_loopback_addresses(1)
        self.consul = ConsulServer(ServerPlan("consul1", directory, require_part("Consul"), address, dns_port=DNS_PORT))
        stack.callback(self.consul.kill)
        self.start_consul()

    def start_consul(self) -> None:
        self.consul.start()
        ConsulCluster([self.consul]).wait_leader()

    def options(self) -> Mapping[str, object]:
        return {"url": self.consul.plan.url}

    def put(self, key: str, value: str) -> None:
        self.consul.request(f"/v1/kv/{key}", "PUT", value)

    @contextmanager
    def unresponsive(self) -> Iterator[None]:
        self.consul.freeze()
        try:
            yield
        finally:
            self.consul.thaw()
            ConsulCluster([self.consul]).wait_leader()
