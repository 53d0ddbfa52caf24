"""/gates/NAME and /ha-status, for deployments, CI jobs and Terraform that wait for several checks. Answered from memory."""

from __future__ import annotations

from aiohttp import web

from agent.web.api import answer
from agent.web.source import StatusSource


async def gate(source: StatusSource, request: web.Request) -> web.Response:
    """Respond with the gate's status: 200 while it is open, and otherwise 503 with what blocks it and what to do."""
    found = next((each for each in source.gates() if each.name == request.match_info["gate"]), None)
    if found is None:
        raise web.HTTPNotFound(text="unknown gate; if it was added recently, reload this agent's configuration")
    return answer(found, 200 if found.is_open else 503)


async def ha(source: StatusSource, _request: web.Request) -> web.Response:
    """Respond with the locations of the two Kubernetes clusters, and whether their gate has passed."""
    found = source.ha()
    if found is None:
        raise web.HTTPNotFound(text="ha is not configured")
    return answer(found.short)
