"""/gates/NAME and /ha-status, for deployments, CI jobs and Terraform that wait for several checks. Answered from memory."""

from __future__ import annotations

from aiohttp import web

from agent.web.api import json_response
from agent.web.source import StatusSource


async def gate(source: StatusSource, request: web.Request) -> web.Response:
    """Respond with the gate's status: 200 while it is open, and otherwise 503 with what blocks it and what to do."""
    status = next((entry for entry in source.gates() if entry.name == request.match_info["gate"]), None)
    if status is None:
        raise web.HTTPNotFound(text="unknown gate; if it was added recently, reload this agent's configuration")
    return json_response(status, 200 if status.is_open else 503)


async def ha(source: StatusSource, _request: web.Request) -> web.Response:
    """Respond with the locations of the two Kubernetes clusters, and whether their gate has passed."""
    status = source.ha()
    if status is None:
        raise web.HTTPNotFound(text="ha is not configured")
    return json_response(status.summary)
