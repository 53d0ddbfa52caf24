from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import pytest
from pydantic import SecretStr

from checks.network import ProbeFailed, Reason
from checks.redis.asking import PooledConnection, Server, execute_once, is_writable
from checks.redis.client import Login, network_target
from tests.servers.lost_names import NameService
from tests.servers.streams import serving


@asynccontextmanager
async def answering(answer: bytes) -> AsyncIterator[Server]:
    """Run a server that sends this reply to every request, or never replies if it is empty."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while await reader.read(1000):
                writer.write(answer)
        writer.close()

    async with serving(serve) as port:
        yield Server(network_target("127.0.0.1", port, tls=False, db=0), Login())


@pytest.mark.parametrize("login", [Login(), Login(password=SecretStr("secret"))])
async def test_an_answer_of_a_gigabyte_is_not_read(login: Login) -> None:
    async with answering(b"$1000000000\r\n" + b"x" * (9 << 20)) as server:
        with pytest.raises(ProbeFailed, match=r"^Redis at .* limit of 8 MiB") as failed:
            await execute_once(replace(server, login=login), 10.0, "INFO")
    assert failed.value.failure.reason is Reason.GARBAGE


@pytest.mark.parametrize(
    ("answer", "writable", "sentence"),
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
async def test_whether_it_takes_writes_each_with_its_own_sentence(answer: bytes, writable: bool | None, sentence: str) -> None:
    async with answering(answer) as server:
        said = await is_writable(server, 0.2 if not answer else 5.0)
    assert (said[0], sentence in said[1]) == (writable, True), said


async def test_a_leader_whose_name_went_with_its_host_takes_no_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    names = NameService(monkeypatch)
    gone, never = (Server(network_target(f"{name}.redis.test", 1, tls=False, db=0), Login()) for name in ("gone", "never"))
    seen = [await is_writable(gone, 5.0)]
    names.is_away = True
    seen += [await is_writable(server, 5.0) for server in (gone, never)]
    assert [writable for writable, _ in seen] == [False, False, None]


@pytest.mark.parametrize(
    ("answer", "seen"), [(b":0\r\n", [True, None]), (b"-OOM no memory\r\n", [True, None]), (b"-READONLY no\r\n", [False, False])]
)
async def test_a_master_where_a_lost_name_led_may_be_a_stranger(
    monkeypatch: pytest.MonkeyPatch, answer: bytes, seen: list[bool | None]
) -> None:
    names = NameService(monkeypatch)
    async with answering(answer) as server:
        named = Server(network_target("db.redis.test", server.target.port, tls=False, db=0), Login())
        before = await is_writable(named, 5.0)
        names.is_away = True
        after = await is_writable(named, 5.0)
    assert [before[0], after[0]] == seen


@pytest.mark.parametrize(("number", "writable"), [(errno.ENETUNREACH, False), (errno.EHOSTUNREACH, False), (errno.EMFILE, None)])
async def test_a_leader_that_cannot_be_reached_takes_no_writes(monkeypatch: pytest.MonkeyPatch, number: int, writable: bool | None) -> None:
    async def open_connection(*_: object) -> None:
        raise OSError(number, "words")

    monkeypatch.setattr(asyncio, "open_connection", open_connection)
    assert (await is_writable(Server(network_target("127.0.0.1", 1, tls=False, db=0), Login()), 5.0))[0] is writable


async def test_an_answer_or_why_there_is_none() -> None:
    async with answering(b"$2\r\nhi\r\n") as server:
        assert await execute_once(server, 5.0, "INFO") == "hi"
    with pytest.raises(ProbeFailed) as failed:
        await execute_once(server, 5.0, "INFO")
    assert failed.value.failure.reason is Reason.REFUSED


async def test_a_kept_connection_is_used_again_and_opened_anew_when_it_has_ended() -> None:
    opened: list[asyncio.StreamWriter] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        opened.append(writer)
        with suppress(ConnectionError):
            while asked := await reader.read(1000):
                if b"WAIT" not in asked:
                    writer.write(b":%d\r\n" % len(opened))
        writer.close()

    async with serving(serve) as port:
        target = network_target("127.0.0.1", port, tls=False, db=0)
        connection = PooledConnection(lambda: Server(target, Login()))
        assert [await connection.execute(5.0, "INFO") for _ in range(3)] == ["1", "1", "1"]
        assert await asyncio.gather(connection.execute(5.0, "INFO"), connection.execute(5.0, "INFO")) == ["1", "2"], (
            "a connection carries one command at a time"
        )
        for writer in opened:
            writer.close()
        assert await connection.execute(5.0, "INFO") == "3"
        with pytest.raises(ProbeFailed, match="did not respond"):
            await connection.execute(0.2, "WAIT")
        assert await connection.execute(5.0, "INFO") == "4", "on the old connection, the late reply would be mistaken for this one"
        await connection.close()
        await connection.close()
