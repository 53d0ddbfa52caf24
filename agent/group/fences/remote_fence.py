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
from agent.configuration.remote_fence import filled


class RemoteFencer:
    """One group's remote fence. `addresses` has the configured address of each node."""

    def __init__(self, fence: RemoteFence, addresses: Mapping[str, str]) -> None:
        self._fence = fence
        self._addresses = addresses

    async def fence(self, node: str, epoch: int) -> str:
        """Fence the service on `node` and return a description of how it was done. Raises `ActionError`."""
        address = self._addresses.get(node)
        if address is None:
            raise ActionError(f"node {node} is not in the configuration")

        def fill(text: str) -> str:
            return filled(text, node, address, epoch)

        given = self._fence
        timeout_s = self._fence.timeout
        if given.docker is not None:
            container = given.docker.containers.get(node)
            if container is None:
                raise ActionError(f"remote_fence has no container for {node}")
            return await DockerEngine(fill(given.docker.engine), timeout_s, given.docker.client_tls).kill(container)
        if given.exec is not None:
            return await run_program(tuple(fill(word) for word in given.exec), timeout_s)
        if given.http is None:
            raise ActionError("remote_fence has no fencing method")
        request = Request(given.http.method, fill(given.http.url), fill(given.http.body), given.http.headers_file, given.http.client_tls)
        return await send("the remote fence", request, timeout_s)
