import asyncio
import socket
from contextlib import ExitStack
from ipaddress import ip_address
from unittest.mock import patch

import pytest

from actions.vip.connections import local_connections_of
from agent.routing import connection_listing
from tests.servers.network_namespace import own_loopback


@pytest.mark.smoke
def test_addresses_that_are_due_together_share_one_walk_and_get_their_own_connections():
    clients = {"127.0.0.101": 1, "127.0.0.102": 0, "127.0.0.103": 2, "127.0.0.104": 1}
    listed = [ip_address(text) for text in clients][:3]

    async def list_all():
        return await asyncio.gather(*map(connection_listing.list_local, listed))

    with own_loopback(), ExitStack() as stack:
        for text, count in clients.items():
            server = stack.enter_context(socket.create_server((text, 7000)))
            for _ in range(count):
                stack.enter_context(socket.create_connection((text, 7000), source_address=("127.0.0.1", 0)))
                stack.enter_context(server.accept()[0])
        with patch.object(connection_listing, "local_connections_of", wraps=local_connections_of) as walk:
            results = asyncio.run(list_all())
    assert walk.call_count == 1
    assert [[ip_address(each[:4]) for each in connections] for connections, _ in results] == [[listed[0]], [], [listed[2]] * 2]
