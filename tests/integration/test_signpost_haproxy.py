"""Tests of the haproxy endpoint beyond its contract tests: an unreachable instance, sessions, weights and errors."""

from __future__ import annotations

import asyncio
import http.client
from collections.abc import Iterator, Mapping
from contextlib import ExitStack

import pytest

from actions.base import ActionError
from actions.endpoint import Leader
from actions.proxies.haproxy import HAProxyEndpoint, HAProxyOptions
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import PATIENCE_S, eventually, eventually_async
from tests.servers.haproxy import BACKEND, HAProxyServer
from tests.servers.named_backend import name_behind, named_backend

PG1, PG2 = (Leader("pg-main", epoch, f"pg{epoch}", "127.0.0.1", 5432) for epoch in (1, 2))


@pytest.fixture
def ports() -> Iterator[Mapping[str, int]]:
    with ExitStack() as stack:
        yield {node: stack.enter_context(named_backend(node)) for node in ("pg1", "pg2")}


@pytest.fixture
def haproxy(ports: Mapping[str, int]) -> Iterator[HAProxyServer]:
    with HAProxyServer(require_part("HAProxy"), ports, "weight 10 check inter 100ms") as server:
        server.start()
        yield server


def endpoint(*servers: HAProxyServer, **more: object) -> HAProxyEndpoint:
    sockets = [server.socket for server in servers]
    return HAProxyEndpoint(HAProxyOptions.model_validate({"sockets": sockets, "backend": BACKEND, "timeout": "10s", **more}))


async def test_one_that_is_away_holds_up_no_other(ports: Mapping[str, int], haproxy: HAProxyServer) -> None:
    with HAProxyServer(require_part("HAProxy"), ports) as other:
        other.start()
        both = endpoint(haproxy, other)
        await both.update(PG1, GUARD)
        other.kill()
        with pytest.raises(ActionError) as caught:
            await both.update(PG2, GUARD)
        assert str(caught.value) == f"HAProxy at {other.socket} is unreachable: Connection refused"
        assert name_behind("127.0.0.1", haproxy.port) == "pg2"
        direction = await both.read_state(PG2)
        assert (direction.is_current, direction.sentence) == (False, str(caught.value))
        other.start()
        assert "routes clients to pg1, pg2" in (await both.read_state(PG2)).sentence
        await both.update(PG2, GUARD)
        assert (await both.read_state(PG2)).is_current


async def test_a_server_whose_name_was_changed_by_the_socket_is_ready_or_out_as_any_other(ports: Mapping[str, int]) -> None:
    with HAProxyServer(require_part("HAProxy"), ports, "resolvers names init-addr 127.0.0.1") as haproxy:
        haproxy.start()
        haproxy.said(f"set server {BACKEND}/pg1 fqdn localhost")
        one = endpoint(haproxy)
        for leader in (PG1, PG2, PG1):
            await one.update(leader, GUARD)
            assert {name_behind("127.0.0.1", haproxy.port) for _ in range(4)} == {leader.node}
            assert (await one.read_state(leader)).is_current


@pytest.mark.parametrize("close_sessions", [True, False])
async def test_clients_of_the_old_leader_are_cut_off_unless_they_may_stay(haproxy: HAProxyServer, close_sessions: bool) -> None:
    one = endpoint(haproxy, close_sessions=close_sessions)
    await one.update(PG1, GUARD)
    client = http.client.HTTPConnection("127.0.0.1", haproxy.port, timeout=PATIENCE_S)
    client.request("GET", "/")
    assert client.getresponse().read() == b"pg1"
    assert client.sock is not None
    await one.update(PG2, GUARD)
    if close_sessions:
        assert client.sock.recv(1) == b""
    else:
        client.request("GET", "/")
        assert client.getresponse().read() == b"pg1"
    client.close()


async def test_new_clients_are_served_at_every_moment(haproxy: HAProxyServer) -> None:
    one = endpoint(haproxy, close_sessions=False)

    def ask() -> list[str | None]:
        return [name_behind("127.0.0.1", haproxy.port) for _ in range(500)]

    asking = asyncio.ensure_future(asyncio.to_thread(ask))
    turns = 0
    while not asking.done():
        await one.update((PG1, PG2)[turns % 2], GUARD)
        turns += 1
    assert set(await asking) == {"pg1", "pg2"}
    assert turns > 10


async def test_a_drained_server_keeps_its_checks(haproxy: HAProxyServer) -> None:
    one = endpoint(haproxy, others="drain", weight=7)
    await one.update(PG1, GUARD)
    assert {name_behind("127.0.0.1", haproxy.port) for _ in range(4)} == {"pg1"}
    states = {
        line.split(",")[1]: line.replace(" ", ",").split(",")[17:19]
        for line in haproxy.said("show stat").splitlines()
        if line.startswith(BACKEND)
    }
    assert (states["pg1"], states["pg2"][0]) == (["UP", "7"], "DRAIN")


async def test_a_weight_of_nothing_is_mended(haproxy: HAProxyServer) -> None:
    await endpoint(haproxy).update(PG1, GUARD)
    haproxy.said(f"set server {BACKEND}/pg1 weight 0")
    direction = await endpoint(haproxy).read_state(PG1)
    assert (direction.is_current, direction.sentence) == (False, f"HAProxy at {haproxy.socket} routes clients to no server")
    await endpoint(haproxy).update(PG1, GUARD)
    assert name_behind("127.0.0.1", haproxy.port) == "pg1"


async def test_a_leader_that_haproxy_calls_down_is_said(ports: Mapping[str, int]) -> None:
    with HAProxyServer(require_part("HAProxy"), {**ports, "pg2": 1}, "check inter 100ms fall 1") as haproxy:
        haproxy.start()
        await endpoint(haproxy).update(PG2, GUARD)

        async def said() -> bool:
            direction = await endpoint(haproxy).read_state(PG2)
            assert direction.is_current, "the route is correct, so another update would not help"
            return direction.sentence.endswith("has pg2 ready, but its health check reports DOWN")

        await eventually_async(said, what="HAProxy marks the server down")


async def test_what_haproxy_refuses_is_one_sentence(haproxy: HAProxyServer) -> None:
    reader = str(haproxy.directory / "reader.sock")
    for more, words in (
        ({"sockets": [reader]}, f"HAProxy at {reader} rejected the command: Permission denied"),
        ({"backend": "nowhere"}, "did not return the state of backend nowhere: Can't find backend."),
        ({"servers": {"pg1": "db-1"}}, "has no server db-1"),
    ):
        with pytest.raises(ActionError) as caught:
            await endpoint(haproxy, **more).update(PG1, GUARD)
        assert words in str(caught.value)
    eventually(lambda: name_behind("127.0.0.1", haproxy.port), what="clients are served as before")
