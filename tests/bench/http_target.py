"""The HTTP server that the checks of a benchmark request."""

import asyncio
import contextlib
import itertools
from collections import Counter
from collections.abc import AsyncIterator

RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok"


class Target:
    """An HTTP server that offers keep-alive. It counts by the first segment of the path, which names the contender."""

    def __init__(self) -> None:
        self.address = ""
        self.requests: Counter[str] = Counter()
        self.connections: Counter[str] = Counter()

    @property
    def url(self) -> str:
        return f"http://{self.address}"

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            for number in itertools.count():
                name = (await reader.readuntil(b"\r\n\r\n")).split(b"/", 2)[1].decode()
                self.requests[name] += 1
                self.connections[name] += number == 0
                writer.write(RESPONSE)
        except asyncio.IncompleteReadError, ConnectionError:
            writer.close()


@contextlib.asynccontextmanager
async def running_target() -> AsyncIterator[Target]:
    target = Target()
    async with await asyncio.start_server(target.serve, "127.0.0.1", 0, backlog=1024) as server:
        target.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        yield target
