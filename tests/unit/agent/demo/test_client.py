import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from agent.decision.view import ServiceState
from agent.demo import client
from agent.demo.client import NotReady, fetch_status, wait_for_group, wait_until_streaming
from agent.demo.throwaway_postgres import free_port
from agent.reporting.status import GroupStatus, MemberStatus, Role, StatusDocument
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.web.fake_agent import FakeAgent, serving


@pytest.fixture(autouse=True)
def generous_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.demo.client.REQUEST_TIMEOUT_S", WAIT_LIMIT_S)


def group(*, leader: str = "pg1", **changes: object) -> GroupStatus:
    """Return the status of a healthy group of two members. The sample's witness is omitted, because the demo has none."""
    sample = document().groups[0]
    members = tuple(
        replace(
            member,
            role=Role.LEADER if member.name == leader else Role.STANDBY,
            state=ServiceState.PRIMARY if member.name == leader else ServiceState.STANDBY,
            receiving=member.name != leader,
        )
        for member in sample.members
        if member.role is not Role.WITNESS
    )
    return replace(sample, leader=leader, members=members, **changes)  # type: ignore[arg-type]


def with_member(status: GroupStatus, name: str, **changes: object) -> GroupStatus:
    def changed(member: MemberStatus) -> MemberStatus:
        return replace(member, **changes) if member.name == name else member  # type: ignore[arg-type]

    return replace(status, members=tuple(changed(member) for member in status.members))


@asynccontextmanager
async def agents(*groups: GroupStatus | None) -> AsyncIterator[dict[str, str]]:
    """Serve one agent for each group status, and yield their addresses. None represents an unreachable agent."""
    api: dict[str, str] = {}
    async with asyncio.TaskGroup() as tasks:
        stopped = asyncio.Event()

        async def serve(name: str, status_document: StatusDocument, started: asyncio.Event) -> None:
            async with serving(FakeAgent(document=status_document)) as port:
                api[name] = f"127.0.0.1:{port}"
                started.set()
                await stopped.wait()

        for number, status in enumerate(groups):
            if status is None:
                api[f"n{number}"] = f"127.0.0.1:{free_port()}"
                continue
            started = asyncio.Event()
            tasks.create_task(serve(f"n{number}", replace(document(), groups=(status,)), started))
            await started.wait()
        try:
            yield dict(sorted(api.items()))
        finally:
            stopped.set()


@pytest.fixture(autouse=True)
def _fast_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "POLL_S", 0.01)


async def test_fetch_status_returns_the_agents_document() -> None:
    async with agents(group()) as api:
        assert await fetch_status(api["n0"]) == replace(document(), groups=(group(),))


async def test_fetch_status_returns_none_for_an_unreachable_agent() -> None:
    assert await fetch_status(f"127.0.0.1:{free_port()}") is None


@pytest.mark.parametrize("body", [b"", b"{}", b"[1]", b'{"error": "a token is needed"}', b"\xff"])
async def test_fetch_status_returns_none_for_a_malformed_response(body: bytes) -> None:
    answered = asyncio.Event()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % len(body) + body)
        with contextlib.suppress(ConnectionError):
            await writer.drain()
            writer.close()
            await writer.wait_closed()
        answered.set()

    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    async with server:
        assert await fetch_status(f"127.0.0.1:{server.sockets[0].getsockname()[1]}") is None
        await asyncio.wait_for(answered.wait(), 5)


async def test_group_is_ready_when_it_has_a_leader_and_all_standbys_stream() -> None:
    async with agents(None, group(leader="pg2")) as api:
        assert await wait_for_group(api, 5) == "pg2"


@pytest.mark.parametrize(
    "status",
    [
        with_member(group(), "pg2", receiving=False),
        with_member(group(), "pg2", role=Role.WITNESS),
        with_member(group(), "pg1", state=ServiceState.STARTING),
        with_member(group(), "pg1", role=Role.STANDBY),
        group(durability="sync", sync_set=()),
        group(durability="sync", sync_set=None),
    ],
)
async def test_group_is_not_ready_without_a_primary_streaming_standbys_and_a_sync_set(status: GroupStatus) -> None:
    async with agents(status) as api:
        with pytest.raises(NotReady, match=r"^the group did not start within 0 s$"):
            await wait_for_group(api, 0.1)


async def test_async_group_is_ready_without_a_sync_set() -> None:
    async with agents(group(durability="async", sync_set=None)) as api:
        assert await wait_for_group(api, 5) == "pg1"


@pytest.mark.parametrize(
    ("status", "streams"),
    [
        (group(leader="pg2"), True),
        (group(leader="pg1"), False),
        (with_member(group(leader="pg2"), "pg1", receiving=False), False),
        (replace(group(leader="pg2"), leader=None), False),
    ],
)
async def test_old_primary_has_rejoined_when_it_streams_from_another_leader(status: GroupStatus, streams: bool) -> None:
    async with agents(status) as api:
        assert await wait_until_streaming(api, "pg1", 5 if streams else 0.1) is streams
