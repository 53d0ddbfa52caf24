"""A real Postgres whose old connections work while it serves no new client is not reported as running."""

import os
import signal
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

import pytest

from actions.base import Guard
from actions.postgres import lifecycle
from actions.postgres.process import is_stopping
from agent.decision.view import ServiceState, ServiceView
from agent.engines.postgres import new_connections
from agent.engines.postgres.adapter import PostgresAdapter
from agent.engines.postgres.reader import target_of
from checks.postgres.write_probe import WriteProbe
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of

VERSIONS = oldest_and_newest()
pytestmark = pytest.mark.slow


@dataclass
class Running:
    """A server that its adapter has seen running."""

    node: Member
    service: PostgresAdapter
    state: ServiceState

    async def read(self) -> ServiceView:
        return await self.service.read(WAIT_LIMIT_S)

    async def wait_for(self, state: ServiceState) -> None:
        async def has_state() -> bool:
            return (await self.read()).state is state

        await eventually_async(has_state)

    async def begin_smart_shutdown(self) -> None:
        os.kill(self.node.server.pid(), signal.SIGTERM)
        await eventually_async(lambda: is_stopping(self.node.server.data_dir))


@pytest.fixture(params=[VERSIONS[0], *(pytest.param(version, marks=pytest.mark.extended) for version in VERSIONS[1:])])
def version(request: pytest.FixtureRequest):
    return request.param


@pytest.fixture(params=[ServiceState.PRIMARY, pytest.param(ServiceState.STANDBY, marks=pytest.mark.extended)])
async def running(request: pytest.FixtureRequest, version) -> AsyncIterator[Running]:
    async with AsyncExitStack() as stack:
        server = stack.enter_context(new_server(version))
        server.start()
        if request.param is ServiceState.STANDBY:
            server = stack.enter_context(standby_of(server, "b"))
        node = await stack.enter_async_context(member(server, "b"))
        service = PostgresAdapter(replace(node.instance, stop_timeout_s=WAIT_LIMIT_S), {}, 2.0)
        stack.push_async_callback(service.close)
        running = Running(node, service, request.param)
        await running.wait_for(request.param)
        yield running


async def test_smart_shutdown_that_a_client_holds_up_is_reported_and_can_be_finished(running: Running) -> None:
    await running.node.session.rows("SELECT 1")
    await running.begin_smart_shutdown()
    for _ in range(2):  # on the old connection, and without one
        view = await running.read()
        assert (view.state, view.is_stopping) == (ServiceState.STARTING, True)
    assert await running.node.session.rows("SELECT 1") == [(1,)]
    await running.service.stop(Guard())
    await running.service.start(Guard())
    assert (await running.read()).state is ServiceState.STANDBY


async def test_connections_of_quorate_do_not_hold_up_a_smart_shutdown(running: Running) -> None:
    probe = WriteProbe()
    target = target_of(running.node.instance)
    await probe.run(target, WAIT_LIMIT_S)
    await running.service.prepare_promotion(None)
    await running.service._upkeep.session.rows("SELECT 1")
    await running.service._logical_slots.session.rows("SELECT 1")
    await running.begin_smart_shutdown()
    assert (await probe.run(target, WAIT_LIMIT_S)).writable is False
    await running.wait_for(ServiceState.DOWN)
    await probe.close()


async def test_postmaster_that_answers_no_new_connection_is_hung(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(new_connections, "INTERVAL_S", 0.1)
    monkeypatch.setattr(new_connections, "UNANSWERED_LIMIT_S", 0.5)
    postmaster = running.node.server.pid()
    os.kill(postmaster, signal.SIGSTOP)
    try:
        await running.wait_for(ServiceState.HUNG)
    finally:
        os.kill(postmaster, signal.SIGCONT)
    await running.wait_for(running.state)


async def test_start_waits_for_killed_processes_that_the_disk_holds_up(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """Stopped processes stand in for those, and exit once the start has seen them."""
    blocked = list(running.node.server.processes())
    for pid in blocked:
        os.kill(pid, signal.SIGSTOP)

    def exit_when_seen(_pid: int) -> bool:
        while blocked:
            os.kill(blocked.pop(), signal.SIGKILL)
        return True

    monkeypatch.setattr(lifecycle, "is_killed_but_blocked", exit_when_seen)
    await running.service.start(Guard())
    assert (await running.read()).state is ServiceState.STANDBY
