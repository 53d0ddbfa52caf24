"""Remote fencing: stops a service on another host with the configured method. Imported only if one is configured.

It is the last resort, used when an old primary still accepts writes after its lease has expired. It must finish in time whatever the other
side does, and never report success falsely. Success proves little, so the caller checks whether writes are still accepted.
"""

from __future__ import annotations

from collections.abc import Mapping

from actions.base import ActionError
from actions.command import run_program
from actions.docker_engine import DockerEngine
from actions.http_exchange import Request, send
from agent.configuration.model import RemoteFence
from agent.configuration.remote_fence import fill_placeholders
from agent.toolkit.background_import import start_import
from agent.toolkit.clients.docker_client import SDK_MODULE


class RemoteFencer:
    """One group's remote fence. `addresses` has the configured address of each node."""

    def __init__(self, fence: RemoteFence, addresses: Mapping[str, str]) -> None:
        self._fence = fence
        self._addresses = addresses
        if fence.docker is not None:
            start_import(SDK_MODULE)  # now, so that a fence does not wait for it

    async def fence(self, node: str, epoch: int) -> str:
        """Fence the service on `node` and return a description of how it was done. Raises `ActionError`."""
        address = self._addresses.get(node)
        if address is None:
            raise ActionError(f"node {node} is not in the configuration")

        def fill(text: str) -> str:
            return fill_placeholders(text, node, address, epoch)

        settings = self._fence
        timeout_s = self._fence.timeout
        if settings.docker is not None:
            container = settings.docker.containers.get(node)
            if container is None:
                raise ActionError(f"remote_fence has no container for {node}")
            return await DockerEngine(fill(settings.docker.engine), timeout_s, settings.docker.client_tls).kill(container)
        if settings.exec is not None:
            return await run_program(tuple(fill(arg) for arg in settings.exec), timeout_s)
        if settings.http is None:
            raise ActionError("remote_fence has no fencing method")
        request = Request(
            settings.http.method, fill(settings.http.url), fill(settings.http.body), settings.http.headers_file, settings.http.client_tls
        )
        return await send("the remote fence", request, timeout_s)
