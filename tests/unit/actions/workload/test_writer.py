import asyncio
import contextlib
import math
import socket
import threading
from collections.abc import AsyncIterator, Callable

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from actions.base import ActionError
from actions.redis.instance import Address
from actions.workload.http import HttpServer
from actions.workload.ledger import Ledger
from actions.workload.postgres import servers_of
from actions.workload.redis import RedisServer
from actions.workload.writer import Server, Writer
from agent.demo.throwaway_postgres import free_port
from agent.toolkit import resolver
from tests.plugins.steady_clock import LoopClock
from tests.polling import eventually_async
from tests.servers.postgres import PostgresServer

SERVERS: dict[str, Callable[[str, int], Server]] = {
    "postgres": lambda host, port: servers_of(f"host={host} port={port} user=nobody")[0],
    "redis": lambda host, port: RedisServer(Address(host, port)),
    "http": lambda host, port: HttpServer(f"http://{host}:{port}/"),
}


def ledger(*times: float) -> Ledger:
    return Ledger(dict(enumerate(times)))


@contextlib.asynccontextmanager
async def running(*servers: Server, timeout_s: float = 30.0) -> AsyncIterator[Writer]:
    writer = Writer(servers, 0.001, LoopClock())
    writer.connect_timeout_s = writer.write_timeout_s = timeout_s
    task = asyncio.create_task(writer.run())
    try:
        yield writer
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


@pytest.mark.parametrize(
    ("times", "after_s", "outage_s"),
    [
        ((), 0, math.inf),
        ((1.0,), 0, math.inf),
        ((1.0, 1.1, 1.2), 5, math.inf),
        ((1.0, 1.1, 3.1, 3.2), 1.5, 2.0),
        ((1.0, 1.1, 3.1, 3.2), 3.15, 0.1),
        ((0.0, 9.0, 10.0, 12.0, 12.1), 9.5, 2.0),
    ],
)
def test_the_outage_is_the_longest_gap_that_ends_after_the_fault(times: tuple[float, ...], after_s: float, outage_s: float) -> None:
    assert ledger(*times).outage_s(after_s) == pytest.approx(outage_s)


@pytest.mark.parametrize(
    ("times", "is_steady"),
    [((), False), ((0, 5, 6, 7, 8), True), ((6, 7, 8), False), ((3, 6, 7, 8), False), ((5, 6, 8), False), ((4, 5, 6), False)],
)
def test_writes_count_as_steady_only_if_the_whole_period_has_no_long_gap(times: tuple[float, ...], is_steady: bool) -> None:
    assert ledger(*times).is_steady(5, 8, 1.0) is is_steady


@pytest.mark.parametrize(
    ("dsn", "expected"),
    [
        ("host=a", ["a:5432"]),
        ("host=a,b port=1", ["a:1", "b:1"]),
        ("postgresql://me:secret@a:1,b/app", ["a:1", "b:5432"]),
        ("hostaddr=127.0.0.1", ["127.0.0.1:5432"]),
    ],
)
def test_multi_host_connection_string_yields_one_server_per_host(dsn: str, expected: list[str]) -> None:
    assert [server.name for server in servers_of(dsn)] == expected
    assert "secret" not in repr(servers_of(dsn))


@pytest.mark.parametrize("engine", SERVERS)
@pytest.mark.parametrize("fault", ["refused", "silent", "lookup hangs"])
async def test_refused_or_hanging_write_attempt_fails_and_is_retried(engine: str, fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    lookups = []
    released = threading.Event()

    def hang(host: str) -> list[str]:
        lookups.append(host)
        released.wait(60)
        raise OSError

    monkeypatch.setattr(resolver, "RESOLVER", resolver.Resolver(hang))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1] if fault == "silent" else free_port()
        server = SERVERS[engine]("localhost" if fault == "lookup hangs" else "127.0.0.1", port)
        async with running(server, timeout_s=0.05) as writer:
            await eventually_async(lambda: writer.ledger.failures >= 2 and (lookups or fault != "lookup hangs"))
    assert (writer.ledger.acknowledged, lookups) == ({}, ["localhost"] if fault == "lookup hangs" else [])
    assert writer.ledger.last_error.startswith(server.name)
    released.set()


async def test_only_successful_http_requests_are_acknowledged_and_write_ids_are_never_reused() -> None:
    statuses = iter([200, 200, 503, 200, 302])  # the first request of each connection only opens it

    async def respond(_: web.Request) -> web.Response:
        return web.Response(status=next(statuses, 500))

    app = web.Application()
    app.router.add_get("/", respond)
    async with TestServer(app) as server, running(HttpServer(str(server.make_url("/")))) as writer:
        await eventually_async(lambda: writer.ledger.failures >= 3)
    assert list(writer.ledger.acknowledged) == [1, 3]


@pytest.mark.extended
async def test_writer_reports_acknowledged_rows_that_are_no_longer_in_the_table(postgres: PostgresServer) -> None:
    servers = (SERVERS["postgres"]("127.0.0.1", free_port()), *servers_of(postgres.socket_dsn()))
    await Writer(servers, 1, LoopClock()).reset()
    async with running(*servers) as writer:
        await eventually_async(lambda: len(writer.ledger.acknowledged) >= 5)
        assert await writer.missing() == ()
        postgres.psql("DELETE FROM quorate_drill WHERE id IN (2, 4)")
        assert await writer.missing() == (2, 4)
    assert writer.ledger.span_s((2, 4)) == writer.ledger.acknowledged[4] - writer.ledger.acknowledged[2]
    postgres.psql("DROP TABLE quorate_drill")
    with pytest.raises(ActionError, match="quorate_drill"):
        await writer.missing()


async def test_writer_abandons_only_a_few_connections_to_a_slow_server(postgres: PostgresServer) -> None:
    await Writer(servers_of(postgres.socket_dsn()), 1, LoopClock()).reset()
    postgres.psql("CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.2); RETURN NEW; END'")
    postgres.psql("CREATE TRIGGER stall BEFORE INSERT ON quorate_drill FOR EACH ROW EXECUTE FUNCTION stall()")
    async with running(*servers_of(postgres.socket_dsn())) as writer:
        writer.write_timeout_s = 0.05
        await eventually_async(lambda: writer.ledger.acknowledged)
    assert 3 <= min(writer.ledger.acknowledged) <= 11


def test_password_with_an_at_sign_does_not_become_a_host_name() -> None:
    with pytest.raises(ValueError, match="%40") as error:
        servers_of("postgresql://shop:head@tail@192.0.2.100/shop")
    assert "tail" not in str(error.value)
    assert servers_of("postgresql://shop:head%40tail@192.0.2.100/shop")[0].parameters["password"] == "head@tail"
