"""/api/v1/silences: silence checks, and end their silences. Each response lists all current silences."""

from __future__ import annotations

import asyncio

from aiohttp import web
from pydantic import Field

from agent.configuration.section import Name
from agent.monitoring.silences import Silences
from agent.reporting.status import MAX_SILENCE_S
from agent.web.api import COORDINATOR_TIMEOUT_S, OperatorRequest, json_body, json_response, one_line, requester_of


class EndBody(OperatorRequest):
    """The body of POST /api/v1/silences/end."""

    checks: tuple[Name, ...] = Field(min_length=1, max_length=1000)


class StartBody(EndBody):
    """The body of POST /api/v1/silences."""

    duration_s: float = Field(gt=0, le=MAX_SILENCE_S)


async def read(silences: Silences, _request: web.Request) -> web.Response:
    return json_response(silences.active())


async def start(silences: Silences, request: web.Request) -> web.Response:
    body = await json_body(StartBody, request)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        await silences.start(sorted(set(body.checks)), body.duration_s, requester_of(request, body.who), one_line(body.why))
    return json_response(silences.active())


async def end(silences: Silences, request: web.Request) -> web.Response:
    body = await json_body(EndBody, request)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        await silences.end(sorted(set(body.checks)), requester_of(request, body.who))
    return json_response(silences.active())
