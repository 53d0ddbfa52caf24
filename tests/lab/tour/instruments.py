"""Measures the tour from outside the stack: a customer who places orders, and samplers of which members accept writes or have the VIP."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from tests.lab.measurement import measures
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.postgres_client import Plan
from tests.lab.measurement.processes import Client
from tests.lab.network import ROOT
from tests.lab.tour.stack import NODES, Stack, wait_for

STOREFRONT = "192.0.2.102"
ORDER_INTERVAL_S = 0.1
ORDER_TIMEOUT_S = 0.5
SAMPLE_INTERVAL_S = 0.05


@dataclass(frozen=True)
class Figures:
    """What happened in one step. An order is lost if it was acknowledged and the primary lacks it at the end of the step."""

    downtime_s: float
    acknowledged: int
    lost_in_postgres: int
    lost_in_redis: int
    two_leaders_s: float
    """How long two members of a group accepted writes, or had the storefront's VIP."""


class Instruments:
    """The clients run on the monitoring host, which reaches every node that has power."""

    def __init__(self, stack: Stack) -> None:
        self._stack = stack
        self._directory = stack.hosts.network.directory
        login = f"user=shop dbname=shop password={stack.passwords['shop']} sslmode=disable options='-c synchronous_commit=local'"
        postgres = {node: f"host={stack.address(node)} {login}" for node in NODES}
        redis = {node: f"{stack.address(node)}:6379" for node in NODES}
        redis_password = str(stack.hosts.shared_dir / "secrets/redis.password")
        self.customer = self._client("http", targets=[f"{STOREFRONT}:80"], every_s=ORDER_INTERVAL_S, request="POST /orders/{id}")
        self.samplers = (self._client("postgres", members=postgres), self._client("redis", members=redis, password_file=redis_password))
        self._overlap_s = 0.0

    def _client(self, kind: str, **keys: object) -> Client:
        plan = Plan(str(self._directory / f"{kind}-client"), sample_s=SAMPLE_INTERVAL_S, timeout_s=ORDER_TIMEOUT_S, **keys)
        return Client(self._stack.outside.host, plan, f"tests.lab.measurement.{kind}_client")

    def sample_vip_on(self, node: str) -> None:
        """Start the sampler of the storefront's VIP, which ends when its host loses power."""
        command = [sys.executable, "-m", "tests.lab.measurement.vip_sampler", node, f"{STOREFRONT}/24", f"{self._directory}/{node}.vip"]
        self._stack.hosts.hosts[node].start_unit("vip", command, self._directory / f"{node}.vip.log", {"PYTHONPATH": str(ROOT)})

    def _samples(self) -> list[measures.Samples]:
        return [*(sampler.samples() for sampler in self.samplers), measures.read_sample_files(self._directory.glob("*.vip"))]

    def wait_for_order(self) -> int:
        """Wait until an order that is placed from now on is acknowledged, and every sampler sees a leader. Return the order's time."""
        since_ns = now_ns()

        def sees_a_leader(samples: measures.Samples) -> bool:
            return any(spans[-1].last_answered_ns > since_ns for spans in samples.spans.values() if spans)

        order = wait_for(lambda: [row for row in self.customer.ledger() if row.sent_ns > since_ns], what="the shop accepts an order")[0]
        wait_for(lambda: all(map(sees_a_leader, self._samples())), what="the samplers see each group's leader")
        return order.at_ns

    def figures_since(self, began_ns: int) -> Figures:
        """Return the figures of the step that began then. The stack must be healthy."""
        ended_ns = self.wait_for_order()
        ledger = [row for row in self.customer.ledger() if row.at_ns <= ended_ns]
        leaders = self._stack.leaders("node3")
        hosts = self._stack.hosts
        rows = hosts.run_on(str(leaders["pg-main"]), "runuser -u postgres -- psql -qAtc 'TABLE orders' shop 2> /dev/null")
        keys = hosts.run_on(str(leaders["cache"]), "REDISCLI_AUTH=$(cat /etc/quorate/redis.password) redis-cli -e smembers orders")
        lost = (len(measures.lost_rows(ledger, frozenset(map(int, ids.split())))) for ids in (rows, keys))
        earlier_overlap_s = self._overlap_s
        self._overlap_s = sum(map(measures.overlap_s, self._samples()))
        acknowledged = sum(row.at_ns >= began_ns for row in ledger)
        return Figures(measures.outage_s(ledger, began_ns, ended_ns), acknowledged, *lost, self._overlap_s - earlier_overlap_s)


@contextmanager
def running_instruments(stack: Stack) -> Iterator[Instruments]:
    instruments = Instruments(stack)
    with ExitStack() as clients:
        for client in (instruments.customer, *instruments.samplers):
            client.start()
            clients.callback(client.close)
        for node in NODES:
            instruments.sample_vip_on(node)
        instruments.wait_for_order()
        yield instruments
