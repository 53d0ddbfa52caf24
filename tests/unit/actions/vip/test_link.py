from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address

import pytest

from actions.base import ActionError
from actions.vip.link import PROBE_S, Link, announce, probe_for_conflict
from actions.vip.packets import arp_announcements, neighbour_announcement
from tests.unit.actions.netns import wired

MAC = bytes.fromhex("020000000001")
OTHER = bytes.fromhex("020000000002")
VIP = IPv4Address("192.0.2.100")
VIP6 = IPv6Address("2001:db8::64")
NEAR = Link(2, "near", MAC, frozenset({MAC}))
NOWHERE = Link(9, "nowhere", MAC, frozenset({MAC}))
TUNNEL = Link(1, "lo", None, frozenset())


@pytest.fixture
def far() -> Iterator[socket.socket]:
    """A raw socket on the peer interface, which receives and sends arbitrary frames."""
    with wired(), socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.htons(3)) as raw:
        raw.bind(("far", 3))
        yield raw


async def heard(far: socket.socket, frame: bytes) -> None:
    async with asyncio.timeout(60):
        while await asyncio.get_running_loop().sock_recv(far, 2048) != frame:
            pass


async def test_an_announcement_is_heard_at_the_other_end(far: socket.socket) -> None:
    announce(NEAR, VIP)
    for frame in arp_announcements(MAC, VIP):
        await heard(far, frame)
    announce(NEAR, VIP6)
    await heard(far, neighbour_announcement(MAC, VIP6))


@pytest.mark.parametrize("stands_still_s", [0.0, 2 * PROBE_S])
async def test_whoever_answers_is_the_rival(far: socket.socket, stands_still_s: float) -> None:
    """This also holds if the agent gets no CPU time until the listening period is over."""

    async def answer(frame: bytes, marker: bytes) -> None:
        async with asyncio.timeout(60):
            while marker not in await asyncio.get_running_loop().sock_recv(far, 2048):
                pass
        far.send(frame)
        threading.Event().wait(stands_still_s)

    asking = asyncio.create_task(answer(arp_announcements(OTHER, VIP)[1], VIP.packed))
    assert await probe_for_conflict(NEAR, VIP) == OTHER
    await asking
    asking = asyncio.create_task(answer(neighbour_announcement(OTHER, VIP6), b"\x87\x00"))
    assert await probe_for_conflict(NEAR, VIP6) == OTHER
    await asking


@pytest.mark.usefixtures("far")
async def test_silence_is_nobody_and_a_link_without_neighbours_is_not_asked() -> None:
    assert await probe_for_conflict(NEAR, VIP) is None
    assert await probe_for_conflict(NEAR, VIP6) is None
    assert await probe_for_conflict(TUNNEL, VIP) is None
    announce(TUNNEL, VIP)


async def test_a_storm_does_not_hold_it_up(far: socket.socket) -> None:
    async def storm() -> None:
        for _ in range(10_000):
            with_another = arp_announcements(OTHER, IPv4Address("192.0.2.7"))[0]
            far.send(with_another)
            await asyncio.sleep(0)

    storming = asyncio.create_task(storm())
    async with asyncio.timeout(60):
        assert await probe_for_conflict(NEAR, VIP) is None
    storming.cancel()


@pytest.mark.usefixtures("far")
async def test_a_link_that_is_not_there_is_said() -> None:
    with pytest.raises(ActionError, match="raw packets on nowhere"):
        announce(NOWHERE, VIP)
    for address in (VIP, VIP6):
        with pytest.raises(ActionError, match="nowhere"):
            await probe_for_conflict(NOWHERE, address)
