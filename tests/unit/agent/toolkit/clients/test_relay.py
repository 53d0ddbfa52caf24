"""test_redis_client.py and test_docker_engine.py test the relay with the libraries that use it."""

import asyncio
import sys

from agent.toolkit.clients.relay import Relay
from tests.polling import WAIT_LIMIT_S
from tests.servers.misbehaving import answering

CLIENT = "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect('\\0' + sys.argv[1]); sys.exit(len(s.recv(1)))"


async def test_another_process_is_not_served() -> None:
    async with (
        asyncio.timeout(WAIT_LIMIT_S),
        answering(b"secret", after_bytes=0) as port,
        Relay(await asyncio.open_connection("127.0.0.1", port), 100) as relay,
    ):
        process = await asyncio.create_subprocess_exec(sys.executable, "-c", CLIENT, relay.path[1:])
        assert await process.wait() == 0, "it receives nothing"
        reader, writer = await asyncio.open_unix_connection(relay.path)
        assert await reader.read() == b"secret"
        writer.close()
