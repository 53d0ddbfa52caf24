import asyncio
import socket
import threading
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address

import pytest

from actions.base import ActionError
from actions.vip.interfaces import Link
from actions.vip.link import PROBE_WAITS_S, announce, probe_for_conflict
from actions.vip.packets import arp_announcements, neighbour_announcement
from tests.unit.actions.netns import veth_pair

pytestmark = pytest.mark.smoke

MAC = bytes.fromhex("020000000001")
OTHER_MAC = bytes.fromhex("020000000002")
VIP = IPv4Address("192.0.2.100")
VIP6 = IPv6Address("2001:db8::64")
NEAR = Link(2, "near", MAC)
MISSING_LINK = Link(9, "nowhere", MAC)
TUNNEL = Link(1, "lo", None)


@pytest.fixture
def far() -> Iterator[socket.socket]:
    """A raw socket on the peer interface, which receives and sends arbitrary frames."""
    with veth_pair(), socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.htons(3)) as raw:
        raw.bind(("far", 3))
        yield raw


async def wait_for_frame(far: socket.socket, frame: bytes) -> None:
    async with asyncio.timeout(60):
        while await asyncio.get_running_loop().sock_recv(far, 2048) != frame:
            pass


async def test_announcement_is_received_by_the_peer(far: socket.socket) -> None:
    announce(NEAR, VIP)
    for frame in arp_announcements(MAC, VIP):
        await wait_for_frame(far, frame)
    announce(NEAR, VIP6)
    await wait_for_frame(far, neighbour_announcement(MAC, VIP6))


@pytest.mark.parametrize("stall_s", [0.0, 2 * sum(PROBE_WAITS_S)])
async def test_host_that_answers_the_probe_is_a_conflict(far: socket.socket, stall_s: float) -> None:
    """This also holds if the agent gets no CPU time until the listening period is over."""

    async def answer(frame: bytes, marker: bytes) -> None:
        async with asyncio.timeout(60):
            while marker not in await asyncio.get_running_loop().sock_recv(far, 2048):
                pass
        far.send(frame)
        threading.Event().wait(stall_s)

    responder = asyncio.create_task(answer(arp_announcements(OTHER_MAC, VIP)[1], VIP.packed))
    assert await probe_for_conflict(NEAR, VIP) == OTHER_MAC
    await responder
    responder = asyncio.create_task(answer(neighbour_announcement(OTHER_MAC, VIP6), b"\x87\x00"))
    assert await probe_for_conflict(NEAR, VIP6) == OTHER_MAC
    await responder


@pytest.mark.usefixtures("far")
async def test_no_conflict_without_a_reply_or_on_a_link_without_a_mac_address() -> None:
    assert await probe_for_conflict(NEAR, VIP) is None
    assert await probe_for_conflict(NEAR, VIP6) is None
    assert await probe_for_conflict(TUNNEL, VIP) is None
    announce(TUNNEL, VIP)


async def test_flood_of_unrelated_packets_does_not_prolong_the_probe(far: socket.socket) -> None:
    async def storm() -> None:
        for _ in range(10_000):
            unrelated_frame = arp_announcements(OTHER_MAC, IPv4Address("192.0.2.7"))[0]
            far.send(unrelated_frame)
            await asyncio.sleep(0)

    storm_task = asyncio.create_task(storm())
    async with asyncio.timeout(60):
        assert await probe_for_conflict(NEAR, VIP) is None
    storm_task.cancel()


@pytest.mark.usefixtures("far")
async def test_missing_link_is_reported() -> None:
    with pytest.raises(ActionError, match="raw packets on nowhere"):
        announce(MISSING_LINK, VIP)
    for address in (VIP, VIP6):
        with pytest.raises(ActionError, match="nowhere"):
            await probe_for_conflict(MISSING_LINK, address)
