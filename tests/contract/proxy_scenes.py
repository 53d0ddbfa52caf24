"""What each kind of proxy is tried in: the real server that it turns, two nodes behind it, and a client that asks its way.

A kind joins the contract by its own `Scene` in its own unit test.
"""

from __future__ import annotations

import abc
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import ClassVar

from actions.endpoint import AnyEndpoint, Leader
from tests.lab.servers.consul.consul import ConsulCluster, ConsulServer, ServerPlan, free_loopback_addresses
from tests.plugins.left_out import require_part
from tests.servers.named_backend import named_backend

NODES = ("pg1", "pg2")
TIMEOUT = "10s"
"""On a busy machine nothing here is given up too soon."""
DNS_PORT = 8600


class Scene(abc.ABC):
    """One kind, and what clients see of it."""

    turned_by: ClassVar[type[AnyEndpoint]]
    compares = True
    """Whether the system keeps the epoch, so that a newer one wins."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.ports = self.backends()
        self._epochs = count(9_999_000_000)  # a recovery sets the epoch to a Unix time

    def backends(self) -> Mapping[str, int]:
        """The nodes' service: it says which one answers."""
        return {node: self.stack.enter_context(named_backend(node)) for node in NODES}

    def leader(self, node: str, epoch: int | None = None) -> Leader:
        """This node, elected just now."""
        return Leader("pg-main", epoch or next(self._epochs), node, "127.0.0.1", self.ports[node])

    def endpoint(self, timeout: str = TIMEOUT) -> AnyEndpoint:
        """A new one, as an agent that was just started has it."""
        return self.turned_by(self.turned_by.options_model.model_validate({**self.options(), "timeout": timeout}))

    @abc.abstractmethod
    def options(self) -> Mapping[str, object]:
        """As quorate.yaml has them."""

    @abc.abstractmethod
    def reached(self) -> str | None:
        """The node that a new client reaches; None: nobody, or not all clients the same."""

    def is_served(self) -> bool:
        """Whether clients get an answer at all just now."""
        return self.reached() is not None

    @abc.abstractmethod
    def spoil(self) -> None:
        """Undo a part of the last turn by hand."""

    @abc.abstractmethod
    def restart(self) -> None:
        """The system that sends clients dies and is started again."""

    @abc.abstractmethod
    @contextmanager
    def out_of_order(self) -> Iterator[None]:
        """What the signpost asks does not answer."""


class ConsulScene(Scene):
    """One Consul."""

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="q-consul-")))
        (address,) = free_loopback_addresses(1)
        self.consul = ConsulServer(ServerPlan("consul1", folder, require_part("Consul"), address, dns_port=DNS_PORT))
        stack.callback(self.consul.kill)
        self.start_consul()

    def start_consul(self) -> None:
        self.consul.start()
        ConsulCluster([self.consul]).wait_leader()

    def options(self) -> Mapping[str, object]:
        return {"url": self.consul.plan.url}

    def put(self, key: str, value: str) -> None:
        self.consul.ask(f"/v1/kv/{key}", "PUT", value)

    @contextmanager
    def out_of_order(self) -> Iterator[None]:
        self.consul.freeze()
        try:
            yield
        finally:
            self.consul.thaw()
            ConsulCluster([self.consul]).wait_leader()
