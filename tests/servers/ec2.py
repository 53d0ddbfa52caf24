"""EC2's API over HTTP: moto in a process of its own, and a front in the test's event loop that counts requests and injects faults.

Unlike EC2, it verifies no signature or IAM policy, shows each change at once, and moves no packets. moto lets two Elastic IPs share a
private address, where EC2 disassociates the first, and ignores network border groups (AssociateAddress in botocore's
data/ec2/*/service-2.json, against moto's ec2/models/elastic_ip_addresses.py).
"""

import socket
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from urllib.parse import parse_qsl

import aiohttp
from aiohttp import web

from agent.demo.throwaway_postgres import free_port
from tests.servers.one_process import OneProcess

KEY_ID = "test"
CHANGES = frozenset({"AssociateAddress", "ReplaceRoute"})


class MotoServer(OneProcess):
    def __init__(self) -> None:
        super().__init__("ec2")
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def start(self) -> None:
        settings = ("MOTO_EC2_LOAD_DEFAULT_AMIS=false", "AWS_EC2_METADATA_DISABLED=true")
        self.run("env", *settings, sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(self.port))
        self.wait_for_startup(self._is_ready)

    def _is_ready(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


class Ec2Front:
    """Verifies the key ID and answers a dry run of ReplaceRoute, which moto would carry out."""

    def __init__(self, moto_url: str) -> None:
        self._moto_url = moto_url
        self.url = ""
        self.requests: list[str] = []
        self.fault: tuple[int, str] | None = None
        """The status and error code of every response."""
        self.permits_changes = True
        self.applies_changes = True

    async def answer(self, request: web.Request) -> web.Response:
        body = await request.text()
        parameters = dict(parse_qsl(body))
        action = parameters["Action"]
        self.requests.append(action)
        if self.fault is not None:
            return _error(*self.fault)
        if f"Credential={KEY_ID}/" not in request.headers["Authorization"]:
            return _error(401, "AuthFailure")
        if action in CHANGES and not self.permits_changes:
            return _error(403, "UnauthorizedOperation")
        if action == "ReplaceRoute" and parameters.get("DryRun") == "true":
            return _error(412, "DryRunOperation")
        if action in CHANGES and not self.applies_changes:
            return web.Response(text=f"<{action}Response><return>true</return></{action}Response>")
        headers = {name: request.headers[name] for name in ("Authorization", "Content-Type")}
        async with aiohttp.request("POST", self._moto_url, data=body, headers=headers) as response:
            return web.Response(status=response.status, body=await response.read())

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        runner = web.ServerRunner(web.Server(self.answer))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        self.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
        try:
            yield
        finally:
            await runner.cleanup()


def _error(status: int, code: str) -> web.Response:
    return web.Response(status=status, text=f"<Response><Errors><Error><Code>{code}</Code><Message/></Error></Errors></Response>")
