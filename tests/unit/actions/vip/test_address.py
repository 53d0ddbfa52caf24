from __future__ import annotations

import re
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_interface
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate
from actions.vip import address as vip_module
from actions.vip.address import NetlinkVip, Vip, address_lifetime_s
from actions.vip.link import Link
from tests.guards import GUARD
from tests.unit.actions.netns import ip, wired

FOUR = Vip(ip_interface("192.0.2.100/24"))
SIX = Vip(ip_interface("2001:db8::64/64"), "near")
BOTH = pytest.mark.parametrize("vip", [FOUR, SIX], ids=["ipv4", "ipv6"])


@pytest.fixture
def network() -> Iterator[None]:
    with wired():
        yield


@pytest.mark.parametrize(("left_s", "kernel_s"), [(None, None), (0.01, 1), (0.99, 1), (1.0, 1), (1.01, 2), (1.99, 2), (4.2, 5), (0.0, 1)])
def test_a_lifetime_is_rounded_up(left_s: float | None, kernel_s: int | None) -> None:
    assert address_lifetime_s(left_s) == kernel_s


def test_its_names() -> None:
    route = NetlinkVip(Vip(ip_interface("192.0.2.100/24")))
    assert (route.name, route.address) == ("vip 192.0.2.100", "192.0.2.100/24")


@pytest.mark.usefixtures("network")
@BOTH
async def test_raised_renewed_and_dropped(vip: Vip) -> None:
    assert not await NetlinkVip(vip).is_present()
    assert not await NetlinkVip(vip).renew(lambda: 5.0)
    await NetlinkVip(vip).assign(GUARD, lambda: 4.2)
    shown = ip("addr", "show", "dev", "near")
    assert f"{vip.address}" in shown
    assert "valid_lft 5sec preferred_lft 0sec" in shown
    assert await NetlinkVip(vip).renew(lambda: None)
    assert ip("addr", "show", "dev", "near", "to", vip.text).count("valid_lft forever") == 1
    await NetlinkVip(vip).announce()
    assert await NetlinkVip(vip).probe_conflict() is None
    for _ in range(2):
        await NetlinkVip(vip).remove()
        assert not await NetlinkVip(vip).is_present()


@pytest.mark.usefixtures("network")
async def test_one_groups_address_does_not_take_anothers_along() -> None:
    """Unless promote_secondaries is set, Linux removes the later addresses of a subnet together with the first."""
    Path("/proc/sys/net/ipv4/conf/near/promote_secondaries").write_text("0", encoding="ascii")
    first, second = (Vip(ip_interface(f"198.51.100.{number}/24"), "near") for number in (7, 8))
    for vip in (first, second):
        await NetlinkVip(vip).assign(GUARD, lambda: None)
    await NetlinkVip(first).remove()
    assert not await NetlinkVip(first).is_present()
    assert await NetlinkVip(second).is_present()


@pytest.mark.usefixtures("network")
async def test_the_own_interfaces_are_no_rivals() -> None:
    ip("addr", "add", "192.0.2.100/32", "dev", "far")
    assert await NetlinkVip(FOUR).probe_conflict() is None


@pytest.mark.usefixtures("network")
@BOTH
async def test_one_that_answers_elsewhere_is_told_by_its_hardware_address(vip: Vip, monkeypatch: pytest.MonkeyPatch) -> None:
    """The probe is faked, because the peer interface belongs to this host and so never counts as a conflict."""
    asked: list[IPv4Address | IPv6Address] = []

    async def answers(_: Link, address: IPv4Address | IPv6Address) -> bytes:
        asked.append(address)
        return bytes.fromhex("020000000002")

    monkeypatch.setattr(vip_module, "probe_for_conflict", answers)
    assert (await NetlinkVip(vip).probe_conflict(), asked) == ("02:00:00:00:00:02", [vip.address.ip])


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(("vip", "prefix"), [(FOUR, 32), (FOUR, 25), (SIX, 128)])
async def test_what_a_hand_put_there_with_another_prefix_is_taken_off_too(vip: Vip, prefix: int) -> None:
    for name in ("near", "far"):
        ip("addr", "add", f"{vip.text}/{prefix}", "dev", name)
    assert await NetlinkVip(vip).is_present()
    assert not await NetlinkVip(vip).renew(lambda: 5.0), "the address has the wrong prefix"
    await NetlinkVip(vip).remove()
    assert not await NetlinkVip(vip).is_present()
    assert vip.text not in ip("addr", "show")


@pytest.mark.usefixtures("network")
async def test_the_vip_itself_is_no_reason_to_leave_its_route_out() -> None:
    """If no other address provides the route to its subnet, the VIP does, and a renewal extends both."""
    alone = Vip(ip_interface("2001:db8:0:1::64/64"), "far")
    await NetlinkVip(alone).assign(GUARD, lambda: 5.0)
    assert await NetlinkVip(alone).renew(lambda: 600.0)
    expires = re.search(r"^2001:db8:0:1::/64 .*expires (\d+)sec", ip("-6", "route", "show", "dev", "far"), re.MULTILINE)
    assert expires is not None
    assert int(expires[1]) > 5


@pytest.mark.usefixtures("network")
async def test_an_address_on_another_interface_is_no_reason_either() -> None:
    alone = Vip(ip_interface("2001:db8::64/64"), "far")
    await NetlinkVip(alone).assign(GUARD, lambda: 5.0)
    assert "2001:db8::/64" in ip("-6", "route", "show", "dev", "far")


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(
    ("text", "others", "where"),
    [
        ("192.0.2.100/24", {"far": "192.0.2.65/26"}, "far"),
        ("192.0.2.100/24", {"far": "192.0.0.1/16"}, "near"),
        ("2001:db8::64/64", {"far": "2001:db8::2/32"}, "near"),
        ("2001:db8::64/64", {"far": "2001:db8::2/112"}, "far"),
        ("192.0.2.100/24", {"far": "192.0.2.100/25"}, "near"),
    ],
    ids=["narrower", "wider", "wider ipv6", "narrower ipv6", "manually added vip"],
)
async def test_it_goes_where_the_nearest_address_is(text: str, others: dict[str, str], where: str) -> None:
    for name, address in others.items():
        ip("addr", "add", address, "dev", name)
    vip = Vip(ip_interface(text))
    await NetlinkVip(vip).assign(GUARD, lambda: 5.0)
    assert str(vip.address) in ip("addr", "show", "dev", where)
    assert str(vip.address) not in ip("addr", "show", "dev", {"far": "near", "near": "far"}[where])


@pytest.mark.usefixtures("network")
@BOTH
async def test_a_right_that_ends_while_it_is_added_takes_it_off_again(vip: Vip) -> None:
    left = iter([1.0])

    def lifetime() -> float:
        seconds = next(left, None)
        if seconds is None:
            raise ActionTooLate("over")
        return seconds

    with pytest.raises(ActionTooLate):
        await NetlinkVip(vip).assign(GUARD, lifetime)
    assert not await NetlinkVip(vip).is_present()


@pytest.mark.usefixtures("network")
async def test_where_it_goes_is_said_or_found() -> None:
    with pytest.raises(ActionError, match=r"^cannot assign 192.0.2.100: this host has no interface eth7$"):
        await NetlinkVip(Vip(FOUR.address, "eth7")).assign(GUARD, lambda: 1.0)
    with pytest.raises(ActionError, match=r"no interface of this host has an address in 198\.51\.100\.0/24"):
        await NetlinkVip(Vip(ip_interface("198.51.100.7/24"))).probe_conflict()
    there = Vip(ip_interface("198.51.100.7/24"), "far")
    await NetlinkVip(there).assign(GUARD, lambda: 5.0)
    assert "198.51.100.7/24" in ip("addr", "show", "dev", "far")
    assert await NetlinkVip(there).renew(lambda: 5.0)
    wrong = Vip(ip_interface("198.51.100.7/24"), "near")
    assert not await NetlinkVip(wrong).renew(lambda: 5.0)
