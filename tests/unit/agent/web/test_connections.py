import asyncio
import contextlib
import json

import pytest

from agent.web import connections
from tests.polling import eventually_async
from tests.unit.agent.web.fake_agent import FakeAgent, serving


async def test_client_with_few_connections_is_served_while_another_exhausts_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, number in (("MAX_SHARED_CONNECTIONS", 4), ("RESERVED_CONNECTIONS", 2), ("RESERVE_PER_ADDRESS", 1)):
        monkeypatch.setattr(connections, name, number)

    async def connect_from(address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", port, local_addr=(address, 0))

    async def is_served(address: str) -> bool:
        reader, writer = await connect_from(address)
        writers.append(writer)
        with contextlib.suppress(ConnectionError):
            writer.write(b"GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
            return (await asyncio.wait_for(reader.read(12), 60)).endswith(b"200")
        return False

    async with serving(FakeAgent()) as port:
        writers = [(await connect_from("127.0.0.2"))[1] for _ in range(4)]
        assert not await is_served("127.0.0.2")
        assert await is_served("127.0.0.3")
        assert not await is_served("127.0.0.3")
        assert await is_served("127.0.0.4")
        assert not await is_served("127.0.0.5")
        writers.pop(0).close()
        await eventually_async(lambda: is_served("127.0.0.5"), 5, "the freed connection slot is reused")
        for writer in writers:
            writer.close()


@pytest.mark.parametrize(
    ("request_text", "sentence"),
    [
        (b"GET /" + b"secret" * 2000 + b" HTTP/1.1\r\nHost: x\r\n\r\n", "the path or a header is longer than 8190 bytes"),
        (b"GET / HTTP/1.1\r\nHost: x\r\nX-Long: " + b"secret" * 2000 + b"\r\n\r\n", "the path or a header is longer than 8190 bytes"),
        (b"SECRET / HTTP/1.1\r\nHost: x\r\n\r\n", "unknown HTTP method"),
        (b"\x16\x03\x01secret\r\n\r\n", "unknown HTTP method"),
        (b"GET / HTTP/1.1\r\nse cret\r\n\r\n", "malformed HTTP request"),
    ],
)
async def test_malformed_http_request_gets_an_error_that_does_not_echo_it(
    request_text: bytes, sentence: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(FakeAgent()) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(request_text)
        head, _, body = (await asyncio.wait_for(reader.read(), 60)).partition(b"\r\n\r\n")
        writer.close()
    assert head.startswith((b"HTTP/1.1 400", b"HTTP/1.0 400"))
    assert b"application/json" in head
    assert json.loads(body) == {"error": sentence}
    assert not caplog.records
