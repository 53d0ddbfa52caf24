from collections.abc import Iterator
from ipaddress import ip_interface

import pytest

from actions.base import ActionError, ActionTooLate
from actions.vip.address import NetlinkVip, Vip
from actions.vip.options import GatewayOptions
from agent.routing.gateway_route import GatewayRoute
from tests.guards import GUARD
from tests.polling import eventually
from tests.unit.actions.netns import ip, veth_pair

pytestmark = pytest.mark.smoke

IPV4_VIP = Vip(ip_interface("192.0.2.100/24"), "near", "near:db")
IPV6_VIP = Vip(ip_interface("2001:db8::64/64"), "near")
GATEWAYS = {4: "192.0.2.254", 6: "2001:db8::fe"}


@pytest.fixture
def network() -> Iterator[None]:
    with veth_pair():
        yield


def vip_and_route(vip: Vip, **options: object) -> tuple[NetlinkVip, GatewayRoute]:
    """Return a VIP and a default route that uses it as its source address."""
    source_vip = NetlinkVip(vip)
    return source_vip, GatewayRoute(
        GatewayOptions.model_validate({"to": "default", "via": GATEWAYS[vip.address.version], **options}), source_vip
    )


def kernel_routes(vip: Vip, table: str = "main") -> str:
    return ip("-6" if vip is IPV6_VIP else "-4", "route", "show", "table", table, "proto", "81")


def test_vip_and_route_have_descriptive_names() -> None:
    vip, gateway = vip_and_route(IPV4_VIP)
    assert (vip.name, vip.address) == ("vip 192.0.2.100", "192.0.2.100/24")
    assert (gateway.name, gateway.address) == ("route default via 192.0.2.254", None)
    assert vip_and_route(IPV6_VIP, table=100, metric=5)[1].name == "route default via 2001:db8::fe table 100 metric 5"


@pytest.mark.usefixtures("network")
async def test_vip_is_assigned_with_its_label() -> None:
    await NetlinkVip(IPV4_VIP).assign(GUARD, lambda: 5.0)
    assert "scope global secondary deprecated dynamic near:db" in ip("addr", "show", "dev", "near")


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("table", ["main", "100"])
@pytest.mark.parametrize("vip", [IPV4_VIP, IPV6_VIP], ids=["ipv4", "ipv6"])
async def test_route_needs_its_source_address_and_is_removed_after_it(vip: Vip, table: str) -> None:
    source_vip, gateway = vip_and_route(vip, **({"table": 100} if table == "100" else {}))
    with pytest.raises(ActionError, match=f"until {vip.text} is assigned"):
        await gateway.assign(GUARD, lambda: 5.0)
    await source_vip.assign(GUARD, lambda: 5.0)
    await gateway.assign(GUARD, lambda: 5.0)
    assert f"default via {GATEWAYS[vip.address.version]} dev near src {vip.text}" in kernel_routes(vip, table)
    await source_vip.remove()
    assert bool(kernel_routes(vip, table)) is (
        vip is IPV6_VIP or table == "100"
    )  # the kernel keeps some routes, so they must be removed explicitly
    await gateway.remove()
    assert not kernel_routes(vip, table)
    assert not await gateway.is_present()


@pytest.mark.usefixtures("network")
async def test_ipv6_route_that_lost_its_source_is_reported_and_can_be_reassigned() -> None:
    source_vip, gateway = vip_and_route(IPV6_VIP)
    await source_vip.assign(GUARD, lambda: 5.0)
    await gateway.assign(GUARD, lambda: 5.0)
    assert "expires" in kernel_routes(IPV6_VIP)
    assert await gateway.renew(lambda: None)
    assert "expires" not in kernel_routes(IPV6_VIP)
    await source_vip.remove()
    with pytest.raises(ActionError, match="no longer 2001:db8::64"):
        await gateway.is_present()
    assert not await gateway.renew(lambda: 5.0)
    await source_vip.assign(GUARD, lambda: 5.0)
    await gateway.assign(GUARD, lambda: 5.0)
    assert await gateway.is_present()


@pytest.mark.usefixtures("network")
async def test_existing_route_of_the_host_is_never_changed() -> None:
    ip("route", "add", "default", "via", "192.0.2.253")
    source_vip, gateway = vip_and_route(IPV4_VIP)
    await source_vip.assign(GUARD, lambda: 5.0)
    with pytest.raises(ActionError, match=r"table 254 .*0\.0\.0\.0/0.*`metric`"):
        await gateway.assign(GUARD, lambda: 5.0)
    await gateway.remove()
    assert not await gateway.is_present()
    assert "default via 192.0.2.253" in ip("route")


@pytest.mark.usefixtures("network")
async def test_route_is_removed_if_the_permission_expires_while_it_is_added() -> None:
    source_vip, gateway = vip_and_route(IPV4_VIP)
    await source_vip.assign(GUARD, lambda: 5.0)
    lifetimes = iter([1.0])

    def lifetime() -> float:
        if (seconds := next(lifetimes, None)) is None:
            raise ActionTooLate("over")
        return seconds

    with pytest.raises(ActionTooLate):
        await gateway.assign(GUARD, lifetime)
    assert not kernel_routes(IPV4_VIP)


@pytest.mark.usefixtures("network")
async def test_route_shares_the_conflict_state_and_lifetime_of_its_source_address() -> None:
    source_vip, gateway = vip_and_route(IPV4_VIP)
    source_vip.conflicting_mac = "02:00:00:00:00:02"
    assert await gateway.probe_conflict() == "02:00:00:00:00:02"
    await source_vip.assign(GUARD, lambda: 1.0)
    assert await gateway.probe_conflict() is None
    await gateway.assign(GUARD, lambda: 1.0)
    eventually(lambda: not kernel_routes(IPV4_VIP), 10, "the route expires together with its source address")
