"""An HTTP server with scripted replies, for faults that a real Consul cannot produce on demand: hangs, disconnects and garbage."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from tests.servers.streams import serving

HANG = "hang"
CUT = "cut"
NONSENSE = "nonsense"


@dataclass(frozen=True)
class Said:
    """One HTTP response."""

    status: int = 200
    body: str = "[]"
    headers: tuple[str, ...] = ("X-Consul-Index: 7",)

    def encoded(self) -> bytes:
        body = self.body.encode()
        lines = (f"HTTP/1.1 {self.status} Said", f"Content-Length: {len(body)}", "Connection: keep-alive", *self.headers)
        return "\r\n".join(lines).encode() + b"\r\n\r\n" + body


@dataclass
class RudeServer:
    """Handles each request with the next item of `replies`. The last item repeats indefinitely."""

    answers: list[Said | str]
    asked: list[str] = field(default_factory=list)
    """The request line of each request."""
    to_knocks: Said | str = HANG
    """The reply to the client's liveness probes."""
    heads: list[str] = field(default_factory=list)
    """The request line and headers of each request."""
    url: str = ""
    connections: int = 0

    def _answer_to(self, head: str) -> Said | str:
        if "/v1/status/leader" in head:
            return self.to_knocks
        self.asked.append(head.splitlines()[0])
        self.heads.append(head)
        return self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        try:
            while head := (await reader.readuntil(b"\r\n\r\n")).decode():
                length = next((int(line.split(":")[1]) for line in head.lower().splitlines() if line.startswith("content-length")), 0)
                await reader.readexactly(length)
                answer = self._answer_to(head)
                if answer == HANG:
                    await reader.read()  # until the client disconnects
                    break
                if answer == CUT:
                    break
                writer.write(b"\x16\x03 what?\r\n\r\n" if isinstance(answer, str) else answer.encoded())
                await writer.drain()
        except (asyncio.IncompleteReadError, ConnectionError):
            pass
        finally:
            writer.close()


@asynccontextmanager
async def rude(*answers: Said | str) -> AsyncIterator[RudeServer]:
    one = RudeServer(list(answers))
    async with serving(one.serve) as port:
        one.url = f"http://127.0.0.1:{port}"
        yield one
