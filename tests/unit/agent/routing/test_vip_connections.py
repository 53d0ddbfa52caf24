"""The sockets of a VIP that leaves its host without a removal, as when its lifetime ends on a busy host."""

import asyncio
import socket

import pytest

from actions.vip.connections import local_connections
from agent.routing.connection_lists import ConnectionList, UpdateReply
from agent.routing.vip_connections import VipConnections
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import PeerError
from tests.polling import eventually_async, holds_async
from tests.servers.network_namespace import own_loopback

VIP = "127.0.0.100/32"


@pytest.mark.parametrize("is_removed", [True, False], ids=["the agent gives it up", "another member holds it"])
@pytest.mark.smoke
def test_sockets_of_an_expired_address_are_closed_only_when_it_is_lost_for_good(is_removed: bool) -> None:
    async def run() -> None:
        connections = VipConnections("main", [VIP], ["pg2"], None, SystemClock())
        address = connections._addresses[VIP]
        with socket.create_server((str(address), 7000)) as server, socket.create_connection((str(address), 7000)), server.accept()[0]:
            connections.set_presence(VIP, present=True)
            connections.set_presence(VIP, present=False)
            await holds_async(lambda: local_connections(address), 0.2)
            if is_removed:
                await connections.remove(VIP, lambda: asyncio.to_thread(int))
            else:
                connections.receive("pg2", ConnectionList().next_update(set()))
            await eventually_async(lambda: not local_connections(address), 30, "the socket is closed")
        await connections.close()

    with own_loopback():
        asyncio.run(run())


def test_a_former_holder_sends_its_list_once_the_member_is_reachable_again(monkeypatch) -> None:
    monkeypatch.setattr("agent.routing.vip_connections.IDLE_INTERVAL_S", 0.01)
    updates = []

    async def send(_member, update, _timeout_s):
        updates.append(update)
        if len(updates) < 3:
            raise PeerError("cut off")
        return UpdateReply(is_applied=True)

    async def run() -> None:
        connections = VipConnections("main", [VIP], ["pg2"], send, SystemClock())
        connections._set_own(connections._addresses[VIP], local_connections, {b"a connection"})
        await eventually_async(lambda: len(updates) == 3, 10, "the third attempt")
        await connections.close()

    asyncio.run(run())
    assert updates[-1].added == (b"a connection",)
