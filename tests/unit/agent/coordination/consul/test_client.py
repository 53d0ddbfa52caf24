"""Tests how the client handles faulty Consul addresses. tests/contract and test_coordinator.py test against a real Consul."""

import asyncio
import gc
import gzip
import socket
import threading
import time
from collections.abc import AsyncIterator, Callable

import pytest

from agent.coordination.consul.requests import get_key, list_keys, transaction
from agent.coordination.coordinator import Committed, Refused
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clients import cluster as cluster_client
from agent.toolkit.clients.cluster import Addresses
from agent.toolkit.clients.consul import ConsulClient
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from tests.plugins.steady_clock import LoopClock
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.unit.agent.coordination.scripted_server import DISCONNECT, GARBAGE, HANG, Reply, ScriptedServer, scripted_server
from tests.unit.agent.reporting.samples import ManualClock

READ = list_keys("quorate", "pg/")
WRITE = transaction("quorate", (Operation(Verb.SET, "pg/key", value=b"1"),), 1)
CHECK_ONLY = transaction("quorate", (Operation(Verb.CHECK_INDEX, "pg/key", index=1),), 1)
COMMITTED = Reply(body='{"Results": [{"KV": {"ModifyIndex": 42}}], "Errors": null}')
NO_LEADER = Reply(500, "No cluster leader")
TOKEN = "0c6a8a1e-secret"
SHARED_TIMEOUT_S = 6.0
"""For a request that first waits for a hanging address. What is left for the next address must suffice on a busy machine."""

MakeClient = Callable[..., ConsulClient]


@pytest.fixture
async def make_client() -> AsyncIterator[MakeClient]:
    clients: list[ConsulClient] = []

    def make(*servers: ScriptedServer | str, token: str | None = None, clock: Clock | None = None) -> ConsulClient:
        urls = tuple(server if isinstance(server, str) else server.url for server in servers)
        clients.append(ConsulClient(urls, None, lambda: token, clock or LoopClock()))
        return clients[-1]

    yield make
    for client in clients:
        await client.close()


def unused_url() -> str:
    """Return the URL of a loopback port on which nothing listens."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{unused.getsockname()[1]}"


async def elapsed_s(request: asyncio.Future[object] | object) -> float:
    loop = asyncio.get_running_loop()
    started = loop.time()
    await request  # type: ignore[misc]
    return loop.time() - started


# ---------------------------------------------------------------------------------------------------- retries


@pytest.mark.parametrize(
    "fault", [HANG, DISCONNECT, GARBAGE, NO_LEADER, Reply(500, "rpc error making call: EOF"), Reply(200, "no JSON"), Reply(301)]
)
async def test_read_is_retried_at_the_next_address_within_its_deadline(make_client: MakeClient, fault: Reply | str) -> None:
    async with scripted_server(fault) as bad, scripted_server(Reply()) as good:
        client = make_client(bad, good)
        assert (await client.send(READ, SHARED_TIMEOUT_S)).index == 7
        assert client.addresses.in_order == (good.url, bad.url)


async def test_hanging_address_delays_only_the_first_request(make_client: MakeClient) -> None:
    async with scripted_server(HANG) as hung, scripted_server(Reply()) as good, scripted_server(Reply()) as third:
        client = make_client(hung, good, third)
        for _ in range(4):
            await client.send(READ, SHARED_TIMEOUT_S)
        assert (len(hung.requests), len(good.requests), len(third.requests)) == (1, 4, 0)


async def test_unresponsive_address_is_skipped_while_another_responds(make_client: MakeClient) -> None:
    """Regression test: after a Consul server's host died, every third read waited for it, which delayed noticing the new leader."""
    async with scripted_server(DISCONNECT) as dead, scripted_server(NO_LEADER) as follower:
        client = make_client(dead, follower)
        with pytest.raises(CoordinationError):
            await client.send(WRITE, WAIT_LIMIT_S)
        for request in (READ, WRITE, READ):
            with pytest.raises(CoordinationError, match="No cluster leader"):
                await client.send(request, WAIT_LIMIT_S)
        assert (len(dead.requests), len(follower.requests)) == (1, 3)


async def test_address_that_times_out_counts_as_unresponsive(make_client: MakeClient) -> None:
    async with scripted_server(HANG) as dead, scripted_server(Reply()) as other:
        client = make_client(dead, other)
        with pytest.raises(CoordinationError):
            await client.send_blocking(READ, 0.05)
        assert client.addresses.unresponsive == {dead.url}


async def test_unresponsive_address_is_used_again_after_any_response(make_client: MakeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_client, "PROBE_INTERVAL_S", 0.05)
    async with scripted_server(DISCONNECT, Reply()) as recovered, scripted_server(NO_LEADER) as other:
        client = make_client(recovered, other)
        with pytest.raises(CoordinationError):
            await client.send(WRITE, WAIT_LIMIT_S)
        with pytest.raises(CoordinationError, match="No cluster leader"):
            await client.send(READ, WAIT_LIMIT_S)
        recovered.probe_reply = Reply(500, "No cluster leader")
        await eventually_async(lambda: not client.addresses.unresponsive)
        assert await client.send(READ, WAIT_LIMIT_S)


async def test_request_interrupted_by_close_starts_no_probe_task(make_client: MakeClient) -> None:
    loop_errors: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: loop_errors.append(context))
    async with scripted_server(HANG) as server, scripted_server(HANG) as other:
        client = make_client(server, other)
        request = asyncio.create_task(client.send(WRITE, 5.0))
        await eventually_async(lambda: server.requests)
        await client.close()
        with pytest.raises(CoordinationError):
            await request
        await asyncio.sleep(0)  # a task that the client had started would run now, and fail
    gc.collect()
    assert not loop_errors


async def test_every_address_is_tried_when_all_are_unresponsive(make_client: MakeClient) -> None:
    async with scripted_server(HANG) as first, scripted_server(HANG, Reply()) as other:
        client = make_client(first, other)
        with pytest.raises(CoordinationError, match="no response within"):
            await client.send(READ, SHARED_TIMEOUT_S)
        assert await client.send(READ, SHARED_TIMEOUT_S)
        assert (len(first.requests), len(other.requests)) == (2, 2)


@pytest.mark.parametrize(
    "fault", [HANG, DISCONNECT, GARBAGE, Reply(500, "rpc error making call: leadership lost"), Reply(200, "no JSON"), Reply(502)]
)
async def test_transaction_with_unknown_outcome_is_not_retried_and_the_next_uses_another_address(
    make_client: MakeClient, fault: Reply | str
) -> None:
    async with scripted_server(fault) as bad, scripted_server(COMMITTED) as good:
        client = make_client(bad, good)
        with pytest.raises(CoordinationError) as error:
            await client.send(WRITE, SHARED_TIMEOUT_S)
        assert not isinstance(error.value, CoordinationRefused)
        assert bad.url in str(error.value)
        assert (len(bad.requests), len(good.requests)) == (1, 0)
        assert await client.send(WRITE, WAIT_LIMIT_S) == Committed(42)
        assert (len(bad.requests), len(good.requests)) == (1, 1)


async def test_transaction_is_not_resent_when_a_reused_connection_closes(make_client: MakeClient) -> None:
    async with scripted_server(COMMITTED, DISCONNECT, COMMITTED) as server:
        client = make_client(server)
        assert await client.send(WRITE, WAIT_LIMIT_S) == Committed(42)
        with pytest.raises(CoordinationError):
            await client.send(WRITE, WAIT_LIMIT_S)
        assert len(server.requests) == 2


async def test_writes_reuse_one_connection(make_client: MakeClient) -> None:
    """Other clients on this host may exhaust Consul's connection limit, and DNS may be unavailable."""
    async with scripted_server(COMMITTED) as server:
        client = make_client(server)
        for _ in range(3):
            assert await client.send(WRITE, WAIT_LIMIT_S) == Committed(42)
        assert server.connections == 1


@pytest.mark.parametrize("hangs", [False, True])
async def test_a_dns_outage_does_not_cut_off_consul(make_client: MakeClient, monkeypatch: pytest.MonkeyPatch, hangs: bool) -> None:
    released = threading.Event()
    lookups = []

    def getaddrinfo(host: str, *_: object, **__: object) -> list[tuple[object, ...]]:
        lookups.append(host)
        if len(lookups) == 1:
            return [(0, 0, 0, "", ("127.0.0.1", 0))]
        released.wait(60 if hangs else 0)
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    async with scripted_server(COMMITTED) as server:
        monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
        client = make_client(server.url.replace("127.0.0.1", "consul.example.test"))
        try:
            assert await client.send(WRITE, 30.0) == Committed(42)
            assert await client.send_blocking(WRITE, 30.0) == Committed(42)  # on a new connection, with a new lookup
        finally:
            released.set()
    assert lookups == ["consul.example.test"] * 2


@pytest.mark.parametrize(
    "not_applied",
    [
        NO_LEADER,
        Reply(500, "Raft leader not found in server lookup mapping"),
        Reply(500, "No known Consul servers"),
        Reply(500, "rpc error getting client: failed to get conn"),
        Reply(429, "rate limit exceeded"),
    ],
)
async def test_transaction_is_retried_when_consul_reports_that_it_was_not_applied(make_client: MakeClient, not_applied: Reply) -> None:
    async with scripted_server(not_applied) as bad, scripted_server(COMMITTED) as good:
        assert await make_client(bad, good).send(WRITE, WAIT_LIMIT_S) == Committed(42)


async def test_transaction_moves_to_the_next_address_when_the_connection_is_refused(make_client: MakeClient) -> None:
    async with scripted_server(COMMITTED) as good:
        client = make_client(unused_url(), unused_url(), good)
        assert await elapsed_s(client.send(WRITE, 10 * WAIT_LIMIT_S)) < WAIT_LIMIT_S
        assert client.addresses.in_order[0] == good.url


async def test_transaction_moves_to_the_next_address_when_connecting_times_out(make_client: MakeClient) -> None:
    """A listener with a full backlog makes the connection attempt hang, as a dead host does."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen(0)
        port = listener.getsockname()[1]
        with socket.socket() as first, socket.socket() as second:
            for waiting in (first, second):
                waiting.settimeout(0)
                waiting.connect_ex(("127.0.0.1", port))
            async with scripted_server(COMMITTED) as good:
                assert await make_client(f"http://127.0.0.1:{port}", good).send(WRITE, SHARED_TIMEOUT_S) == Committed(42)


async def test_transaction_with_only_checks_is_retried_like_a_read(make_client: MakeClient) -> None:
    refused = Reply(409, '{"Results": null, "Errors": [{"OpIndex": 0, "What": "failed index check"}]}')
    async with scripted_server(DISCONNECT) as bad, scripted_server(refused) as good:
        assert await make_client(bad, good).send(CHECK_ONLY, WAIT_LIMIT_S) == Refused(0, "failed index check")
        assert "consistent=1" in good.requests[0]


async def test_last_error_is_raised_when_all_addresses_fail(make_client: MakeClient) -> None:
    first = unused_url()
    last = unused_url()
    with pytest.raises(CoordinationError, match=rf"^Consul at {last}: cannot connect \(Connect"):
        await make_client(first, last).send(READ, WAIT_LIMIT_S)


async def test_request_times_out_at_its_deadline(make_client: MakeClient) -> None:
    async with scripted_server(HANG) as hung:
        client = make_client(hung, clock=ManualClock())  # the message gives the time that was left when the request was sent
        started = time.monotonic()
        with pytest.raises(CoordinationError, match=r"no response within 0\.3 s"):
            await client.send(WRITE, 0.3)
        assert 0.25 < time.monotonic() - started < WAIT_LIMIT_S


# ---------------------------------------------------------------------------------------------------- responses


async def test_rejected_token_error_has_address_and_reason_but_not_the_token(make_client: MakeClient) -> None:
    async with scripted_server(Reply(403, "rpc error making call: ACL not found")) as server, scripted_server(Reply()) as other:
        for request in (READ, WRITE):
            with pytest.raises(CoordinationRefused, match=f"Consul at {server.url} denies access: ACL not found") as error:
                await make_client(server, token=TOKEN).send(request, 1.0)
            assert TOKEN not in str(error.value)
        assert await make_client(server, other).send(READ, WAIT_LIMIT_S)


async def test_request_denied_at_one_address_is_tried_at_the_next(make_client: MakeClient) -> None:
    """A session belongs to the Consul node that receives the request.

    After the local node restarts, requests go to a server, on which this token may not be allowed to open a session.
    """
    async with scripted_server(Reply(403, "Permission denied")) as server, scripted_server(COMMITTED) as local:
        client = make_client(server, local)
        assert await client.send(WRITE, WAIT_LIMIT_S) == Committed(42)
        assert client.addresses.in_order == (local.url, server.url)


async def test_denied_request_is_also_tried_at_an_unresponsive_address(make_client: MakeClient) -> None:
    """Unlike "no leader", a denial applies to one address only. The address that was slow a moment ago may be the one that allows it."""
    async with scripted_server(HANG, COMMITTED) as slow, scripted_server(Reply(), Reply(403, "Permission denied")) as denying:
        client = make_client(slow, denying)
        await client.send(READ, SHARED_TIMEOUT_S)
        assert client.addresses.unresponsive == {slow.url}
        assert await client.send(WRITE, WAIT_LIMIT_S) == Committed(42)


async def test_denied_operation_raises_instead_of_returning_refused(make_client: MakeClient) -> None:
    denied = Reply(409, '{"Results": null, "Errors": [{"OpIndex": 0, "What": "Permission denied: key:write"}]}')
    async with scripted_server(denied) as server:
        with pytest.raises(CoordinationRefused, match="Permission denied: key:write"):
            await make_client(server).send(WRITE, WAIT_LIMIT_S)


async def test_listing_filtered_by_acls_raises_instead_of_omitting_keys(make_client: MakeClient) -> None:
    async with scripted_server(Reply(headers=("X-Consul-Index: 7", "X-Consul-Results-Filtered-By-Acls: true"))) as server:
        with pytest.raises(CoordinationRefused, match="cannot read everything"):
            await make_client(server).send(READ, WAIT_LIMIT_S)


@pytest.mark.parametrize("status", [400, 413])
async def test_invalid_or_oversized_request_is_refused(make_client: MakeClient, status: int) -> None:
    async with scripted_server(Reply(status, "Request body too large")) as server:
        with pytest.raises(CoordinationRefused, match="Request body too large"):
            await make_client(server).send(WRITE, WAIT_LIMIT_S)


@pytest.mark.parametrize(
    "reply",
    [
        Reply(body="{"),
        Reply(body='[{"Key": 1}]'),
        Reply(headers=()),
        Reply(body="\udcff".encode("utf-8", "surrogateescape").decode("latin-1")),
    ],
)
async def test_malformed_response_is_an_error(make_client: MakeClient, reply: Reply) -> None:
    async with scripted_server(reply) as server:
        with pytest.raises(CoordinationError):
            await make_client(server).send(READ, WAIT_LIMIT_S)


@pytest.mark.parametrize(
    "reply", [Reply(body="[" + " " * 2000 + "]"), Reply(body=gzip.compress(b" " * 2000, mtime=0), headers=("Content-Encoding: gzip",))]
)
async def test_oversized_response_is_an_error(make_client: MakeClient, monkeypatch: pytest.MonkeyPatch, reply: Reply) -> None:
    monkeypatch.setattr(cluster_client, "MAX_RESPONSE_BYTES", 1000)
    async with scripted_server(reply) as server:
        with pytest.raises(CoordinationError, match="larger than 1000 B"):
            await make_client(server).send(READ, WAIT_LIMIT_S)


# ---------------------------------------------------------------------------------------------------- requests


async def test_configured_token_is_always_sent_and_environment_variables_are_ignored(
    make_client: MakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "of-the-environment")
    monkeypatch.setenv("HTTP_PROXY", unused_url())
    monkeypatch.setenv("http_proxy", unused_url())
    async with scripted_server(Reply(), COMMITTED, Reply(404, "")) as server:
        client = make_client(server, token=TOKEN)
        await client.send(READ, WAIT_LIMIT_S)
        await client.send(WRITE, WAIT_LIMIT_S)
        await client.send(get_key("quorate", "_identity"), 1.0)
        assert [f"X-Consul-Token: {TOKEN}" in head for head in server.request_headers] == [True] * 3
        assert "of-the-environment" not in "".join(server.request_headers)
    async with scripted_server(Reply()) as server:
        await make_client(server).send(READ, WAIT_LIMIT_S)
        assert "X-Consul-Token" not in server.request_headers[0]


async def test_hanging_blocking_query_does_not_delay_other_requests(make_client: MakeClient) -> None:
    async with scripted_server(HANG, Reply(), COMMITTED) as server:
        client = make_client(server)
        waiting = asyncio.create_task(client.send_blocking(list_keys("quorate", "pg/", 7, 5.0), 10 * WAIT_LIMIT_S))
        await eventually_async(lambda: server.requests)
        await client.send(READ, WAIT_LIMIT_S)
        await client.send(WRITE, WAIT_LIMIT_S)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        assert "index=7&wait=5000ms" in server.requests[0]


def test_next_address_is_chosen_only_after_the_previous_one_fails() -> None:
    """All three addresses were unresponsive when the request started, and one has responded since."""
    addresses = Addresses(("dead", "held up", "asked"))
    addresses.unresponsive = {"dead", "held up", "asked"}
    assert addresses.next_after(["asked"]) == "dead"
    addresses.unresponsive.remove("held up")
    assert addresses.next_after(["asked"]) == "held up"
    assert addresses.next_after(["asked", "held up"]) is None


def test_failed_addresses_are_tried_last() -> None:
    addresses = Addresses(("a", "b", "c"))
    addresses.move_to_end("a")
    addresses.move_to_end("b")
    assert addresses.in_order == ("c", "a", "b")
