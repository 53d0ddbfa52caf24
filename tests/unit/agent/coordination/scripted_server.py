"""An HTTP server with scripted replies, for faults that a real Consul cannot produce on demand: hangs, disconnects and garbage."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from tests.servers.streams import serving

HANG = "hang"
DISCONNECT = "cut"
GARBAGE = "nonsense"


@dataclass(frozen=True)
class Reply:
    """One HTTP response."""

    status: int = 200
    body: str | bytes = "[]"
    headers: tuple[str, ...] = ("X-Consul-Index: 7",)

    def encoded(self) -> bytes:
        body = self.body.encode() if isinstance(self.body, str) else self.body
        lines = (f"HTTP/1.1 {self.status} Said", f"Content-Length: {len(body)}", "Connection: keep-alive", *self.headers)
        return "\r\n".join(lines).encode() + b"\r\n\r\n" + body


@dataclass
class ScriptedServer:
    """Handles each request with the next item of `replies`. The last item repeats indefinitely."""

    replies: list[Reply | str]
    requests: list[str] = field(default_factory=list)
    """The request line of each request."""
    probe_reply: Reply | str = HANG
    """The reply to the client's liveness probes."""
    request_headers: list[str] = field(default_factory=list)
    """The request line and headers of each request."""
    url: str = ""
    connections: int = 0

    def _next_reply(self, header_block: str) -> Reply | str:
        if "/v1/status/leader" in header_block:
            return self.probe_reply
        self.requests.append(header_block.splitlines()[0])
        self.request_headers.append(header_block)
        return self.replies.pop(0) if len(self.replies) > 1 else self.replies[0]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        try:
            while header_block := (await reader.readuntil(b"\r\n\r\n")).decode():
                length = next(
                    (int(line.split(":")[1]) for line in header_block.lower().splitlines() if line.startswith("content-length")), 0
                )
                await reader.readexactly(length)
                reply = self._next_reply(header_block)
                if reply == HANG:
                    await reader.read()  # until the client disconnects
                    break
                if reply == DISCONNECT:
                    break
                writer.write(b"\x16\x03 what?\r\n\r\n" if isinstance(reply, str) else reply.encoded())
                await writer.drain()
        except asyncio.IncompleteReadError, ConnectionError:
            pass
        finally:
            writer.close()


@asynccontextmanager
async def scripted_server(*replies: Reply | str) -> AsyncIterator[ScriptedServer]:
    server = ScriptedServer(list(replies))
    async with serving(server.serve) as port:
        server.url = f"http://127.0.0.1:{port}"
        yield server
