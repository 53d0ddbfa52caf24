"""Tests probing another member's service, against real servers on loopback."""

from __future__ import annotations

import asyncio
import errno
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import aiohttp
import pytest
from aiohttp import web

from agent.configuration.loader import parse
from agent.demo.throwaway_postgres import free_port
from agent.engines.service.probe import ServiceProbe
from checks.network import LAST_KNOWN
from tests.servers.lost_names import NameService

FILE = """\
coordination: {{local: {{path: /var/lib/quorate/c.sqlite}}}}
nodes: {{a: {{api: "{host}:{api}", address: "{host}"}}, b: {{api: "127.0.0.1:1"}}}}
groups:
  g:
    engine: service
    members: {{a: {{directory: /srv/a}}, b: {{directory: /srv/b, port: {other}}}}}
    service: {{runs: {runs}, program: [/bin/true]{port}}}
"""


def probe(runs: str, *, host: str = "127.0.0.1", api: int = 2, port: int | None = None) -> ServiceProbe:
    said = "" if port is None else f", port: {port}"
    return ServiceProbe(parse(FILE.format(runs=runs, host=host, api=api, port=said, other=free_port()), "f", {}), "g")


async def test_a_port_that_answers_is_active() -> None:
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    asker = probe("leader", port=port)
    assert await asker.probe_writable("a", 1.0) == (True, f"a accepts connections on port {port}")
    server.close()
    await server.wait_closed()
    assert (await asker.probe_writable("a", 1.0))[0] is False


@asynccontextmanager
async def agent_saying(status: int, asked: list[str] | None = None) -> AsyncIterator[int]:
    """Serve an agent API that responds to every leader request with `status`, and yield its port."""

    async def answer(request: web.Request) -> web.Response:
        if asked is not None:
            asked.append(f"{request.method} {request.path}")
        return web.Response(status=status)

    app = web.Application()
    app.router.add_route("*", "/groups/g/leader", answer)
    runner = web.AppRunner(app)
    api = free_port()
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", api).start()
    try:
        yield api
    finally:
        await runner.cleanup()


@pytest.mark.parametrize(("status", "active"), [(200, True), (503, False), (401, None)])
async def test_of_what_runs_everywhere_its_agent_tells(status: int, active: bool | None) -> None:
    asked: list[str] = []
    async with agent_saying(status, asked) as api:
        assert (await probe("everywhere", api=api, port=80).probe_writable("a", 1.0))[0] is active
    assert asked == ["HEAD /groups/g/leader"]


async def test_an_agent_whose_certificate_is_not_trusted_may_lead(monkeypatch: pytest.MonkeyPatch) -> None:
    """The service keeps running while certificates are rotated or have expired, so a TLS error must not cause a vote against the leader."""

    def answer(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"no TLS here\r\n\r\n")
        writer.close()

    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    async with server:
        asker = probe("everywhere", api=server.sockets[0].getsockname()[1])
        monkeypatch.setattr(asker, "_urls", {name: url.replace("http:", "https:") for name, url in asker._urls.items()})
        leads, sentence = await asker.probe_writable("a", 1.0)
    assert leads is None
    assert "TLS" in sentence


@pytest.mark.parametrize("runs", ["leader", "everywhere"])
async def test_whose_name_went_with_its_host_leads_nothing(monkeypatch: pytest.MonkeyPatch, runs: str) -> None:
    """With Docker's built-in DNS, the name disappears together with the container."""
    names = NameService(monkeypatch)
    port = free_port()
    asker = probe(runs, host="a.example.test", api=port, port=port)
    seen = [await asker.probe_writable("a", 5.0)]
    names.is_away = True
    seen.append(await asker.probe_writable("a", 5.0))
    assert [leads for leads, _ in seen] == [False, False]


@pytest.mark.parametrize("runs", ["leader", "everywhere"])
async def test_without_a_name_service_nobody_calls_a_leader_down(monkeypatch: pytest.MonkeyPatch, runs: str) -> None:
    """All nodes may share one DNS server, and their votes once demoted a healthy leader.

    A reply from the last known address proves nothing either, because another host may have that address now.
    """
    names = NameService(monkeypatch)
    async with agent_saying(200) as api:
        known, never = (probe(runs, host=f"{name}.example.test", api=api, port=api) for name in ("known", "never"))
        seen = [await known.probe_writable("a", 5.0)]
        names.is_away = True
        seen += [await asker.probe_writable("a", 5.0) for asker in (known, never)]
    assert [leads for leads, _ in seen] == [True, None, None]
    assert all("resolve" in sentence for _, sentence in seen[1:])


@pytest.mark.parametrize("runs", ["leader", "everywhere"])
async def test_a_name_service_that_hangs_says_nothing_of_a_leader(monkeypatch: pytest.MonkeyPatch, runs: str) -> None:
    gate = threading.Event()
    monkeypatch.setattr(LAST_KNOWN, "_lookup", lambda _: ["127.0.0.1"] if gate.wait(10) else [])
    assert (await probe(runs, host="hangs.example.test", port=80).probe_writable("a", 0.05))[0] is None
    gate.set()


@pytest.mark.parametrize(("number", "leads"), [(errno.ENETUNREACH, False), (errno.EHOSTUNREACH, False), (errno.EMFILE, None)])
async def test_an_agent_that_cannot_be_reached_leads_nothing(monkeypatch: pytest.MonkeyPatch, number: int, leads: bool | None) -> None:
    def head(*_: object, **__: object) -> None:
        raise aiohttp.ClientOSError(number, "words")

    monkeypatch.setattr(aiohttp.ClientSession, "head", head)
    assert (await probe("everywhere").probe_writable("a", 5.0))[0] is leads


@pytest.mark.parametrize(("number", "leads"), [(errno.ENETUNREACH, False), (errno.EHOSTUNREACH, False), (errno.EMFILE, None)])
async def test_a_port_that_cannot_be_reached_is_not_active(monkeypatch: pytest.MonkeyPatch, number: int, leads: bool | None) -> None:
    monkeypatch.setattr("checks.tcp._connect", AsyncMock(side_effect=OSError(number, "words")))
    assert (await probe("leader", port=80).probe_writable("a", 5.0))[0] is leads


async def test_a_dead_agent_leads_nothing_and_a_stranger_is_unknown() -> None:
    asker = probe("everywhere", api=free_port())
    assert (await asker.probe_writable("a", 1.0))[0] is False
    assert (await asker.probe_writable("z", 1.0))[0] is None
