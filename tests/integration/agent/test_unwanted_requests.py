"""A request acts only while it is wanted. Every changing route is tried on real agents, so a new one fails until it is listed here."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from agent.coordination.peers.token_signing import STAMP_TTL_S
from agent.demo import client
from agent.demo.throwaway_postgres import free_port
from agent.reporting.metrics import Metrics
from agent.reporting.status import GroupStatus, StatusDocument
from agent.web.access import Access
from agent.web.server import make_app
from tests.bench.service_agents import ServiceAgents, group_of, service_agents
from tests.polling import eventually_async, holds_async
from tests.servers.freezing import freeze
from tests.unit.agent.web.fake_agent import FakeAgent

NODES = ("n1", "n2", "n3")
JOB = "00000001"
GROUP = ("/api/v1/groups/main", "epoch")
SPLIT = ("/api/v1/traffic/shop", "serial")
OF_JOB = (f"/api/v1/jobs/{JOB}", "question")
REQUESTS: Mapping[str, tuple[dict[str, object], tuple[str, str]]] = {
    "/api/v1/intents": ({"kind": "switchover", "group": "main"}, GROUP),
    "/api/v1/groups/{group}/restart": ({}, GROUP),
    "/api/v1/groups/{group}/orders": ({"kind": "failover", "node": "n1", "token": "1"}, GROUP),
    "/api/v1/groups/{group}/orders/{identity}/withdraw": ({}, GROUP),
    "/api/v1/jobs": ({"subject": "main", "kind": "rolling-restart", "identity": "00000002"}, GROUP),
    "/api/v1/jobs/{identity}/abort": ({}, OF_JOB),
    "/api/v1/jobs/{identity}/confirm": ({}, OF_JOB),
    "/api/v1/traffic/{name}": ({"weights": {"green": 100}, "force": True}, SPLIT),
    "/api/v1/traffic/{name}/release": ({}, SPLIT),
    "/api/v1/remediations/{identity}/approve": ({}, ("", "steps_taken")),
    "/api/v1/remediations/pause": ({}, ("", "paused")),
    "/api/v1/remediations/resume": ({}, ("", "paused")),
    "/api/v1/silences": ({"checks": ["shop"], "duration_s": 600}, ("", "shop")),
    "/api/v1/silences/end": ({"checks": ["shop"]}, ("", "shop")),
}
"""A body for each changing route, and a key of its state, after the route that returns this key."""
NO_REQUESTS = {
    "/api/v1/groups/{group}/orders/plan": "changes nothing",
    "/api/v1/jobs/plan": "changes nothing",
    "/api/v1/alerts": "a hint; Alertmanager is asked before each step",
    "/api/v1/sentinel-event": "a hint; Sentinel is asked",
    "/heartbeats/{check}": "reports what has happened",
    "/api/v1/peers/{group}/promise": "signed with a stamp",
    "/api/v1/peers/{group}/connections": "signed with a stamp",
}


def test_every_changing_route_is_listed() -> None:
    routes = make_app(FakeAgent().sources, Metrics(), Access()).router.routes()
    changing = {route.resource.canonical for route in routes if route.method not in {"GET", "HEAD", "OPTIONS"}}
    assert changing == REQUESTS.keys() | NO_REQUESTS.keys()


@dataclass
class Site:
    """Three agents with a group, a check, a traffic split and a remediation."""

    agents: ServiceAgents
    api: Mapping[str, str]
    run: str = "0"

    async def send(self, node: str, path: str, body: object = None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Send a request as curl does, without waiting for the agent."""
        reader, writer = await asyncio.open_connection(*self.api[node].split(":"))
        content = "" if body is None else json.dumps(body)
        target = path.format(group="main", name="shop", identity=self.run if "remediations" in path else JOB)
        headers = f"Host: 127.0.0.1\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {len(content)}"
        writer.write(f"{'GET' if body is None else 'POST'} {target} HTTP/1.1\r\n{headers}\r\n\r\n{content}".encode())
        return reader, writer

    async def ask(self, node: str, path: str, body: object = None) -> tuple[int, Any]:
        return await response_of(*await self.send(node, path, body))

    async def until(self, node: str, condition: Callable[[StatusDocument], object]) -> StatusDocument:
        async def matching() -> StatusDocument | None:
            status = await client.fetch_status(self.api[node])
            return status if status is not None and status.groups and condition(status) else None

        return await eventually_async(matching)

    async def healthy_group(self, node: str) -> GroupStatus:
        return (await self.until(node, lambda status: status.groups[0].verdict.level == "good")).groups[0]

    async def quorate(self, node: str, *arguments: str) -> tuple[int | None, str]:
        command = (sys.executable, "-m", "agent", *arguments, "--config", self.agents.directory / f"{node}.yaml", "--node", node)
        process = await asyncio.create_subprocess_exec(
            *command, stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
        )
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    async def state(self, node: str) -> object:
        """Return everything that the requests would change."""
        status = await self.until(node, bool)
        (group,) = status.groups
        return (
            group.epoch,
            group.paused,
            group.intents,
            status.silences,
            status.remediations.paused,
            status.traffic[0].serial,
            status.jobs.open,
        )


async def response_of(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> tuple[int, Any]:
    head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    writer.close()
    return int(head.split()[1]), json.loads(body)


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    haproxy = {"socket": str(tmp_path / "haproxy.sock"), "backend": "shop", "servers": {"blue": ["b1"], "green": ["g1"]}}
    configuration = {
        "coordination": {"local": {"path": str(tmp_path / "store.sqlite")}},
        "nodes": {node: {"api": address} for node, address in api.items()},
        "groups": {"main": group_of(NODES)},
        "checks": {"shop": {"type": "tcp", "address": api["n1"]}},
        "traffic": {"shop": {"on": ["n1"], "sides": {side: {"needs": ["shop"]} for side in ("blue", "green")}, "haproxy": haproxy}},
        "alerts": {"alertmanagers": [f"http://127.0.0.1:{free_port()}"]},
        "remediations": {"shop": {"matchers": ["alertname=Down"], "node": "n1", "confirm": {"shop": 1}, "steps": [{"switchover": "main"}]}},
    }
    async with service_agents() as agents:
        for node in NODES:
            agents.start(node, configuration)
        site = Site(agents, api)
        for node in NODES:
            await site.healthy_group(node)
        yield site


@pytest.mark.timeout(600)
async def test_requests_to_a_stopped_agent_do_nothing_when_it_continues(site: Site) -> None:
    first = await site.healthy_group("n1")
    stopped, target = (node for node in NODES if node != first.leader)
    _, stamp = await site.ask(stopped, "/api/v1/stamp")

    freeze(site.agents.pid(stopped))
    waiting = {path: await site.send(stopped, path, body) for path, (body, _) in REQUESTS.items()}
    sent_s = time.monotonic()
    code, output = await site.quorate(target, "switchover", "main", "--to", target)
    assert code == 0, output
    await eventually_async(lambda: time.monotonic() - sent_s > STAMP_TTL_S + 1)
    before = await site.state(target)
    for path, (body, _) in REQUESTS.items():  # these have not waited long, but their senders give up
        _, writer = await site.send(stopped, path, body)
        writer.close()
        await writer.wait_closed()
    os.kill(site.agents.pid(stopped), signal.SIGCONT)

    responses = {path: await response_of(*connection) for path, connection in waiting.items()}
    for path, (status, response) in responses.items():
        assert (path, status, "has waited" in response.get("error", "")) == (path, 409, True), response
    for path, (body, _) in REQUESTS.items():  # as if a proxy or the network had held them
        status, response = await site.ask(stopped, path, body | stamp)
        assert (path, status, "its stamp is older" in response.get("error", "")) == (path, 409, True), response

    async def is_unchanged() -> bool:
        return await site.state(target) == before

    await holds_async(is_unchanged, 3.0)
    assert (await site.healthy_group(stopped)).leader == target


@pytest.mark.timeout(600)
async def test_requests_are_refused_if_the_state_is_not_the_one_that_they_name(site: Site) -> None:
    alert = {"status": "firing", "labels": {"alertname": "Down"}}
    assert (await site.ask("n1", "/api/v1/alerts", {"version": "4", "alerts": [alert]}))[0] == 200
    site.run = (await site.ask("n1", "/api/v1/remediations"))[1][0]["identity"]
    restart = {"subject": "main", "kind": "restart", "identity": JOB, "parameters": {"member": "n2", "switchover": True}}
    status, job = await site.ask("n1", "/api/v1/jobs", restart)
    assert status == 202, job

    for path, (body, (subject, key)) in REQUESTS.items():
        assert not subject or key in (await site.ask("n1", subject))[1]
        status, response = await site.ask("n1", path, body | {"seen": {key: -1}})
        assert (path, status, f"{key} was -1 and is now" in response.get("error", "")) == (path, 409, True), response
        assert (await site.ask("n1", path, body | {"seen": {"typo": 1}}))[0] == 400, path

    silence, _ = REQUESTS["/api/v1/silences"]
    wanted = silence | (await site.ask("n1", "/api/v1/stamp"))[1] | {"seen": {"shop": None}}
    assert [(await site.ask("n1", "/api/v1/silences", body))[0] for body in (wanted, wanted, silence)] == [200, 409, 200]


@pytest.mark.extended
@pytest.mark.timeout(600)
async def test_resume_says_that_it_needs_the_leader_and_does_not_act_when_that_returns(site: Site) -> None:
    leader = (await site.healthy_group("n1")).leader
    other = next(node for node in NODES if node != leader)
    assert (await site.quorate(other, "pause", "main"))[0] == 0
    await site.agents.supervisor.stop(leader, signal.SIGKILL)

    code, output = await site.quorate(other, "resume", "main")
    assert (code, output.count(f"only the leader can end a pause, and the agent on {leader} is unreachable")) == (1, 2), output

    site.agents.supervisor.start(replace(site.agents.supervisor.programs[leader], should_run=True, restarts=0))
    await site.until(leader, lambda status: status.groups[0].writes.taken)

    async def is_paused() -> bool:
        return (await site.until(leader, bool)).groups[0].paused

    await holds_async(is_paused, 5.0)
