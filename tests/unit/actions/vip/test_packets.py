from ipaddress import IPv4Address, IPv6Address

import pytest

from actions.vip.packets import (
    arp_announcements,
    arp_conflict,
    arp_probe,
    mac_text,
    neighbour_announcement,
    neighbour_conflict,
    neighbour_probe,
)

MAC = bytes.fromhex("020000000001")
OTHER_MAC = bytes.fromhex("020000000002")
LOCAL_MACS = frozenset({MAC})
VIP = IPv4Address("192.0.2.100")
VIP6 = IPv6Address("2001:db8::64")


def test_arp_probe_has_the_expected_bytes() -> None:
    assert arp_probe(MAC, VIP).hex(" ", 2) == (
        "ffff ffff ffff 0200 0000 0001 0806 "  # broadcast, from our MAC address, ARP
        "0001 0800 0604 0001 "  # Ethernet, IPv4, 6 and 4 bytes, request
        "0200 0000 0001 0000 0000 "  # sender: our MAC address and no IP address
        "0000 0000 0000 c000 0264"  # target: 192.0.2.100
    )


def test_arp_announcements_have_the_expected_bytes() -> None:
    request, reply = arp_announcements(MAC, VIP)
    header = "ffff ffff ffff 0200 0000 0001 0806 0001 0800 0604 "
    assert request.hex(" ", 2) == header + "0001 0200 0000 0001 c000 0264 0000 0000 0000 c000 0264"
    assert reply.hex(" ", 2) == header + "0002 0200 0000 0001 c000 0264 ffff ffff ffff c000 0264"


def test_neighbour_probe_has_the_expected_bytes() -> None:
    assert neighbour_probe(MAC, VIP6).hex(" ", 2) == (
        "3333 ff00 0064 0200 0000 0001 86dd "
        "6000 0000 0018 3aff "  # version 6, 24 bytes, ICMPv6, hop limit 255
        "0000 0000 0000 0000 0000 0000 0000 0000 "  # from the unspecified address
        "ff02 0000 0000 0000 0000 0001 ff00 0064 "
        "8700 4c27 0000 0000 2001 0db8 0000 0000 0000 0000 0000 0064"
    )


def test_neighbour_announcement_has_the_expected_bytes() -> None:
    assert neighbour_announcement(MAC, VIP6).hex(" ", 2) == (
        "3333 0000 0001 0200 0000 0001 86dd "
        "6000 0000 0020 3aff "
        "2001 0db8 0000 0000 0000 0000 0000 0064 "
        "ff02 0000 0000 0000 0000 0000 0000 0001 "
        "8800 f864 2000 0000 2001 0db8 0000 0000 0000 0000 0000 0064 "  # override flag, unsolicited
        "0201 0200 0000 0001"  # our MAC address
    )


def test_another_hosts_arp_claim_or_probe_is_a_conflict() -> None:
    request, reply = arp_announcements(OTHER_MAC, VIP)
    assert [arp_conflict(frame, VIP, LOCAL_MACS) for frame in (request, reply, arp_probe(OTHER_MAC, VIP))] == [OTHER_MAC] * 3
    assert mac_text(OTHER_MAC) == "02:00:00:00:00:02"


@pytest.mark.parametrize(
    "frame",
    [
        *arp_announcements(MAC, VIP),
        arp_probe(MAC, VIP),
        *arp_announcements(OTHER_MAC, IPv4Address("192.0.2.101")),
        arp_probe(OTHER_MAC, IPv4Address("192.0.2.101")),
        b"",
        arp_probe(OTHER_MAC, VIP)[:41],
        arp_probe(OTHER_MAC, VIP)[:12] + b"\x08\x00" + arp_probe(OTHER_MAC, VIP)[14:],
        arp_probe(OTHER_MAC, VIP)[:14] + b"\x00\x06" + arp_probe(OTHER_MAC, VIP)[16:],
        neighbour_announcement(OTHER_MAC, VIP6),
    ],
)
def test_own_unrelated_or_malformed_frame_is_not_an_arp_conflict(frame: bytes) -> None:
    assert arp_conflict(frame, VIP, LOCAL_MACS) is None


def test_ordinary_arp_request_for_the_address_is_not_a_conflict() -> None:
    request = arp_probe(OTHER_MAC, VIP)
    request = request[:28] + IPv4Address("192.0.2.7").packed + request[32:]
    assert arp_conflict(request, VIP, LOCAL_MACS) is None


def test_another_hosts_neighbour_advertisement_is_a_conflict() -> None:
    assert neighbour_conflict(neighbour_announcement(OTHER_MAC, VIP6)[54:], VIP6, LOCAL_MACS) == OTHER_MAC
    without_option = neighbour_announcement(OTHER_MAC, VIP6)[54:78]
    assert neighbour_conflict(without_option, VIP6, LOCAL_MACS) == bytes(6)
    other_option = without_option + b"\x01\x01" + bytes(6) + b"\x02\x01" + OTHER_MAC
    assert neighbour_conflict(other_option, VIP6, LOCAL_MACS) == OTHER_MAC
    assert neighbour_conflict(without_option + b"\x01\x00" + bytes(6), VIP6, LOCAL_MACS) == bytes(6)


@pytest.mark.parametrize(
    "message",
    [
        neighbour_announcement(MAC, VIP6)[54:],
        neighbour_announcement(OTHER_MAC, IPv6Address("2001:db8::65"))[54:],
        neighbour_probe(OTHER_MAC, VIP6)[54:],
        b"\x88" * 23,
        b"",
    ],
)
def test_own_unrelated_or_malformed_neighbour_message_is_not_a_conflict(message: bytes) -> None:
    assert neighbour_conflict(message, VIP6, LOCAL_MACS) is None
