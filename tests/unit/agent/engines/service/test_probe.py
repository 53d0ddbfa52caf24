"""Tests probing another member's service, against real servers on loopback."""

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
from tests.polling import WAIT_LIMIT_S
from tests.servers.fake_resolver import NameService

CONFIG_TEMPLATE = """\
coordination: {{local: {{path: /var/lib/quorate/c.sqlite}}}}
nodes: {{a: {{api: "{host}:{api}", address: "{host}"}}, b: {{api: "127.0.0.1:1"}}}}
groups:
  g:
    engine: service
    members: {{a: {{directory: /srv/a}}, b: {{directory: /srv/b, port: {other}}}}}
    service: {{runs: {runs}, program: [/bin/true]{port}}}
"""


def make_probe(runs: str, *, host: str = "127.0.0.1", api: int = 2, port: int | None = None) -> ServiceProbe:
    port_option = "" if port is None else f", port: {port}"
    return ServiceProbe(parse(CONFIG_TEMPLATE.format(runs=runs, host=host, api=api, port=port_option, other=free_port()), "f", {}), "g")


async def test_singleton_is_active_while_its_port_accepts_connections() -> None:
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    probe = make_probe("leader", port=port)
    assert await probe.probe_writable("a", WAIT_LIMIT_S) == (True, f"a accepts connections on port {port}")
    server.close()
    await server.wait_closed()
    assert (await probe.probe_writable("a", WAIT_LIMIT_S))[0] is False


@asynccontextmanager
async def agent_responding_with(status: int, requests: list[str] | None = None) -> AsyncIterator[int]:
    """Serve an agent API that responds to every leader request with `status`, and yield its port."""

    async def handle(request: web.Request) -> web.Response:
        if requests is not None:
            requests.append(f"{request.method} {request.path}")
        return web.Response(status=status)

    app = web.Application()
    app.router.add_route("*", "/groups/g/leader", handle)
    runner = web.AppRunner(app)
    api = free_port()
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", api).start()
    try:
        yield api
    finally:
        await runner.cleanup()


@pytest.mark.parametrize(("status", "active"), [(200, True), (503, False), (401, None)])
async def test_service_that_runs_everywhere_is_probed_through_its_agent(status: int, active: bool | None) -> None:
    requests: list[str] = []
    async with agent_responding_with(status, requests) as api:
        assert (await make_probe("everywhere", api=api, port=80).probe_writable("a", WAIT_LIMIT_S))[0] is active
    assert requests == ["HEAD /groups/g/leader"]


async def test_tls_error_gives_an_unknown_result(monkeypatch: pytest.MonkeyPatch) -> None:
    """The service keeps running while certificates are rotated or have expired, so a TLS error must not cause a vote against the leader."""

    def handle(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"no TLS here\r\n\r\n")
        writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0)
    async with server:
        probe = make_probe("everywhere", api=server.sockets[0].getsockname()[1])
        monkeypatch.setattr(probe, "_urls", {name: url.replace("http:", "https:") for name, url in probe._urls.items()})
        is_active, sentence = await probe.probe_writable("a", WAIT_LIMIT_S)
    assert is_active is None
    assert "TLS" in sentence


@pytest.mark.parametrize("runs", ["leader", "everywhere"])
async def test_dead_host_whose_dns_name_disappears_is_still_not_active(monkeypatch: pytest.MonkeyPatch, runs: str) -> None:
    """With Docker's built-in DNS, the name disappears together with the container."""
    dns = NameService(monkeypatch)
    port = free_port()
    probe = make_probe(runs, host="a.example.test", api=port, port=port)
    results = [await probe.probe_writable("a", 5.0)]
    dns.is_away = True
    results.append(await probe.probe_writable("a", 5.0))
    assert [is_active for is_active, _ in results] == [False, False]


@pytest.mark.parametrize("runs", ["leader", "everywhere"])
async def test_dns_outage_gives_an_unknown_result_instead_of_a_vote_against_the_leader(monkeypatch: pytest.MonkeyPatch, runs: str) -> None:
    """All nodes may share one DNS server, and their votes once demoted a healthy leader.

    A reply from the last known address proves nothing either, because another host may have that address now.
    """
    dns = NameService(monkeypatch)
    async with agent_responding_with(200) as api:
        resolved_before, never_resolved = (make_probe(runs, host=f"{name}.example.test", api=api, port=api) for name in ("known", "never"))
        results = [await resolved_before.probe_writable("a", 5.0)]
        dns.is_away = True
        results += [await probe.probe_writable("a", 5.0) for probe in (resolved_before, never_resolved)]
    assert [is_active for is_active, _ in results] == [True, None, None]
    assert all("resolve" in sentence for _, sentence in results[1:])


@pytest.mark.parametrize("runs", ["leader", "everywhere"])
async def test_hanging_dns_lookup_gives_an_unknown_result(monkeypatch: pytest.MonkeyPatch, runs: str) -> None:
    gate = threading.Event()
    monkeypatch.setattr(LAST_KNOWN, "_lookup", lambda _: ["127.0.0.1"] if gate.wait(10) else [])
    assert (await make_probe(runs, host="hangs.example.test", port=80).probe_writable("a", 0.05))[0] is None
    gate.set()


@pytest.mark.parametrize(("error_number", "is_active"), [(errno.ENETUNREACH, False), (errno.EHOSTUNREACH, False), (errno.EMFILE, None)])
async def test_probe_reports_inactive_for_an_unreachable_agent_but_unknown_for_a_local_error(
    monkeypatch: pytest.MonkeyPatch, error_number: int, is_active: bool | None
) -> None:
    def head(*_: object, **__: object) -> None:
        raise aiohttp.ClientOSError(error_number, "words")

    monkeypatch.setattr(aiohttp.ClientSession, "head", head)
    assert (await make_probe("everywhere").probe_writable("a", WAIT_LIMIT_S))[0] is is_active


@pytest.mark.parametrize(("error_number", "is_active"), [(errno.ENETUNREACH, False), (errno.EHOSTUNREACH, False), (errno.EMFILE, None)])
async def test_probe_reports_inactive_for_an_unreachable_port_but_unknown_for_a_local_error(
    monkeypatch: pytest.MonkeyPatch, error_number: int, is_active: bool | None
) -> None:
    monkeypatch.setattr(asyncio.get_running_loop(), "create_connection", AsyncMock(side_effect=OSError(error_number, "words")))
    assert (await make_probe("leader", port=80).probe_writable("a", WAIT_LIMIT_S))[0] is is_active


async def test_probe_reports_inactive_for_a_dead_agent_and_unknown_for_an_unconfigured_member() -> None:
    probe = make_probe("everywhere", api=free_port())
    assert (await probe.probe_writable("a", WAIT_LIMIT_S))[0] is False
    assert (await probe.probe_writable("z", 1.0))[0] is None
