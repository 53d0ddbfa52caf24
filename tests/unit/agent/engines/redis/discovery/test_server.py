"""The Sentinel port as redis-py and raw clients see it. tests/lab/libraries has the other libraries and real failovers."""

import asyncio
import socket
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import pytest
import redis.asyncio as redis
import trustme
from redis.exceptions import AuthenticationError, ResponseError

from agent.configuration.sections.instances import Discovery
from agent.demo.throwaway_postgres import free_port
from agent.engines.redis.discovery import server as server_module
from agent.engines.redis.discovery.server import DiscoveryServer
from agent.engines.redis.discovery.topology import Address, Topology
from checks.base import Level, RunLog, Status
from checks.sentinel.check import SentinelCheck, SentinelOptions
from tests.polling import WAIT_LIMIT_S, eventually_async

A, B, C = (Address(f"192.0.2.{number}", 6379) for number in (11, 12, 13))
AGENT = Address("192.0.2.12", 26379)
TOPOLOGY = Topology(A, 3, {B: True, C: False}, {AGENT: True, Address("192.0.2.13", 26379): False}, candidates=frozenset({B, C}))
CUT_OFF = replace(TOPOLOGY, primary=None, sentinels=dict.fromkeys(TOPOLOGY.sentinels, False))


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@asynccontextmanager
async def running(topologies: list[Topology] | None = None, **keys: object) -> AsyncIterator[int]:
    """Serve the last of `topologies`, and yield the port."""
    settings = Discovery.model_validate({"master": "cache", "listen": "127.0.0.1", "port": free_port(), **keys})
    server = DiscoveryServer("r1", settings, {"cache": lambda: (topologies or [TOPOLOGY])[-1]})
    try:
        await eventually_async(lambda: is_listening(settings.port))
        yield settings.port
    finally:
        await server.close()


async def exchange(port: int, request: bytes) -> bytes:
    """Send bytes, and return all that arrives until the server closes the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(request)
    try:
        return await asyncio.wait_for(reader.read(), WAIT_LIMIT_S)
    finally:
        writer.close()


@pytest.mark.extended
@pytest.mark.parametrize("protocol", [2, 3])
async def test_client_with_password_and_tls_finds_the_primary_and_the_usable_replica(protocol: int, tmp_path) -> None:
    authority = trustme.CA()
    issued = authority.issue_cert("127.0.0.1")
    for name, pem in (("ca", authority.cert_pem), ("cert", issued.cert_chain_pems[0]), ("key", issued.private_key_pem)):
        pem.write_to_path(tmp_path / name)
        (tmp_path / name).chmod(0o600)
    async with running(password="secret", tls={"cert": str(tmp_path / "cert"), "key": str(tmp_path / "key")}) as port:
        options = {"ssl": True, "ssl_ca_certs": str(tmp_path / "ca"), "protocol": protocol}
        sentinel = redis.Sentinel([("127.0.0.1", port)], min_other_sentinels=1, sentinel_kwargs={**options, "password": "secret"})
        assert await sentinel.discover_master("cache") == A
        assert await sentinel.discover_slaves("cache") == [B]
        await sentinel.sentinels[0].aclose()
        for password in ("wrong", None):
            async with redis.Redis(host="127.0.0.1", port=port, password=password, retry=None, **options) as client:
                with pytest.raises(AuthenticationError):
                    await client.sentinel_masters()


async def test_no_primary_is_named_while_none_is_confirmed() -> None:
    async with running([replace(TOPOLOGY, primary=None)]) as port:
        request = b"SENTINEL get-master-addr-by-name cache\r\nSENTINEL masters\r\nSENTINEL get-master-addr-by-name other\r\nQUIT\r\n"
        assert await exchange(port, request) == b"*-1\r\n*0\r\n*-1\r\n+OK\r\n"


async def test_vip_is_named_also_during_a_failover() -> None:
    async with running([replace(TOPOLOGY, primary=None, fixed_address=A)]) as port:
        request = b"SENTINEL get-master-addr-by-name cache\r\nSENTINEL masters\r\nQUIT\r\n"
        assert await exchange(port, request) == b"*2\r\n$10\r\n192.0.2.11\r\n$4\r\n6379\r\n*0\r\n+OK\r\n"


async def test_agent_that_is_cut_off_refuses_new_connections_and_keeps_the_others() -> None:
    topologies = [TOPOLOGY]
    async with running(topologies) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)

        async def accepts(*, expected: bool) -> bool:
            with suppress(ConnectionResetError):
                return await exchange(port, b"QUIT\r\n") == (b"+OK\r\n" if expected else b"")
            return not expected

        await eventually_async(lambda: accepts(expected=True))
        topologies.append(CUT_OFF)
        await eventually_async(lambda: accepts(expected=False))
        writer.write(b"PING\r\nQUIT\r\n")
        assert await reader.read() == b"+PONG\r\n+OK\r\n"
        writer.close()
        topologies.append(replace(CUT_OFF, primary=A))  # only the coordinator is down
        await eventually_async(lambda: accepts(expected=True))


@pytest.mark.parametrize(
    ("topology", "readiness", "deep"),
    [
        (TOPOLOGY, Status.HEALTHY, Status.HEALTHY),
        (replace(TOPOLOGY, candidates=frozenset({C})), Status.HEALTHY, Status.DEGRADED),
        (replace(CUT_OFF, primary=A), Status.HEALTHY, Status.DEGRADED),
        (replace(TOPOLOGY, primary=None), Status.UNHEALTHY, Status.UNHEALTHY),
    ],
    ids=["healthy", "no candidate", "no quorum", "no primary"],
)
async def test_sentinel_check_reports_the_state_of_the_group(topology: Topology, readiness: Status, deep: Status) -> None:
    async with running([topology]) as port:
        options = SentinelOptions(host="127.0.0.1", port=port, master="cache")
        results = [await SentinelCheck(level, options).probe(WAIT_LIMIT_S, RunLog()) for level in (Level.READINESS, Level.DEEP)]
    assert [result.status for result in results] == [readiness, deep], results


@pytest.mark.parametrize("command", ["SENTINEL FAILOVER cache", "SENTINEL SET cache quorum 1", "PUBLISH +switch-master x", "SET a b"])
async def test_command_that_would_change_something_is_refused(command: str) -> None:
    async with running() as port, redis.Redis(host="127.0.0.1", port=port) as client:
        with pytest.raises(ResponseError, match="unknown"):
            await client.execute_command(*command.split())


@pytest.mark.parametrize("protocol", [2, 3])
async def test_subscribers_get_one_event_for_a_new_address_and_none_for_the_same(protocol: int) -> None:
    topologies = [TOPOLOGY]
    async with (
        running(topologies) as port,
        redis.Redis(host="127.0.0.1", port=port, protocol=protocol) as client,
        client.pubsub() as events,
    ):
        await events.subscribe("+switch-master")
        await events.psubscribe("+sw*")
        await events.ping()
        replies = [await events.get_message(timeout=WAIT_LIMIT_S) for _ in range(3)]
        assert [reply["type"] for reply in replies[:2]] == ["subscribe", "psubscribe"]
        for primary in (None, A, None, B):
            topologies.append(replace(TOPOLOGY, primary=primary))

            async def is_served(primary: Address | None = primary) -> bool:
                reply = await exchange(port, b"SENTINEL get-master-addr-by-name cache\r\nQUIT\r\n")
                return (b"*-1" if primary is None else primary.host.encode()) in reply

            await eventually_async(is_served)
        messages = [await events.get_message(timeout=WAIT_LIMIT_S) for _ in range(2)]
    text = b"cache 192.0.2.11 6379 192.0.2.12 6379"
    assert [(message["type"], message["data"]) for message in messages] == [("message", text), ("pmessage", text)]


async def test_oversized_request_and_surplus_client_are_told_why_they_are_disconnected() -> None:
    async with running(max_connections=2) as port:
        assert (await exchange(port, b"*1\r\n$100000\r\n")).startswith(b"-ERR Protocol error")
        idle = [await asyncio.open_connection("127.0.0.1", port) for _ in range(2)]
        assert await exchange(port, b"") == b"-ERR max number of clients reached\r\n"
        for _, writer in idle:
            writer.close()


@pytest.mark.parametrize(("keys", "request_bytes"), [({"password": "secret"}, b""), ({}, b"PING\r\n*2\r\n")], ids=["login", "request"])
async def test_client_that_does_not_finish_is_disconnected(keys, request_bytes: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_module, "REQUEST_TIMEOUT_S", 0.2)
    async with running(**keys) as port:
        assert await exchange(port, request_bytes) in (b"", b"+PONG\r\n")


async def test_flood_is_served_no_faster_than_the_limit() -> None:
    async with running() as port:
        started_s = time.monotonic()
        replies = await asyncio.gather(*(exchange(port, b"PING\r\n" * 100 + b"QUIT\r\n") for _ in range(10)))
        assert replies == [b"+PONG\r\n" * 100 + b"+OK\r\n"] * 10
        assert time.monotonic() - started_s >= 1000 / server_module.STEPS_PER_TURN * server_module.TURN_S


async def test_port_that_a_sentinel_still_has_is_reported_and_taken_over_later() -> None:
    with socket.create_server(("127.0.0.1", 0)) as sentinel:
        port = sentinel.getsockname()[1]
        server = DiscoveryServer("r1", Discovery(master="cache", listen="127.0.0.1", port=port), {"cache": lambda: TOPOLOGY})
        assert "Address already in use" in await eventually_async(lambda: server.problem)
    await eventually_async(lambda: not server.problem)
    assert await exchange(port, b"PING\r\nQUIT\r\n") == b"+PONG\r\n+OK\r\n"
    await server.close()
