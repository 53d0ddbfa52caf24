"""/api/v1/traffic: show traffic splits, and set their weights manually. Rollouts are jobs."""

from __future__ import annotations

import asyncio

from aiohttp import web
from pydantic import Field

from agent.configuration.section import Name
from agent.reporting.traffic_status import WeightsAccepted
from agent.web.api import COORDINATOR_TIMEOUT_S, OperatorRequest, json_body, json_response, one_line, requester_of
from agent.web.source import StatusSource
lazy from agent.traffic.split import TrafficSplit


class WeightsBody(OperatorRequest):
    """The body of a request to set weights. A side that is not named gets the rest.

    `force` allows more traffic for a side that is unhealthy, missing or rolled back.
    """

    weights: dict[Name, int] = Field(max_length=2)
    force: bool = False


async def read(source: StatusSource, request: web.Request) -> web.Response:
    return json_response(_split(source, request).status())


async def set_weights(source: StatusSource, request: web.Request) -> web.Response:
    split = _split(source, request)
    body = await json_body(WeightsBody, request)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        serial = await split.set_weights(body.weights, requester_of(request, body.who), one_line(body.why), is_forced=body.force)
    return json_response(WeightsAccepted(serial), 202)


async def release(source: StatusSource, request: web.Request) -> web.Response:
    split = _split(source, request)
    body = await json_body(OperatorRequest, request)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        serial = await split.set_weights(None, requester_of(request, body.who), one_line(body.why), is_forced=False)
    return json_response(WeightsAccepted(serial), 202)


def _split(source: StatusSource, request: web.Request) -> TrafficSplit:
    split = source.split(request.match_info["name"])
    if split is None:
        raise web.HTTPNotFound(text="unknown traffic split; if it was added recently, reload this agent's configuration")
    return split
