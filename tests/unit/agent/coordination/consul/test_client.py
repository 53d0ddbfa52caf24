"""Tests how the client handles faulty Consul addresses. tests/contract and test_coordinator.py test against a real Consul."""

from __future__ import annotations

import asyncio
import gc
import socket
import threading
from collections.abc import AsyncIterator, Callable

import pytest

from agent.coordination.consul import client as consul_client
from agent.coordination.consul.access import Access, ConsulConfig
from agent.coordination.consul.client import Addresses, ConsulClient
from agent.coordination.consul.requests import get_key, list_keys, transaction
from agent.coordination.coordinator import Committed, Refused
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from tests.polling import PATIENCE_S, eventually_async
from tests.unit.agent.coordination.rude_server import CUT, HANG, NONSENSE, RudeServer, Said, rude

READ = list_keys("quorate", "pg/")
WRITE = transaction("quorate", (Operation(Verb.SET, "pg/key", value=b"1"),), 1)
QUESTION = transaction("quorate", (Operation(Verb.CHECK_INDEX, "pg/key", index=1),), 1)
DONE = Said(body='{"Results": [{"KV": {"ModifyIndex": 42}}], "Errors": null}')
NO_LEADER = Said(500, "No cluster leader")
TOKEN = "0c6a8a1e-secret"

MakeClient = Callable[..., ConsulClient]


@pytest.fixture
async def client_of() -> AsyncIterator[MakeClient]:
    made: list[ConsulClient] = []

    def make(*servers: RudeServer | str, token: str | None = None) -> ConsulClient:
        urls = tuple(server if isinstance(server, str) else server.url for server in servers)
        made.append(ConsulClient(urls, Access(ConsulConfig(urls, token=token)), SystemClock()))
        return made[-1]

    yield make
    for client in made:
        await client.close()


def nobody() -> str:
    """Return the URL of a loopback port on which nothing listens."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{unused.getsockname()[1]}"


async def took_s(question: asyncio.Future[object] | object) -> float:
    loop = asyncio.get_running_loop()
    began = loop.time()
    await question  # type: ignore[misc]
    return loop.time() - began


# ---------------------------------------------------------------------------------------------------- retries


@pytest.mark.parametrize(
    "fault", [HANG, CUT, NONSENSE, NO_LEADER, Said(500, "rpc error making call: EOF"), Said(200, "no JSON"), Said(301)]
)
async def test_a_reading_is_answered_by_the_next_address_within_its_deadline(client_of: MakeClient, fault: Said | str) -> None:
    async with rude(fault) as bad, rude(Said()) as good:
        client = client_of(bad, good)
        assert (await client.send(READ, 1.0)).index == 7
        assert client.addresses.in_order == (good.url, bad.url)


async def test_an_address_that_hangs_costs_one_share_of_one_deadline_only(client_of: MakeClient) -> None:
    async with rude(HANG) as hung, rude(Said()) as good, rude(Said()) as third:
        client = client_of(hung, good, third)
        for _ in range(4):
            await client.send(READ, 6.0)
        assert (len(hung.asked), len(good.asked), len(third.asked)) == (1, 4, 0)


async def test_nobody_waits_for_a_silent_address_while_another_one_answers(client_of: MakeClient) -> None:
    """Regression test: after a Consul server's host died, every third read waited for it, which delayed noticing the new leader."""
    async with rude(HANG) as dead, rude(NO_LEADER) as follower:
        client = client_of(dead, follower)
        with pytest.raises(CoordinationError, match="No cluster leader"):
            await client.send(READ, 1.0)
        for question in (READ, WRITE, READ):
            with pytest.raises(CoordinationError, match="No cluster leader"):
                await client.send(question, 5.0)
        assert (len(dead.asked), len(follower.asked)) == (1, 4)


async def test_a_silent_address_counts_again_as_soon_as_it_answers_anything(client_of: MakeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(consul_client, "PROBE_INTERVAL_S", 0.05)
    async with rude(HANG, Said()) as back, rude(Said(), NO_LEADER) as other:
        client = client_of(back, other)
        assert await client.send(READ, 1.0)
        with pytest.raises(CoordinationError, match="No cluster leader"):
            await client.send(READ, 1.0)
        back.to_knocks = Said(500, "No cluster leader")
        await eventually_async(lambda: not client.addresses.unresponsive)
        assert await client.send(READ, 1.0)


async def test_a_question_that_closing_cuts_off_leaves_nobody_knocking(client_of: MakeClient) -> None:
    troubles: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: troubles.append(context))
    async with rude(HANG) as server, rude(HANG) as other:
        client = client_of(server, other)
        question = asyncio.create_task(client.send(WRITE, 5.0))
        await eventually_async(lambda: server.asked)
        await client.close()
        with pytest.raises(CoordinationError):
            await question
        await asyncio.sleep(0)  # a task that the client had started would run now, and fail
    gc.collect()
    assert not troubles


async def test_where_all_are_silent_each_is_asked(client_of: MakeClient) -> None:
    async with rude(HANG) as one, rude(HANG, Said()) as other:
        client = client_of(one, other)
        with pytest.raises(CoordinationError, match="no response within"):
            await client.send(READ, 1.0)
        assert await client.send(READ, 1.0)
        assert (len(one.asked), len(other.asked)) == (2, 2)


@pytest.mark.parametrize(
    "fault", [HANG, CUT, NONSENSE, Said(500, "rpc error making call: leadership lost"), Said(200, "no JSON"), Said(502)]
)
async def test_a_transaction_whose_outcome_is_unknown_is_sent_once_and_the_next_one_goes_elsewhere(
    client_of: MakeClient, fault: Said | str
) -> None:
    async with rude(fault) as bad, rude(DONE) as good:
        client = client_of(bad, good)
        with pytest.raises(CoordinationError) as error:
            await client.send(WRITE, 0.5)
        assert not isinstance(error.value, CoordinationRefused)
        assert bad.url in str(error.value)
        assert (len(bad.asked), len(good.asked)) == (1, 0)
        assert await client.send(WRITE, 0.5) == Committed(42)
        assert (len(bad.asked), len(good.asked)) == (1, 1)


async def test_a_transaction_is_not_sent_again_over_a_connection_that_was_kept(client_of: MakeClient) -> None:
    async with rude(DONE, CUT, DONE) as server:
        client = client_of(server)
        assert await client.send(WRITE, 1.0) == Committed(42)
        with pytest.raises(CoordinationError):
            await client.send(WRITE, 1.0)
        assert len(server.asked) == 2


async def test_writes_need_no_new_connection_each(client_of: MakeClient) -> None:
    """Other clients on this host may exhaust Consul's connection limit, and DNS may be unavailable."""
    async with rude(DONE) as server:
        client = client_of(server)
        for _ in range(3):
            assert await client.send(WRITE, 1.0) == Committed(42)
        assert server.connections == 1


@pytest.mark.parametrize("hangs", [False, True])
async def test_a_dns_outage_does_not_cut_off_consul(client_of: MakeClient, monkeypatch: pytest.MonkeyPatch, hangs: bool) -> None:
    released = threading.Event()
    lookups = []

    def getaddrinfo(host: str, *_: object, **__: object) -> list[tuple[object, ...]]:
        lookups.append(host)
        if len(lookups) == 1:
            return [(0, 0, 0, "", ("127.0.0.1", 0))]
        released.wait(60 if hangs else 0)
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    async with rude(DONE) as server:
        monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
        client = client_of(server.url.replace("127.0.0.1", "consul.example.test"))
        try:
            assert await client.send(WRITE, 30.0) == Committed(42)
            assert await client.send_blocking(WRITE, 30.0) == Committed(42)  # on a new connection, with a new lookup
        finally:
            released.set()
    assert lookups == ["consul.example.test"] * 2


@pytest.mark.parametrize(
    "nothing_done",
    [
        NO_LEADER,
        Said(500, "Raft leader not found in server lookup mapping"),
        Said(500, "No known Consul servers"),
        Said(500, "rpc error getting client: failed to get conn"),
        Said(429, "rate limit exceeded"),
    ],
)
async def test_a_transaction_goes_on_where_consul_says_that_it_did_nothing(client_of: MakeClient, nothing_done: Said) -> None:
    async with rude(nothing_done) as bad, rude(DONE) as good:
        assert await client_of(bad, good).send(WRITE, 1.0) == Committed(42)


async def test_a_transaction_goes_on_at_once_where_nobody_listens(client_of: MakeClient) -> None:
    async with rude(DONE) as good:
        client = client_of(nobody(), nobody(), good)
        assert await took_s(client.send(WRITE, 10 * PATIENCE_S)) < PATIENCE_S
        assert client.addresses.in_order[0] == good.url


async def test_a_transaction_goes_on_when_no_connection_comes_about(client_of: MakeClient) -> None:
    """A listener with a full backlog makes the connection attempt hang, as a dead host does."""
    with socket.socket() as full:
        full.bind(("127.0.0.1", 0))
        full.listen(0)
        port = full.getsockname()[1]
        with socket.socket() as first, socket.socket() as second:
            for waiting in (first, second):
                waiting.settimeout(0)
                waiting.connect_ex(("127.0.0.1", port))
            async with rude(DONE) as good:
                assert await client_of(f"http://127.0.0.1:{port}", good).send(WRITE, 0.6) == Committed(42)


async def test_checks_alone_are_a_question_and_may_be_asked_again(client_of: MakeClient) -> None:
    refused = Said(409, '{"Results": null, "Errors": [{"OpIndex": 0, "What": "failed index check"}]}')
    async with rude(CUT) as bad, rude(refused) as good:
        assert await client_of(bad, good).send(QUESTION, 1.0) == Refused(0, "failed index check")
        assert "consistent=1" in good.asked[0]


async def test_when_all_fail_the_last_reason_is_told(client_of: MakeClient) -> None:
    first = nobody()
    last = nobody()
    with pytest.raises(CoordinationError, match=rf"^Consul at {last}: cannot connect \(Connect"):
        await client_of(first, last).send(READ, 1.0)


async def test_a_deadline_is_kept(client_of: MakeClient) -> None:
    async with rude(HANG) as hung:
        client = client_of(hung)
        loop = asyncio.get_running_loop()
        began = loop.time()
        with pytest.raises(CoordinationError, match=r"no response within 0\.3 s"):
            await client.send(WRITE, 0.3)
        assert 0.25 < loop.time() - began < PATIENCE_S


# ---------------------------------------------------------------------------------------------------- responses


async def test_a_refused_token_is_told_with_address_and_reason_and_without_the_token(client_of: MakeClient) -> None:
    async with rude(Said(403, "rpc error making call: ACL not found")) as server, rude(Said()) as other:
        for question in (READ, WRITE):
            with pytest.raises(CoordinationRefused, match=f"Consul at {server.url} denies access: ACL not found") as error:
                await client_of(server, token=TOKEN).send(question, 1.0)
            assert TOKEN not in str(error.value)
        assert await client_of(server, other).send(READ, 1.0)


async def test_what_one_address_denies_another_may_do(client_of: MakeClient) -> None:
    """A session belongs to the Consul node that receives the request.

    After the local node restarts, requests go to a server, on which this token may not be allowed to open a session.
    """
    async with rude(Said(403, "Permission denied")) as server, rude(DONE) as local:
        client = client_of(server, local)
        assert await client.send(WRITE, 1.0) == Committed(42)
        assert client.addresses.in_order == (local.url, server.url)


async def test_what_one_address_denies_a_silent_one_may_do_as_well(client_of: MakeClient) -> None:
    """Unlike "no leader", a denial applies to one address only. The address that was slow a moment ago may be the one that allows it."""
    async with rude(HANG, DONE) as slow, rude(Said(), Said(403, "Permission denied")) as denying:
        client = client_of(slow, denying)
        await client.send(READ, 1.0)
        assert client.addresses.unresponsive == {slow.url}
        assert await client.send(WRITE, 1.0) == Committed(42)


async def test_denied_operations_are_an_error_and_no_refusal_of_the_transaction(client_of: MakeClient) -> None:
    denied = Said(409, '{"Results": null, "Errors": [{"OpIndex": 0, "What": "Permission denied: key:write"}]}')
    async with rude(denied) as server:
        with pytest.raises(CoordinationRefused, match="Permission denied: key:write"):
            await client_of(server).send(WRITE, 1.0)


async def test_what_a_token_may_not_read_is_never_taken_for_absent(client_of: MakeClient) -> None:
    async with rude(Said(headers=("X-Consul-Index: 7", "X-Consul-Results-Filtered-By-Acls: true"))) as server:
        with pytest.raises(CoordinationRefused, match="cannot read all"):
            await client_of(server).send(READ, 1.0)


@pytest.mark.parametrize("status", [400, 413])
async def test_a_question_that_consul_does_not_take_is_refused(client_of: MakeClient, status: int) -> None:
    async with rude(Said(status, "Request body too large")) as server:
        with pytest.raises(CoordinationRefused, match="Request body too large"):
            await client_of(server).send(WRITE, 1.0)


@pytest.mark.parametrize(
    "answer",
    [Said(body="{"), Said(body='[{"Key": 1}]'), Said(headers=()), Said(body="\udcff".encode("utf-8", "surrogateescape").decode("latin-1"))],
)
async def test_an_answer_of_something_else_is_no_answer(client_of: MakeClient, answer: Said) -> None:
    async with rude(answer) as server:
        with pytest.raises(CoordinationError):
            await client_of(server).send(READ, 1.0)


async def test_an_answer_without_end_is_no_answer(client_of: MakeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(consul_client, "MAX_RESPONSE_BYTES", 1000)
    async with rude(Said(body="[" + " " * 2000 + "]")) as server:
        with pytest.raises(CoordinationError, match="larger than 1000 B"):
            await client_of(server).send(READ, 1.0)


# ---------------------------------------------------------------------------------------------------- requests


async def test_the_configured_token_is_sent_with_everything_and_the_environment_counts_for_nothing(
    client_of: MakeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "of-the-environment")
    monkeypatch.setenv("HTTP_PROXY", nobody())
    monkeypatch.setenv("http_proxy", nobody())
    async with rude(Said(), DONE, Said(404, "")) as server:
        client = client_of(server, token=TOKEN)
        await client.send(READ, 1.0)
        await client.send(WRITE, 1.0)
        await client.send(get_key("quorate", "_identity"), 1.0)
        assert [f"X-Consul-Token: {TOKEN}" in head for head in server.heads] == [True] * 3
        assert "of-the-environment" not in "".join(server.heads)
    async with rude(Said()) as server:
        await client_of(server).send(READ, 1.0)
        assert "X-Consul-Token" not in server.heads[0]


async def test_a_wait_that_hangs_holds_up_no_other_question(client_of: MakeClient) -> None:
    async with rude(HANG, Said(), DONE) as server:
        client = client_of(server)
        waiting = asyncio.create_task(client.send_blocking(list_keys("quorate", "pg/", 7, 5.0), 5.0))
        await eventually_async(lambda: server.asked)
        await client.send(READ, 1.0)
        await client.send(WRITE, 1.0)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        assert "index=7&wait=5000ms" in server.asked[0]


def test_whom_to_ask_next_is_known_only_when_the_last_one_failed() -> None:
    """All three addresses were unresponsive when the request started, and one has responded since."""
    addresses = Addresses(("dead", "held up", "asked"))
    addresses.unresponsive = {"dead", "held up", "asked"}
    assert addresses.next_after(["asked"]) == "dead"
    addresses.unresponsive.remove("held up")
    assert addresses.next_after(["asked"]) == "held up"
    assert addresses.next_after(["asked", "held up"]) is None


def test_addresses_that_failed_come_last() -> None:
    addresses = Addresses(("a", "b", "c"))
    addresses.move_to_end("a")
    addresses.move_to_end("b")
    assert addresses.in_order == ("c", "a", "b")
