"""Tests of the pgbouncer endpoint as clients see it: which stay connected, which are waited for, and which are disconnected."""

import asyncio
import signal
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest
from psycopg.rows import dict_row

from actions.base import ActionError
from actions.endpoint import Leader
from actions.proxies.pgbouncer import PgBouncerEndpoint
from actions.proxies.pgbouncer_options import PgBouncerOptions
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.proxy_pauses import ProxyPauses
from agent.toolkit.clock import SystemClock
from tests.contract.proxy_harness import MemoryPauses
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.pgbouncer import DATABASE, PgBouncerServer, port_behind
from tests.servers.postgres import PASSWORDS, PostgresServer, copy_new_cluster

pytestmark = pytest.mark.extended

PgBouncerFactory = Callable[[str], PgBouncerServer]


@pytest.fixture
def nodes() -> Iterator[Mapping[str, PostgresServer]]:
    with ExitStack() as stack:
        servers = {node: stack.enter_context(PostgresServer()) for node in ("pg1", "pg2")}
        for server in servers.values():
            copy_new_cluster(server)
            server.start()
        yield servers


@pytest.fixture
def start_pgbouncer(nodes: Mapping[str, PostgresServer]) -> Iterator[PgBouncerFactory]:
    """Provide a function that starts a PgBouncer with the given pool mode, routing to pg1."""
    with ExitStack() as stack:

        def start(mode: str) -> PgBouncerServer:
            ports = {node: server.port for node, server in nodes.items()}
            server = stack.enter_context(PgBouncerServer(require_part("PgBouncer"), ports, mode=mode))
            server.start()
            return server

        yield start


def leader(nodes: Mapping[str, PostgresServer], node: str, address: str = "127.0.0.1") -> Leader:
    return Leader("pg-main", 1, node, address, nodes[node].port)


def endpoint(server: PgBouncerServer, register: ProxyPauses | None = None, **options: object) -> PgBouncerEndpoint:
    password_file = server.directory / "password"
    password_file.write_text(PASSWORDS["quorate"])
    raw = {"consoles": [server.socket], "databases": [DATABASE], "prepared": server.prepared, "password_file": str(password_file)}
    pgbouncer = PgBouncerEndpoint(PgBouncerOptions.model_validate({**raw, "timeout": "10s", **options}))
    pgbouncer.register = MemoryPauses() if register is None else register
    return pgbouncer


@pytest.fixture
async def registers(tmp_path: Path) -> AsyncIterator[Mapping[str, ProxyPauses]]:
    coordinator = await LocalCoordinator.open(tmp_path / "store.sqlite", SystemClock())
    yield {node: ProxyPauses(coordinator, "pg-main", node) for node in ("pg1", "pg2")}
    await coordinator.close()


def is_paused(server: PgBouncerServer) -> bool:
    with server.connect("quorate", "pgbouncer", host=str(server.directory)) as console:
        return any(row["paused"] for row in console.cursor(row_factory=dict_row).execute("SHOW DATABASES"))


async def test_connected_client_moves_to_the_new_leader_without_reconnecting(
    start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]
) -> None:
    server = start_pgbouncer("transaction")
    with server.connect() as client:
        for node in ("pg1", "pg2", "pg1"):
            await endpoint(server).update(leader(nodes, node), GUARD)
            assert port_behind(client) == nodes[node].port


async def test_a_console_without_tls_is_refused_if_tls_is_required(
    start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]
) -> None:
    server = start_pgbouncer("transaction")
    with pytest.raises(ActionError, match="SSL was required"):
        await endpoint(server, consoles=[f"127.0.0.1:{server.port}"], tls={"mode": "require"}).update(leader(nodes, "pg2"), GUARD)


async def test_next_leader_ends_the_pause_and_a_waiting_client_gets_no_error(start_pgbouncer, nodes, registers) -> None:
    server = start_pgbouncer("transaction")
    with server.connect() as client:
        await endpoint(server, registers["pg1"]).pause()
        nodes["pg1"].stop("fast")
        waiting = asyncio.ensure_future(asyncio.to_thread(port_behind, client))
        await endpoint(server, registers["pg2"]).resume()
        assert is_paused(server), "an agent that starts ends only its own pauses"
        await endpoint(server, registers["pg2"]).update(leader(nodes, "pg2"), GUARD)
        assert await waiting == nodes["pg2"].port
    assert await registers["pg1"].read(server.socket) == frozenset()


async def test_restarted_agent_ends_its_own_pause(start_pgbouncer, registers) -> None:
    server = start_pgbouncer("transaction")
    await endpoint(server, registers["pg1"]).pause()
    assert is_paused(server)
    await endpoint(server, registers["pg1"]).resume()
    assert not is_paused(server)


async def test_pause_of_an_operator_outlasts_a_switchover_and_is_reported(start_pgbouncer, nodes, registers) -> None:
    server = start_pgbouncer("transaction")
    old = endpoint(server, registers["pg1"])
    new = endpoint(server, registers["pg2"])
    server.console(f'PAUSE "{DATABASE}"')
    await old.pause()
    await new.update(leader(nodes, "pg2"), GUARD)
    await old.resume()
    state = await new.read_state(leader(nodes, "pg2"))
    assert is_paused(server)
    assert state.is_current
    assert DATABASE in state.warning


async def test_pause_that_a_transaction_outlasts_is_reported_and_still_ended(start_pgbouncer, nodes, registers) -> None:
    server = start_pgbouncer("transaction")
    with server.connect() as client:
        client.execute("BEGIN")
        client.execute("SELECT 1")
        with pytest.raises(ActionError, match=r"after 0\.2 s"):
            await endpoint(server, registers["pg1"], patience="200ms").pause()
        assert is_paused(server)
        await endpoint(server, registers["pg2"], patience="200ms").update(leader(nodes, "pg2"), GUARD)
        assert port_behind(client) is None
    assert not is_paused(server)


async def test_nothing_is_paused_if_the_pause_cannot_be_recorded(start_pgbouncer, tmp_path: Path) -> None:
    server = start_pgbouncer("transaction")
    coordinator = await LocalCoordinator.open(tmp_path / "store.sqlite", SystemClock())
    await coordinator.close()
    with pytest.raises(ActionError, match="could not be recorded"):
        await endpoint(server, ProxyPauses(coordinator, "pg-main", "pg1")).pause()
    assert not is_paused(server)


async def test_update_waits_for_a_running_transaction_to_finish(
    start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]
) -> None:
    server = start_pgbouncer("transaction")
    new_leader = leader(nodes, "pg2")
    with server.connect() as client, server.connect() as other:
        client.execute("BEGIN")
        assert port_behind(client) == nodes["pg1"].port
        updating = asyncio.ensure_future(endpoint(server, patience="5s").update(new_leader, GUARD))
        expected = f"PgBouncer at {server.socket} still has clients of {DATABASE} on the old leader"

        async def is_updated() -> bool:
            return (await endpoint(server).read_state(new_leader)).sentence == expected

        await eventually_async(is_updated, what="only the transaction is left")
        assert port_behind(other) == nodes["pg2"].port, "other clients do not wait"
        assert not updating.done()
        assert port_behind(client) == nodes["pg1"].port
        client.execute("COMMIT")
        await updating
        assert port_behind(client) == nodes["pg2"].port


@pytest.mark.parametrize("mode", ["transaction", "session"])
async def test_clients_of_an_unresponsive_old_leader_are_disconnected(
    start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer], mode: str
) -> None:
    server = start_pgbouncer(mode)
    new_leader = leader(nodes, "pg2")
    with server.connect() as client:
        client.execute("BEGIN")
        client.execute("SELECT 1")
        nodes["pg1"].signal_all(signal.SIGSTOP)
        waiting = asyncio.ensure_future(asyncio.to_thread(port_behind, client))
        try:
            await endpoint(server, patience="300ms").update(new_leader, GUARD)
            assert await asyncio.wait_for(asyncio.shield(waiting), WAIT_LIMIT_S) is None
        finally:
            nodes["pg1"].kill()  # otherwise a client that is still waiting would block forever
            await waiting
    assert (await endpoint(server).read_state(new_leader)).is_current
    with server.connect() as client:
        assert port_behind(client) == nodes["pg2"].port


async def test_clients_reach_the_new_leader_within_seconds_of_a_crash(
    start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]
) -> None:
    server = start_pgbouncer("transaction")
    with server.connect() as client:
        assert port_behind(client) == nodes["pg1"].port
        nodes["pg1"].kill()
        waiting = asyncio.ensure_future(asyncio.to_thread(port_behind, client))
        started_s = time.monotonic()
        await endpoint(server).update(leader(nodes, "pg2"), GUARD)
        assert await waiting in {nodes["pg2"].port, None}
    with server.connect() as client:
        assert port_behind(client) == nodes["pg2"].port
    assert time.monotonic() - started_s < WAIT_LIMIT_S


async def test_manual_reconnect_is_not_mistaken_for_clients_on_an_old_leader(
    start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]
) -> None:
    """RECONNECT also marks connections for closing, and in session mode they last long. They must not be killed for that."""
    server = start_pgbouncer("session")
    with server.connect() as client:
        assert port_behind(client) == nodes["pg1"].port
        server.console("RECONNECT")
        assert (await endpoint(server).read_state(leader(nodes, "pg1"))).is_current


async def test_leader_can_be_addressed_by_host_name(start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]) -> None:
    server = start_pgbouncer("transaction")
    new_leader = leader(nodes, "pg2", "localhost")
    for node, postgres_server in nodes.items():
        text = (
            f"%include {server.directory}/base.ini\n[databases]\n{DATABASE} = host=localhost port={postgres_server.port} dbname=postgres\n"
        )
        Path(server.prepared.replace("{node}", node)).write_text(text)
    await endpoint(server).update(new_leader, GUARD)
    with server.connect() as client:
        assert port_behind(client) == nodes["pg2"].port
    assert (await endpoint(server).read_state(new_leader)).is_current


async def test_missing_prepared_file_is_named_in_the_error(start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]) -> None:
    server = start_pgbouncer("transaction")
    missing = server.prepared.replace("leader", "missing")
    with pytest.raises(ActionError) as caught:
        await endpoint(server, prepared=missing).update(leader(nodes, "pg2"), GUARD)
    assert f"routes {DATABASE} to 127.0.0.1:{nodes['pg1'].port} even after the update" in str(caught.value)
    assert str(caught.value).endswith(missing.replace("{node}", "pg2"))
    await endpoint(server).update(leader(nodes, "pg2"), GUARD)
    with server.connect() as client:
        assert port_behind(client) == nodes["pg2"].port


async def test_rejected_console_login_is_reported_without_the_password(
    start_pgbouncer: PgBouncerFactory, nodes: Mapping[str, PostgresServer]
) -> None:
    server = start_pgbouncer("transaction")
    with pytest.raises(ActionError, match=r"cannot connect to .* as postgres") as caught:
        await endpoint(server, user="postgres").read_state(leader(nodes, "pg1"))
    assert PASSWORDS["quorate"] not in str(caught.value)


# ------------------------------------------------------------------ several processes on one port


@pytest.fixture
def processes(nodes: Mapping[str, PostgresServer]) -> Iterator[list[PgBouncerServer]]:
    """Provide three processes that share a port on 127.0.0.1. Each also has its own address, 127.0.0.2 and so on, and its own socket."""
    ports = {node: server.port for node, server in nodes.items()}
    with ExitStack() as stack:
        servers = [stack.enter_context(PgBouncerServer(require_part("PgBouncer"), ports)) for _ in range(3)]
        for number, server in enumerate(servers, start=2):
            server.port = servers[0].port
            server.settings = f"so_reuseport = 1\nlisten_addr = 127.0.0.1, 127.0.0.{number}\n"
            server.start()
        yield servers


def ports_behind(processes: list[PgBouncerServer]) -> set[int | None]:
    with ExitStack() as stack:
        return {port_behind(stack.enter_context(server.connect(host=str(server.directory)))) for server in processes}


async def test_processes_behind_one_console_are_all_updated_never_paused_and_reported(processes, nodes) -> None:
    shared = endpoint(processes[0], consoles=[processes[0].address])
    new_leader = leader(nodes, "pg2")
    with pytest.raises(ActionError, match="so_reuseport"):
        await shared.pause()
    assert not any(map(is_paused, processes))
    await endpoint(processes[0], consoles=[server.socket for server in processes[1:]]).update(new_leader, GUARD)
    assert not any([(await shared.read_state(new_leader)).is_current for _ in range(5)]), "one process still has the old leader"
    await shared.update(new_leader, GUARD)
    assert ports_behind(processes) == {nodes["pg2"].port}
    await shared.update(leader(nodes, "pg1"), GUARD)
    assert ports_behind(processes) == {nodes["pg1"].port}
    state = await shared.read_state(leader(nodes, "pg1"))
    assert (state.is_current, state.warning.count("so_reuseport")) == (True, 1)


async def test_pause_of_one_process_behind_a_shared_console_is_ended(processes, nodes) -> None:
    shared = endpoint(processes[0], consoles=[processes[0].address])
    for end_pause in (shared.resume, lambda: shared.update(leader(nodes, "pg2"), GUARD)):
        await shared.register.add(processes[0].address, [DATABASE])
        for server in processes[:2]:
            await endpoint(server).pause()
        await end_pause()
        assert not any(map(is_paused, processes))


async def test_processes_with_their_own_addresses_are_paused_and_verified(processes, nodes) -> None:
    each = endpoint(processes[0], consoles=[f"127.0.0.{number}:{processes[0].port}" for number in (2, 3, 4)])
    await each.pause()
    assert all(map(is_paused, processes))
    await each.update(leader(nodes, "pg2"), GUARD)
    state = await each.read_state(leader(nodes, "pg2"))
    assert (state.is_current, state.warning, ports_behind(processes)) == (True, "", {nodes["pg2"].port})
