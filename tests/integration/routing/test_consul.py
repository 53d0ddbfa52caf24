"""Tests of the endpoints stored in Consul: minimal ACL permissions, concurrent leaders, and entries written by others."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.endpoint import Leader, LeaderEndpoint, Superseded
from actions.proxies.consul_service import ConsulServiceEndpoint, ConsulServiceOptions
from actions.proxies.traefik import TraefikConsulEndpoint, TraefikConsulOptions
from tests.guards import GUARD
from tests.lab.servers.consul.consul import Acl, ConsulCluster, loopback_cluster
from tests.plugins.left_out import require_part

pytestmark = pytest.mark.extended

POLICY = Path(__file__).parents[3] / "config" / "consul" / "signposts.hcl"
KINDS = pytest.mark.parametrize("kind", ["consul_service", "traefik_consul"])


def leader(epoch: int, group: str = "pg-main") -> Leader:
    return Leader(group, epoch, f"pg{epoch}", f"192.0.2.{epoch % 250}", 5432)


@pytest.fixture(scope="module")
def consul() -> Iterator[ConsulCluster]:
    """Provide a Consul with ACLs that denies everything without a token."""
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as cluster:
        yield cluster


@pytest.fixture
def token_file(consul: ConsulCluster, tmp_path: Path) -> Iterator[Path]:
    """Provide a token with the policy in config/consul/signposts.hcl, and delete what it wrote afterwards."""
    file = tmp_path / "token"
    file.write_text(consul.create_token(POLICY.read_text()))
    yield file
    for prefix in ("traefik", "quorate-signposts"):
        consul.servers[0].request(f"/v1/kv/{prefix}?recurse=1", "DELETE")
    for node in ("quorate-pg-main", "strange"):
        consul.servers[0].request("/v1/catalog/deregister", "PUT", json.dumps({"Node": node}))


def endpoint(kind: str, consul: ConsulCluster, token_file: Path | None) -> LeaderEndpoint:
    connection = {"url": consul.urls[0], "timeout": "10s", "token_file": token_file and str(token_file)}
    if kind == "consul_service":
        return ConsulServiceEndpoint(ConsulServiceOptions.model_validate({**connection, "name": "pg-main"}))
    return TraefikConsulEndpoint(TraefikConsulOptions.model_validate({**connection, "service": "db"}))


@KINDS
async def test_shipped_policy_is_sufficient_and_required(kind: str, consul: ConsulCluster, token_file: Path) -> None:
    one = endpoint(kind, consul, token_file)
    assert not (await one.read_state(leader(1))).is_current
    await one.update(leader(1), GUARD)
    assert (await one.read_state(leader(1))).is_current
    with pytest.raises(ActionError, match="denies access"):
        await endpoint(kind, consul, None).update(leader(2), GUARD)
    assert (await one.read_state(leader(1))).is_current


@KINDS
async def test_access_is_verified_only_for_a_token_that_may_write(kind: str, consul: ConsulCluster, token_file: Path) -> None:
    await endpoint(kind, consul, token_file).verify_access(leader(1))
    token_file.write_text(consul.create_token(POLICY.read_text().replace('"write"', '"read"')))
    reader = endpoint(kind, consul, token_file)
    assert (await reader.read_state(leader(1))).epoch is None
    with pytest.raises(ActionError, match="denies access"):
        await reader.verify_access(leader(1))


@KINDS
async def test_newer_of_two_concurrent_leaders_wins(kind: str, consul: ConsulCluster, token_file: Path) -> None:
    overtaken = 0
    for epoch in range(1, 60, 2):
        leaders = [leader(epoch + 1), leader(epoch)]
        outcomes = await asyncio.gather(
            *(endpoint(kind, consul, token_file).update(contender, GUARD) for contender in leaders), return_exceptions=True
        )
        assert outcomes[0] is None
        assert outcomes[1] is None or isinstance(outcomes[1], Superseded), outcomes
        assert (await endpoint(kind, consul, token_file).read_state(leaders[0])).is_current
        overtaken += outcomes[1] is not None
    assert overtaken, "the updates never conflicted"


@KINDS
async def test_endpoint_of_another_group_is_not_changed(kind: str, consul: ConsulCluster, token_file: Path) -> None:
    await endpoint(kind, consul, token_file).update(leader(1), GUARD)
    with pytest.raises(ActionError, match="belongs to group pg-main"):
        await endpoint(kind, consul, token_file).update(leader(9, "other"), GUARD)
    assert (await endpoint(kind, consul, token_file).read_state(leader(1))).is_current


async def test_foreign_service_instances_are_reported_and_not_removed(consul: ConsulCluster, token_file: Path) -> None:
    """A Consul agent would register its instance again. Clients get both instances until an operator intervenes."""
    foreign = {"Node": "strange", "Address": "192.0.2.99", "Service": {"Service": "pg-main", "Port": 5432}}
    consul.servers[0].request("/v1/catalog/register", "PUT", json.dumps(foreign))
    one = endpoint("consul_service", consul, token_file)
    with pytest.raises(ActionError, match="did not register, on strange"):
        await one.update(leader(1), GUARD)
    state = await one.read_state(leader(1))
    assert (state.is_current, state.epoch) == (False, 1)
    consul.servers[0].request("/v1/catalog/deregister", "PUT", json.dumps({"Node": "strange"}))
    assert (await one.read_state(leader(1))).is_current


async def test_unrelated_traefik_keys_are_kept(consul: ConsulCluster, token_file: Path) -> None:
    other_key = "traefik/tcp/services/db/loadbalancer/healthcheck/interval"
    consul.servers[0].request(f"/v1/kv/{other_key}", "PUT", "1s")
    consul.servers[0].request("/v1/kv/traefik/tcp/services/db/loadBalancer/servers/3/address", "PUT", "192.0.2.3:1")
    await endpoint("traefik_consul", consul, token_file).update(leader(1), GUARD)
    keys = set(json.loads(consul.servers[0].request("/v1/kv/traefik?keys=1")))
    assert keys == {other_key, "traefik/tcp/services/db/loadbalancer/servers/0/address"}
