import asyncio
import errno
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest

from checks.network import ProbeFailed, Reason
from checks.redis.client import Login, network_target
from checks.redis.commands import PooledConnection, Server, execute_once, is_writable
from tests.polling import WAIT_LIMIT_S
from tests.servers.fake_resolver import NameService
from tests.servers.streams import serving


@asynccontextmanager
async def answering(reply: bytes) -> AsyncIterator[Server]:
    """Run a server that sends this reply to every request, or never replies if it is empty."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while await reader.read(1000):
                writer.write(reply)
        writer.close()

    async with serving(serve) as port:
        yield Server(network_target("127.0.0.1", port, tls=False, db=0), Login())


async def test_oversized_reply_is_garbage() -> None:
    async with answering(b"$1000000000\r\n" + b"x" * (9 << 20)) as server:
        with pytest.raises(ProbeFailed, match=r"^Redis at .* limit of 8 MiB") as caught:
            await execute_once(server, 10.0, "INFO")
    assert caught.value.failure.reason is Reason.GARBAGE


@pytest.mark.parametrize(
    ("reply", "writable", "sentence"),
    [
        (b":0\r\n", True, "accepts writes"),
        (b"-READONLY You can't write against a read only replica.\r\n", False, "is a replica and does not accept writes"),
        (b"-LOADING Redis is loading the dataset in memory\r\n", False, "is loading its data"),
        (b"-BUSY Redis is busy running a script.\r\n", False, "long-running script"),
        (b"-MISCONF Redis is configured to save RDB snapshots\r\n", False, "cannot save its data to disk"),
        (b"-NOREPLICAS Not enough good replicas to write.\r\n", False, "too few replicas"),
        (b"-OOM command not allowed when used memory > 'maxmemory'.\r\n", True, "maxmemory"),
        (b"-NOPERM this user has no permissions\r\n", None, "denied the command"),
        (b"-ERR max number of clients reached\r\n", None, "has no free connection slots"),
        (b"", False, "accepted the connection but did not respond within 0.2 s"),
        (b"220 mail.example.test ESMTP\n", False, "did not send a valid Redis response"),
    ],
)
async def test_each_reply_to_the_write_probe_has_its_verdict_and_message(reply: bytes, writable: bool | None, sentence: str) -> None:
    async with answering(reply) as server:
        result = await is_writable(server, 0.2 if not reply else 5.0)
    assert (result[0], sentence in result[1]) == (writable, True), result


async def test_dead_leader_whose_name_no_longer_resolves_is_not_writable(monkeypatch: pytest.MonkeyPatch) -> None:
    resolver = NameService(monkeypatch)
    once_resolved, never_resolved = (
        Server(network_target(f"{name}.redis.test", 1, tls=False, db=0), Login()) for name in ("gone", "never")
    )
    results = [await is_writable(once_resolved, 5.0)]
    resolver.is_away = True
    results += [await is_writable(server, 5.0) for server in (once_resolved, never_resolved)]
    assert [writable for writable, _ in results] == [False, False, None]


@pytest.mark.parametrize(
    ("reply", "expected"), [(b":0\r\n", [True, None]), (b"-OOM no memory\r\n", [True, None]), (b"-READONLY no\r\n", [False, False])]
)
async def test_master_at_the_last_known_address_of_an_unresolvable_name_is_unknown(
    monkeypatch: pytest.MonkeyPatch, reply: bytes, expected: list[bool | None]
) -> None:
    resolver = NameService(monkeypatch)
    async with answering(reply) as server:
        named = Server(network_target("db.redis.test", server.target.port, tls=False, db=0), Login())
        before = await is_writable(named, 5.0)
        resolver.is_away = True
        after = await is_writable(named, 5.0)
    assert [before[0], after[0]] == expected


@pytest.mark.parametrize(("error_number", "writable"), [(errno.ENETUNREACH, False), (errno.EHOSTUNREACH, False), (errno.EMFILE, None)])
async def test_unreachable_leader_is_not_writable(monkeypatch: pytest.MonkeyPatch, error_number: int, writable: bool | None) -> None:
    async def open_connection(*_: object, **_options: object) -> None:
        raise OSError(error_number, "words")

    monkeypatch.setattr(asyncio, "open_connection", open_connection)
    assert (await is_writable(Server(network_target("127.0.0.1", 1, tls=False, db=0), Login()), 5.0))[0] is writable


async def test_execute_once_returns_the_reply_or_raises_with_a_reason() -> None:
    async with answering(b"$2\r\nhi\r\n") as server:
        assert await execute_once(server, 5.0, "INFO") == "hi"
    with pytest.raises(ProbeFailed) as caught:
        await execute_once(server, 5.0, "INFO")
    assert caught.value.failure.reason is Reason.REFUSED


async def test_pooled_connection_is_reused_and_reopened_after_it_closes() -> None:
    opened: list[asyncio.StreamWriter] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        opened.append(writer)
        with suppress(ConnectionError):
            while request := await reader.read(1000):
                if b"WAIT" not in request:
                    writer.write(b":%d\r\n" % len(opened))
        writer.close()

    async with serving(serve) as port:
        target = network_target("127.0.0.1", port, tls=False, db=0)
        late_reply = asyncio.Event()
        connection = PooledConnection(lambda: Server(target, Login()), WAIT_LIMIT_S, late_reply.set)
        assert {await connection.execute(5.0, "INFO") for _ in range(2 * sys.getrecursionlimit())} == {"1"}, "as after some minutes"
        assert await asyncio.gather(connection.execute(5.0, "INFO"), connection.execute(5.0, "INFO")) == ["1", "2"], (
            "a connection carries one command at a time"
        )
        for writer in opened:
            writer.close()
        assert await connection.execute(5.0, "INFO") == "3"
        with pytest.raises(ProbeFailed, match="did not respond"):
            await connection.execute(0.2, "WAIT")
        assert await connection.execute(5.0, "INFO") == "4", "on the old connection, the late reply would be mistaken for this one"
        with pytest.raises(ProbeFailed, match="did not respond"):
            await connection.execute(0.2, "WAIT")
        assert not late_reply.is_set()
        opened[2].write(b":0\r\n")
        await late_reply.wait()
        assert await connection.execute(5.0, "INFO") == "4", "the first connection that timed out is used again, and no fifth is opened"
        await connection.close()
        await connection.close()
