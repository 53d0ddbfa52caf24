import re
from collections.abc import Iterator
from ipaddress import ip_interface
from socket import if_nametoindex

import pytest

from actions.base import ActionError
from actions.vip.interfaces import assignments_of, put_address, remove_address
from tests.unit.actions.netns import ip, veth_pair

pytestmark = pytest.mark.smoke

VIP6 = ip_interface("2001:db8::64/64")


@pytest.fixture(autouse=True)
def network() -> Iterator[None]:
    with veth_pair():
        yield


def test_address_lifetime_counts_down_and_removal_is_idempotent() -> None:
    put_address(if_nametoindex("near"), VIP6, 7, has_prefix_route=True)
    (assigned,) = assignments_of(VIP6.ip)
    assert re.search(r"valid_lft [67]sec", ip("addr", "show", "to", str(VIP6.ip)))
    remove_address(assigned)
    remove_address(assigned)
    assert assignments_of(VIP6.ip) == []


def test_existing_prefix_route_does_not_get_a_lifetime() -> None:
    near = if_nametoindex("near")
    put_address(near, VIP6, 7, has_prefix_route=True)
    assert "expires" not in ip("-6", "route")
    put_address(near, ip_interface("2001:db8:1::64/64"), 7, has_prefix_route=False)
    assert "2001:db8:1::/64" in ip("-6", "route")


def test_kernel_error_becomes_a_one_line_message() -> None:
    with pytest.raises(ActionError, match=r"netlink request: No such device$"):
        put_address(99, VIP6, 7, has_prefix_route=True)
