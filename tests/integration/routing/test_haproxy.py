"""Tests of the haproxy endpoint beyond its contract tests: an unreachable instance, sessions, weights and errors."""

import asyncio
import http.client
import socket
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, suppress

import pytest

from actions.base import ActionError
from actions.endpoint import Leader
from actions.proxies.haproxy import HAProxyEndpoint, HAProxyOptions
from tests.guards import GUARD
from tests.lab.installation.debian.manual import manual_script
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.haproxy import BACKEND, HAProxyServer
from tests.servers.named_backend import name_behind, named_backend

PG1, PG2 = (Leader("pg-main", epoch, f"pg{epoch}", "127.0.0.1", 5432) for epoch in (1, 2))


@pytest.fixture
def ports() -> Iterator[Mapping[str, int]]:
    with ExitStack() as stack:
        yield {node: stack.enter_context(named_backend(node)) for node in ("pg1", "pg2")}


@pytest.fixture
def haproxy(ports: Mapping[str, int], request: pytest.FixtureRequest) -> Iterator[HAProxyServer]:
    with HAProxyServer(require_part("HAProxy"), ports, getattr(request, "param", "weight 10 check inter 100ms")) as server:
        server.start()
        yield server


def endpoint(*servers: HAProxyServer, **options: object) -> HAProxyEndpoint:
    sockets = [server.socket for server in servers]
    return HAProxyEndpoint(HAProxyOptions.model_validate({"sockets": sockets, "backend": BACKEND, "timeout": "10s", **options}))


@pytest.mark.extended
async def test_unreachable_haproxy_does_not_block_updating_the_other(ports: Mapping[str, int], haproxy: HAProxyServer) -> None:
    with HAProxyServer(require_part("HAProxy"), ports) as other:
        other.start()
        both = endpoint(haproxy, other)
        await both.update(PG1, GUARD)
        other.kill()
        with pytest.raises(ActionError) as caught:
            await both.update(PG2, GUARD)
        assert str(caught.value) == f"HAProxy at {other.socket} is unreachable: Connection refused"
        assert name_behind("127.0.0.1", haproxy.port) == "pg2"
        state = await both.read_state(PG2)
        assert (state.is_current, state.sentence) == (False, str(caught.value))
        other.start()
        assert "routes clients to pg1, pg2" in (await both.read_state(PG2)).sentence
        await both.update(PG2, GUARD)
        assert (await both.read_state(PG2)).is_current


async def test_server_whose_fqdn_was_set_at_runtime_is_switched_like_any_other(ports: Mapping[str, int]) -> None:
    with HAProxyServer(require_part("HAProxy"), ports, "resolvers names init-addr 127.0.0.1") as haproxy:
        haproxy.start()
        haproxy.run_command(f"set server {BACKEND}/pg1 fqdn localhost")
        one = endpoint(haproxy)
        for leader in (PG1, PG2, PG1):
            await one.update(leader, GUARD)
            assert {name_behind("127.0.0.1", haproxy.port) for _ in range(4)} == {leader.node}
            assert (await one.read_state(leader)).is_current


@pytest.mark.parametrize("close_sessions", [True, False])
async def test_sessions_on_the_old_leader_are_closed_only_with_close_sessions(haproxy: HAProxyServer, close_sessions: bool) -> None:
    one = endpoint(haproxy, close_sessions=close_sessions)
    await one.update(PG1, GUARD)
    client = http.client.HTTPConnection("127.0.0.1", haproxy.port, timeout=WAIT_LIMIT_S)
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


@pytest.mark.extended
@pytest.mark.parametrize("haproxy", ["weight 10"], indirect=True, ids=["no health check, for which each update would wait"])
async def test_new_clients_are_served_at_every_moment(haproxy: HAProxyServer) -> None:
    one = endpoint(haproxy, close_sessions=False)

    def send_requests() -> list[str | None]:
        return [name_behind("127.0.0.1", haproxy.port) for _ in range(500)]

    requests = asyncio.ensure_future(asyncio.to_thread(send_requests))
    updates = 0
    while not requests.done():
        await one.update((PG1, PG2)[updates % 2], GUARD)
        updates += 1
    assert set(await requests) == {"pg1", "pg2"}
    assert updates > 10


async def test_a_drained_server_keeps_its_checks(haproxy: HAProxyServer) -> None:
    one = endpoint(haproxy, others="drain", weight=7)
    await one.update(PG1, GUARD)
    assert {name_behind("127.0.0.1", haproxy.port) for _ in range(4)} == {"pg1"}
    states = {
        line.split(",")[1]: line.replace(" ", ",").split(",")[17:19]
        for line in haproxy.run_command("show stat").splitlines()
        if line.startswith(BACKEND)
    }
    assert (states["pg1"], states["pg2"][0]) == (["UP", "7"], "DRAIN")


async def test_zero_weight_of_the_leader_is_corrected(haproxy: HAProxyServer) -> None:
    await endpoint(haproxy).update(PG1, GUARD)
    haproxy.run_command(f"set server {BACKEND}/pg1 weight 0")
    state = await endpoint(haproxy).read_state(PG1)
    assert (state.is_current, state.sentence) == (False, f"HAProxy at {haproxy.socket} routes clients to no server")
    await endpoint(haproxy).update(PG1, GUARD)
    assert name_behind("127.0.0.1", haproxy.port) == "pg1"


async def test_first_read_after_an_update_reports_a_leader_that_haproxy_cannot_reach(ports: Mapping[str, int]) -> None:
    """HAProxy presumes that a server which leaves maintenance is up, until its first health check."""
    with HAProxyServer(require_part("HAProxy"), {**ports, "pg2": 1}, "check inter 1s disabled") as haproxy:
        haproxy.start()
        await endpoint(haproxy).update(PG2, GUARD)
        state = await endpoint(haproxy).read_state(PG2)
        assert (state.is_current, state.problem) == (True, f"the health check of HAProxy at {haproxy.socket} reports pg2 as DOWN")


@pytest.mark.extended
async def test_reload_with_the_manuals_settings_keeps_the_leader_and_ends_old_connections(ports: Mapping[str, int]) -> None:
    with HAProxyServer(require_part("HAProxy"), ports, "check inter 100ms disabled") as haproxy:
        state_file = haproxy.directory / "state"
        settings = manual_script("Reload HAProxy", "proxies.md", "text").replace("/var/lib/haproxy/state", str(state_file))
        haproxy.global_lines, haproxy.backend = settings.replace("30s", "1s").removeprefix("global\n").split("backend pg-main\n")
        haproxy.start()
        await endpoint(haproxy).update(PG2, GUARD)
        with socket.create_connection(("127.0.0.1", haproxy.port), WAIT_LIMIT_S) as idle_client:
            assert name_behind("127.0.0.1", haproxy.port) == "pg2"
            state_file.write_text(haproxy.run_command("show servers state"))
            haproxy.reload()
            with suppress(ConnectionResetError):
                assert idle_client.recv(1) == b""
        assert name_behind("127.0.0.1", haproxy.port) == "pg2"
        assert (await endpoint(haproxy).read_state(PG2)).is_current


async def test_leader_in_its_slow_start_is_no_problem(ports: Mapping[str, int]) -> None:
    with HAProxyServer(require_part("HAProxy"), ports, "slowstart 1h disabled") as haproxy:
        haproxy.start()
        await endpoint(haproxy).update(PG1, GUARD)
        state = await endpoint(haproxy).read_state(PG1)
        assert (state.is_current, state.problem, name_behind("127.0.0.1", haproxy.port)) == (True, "", "pg1")


async def test_haproxy_errors_are_reported_clearly(haproxy: HAProxyServer) -> None:
    reader = str(haproxy.directory / "reader.sock")
    for options, message in (
        ({"sockets": [reader]}, f"HAProxy at {reader} rejected the command: Permission denied"),
        ({"backend": "nowhere"}, "did not return the state of backend nowhere: Can't find backend."),
        ({"servers": {"pg1": "db-1"}}, "has no server db-1"),
    ):
        with pytest.raises(ActionError) as caught:
            await endpoint(haproxy, **options).update(PG1, GUARD)
        assert message in str(caught.value)
    eventually(lambda: name_behind("127.0.0.1", haproxy.port), what="clients are served as before")
