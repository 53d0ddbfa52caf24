"""Alertmanager's webhook, and the routes that list, approve and pause remediations.

Status 200 means that everything relevant is recorded. Any failure that is worth a retry is a 503.
"""

from __future__ import annotations

import asyncio

from aiohttp import web
from pydantic import BaseModel, ConfigDict, Field

from agent.policies.alert_message import MAX_BYTES, TOO_LONG, BadMessage, parse_message
from agent.toolkit.errors import CoordinationError
from agent.web.api import ASK_S, MAX_WHO, OperatorRequest, answer, body_as, one_line, who_asks
from agent.web.source import RemediationSource

AT_ONCE = 2
WAIT_S = 8.0
"""The time limit for one webhook request. Alertmanager waits for at least 10 s, and sends the message again after a 503."""
MOST_IGNORED = 100
"""The maximum number of messages about ignored alerts in one response."""


class Approval(BaseModel):
    """The body of POST /api/v1/remediations/RUN/approve."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    who: str = Field(default="", max_length=MAX_WHO)


async def alerts(remediations: RemediationSource, turns: asyncio.Semaphore, request: web.Request) -> web.Response:
    """Process an Alertmanager message, and respond with the remediations that it triggers.

    `semaphore` limits concurrent requests, so that a hundred messages of 1 MiB do not take 100 MiB of memory.
    """
    try:
        async with asyncio.timeout(WAIT_S), turns:
            calls = await remediations.receive(parse_message(await request.clone(client_max_size=MAX_BYTES).read()))
    except TimeoutError:
        raise CoordinationError("the agent is busy; retry later") from None
    except web.HTTPRequestEntityTooLarge:
        return answer({"error": TOO_LONG}, 413)
    except BadMessage as error:
        raise web.HTTPBadRequest(text=str(error)) from None
    called = [{"remediation": name, "node": node} for name, node in calls.wanted]
    return answer({"called_for": called, "ignored": calls.lost[:MOST_IGNORED]})


async def pause(remediations: RemediationSource, request: web.Request, *, is_on: bool) -> web.Response:
    """Pause all remediations, or end the pause."""
    wish = body_as(OperatorRequest, await request.read())
    async with asyncio.timeout(ASK_S):
        await remediations.pause(who_asks(request, wish.who), one_line(wish.why), is_on=is_on)
    return answer({"paused": is_on}, 202)


async def runs(remediations: RemediationSource, _request: web.Request) -> web.Response:
    """List the remediation runs, including those that wait for approval."""
    async with asyncio.timeout(ASK_S):
        return answer(await remediations.runs())


async def approve(remediations: RemediationSource, request: web.Request) -> web.Response:
    """Approve a remediation run. This must never be a GET, because link previews and mail scanners open links."""
    identity = request.match_info["identity"]
    async with asyncio.timeout(ASK_S):
        await remediations.approve(identity, who_asks(request, body_as(Approval, await request.read()).who))
    return answer({"identity": identity}, 202)
