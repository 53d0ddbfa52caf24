"""DNS names served by a real Consul. The behaviour common to all providers is in tests/contract/test_signpost.py."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.dns import consul as dns_consul
from actions.dns.consul import ConsulOptions
from actions.endpoint import Leader, LeaderEndpoint
from agent.demo.throwaway_postgres import free_port
from tests.contract.name_keepers import COMMON, Keeper, Keepers, blocking
from tests.guards import GUARD
from tests.lab.servers.consul.consul import Acl, ConsulCluster, ConsulServer, free_loopback_addresses, loopback_cluster, plans_of
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.name_servers import answers

FIRST = Leader("pg-main", 7, "pg1", "192.0.2.11", 5432)
SECOND = Leader("pg-main", 8, "pg2", "192.0.2.12", 5433)
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def consul(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsulServer]:
    """One Consul server with its DNS interface enabled."""
    folder = tmp_path_factory.mktemp("consul")
    (plan,) = plans_of(("consul1",), free_loopback_addresses(1), folder, require_part("Consul"))
    server = ConsulServer(replace(plan, dns_port=free_port()))
    cluster = ConsulCluster([server])
    try:
        cluster.start()
        cluster.wait_leader()
        yield server
    finally:
        cluster.kill()


def options(consul: ConsulServer, *names: str) -> ConsulOptions:
    addresses = {"pg1": ("192.0.2.11", "192.0.2.111", "2001:db8::11")}
    return ConsulOptions(provider="consul", url=consul.plan.url, name=names, ttl=3, addresses=addresses)


async def test_clients_are_told_by_dns(consul: ConsulServer) -> None:
    one = dns_consul.ConsulName(options(consul, "db", "rw"))

    def told(name: str, kind: str) -> dict[str, int]:
        return answers(consul.plan.address, consul.plan.dns_port, name, kind)

    await one.update(FIRST, GUARD)
    assert (await one.read_state(FIRST)).is_current
    for name in ("db.query.consul", "rw.query.consul"):
        assert await asyncio.to_thread(told, name, "A") == {"192.0.2.11": 3, "192.0.2.111": 3}
    assert await asyncio.to_thread(told, "db.service.consul", "AAAA") == {"2001:db8::11": 0}
    await one.update(SECOND, GUARD)
    assert await asyncio.to_thread(told, "rw.query.consul", "A") == {"192.0.2.12": 3}
    assert await asyncio.to_thread(told, "db.query.consul", "AAAA") == {}
    await one.close()


async def test_a_query_of_another_hand_is_mended(consul: ConsulServer) -> None:
    one = dns_consul.ConsulName(options(consul, "mended"))
    await one.update(FIRST, GUARD)
    (query,) = [each for each in json.loads(consul.ask("/v1/query")) if each["Name"] == "mended"]
    consul.ask(f"/v1/query/{query['ID']}", "PUT", json.dumps({"Name": "mended", "Service": {"Service": "db"}}))
    direction = await one.read_state(FIRST)
    assert (direction.is_current, direction.sentence) == (False, "the prepared query mended has a different definition")
    await one.update(FIRST, GUARD)
    assert (await one.read_state(FIRST)).is_current
    await one.close()


async def test_instances_of_others_are_left_alone(consul: ConsulServer) -> None:
    """A service of the same name on one of Consul's own nodes does not belong to quorate."""
    consul.ask("/v1/agent/service/register", "PUT", json.dumps({"Name": "shared", "Address": "203.0.113.9"}))
    eventually(lambda: json.loads(consul.ask("/v1/catalog/service/shared")))
    one = dns_consul.ConsulName(options(consul, "shared"))
    await one.update(SECOND, GUARD)
    assert (await one.read_state(SECOND)).is_current
    there = {each["ServiceAddress"] for each in json.loads(consul.ask("/v1/catalog/service/shared"))}
    assert there == {"203.0.113.9", "192.0.2.12"}
    told = await asyncio.to_thread(answers, consul.plan.address, consul.plan.dns_port, "shared.query.consul", "A")
    assert told == {"192.0.2.12": 3}, "clients are sent only to the leader"
    await one.close()


async def test_what_is_no_consul(tmp_path: Path) -> None:
    secret = tmp_path / "token"
    one = dns_consul.ConsulName(ConsulOptions(provider="consul", url="http://127.0.0.1:1", name="db", token_file=secret))
    with pytest.raises(ActionError, match=r"token_file: cannot read /"):
        await one.read_state(FIRST)
    secret.write_text("x", encoding="ascii")
    with pytest.raises(ActionError, match="Consul is unreachable: Connection refused"):
        await one.read_state(FIRST)
    await one.close()


# ------------------------------------------------------------------ harness for tests/contract


class ConsulKeeper(Keeper):
    """One Consul server with ACLs."""

    has_aliases = False

    def __init__(self, cluster: ConsulCluster, folder: Path) -> None:
        self.server = cluster.servers[0]
        self._folder = folder
        self.token = cluster.token_for('node "quorate" {policy="write"} service "db" {policy="write"} query "db" {policy="write"}')

    def endpoint(self, *, secret: str | None = None) -> LeaderEndpoint:
        file = self._folder / f"token-{secret is None}"
        file.write_text(secret or self.token, encoding="ascii")
        return dns_consul.ConsulName(ConsulOptions(provider="consul", url=self.server.plan.url, token_file=file, **COMMON))

    def told(self) -> set[str]:
        said = json.loads(self.server.ask("/v1/query/db/execute"))
        return {node["Service"]["Address"] for node in said["Nodes"]}

    def by_hand(self, address: str, mark: str | None = None) -> None:
        (there,) = [each for each in json.loads(self.server.ask("/v1/catalog/service/db")) if each["ServiceID"] == "db"]
        epoch, _, node = (mark or "").partition(" ")
        meta = there["ServiceMeta"] if mark is None else {"quorate-epoch": epoch, "quorate-node": node}
        service = {"ID": "db", "Service": "db", "Address": address, "Port": there["ServicePort"], "Meta": meta}
        self.server.ask("/v1/catalog/register", "PUT", json.dumps({"Node": "quorate", "Address": "127.0.0.1", "Service": service}))

    def stop(self) -> None:
        self.server.kill()


@contextmanager
def _consul(folder: Path) -> Iterator[Keeper]:
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as cluster:
        yield ConsulKeeper(cluster, folder)


KEEPERS: Keepers = {"consul": blocking(_consul)}
