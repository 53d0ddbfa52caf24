"""Alertmanager's webhook, and the routes that list, approve and pause remediations.

Status 200 means that everything relevant is recorded. Any failure that is worth a retry is a 503.
"""

from __future__ import annotations

import asyncio

from aiohttp import web
from pydantic import BaseModel, ConfigDict, Field

from agent.policies.alert_message import MAX_BYTES, TOO_LONG, BadMessage, parse_message
from agent.remediation.remediations import Remediations
from agent.toolkit.errors import CoordinationError
from agent.web.api import COORDINATOR_TIMEOUT_S, MAX_WHO, OperatorRequest, json_response, one_line, parse_body, requester_of

MAX_CONCURRENT_WEBHOOKS = 2
WEBHOOK_TIMEOUT_S = 8.0
"""The time limit for one webhook request. Alertmanager waits for at least 10 s, and sends the message again after a 503."""
MAX_IGNORED = 100
"""The maximum number of messages about ignored alerts in one response."""


class Approval(BaseModel):
    """The body of POST /api/v1/remediations/RUN/approve."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    who: str = Field(default="", max_length=MAX_WHO)


async def alerts(remediations: Remediations, semaphore: asyncio.Semaphore, request: web.Request) -> web.Response:
    """Process an Alertmanager message, and respond with the remediations that it triggers.

    `semaphore` limits concurrent requests, so that a hundred messages of 1 MiB do not take 100 MiB of memory.
    """
    try:
        async with asyncio.timeout(WEBHOOK_TIMEOUT_S), semaphore:
            result = await remediations.receive(parse_message(await request.clone(client_max_size=MAX_BYTES).read()))
    except TimeoutError:
        raise CoordinationError("the agent is busy; retry later") from None
    except web.HTTPRequestEntityTooLarge:
        return json_response({"error": TOO_LONG}, 413)
    except BadMessage as error:
        raise web.HTTPBadRequest(text=str(error)) from None
    requested = [{"remediation": name, "node": node} for name, node in result.wanted]
    return json_response({"called_for": requested, "ignored": result.lost[:MAX_IGNORED]})


async def pause(remediations: Remediations, request: web.Request, *, is_on: bool) -> web.Response:
    """Pause all remediations, or end the pause."""
    body = parse_body(OperatorRequest, await request.read())
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        await remediations.pause(requester_of(request, body.who), one_line(body.why), is_paused=is_on)
    return json_response({"paused": is_on}, 202)


async def runs(remediations: Remediations, _request: web.Request) -> web.Response:
    """List the remediation runs, including those that wait for approval."""
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        return json_response(await remediations.runs())


async def approve(remediations: Remediations, request: web.Request) -> web.Response:
    """Approve a remediation run. This must never be a GET, because link previews and mail scanners open links."""
    identity = request.match_info["identity"]
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        await remediations.approve(identity, requester_of(request, parse_body(Approval, await request.read()).who))
    return json_response({"identity": identity}, 202)
