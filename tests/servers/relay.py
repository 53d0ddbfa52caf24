"""A TCP relay that a test can cut. It forwards from one loopback address to the same port on another."""

import asyncio
import contextlib


class Relay:
    """Listens on `host` and forwards to the same port on 127.0.0.1. While it is cut, open and new connections hang."""

    def __init__(self, host: str, port: int) -> None:
        self.host = host
        self.port = port
        self._open = asyncio.Event()
        self._open.set()
        self._server: asyncio.Server | None = None
        self._pumps: set[asyncio.Task[None]] = set()
        self._waiting: set[asyncio.Task[None]] = set()
        self._writers: set[asyncio.StreamWriter] = set()
        self._trigger = b""
        self._remaining_bytes = 0

    async def start(self) -> None:
        self._server = await asyncio.start_server(self._accept, self.host, self.port)

    def cut(self) -> None:
        """Stop forwarding in both directions."""
        self._open.clear()

    def cut_after(self, trigger: bytes, size: int) -> None:
        """Cut the relay once, when about `size` bytes have passed after the bytes `trigger`."""
        self._trigger = trigger
        self._remaining_bytes = size

    def restore(self) -> None:
        self._open.set()

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._waiting.add(task)
        with contextlib.suppress(asyncio.CancelledError):
            await self._connect(reader, writer)
        self._waiting.discard(task)

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        await self._open.wait()
        try:
            upstream_reader, upstream_writer = await asyncio.open_connection("127.0.0.1", self.port)
        except OSError:
            writer.transport.abort()
            return
        self._writers.add(upstream_writer)
        for source, sink in ((reader, upstream_writer), (upstream_reader, writer)):
            task = asyncio.create_task(self._pump(source, sink))
            self._pumps.add(task)
            task.add_done_callback(self._pumps.discard)

    async def _pump(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(65536):
                await self._open.wait()
                self._count(data)
                sink.write(data)
                await sink.drain()
        sink.transport.abort()

    def _count(self, data: bytes) -> None:
        if self._trigger and self._trigger in data:
            self._trigger = b""
        elif not self._trigger and self._remaining_bytes > 0:
            self._remaining_bytes -= len(data)
            if self._remaining_bytes <= 0:
                self.cut()

    async def close(self) -> None:
        tasks = [*self._pumps, *self._waiting]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for writer in self._writers:
            writer.transport.abort()
        if self._server is not None:
            self._server.close()
            await asyncio.sleep(0)
