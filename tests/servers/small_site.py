"""Three real agents on loopback that have one of everything an operator can change, and need no server."""

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from agent.demo import client
from agent.demo.throwaway_postgres import free_port
from agent.reporting.status import GroupStatus, StatusDocument
from tests.bench.service_agents import ServiceAgents, group_of, service_agents
from tests.polling import eventually_async

NODES = ("n1", "n2", "n3")
TOKEN = "the-token-of-the-operator"


@dataclass
class Site:
    """Three agents with a group, a check, a traffic split and a remediation."""

    agents: ServiceAgents
    api: Mapping[str, str]

    async def send(self, node: str, path: str, body: object = None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Send a request as curl does, without waiting for the agent."""
        reader, writer = await asyncio.open_connection(*self.api[node].split(":"))
        content = "" if body is None else json.dumps(body)
        headers = f"Host: 127.0.0.1\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {len(content)}"
        headers += f"\r\nAuthorization: Bearer {TOKEN}"
        writer.write(f"{'GET' if body is None else 'POST'} {path} HTTP/1.1\r\n{headers}\r\n\r\n{content}".encode())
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
            *command,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            env={**os.environ, "QUORATE_TOKEN": TOKEN},
        )
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    def start_again(self, node: str) -> None:
        self.agents.supervisor.start(replace(self.agents.supervisor.programs[node], should_run=True, restarts=0))


async def response_of(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> tuple[int, Any]:
    head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    writer.close()
    return int(head.split()[1]), json.loads(body)


@contextlib.asynccontextmanager
async def small_site(tmp_path: Path, checks: Mapping[str, object] | None = None) -> AsyncIterator[Site]:
    """Yield the site once its group is healthy. Its proxy and its Alertmanager do not exist."""
    api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    haproxy = {"socket": str(tmp_path / "haproxy.sock"), "backend": "shop", "servers": {"blue": ["b1"], "green": ["g1"]}}
    tokens = tmp_path / "tokens.yaml"
    tokens.write_text(f"tokens: [{{name: anna, roles: [operator], token: {TOKEN}}}]")
    tokens.chmod(0o600)
    configuration = {
        "api": {"tokens_file": str(tokens)},
        "coordination": {"local": {"path": str(tmp_path / "store.sqlite")}},
        "nodes": {node: {"api": address} for node, address in api.items()},
        "groups": {"main": group_of(NODES)},
        "checks": {"shop": {"type": "tcp", "address": api["n1"]}, **(checks or {})},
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
