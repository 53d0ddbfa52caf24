from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_interface

import pytest

from actions.base import ActionError, ActionTooLate
from actions.vip.address import NetlinkVip, Vip
from actions.vip.options import GatewayOptions
from agent.routing.gateway_route import GatewayRoute
from tests.guards import GUARD
from tests.polling import eventually
from tests.unit.actions.netns import ip, wired

FOUR = Vip(ip_interface("192.0.2.100/24"), "near", "near:db")
SIX = Vip(ip_interface("2001:db8::64/64"), "near")
GATEWAYS = {4: "192.0.2.254", 6: "2001:db8::fe"}


@pytest.fixture
def network() -> Iterator[None]:
    with wired():
        yield


def beside(vip: Vip, **more: object) -> tuple[NetlinkVip, GatewayRoute]:
    """Return a VIP and a default route that uses it as its source address."""
    carrier = NetlinkVip(vip)
    return carrier, GatewayRoute(GatewayOptions.model_validate({"to": "default", "via": GATEWAYS[vip.address.version], **more}), carrier)


def shown(vip: Vip, table: str = "main") -> str:
    return ip("-6" if vip is SIX else "-4", "route", "show", "table", table, "proto", "81")


def test_their_names() -> None:
    route, gateway = beside(FOUR)
    assert (route.name, route.address) == ("vip 192.0.2.100", "192.0.2.100/24")
    assert (gateway.name, gateway.address) == ("route default via 192.0.2.254", None)
    assert beside(SIX, table=100, metric=5)[1].name == "route default via 2001:db8::fe table 100 metric 5"


@pytest.mark.usefixtures("network")
async def test_the_address_has_its_label() -> None:
    await NetlinkVip(FOUR).assign(GUARD, lambda: 5.0)
    assert "scope global secondary deprecated dynamic near:db" in ip("addr", "show", "dev", "near")


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("table", ["main", "100"])
@pytest.mark.parametrize("vip", [FOUR, SIX], ids=["ipv4", "ipv6"])
async def test_a_route_comes_and_goes_with_its_source(vip: Vip, table: str) -> None:
    carrier, gateway = beside(vip, **({"table": 100} if table == "100" else {}))
    with pytest.raises(ActionError, match=f"until {vip.text} is assigned"):
        await gateway.assign(GUARD, lambda: 5.0)
    await carrier.assign(GUARD, lambda: 5.0)
    await gateway.assign(GUARD, lambda: 5.0)
    assert f"default via {GATEWAYS[vip.address.version]} dev near src {vip.text}" in shown(vip, table)
    await carrier.remove()
    assert bool(shown(vip, table)) is (vip is SIX or table == "100")  # the kernel keeps some routes, so they must be removed explicitly
    await gateway.remove()
    assert not shown(vip, table)
    assert not await gateway.is_present()


@pytest.mark.usefixtures("network")
async def test_a_route_of_ipv6_that_lost_its_source_is_told_and_mended() -> None:
    carrier, gateway = beside(SIX)
    await carrier.assign(GUARD, lambda: 5.0)
    await gateway.assign(GUARD, lambda: 5.0)
    assert "expires" in shown(SIX)
    assert await gateway.renew(lambda: None)
    assert "expires" not in shown(SIX)
    await carrier.remove()
    with pytest.raises(ActionError, match="no longer 2001:db8::64"):
        await gateway.is_present()
    assert not await gateway.renew(lambda: 5.0)
    await carrier.assign(GUARD, lambda: 5.0)
    await gateway.assign(GUARD, lambda: 5.0)
    assert await gateway.is_present()


@pytest.mark.usefixtures("network")
async def test_a_route_of_the_hosts_own_is_never_touched() -> None:
    ip("route", "add", "default", "via", "192.0.2.253")
    carrier, gateway = beside(FOUR)
    await carrier.assign(GUARD, lambda: 5.0)
    with pytest.raises(ActionError, match=r"table 254 .*0\.0\.0\.0/0.*`metric`"):
        await gateway.assign(GUARD, lambda: 5.0)
    await gateway.remove()
    assert not await gateway.is_present()
    assert "default via 192.0.2.253" in ip("route")


@pytest.mark.usefixtures("network")
async def test_a_right_that_ends_while_the_route_is_added_takes_it_off_again() -> None:
    carrier, gateway = beside(FOUR)
    await carrier.assign(GUARD, lambda: 5.0)
    left = iter([1.0])

    def lifetime() -> float:
        if (seconds := next(left, None)) is None:
            raise ActionTooLate("over")
        return seconds

    with pytest.raises(ActionTooLate):
        await gateway.assign(GUARD, lifetime)
    assert not shown(FOUR)


@pytest.mark.usefixtures("network")
async def test_who_has_the_source_has_the_route() -> None:
    carrier, gateway = beside(FOUR)
    carrier.conflicting_mac = "02:00:00:00:00:02"
    assert await gateway.probe_conflict() == "02:00:00:00:00:02"
    await carrier.assign(GUARD, lambda: 1.0)
    assert await gateway.probe_conflict() is None
    await gateway.assign(GUARD, lambda: 1.0)
    eventually(lambda: not shown(FOUR), 10, "the route expires together with its source address")
