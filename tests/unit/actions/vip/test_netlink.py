from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_interface

import pytest

from actions.base import ActionError
from actions.vip.netlink import InterfaceAddress, open_netlink
from tests.unit.actions.netns import ip, veth_pair

HOST_IPV4 = ip_interface("192.0.2.1/24")
HOST_IPV6 = ip_interface("2001:db8::1/64")
VIP6 = ip_interface("2001:db8::64/64")


@pytest.fixture(autouse=True)
def network() -> Iterator[None]:
    with veth_pair():
        yield


async def test_links_and_addresses_are_read() -> None:
    async with open_netlink() as kernel:
        links = {link.name: link for link in await kernel.links()}
        addresses = await kernel.addresses()
    assert links.keys() == {"lo", "near", "far"}
    assert links["lo"].mac is None
    assert {links["near"].mac, links["far"].mac} == set(links["near"].local_macs)
    near = links["near"].index
    assert {InterfaceAddress(near, HOST_IPV4, None), InterfaceAddress(near, HOST_IPV6, None)} <= set(addresses)


async def test_address_lifetime_counts_down_and_removal_is_idempotent() -> None:
    async with open_netlink() as kernel:
        near = next(link.index for link in await kernel.links() if link.name == "near")
        await kernel.put_address(near, VIP6, 7, has_prefix_route=True)
        assigned = next(entry for entry in await kernel.addresses() if entry.interface == VIP6)
        assert assigned.valid_s in {6, 7}
        await kernel.remove_address(assigned)
        await kernel.remove_address(assigned)
        assert VIP6 not in [entry.interface for entry in await kernel.addresses()]


async def test_existing_prefix_route_does_not_get_a_lifetime() -> None:
    async with open_netlink() as kernel:
        near = next(link.index for link in await kernel.links() if link.name == "near")
        await kernel.put_address(near, VIP6, 7, has_prefix_route=True)
        assert "expires" not in ip("-6", "route")
        await kernel.put_address(near, ip_interface("2001:db8:1::64/64"), 7, has_prefix_route=False)
    assert "2001:db8:1::/64" in ip("-6", "route")


async def test_kernel_error_becomes_a_one_line_message() -> None:
    with pytest.raises(ActionError, match=r"netlink request: No such device$"):
        async with open_netlink() as kernel:
            await kernel.put_address(99, VIP6, 7, has_prefix_route=True)
