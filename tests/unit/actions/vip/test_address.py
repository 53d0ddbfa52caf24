import json
import re
import socket
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_interface
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate
from actions.vip import address as vip_module
from actions.vip.address import NetlinkVip, Vip, address_lifetime_s
from actions.vip.interfaces import Link
from tests.guards import GUARD
from tests.unit.actions.netns import ip, veth_pair

pytestmark = pytest.mark.smoke

IPV4_VIP = Vip(ip_interface("192.0.2.100/24"))
IPV6_VIP = Vip(ip_interface("2001:db8::64/64"), "near")
BOTH_FAMILIES = pytest.mark.parametrize("vip", [IPV4_VIP, IPV6_VIP], ids=["ipv4", "ipv6"])


@pytest.fixture
def network() -> Iterator[None]:
    with veth_pair():
        yield


@pytest.mark.parametrize(
    ("remaining_s", "kernel_s"), [(None, None), (0.01, 1), (0.99, 1), (1.0, 1), (1.01, 2), (1.99, 2), (4.2, 5), (0.0, 1)]
)
def test_address_lifetime_is_rounded_up_to_whole_seconds(remaining_s: float | None, kernel_s: int | None) -> None:
    assert address_lifetime_s(remaining_s) == kernel_s


def test_driver_reports_its_name_and_address() -> None:
    driver = NetlinkVip(Vip(ip_interface("192.0.2.100/24")))
    assert (driver.name, driver.address) == ("vip 192.0.2.100", "192.0.2.100/24")


@pytest.mark.usefixtures("network")
@BOTH_FAMILIES
async def test_vip_is_assigned_renewed_and_removed(vip: Vip) -> None:
    assert not await NetlinkVip(vip).is_present()
    assert not await NetlinkVip(vip).renew(lambda: 5.0)
    await NetlinkVip(vip).assign(GUARD, lambda: 4.2)
    output = ip("addr", "show", "dev", "near")
    assert f"{vip.address}" in output
    assert "valid_lft 5sec preferred_lft 0sec" in output
    assert await NetlinkVip(vip).renew(lambda: None)
    assert ip("addr", "show", "dev", "near", "to", vip.text).count("valid_lft forever") == 1
    await NetlinkVip(vip).announce()
    assert await NetlinkVip(vip).probe_conflict() is None
    for _ in range(2):
        await NetlinkVip(vip).remove()
        assert not await NetlinkVip(vip).is_present()


@pytest.mark.usefixtures("network")
async def test_removing_one_vip_keeps_another_in_the_same_subnet() -> None:
    """Unless promote_secondaries is set, Linux removes the later addresses of a subnet together with the first."""
    Path("/proc/sys/net/ipv4/conf/near/promote_secondaries").write_text("0", encoding="ascii")
    first, second = (Vip(ip_interface(f"198.51.100.{number}/24"), "near") for number in (7, 8))
    for vip in (first, second):
        await NetlinkVip(vip).assign(GUARD, lambda: None)
    await NetlinkVip(first).remove()
    assert not await NetlinkVip(first).is_present()
    assert await NetlinkVip(second).is_present()


@pytest.mark.usefixtures("network")
async def test_address_on_a_local_interface_is_not_a_conflict() -> None:
    ip("addr", "add", "192.0.2.100/32", "dev", "far")
    assert await NetlinkVip(IPV4_VIP).probe_conflict() is None


@pytest.mark.usefixtures("network")
@BOTH_FAMILIES
async def test_conflict_is_reported_with_the_other_hosts_mac_address(vip: Vip, monkeypatch: pytest.MonkeyPatch) -> None:
    """The probe is faked, because the peer interface belongs to this host and so never counts as a conflict."""
    probed: list[IPv4Address | IPv6Address] = []

    async def fake_probe(_: Link, address: IPv4Address | IPv6Address) -> bytes:
        probed.append(address)
        return bytes.fromhex("020000000002")

    monkeypatch.setattr(vip_module, "probe_for_conflict", fake_probe)
    assert (await NetlinkVip(vip).probe_conflict(), probed) == ("02:00:00:00:00:02", [vip.address.ip])


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(("vip", "prefix"), [(IPV4_VIP, 32), (IPV4_VIP, 25), (IPV6_VIP, 128)])
async def test_manually_added_address_with_another_prefix_is_removed_too(vip: Vip, prefix: int) -> None:
    for name in ("near", "far"):
        ip("addr", "add", f"{vip.text}/{prefix}", "dev", name)
    assert await NetlinkVip(vip).is_present()
    assert not await NetlinkVip(vip).renew(lambda: 5.0), "the address has the wrong prefix"
    await NetlinkVip(vip).remove()
    assert not await NetlinkVip(vip).is_present()
    assert vip.text not in ip("addr", "show")


@pytest.mark.usefixtures("network")
async def test_renewal_keeps_the_prefix_route_that_only_the_vip_provides() -> None:
    """If no other address provides the route to its subnet, the VIP does, and a renewal extends both."""
    vip = Vip(ip_interface("2001:db8:0:1::64/64"), "far")
    await NetlinkVip(vip).assign(GUARD, lambda: 5.0)
    assert await NetlinkVip(vip).renew(lambda: 600.0)
    expires = re.search(r"^2001:db8:0:1::/64 .*expires (\d+)sec", ip("-6", "route", "show", "dev", "far"), re.MULTILINE)
    assert expires is not None
    assert int(expires[1]) > 5


@pytest.mark.usefixtures("network")
async def test_prefix_route_is_added_despite_an_address_on_another_interface() -> None:
    vip = Vip(ip_interface("2001:db8::64/64"), "far")
    await NetlinkVip(vip).assign(GUARD, lambda: 5.0)
    assert "2001:db8::/64" in ip("-6", "route", "show", "dev", "far")


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(
    ("text", "others", "interface"),
    [
        ("192.0.2.100/24", {"far": "192.0.2.65/26"}, "far"),
        ("192.0.2.100/24", {"far": "192.0.0.1/16"}, "near"),
        ("2001:db8::64/64", {"far": "2001:db8::2/32"}, "near"),
        ("2001:db8::64/64", {"far": "2001:db8::2/112"}, "far"),
        ("192.0.2.100/24", {"far": "192.0.2.100/25"}, "near"),
    ],
    ids=["narrower", "wider", "wider ipv6", "narrower ipv6", "manually added vip"],
)
async def test_vip_goes_to_the_interface_with_the_most_specific_subnet(text: str, others: dict[str, str], interface: str) -> None:
    for name, address in others.items():
        ip("addr", "add", address, "dev", name)
    vip = Vip(ip_interface(text))
    await NetlinkVip(vip).assign(GUARD, lambda: 5.0)
    assert str(vip.address) in ip("addr", "show", "dev", interface)
    assert str(vip.address) not in ip("addr", "show", "dev", {"far": "near", "near": "far"}[interface])


@pytest.mark.usefixtures("network")
@BOTH_FAMILIES
async def test_vip_is_removed_if_the_lease_expires_during_assignment(vip: Vip) -> None:
    lifetimes = iter([1.0])

    def lifetime() -> float:
        seconds = next(lifetimes, None)
        if seconds is None:
            raise ActionTooLate("over")
        return seconds

    with pytest.raises(ActionTooLate):
        await NetlinkVip(vip).assign(GUARD, lifetime)
    assert not await NetlinkVip(vip).is_present()


@pytest.mark.usefixtures("network")
async def test_interface_must_be_configured_or_found_by_subnet() -> None:
    with pytest.raises(ActionError, match=r"^cannot assign 192.0.2.100: this host has no interface eth7$"):
        await NetlinkVip(Vip(IPV4_VIP.address, "eth7")).assign(GUARD, lambda: 1.0)
    with pytest.raises(ActionError, match=r"no interface of this host has an address in 198\.51\.100\.0/24"):
        await NetlinkVip(Vip(ip_interface("198.51.100.7/24"))).probe_conflict()
    on_far = Vip(ip_interface("198.51.100.7/24"), "far")
    await NetlinkVip(on_far).assign(GUARD, lambda: 5.0)
    assert "198.51.100.7/24" in ip("addr", "show", "dev", "far")
    assert await NetlinkVip(on_far).renew(lambda: 5.0)
    on_near = Vip(ip_interface("198.51.100.7/24"), "near")
    assert not await NetlinkVip(on_near).renew(lambda: 5.0)


def bytes_read_from_the_kernel(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that receives the size of each netlink datagram, whether quorate or pyroute2 reads it."""
    sizes: list[int] = []

    def counting(receive):
        def wrapper(self: socket.socket, *args):
            result = receive(self, *args)
            if self.family == socket.AF_NETLINK:
                sizes.append(len(result[0] if isinstance(result, tuple) else result))
            return result

        return wrapper

    for method in ("recv", "recvfrom"):
        monkeypatch.setattr(socket.socket, method, counting(getattr(socket.socket, method)))
    return sizes


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("vip", [IPV4_VIP, IPV6_VIP, Vip(IPV4_VIP.address, "near"), Vip(IPV6_VIP.address)])
async def test_renewal_reads_no_more_on_a_host_with_more_interfaces(vip: Vip, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    driver = NetlinkVip(vip)
    await driver.assign(GUARD, lambda: 600.0)
    sizes = bytes_read_from_the_kernel(monkeypatch)
    assert await driver.renew(lambda: 600.0)
    before = sum(sizes)
    commands = "link add a{0} type veth peer name b{0}\naddr add 198.51.100.{0}/32 dev a{0}\naddr add 2001:db8:1::{0}/128 dev b{0}\n"
    (tmp_path / "batch").write_text("".join(commands.format(number) for number in range(1, 6)))
    ip("-batch", str(tmp_path / "batch"))
    sizes.clear()
    assert await driver.renew(lambda: 600.0)
    assert sum(sizes) == before > 0


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(("own_prefix", "vip_prefix"), [(24, 24), (32, 32), (32, 24)])
async def test_vips_are_not_the_source_after_the_hosts_address_was_added_again(own_prefix: int, vip_prefix: int) -> None:
    """A DHCP client does that. In a cloud, the host's address may be a /32, with a gateway outside it."""
    own = f"192.0.2.1/{own_prefix}"
    ip("addr", "flush", "dev", "near")
    ip("addr", "add", own, "dev", "near")
    drivers = [NetlinkVip(Vip(ip_interface(f"192.0.2.{number}/{vip_prefix}"), "near", "near:db")) for number in (100, 101)]
    for driver in drivers:
        await driver.assign(GUARD, lambda: 600.0)
    ip("route", "add", "default", "via", "203.0.113.1", "dev", "near", "onlink")
    ip("addr", "del", own, "dev", "near")
    ip("addr", "add", own, "dev", "near")
    for driver in drivers:
        assert await driver.renew(lambda: 600.0)
    for destination in ("198.51.100.7", *(["192.0.2.2"] if own_prefix == vip_prefix else [])):
        assert json.loads(ip("-json", "route", "get", destination))[0]["prefsrc"] == "192.0.2.1"
    (link,) = json.loads(ip("-json", "-4", "addr", "show", "dev", "near"))
    labels = {entry["local"]: entry["label"] for entry in link["addr_info"]}
    assert labels == {"192.0.2.1": "near", "192.0.2.100": "near:db", "192.0.2.101": "near:db"}


@pytest.mark.usefixtures("network")
async def test_vip_is_renewed_while_the_host_has_no_address_of_its_own() -> None:
    driver = NetlinkVip(IPV4_VIP)
    await driver.assign(GUARD, lambda: 600.0)
    ip("addr", "del", "192.0.2.1/24", "dev", "near")
    assert await driver.renew(lambda: 600.0)


@pytest.mark.usefixtures("network")
async def test_routed_address_has_no_network_and_is_neither_probed_nor_announced() -> None:
    driver = NetlinkVip(Vip(IPV4_VIP.address, "near", is_routed=True))
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK) as arp:
        arp.bind(("far", 0x0806))
        await driver.assign(GUARD, lambda: 600.0)
        assert await driver.probe_conflict() is None
        with pytest.raises(BlockingIOError):
            arp.recv(2048)
    assert "192.0.2.100/32" in ip("addr", "show", "dev", "near")
