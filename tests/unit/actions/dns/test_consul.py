"""DNS names served by a real Consul. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actions.base import ActionError
from actions.dns import consul as dns_consul
from actions.dns.consul import ConsulOptions
from actions.endpoint import Leader, LeaderEndpoint
from agent.demo.throwaway_postgres import free_port
from tests.contract.dns_harness import COMMON_OPTIONS, DnsHarness, DnsHarnesses, async_harness
from tests.guards import GUARD
from tests.lab.servers.consul.consul import Acl, ConsulCluster, ConsulServer, cluster_plans, free_loopback_addresses, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.name_servers import answers

FIRST = Leader("pg-main", 7, "pg1", "192.0.2.11", 5432)
SECOND = Leader("pg-main", 8, "pg2", "192.0.2.12", 5433)
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def consul(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsulServer]:
    """One Consul server with its DNS interface enabled."""
    directory = tmp_path_factory.mktemp("consul")
    (plan,) = cluster_plans(("consul1",), free_loopback_addresses(1), directory, require_part("Consul"))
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
    name_servers = (f"{consul.plan.address}:{consul.plan.dns_port}",)
    return ConsulOptions(provider="consul", url=consul.plan.url, name=names, ttl=3, addresses=addresses, name_servers=name_servers)


async def test_names_resolve_to_the_leader_through_consul_dns(consul: ConsulServer) -> None:
    endpoint = dns_consul.ConsulName(options(consul, "db", "rw"))

    def resolve(name: str, kind: str) -> dict[str, int]:
        return answers(consul.plan.address, consul.plan.dns_port, name, kind)

    await endpoint.update(FIRST, GUARD)
    state = await endpoint.read_state(FIRST)
    assert (state.is_current, state.warning) == (True, "")
    for name in ("db.query.consul", "rw.query.consul"):
        assert await asyncio.to_thread(resolve, name, "A") == {"192.0.2.11": 3, "192.0.2.111": 3}
    assert await asyncio.to_thread(resolve, "db.service.consul", "AAAA") == {"2001:db8::11": 0}
    await endpoint.update(SECOND, GUARD)
    assert await asyncio.to_thread(resolve, "rw.query.consul", "A") == {"192.0.2.12": 3}
    assert await asyncio.to_thread(resolve, "db.query.consul", "AAAA") == {}
    await endpoint.close()


async def test_manually_changed_prepared_query_is_repaired(consul: ConsulServer) -> None:
    endpoint = dns_consul.ConsulName(options(consul, "mended"))
    await endpoint.update(FIRST, GUARD)
    (query,) = [entry for entry in json.loads(consul.request("/v1/query")) if entry["Name"] == "mended"]
    consul.request(f"/v1/query/{query['ID']}", "PUT", json.dumps({"Name": "mended", "Service": {"Service": "db"}}))
    state = await endpoint.read_state(FIRST)
    assert (state.is_current, state.sentence) == (False, "the prepared query mended has a different definition")
    await endpoint.update(FIRST, GUARD)
    assert (await endpoint.read_state(FIRST)).is_current
    await endpoint.close()


async def test_service_instances_registered_by_others_are_reported_and_left_alone(consul: ConsulServer) -> None:
    """A service of the same name on one of Consul's own nodes does not belong to quorate."""
    consul.request("/v1/agent/service/register", "PUT", json.dumps({"Name": "shared", "Address": "203.0.113.9"}))
    eventually(lambda: json.loads(consul.request("/v1/catalog/service/shared")))
    endpoint = dns_consul.ConsulName(options(consul, "shared"))
    await endpoint.update(SECOND, GUARD)
    state = await endpoint.read_state(SECOND)
    assert state.is_current
    assert "203.0.113.9" in state.problem
    addresses = {entry["ServiceAddress"] for entry in json.loads(consul.request("/v1/catalog/service/shared"))}
    assert addresses == {"203.0.113.9", "192.0.2.12"}
    resolved = await asyncio.to_thread(answers, consul.plan.address, consul.plan.dns_port, "shared.query.consul", "A")
    assert resolved == {"192.0.2.12": 3}, "clients are sent only to the leader"
    consul.request("/v1/agent/service/maintenance/shared?enable=true", "PUT")
    eventually(lambda: len(json.loads(consul.request("/v1/health/service/shared?passing"))) == 1)
    assert (await endpoint.read_state(SECOND)).problem == "", "DNS does not return an instance that fails its checks"
    await endpoint.close()


async def test_missing_token_file_and_unreachable_consul_are_reported(tmp_path: Path) -> None:
    secret = tmp_path / "token"
    endpoint = dns_consul.ConsulName(ConsulOptions(provider="consul", url="http://127.0.0.1:1", name="db", token_file=secret))
    with pytest.raises(ActionError, match=r"token_file: cannot read /"):
        await endpoint.read_state(FIRST)
    secret.write_text("x", encoding="ascii")
    with pytest.raises(ActionError, match=r"Consul at http://127.0.0.1:1: cannot connect"):
        await endpoint.read_state(FIRST)
    await endpoint.close()


@pytest.mark.slow
@pytest.mark.extended
async def test_access_is_not_verified_for_a_token_that_may_only_read(tmp_path: Path) -> None:
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as cluster:
        token = cluster.create_token('node "quorate" {policy="write"} service "db" {policy="read"}')
        endpoint = ConsulHarness(cluster, tmp_path).endpoint(secret=token)
        with pytest.raises(ActionError, match=r"denies access.*service:write"):
            await endpoint.verify_access(FIRST)
        await endpoint.close()


# ------------------------------------------------------------------ harness for tests/contract


class ConsulHarness(DnsHarness):
    """One Consul server with ACLs."""

    has_aliases = False
    has_name_server = False

    def __init__(self, cluster: ConsulCluster, directory: Path) -> None:
        self.server = cluster.servers[0]
        self._directory = directory
        self.token = cluster.create_token('node "quorate" {policy="write"} service "db" {policy="write"} query "db" {policy="write"}')

    def endpoint(self, *, secret: str | None = None, **options: Any) -> LeaderEndpoint:
        file = self._directory / f"token-{secret is None}"
        file.write_text(secret or self.token, encoding="ascii")
        return dns_consul.ConsulName(
            ConsulOptions(provider="consul", url=self.server.plan.url, token_file=file, **COMMON_OPTIONS, **options)
        )

    def resolve(self) -> set[str]:
        reply = json.loads(self.server.request("/v1/query/db/execute"))
        return {node["Service"]["Address"] for node in reply["Nodes"]}

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        (registered,) = [entry for entry in json.loads(self.server.request("/v1/catalog/service/db")) if entry["ServiceID"] == "db"]
        epoch, _, node = (epoch_text or "").partition(" ")
        meta = registered["ServiceMeta"] if epoch_text is None else {"quorate-epoch": epoch, "quorate-node": node}
        service = {"ID": "db", "Service": "db", "Address": address, "Port": registered["ServicePort"], "Meta": meta}
        self.server.request("/v1/catalog/register", "PUT", json.dumps({"Node": "quorate", "Address": "127.0.0.1", "Service": service}))

    def stop(self) -> None:
        self.server.kill()


@contextmanager
def _consul(directory: Path) -> Iterator[DnsHarness]:
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as cluster:
        yield ConsulHarness(cluster, directory)


HARNESSES: DnsHarnesses = {"consul": async_harness(_consul)}
