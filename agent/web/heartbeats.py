"""/heartbeats/CHECK, which a scheduled job calls when it has run. Each check has its own token, and no other token is accepted."""

from __future__ import annotations

import re

from aiohttp import web

from agent.web.api import json_response
from agent.web.source import HeartbeatSource


async def receive(heartbeats: HeartbeatSource, request: web.Request) -> web.Response:
    """Record a heartbeat. Status 200 means that it is on disk."""
    check = request.match_info["check"]
    if not heartbeats.has_check(check):
        raise web.HTTPNotFound(text="this node has no heartbeat check of this name")
    if not heartbeats.accepts(check, _token(request)):
        sentence = "expected this check's token, as a Bearer token or in the parameter `token`"
        raise web.HTTPUnauthorized(text=sentence, headers={"WWW-Authenticate": "Bearer"})
    exit_code = request.query.get("exit_code", "0")
    if request.query.keys() - {"token", "exit_code"} or not re.fullmatch("[0-9]{1,3}", exit_code):
        raise web.HTTPBadRequest(text="expected only the parameters `token` and `exit_code`, which is a number from 0 to 999")
    await heartbeats.record(check, int(exit_code))
    return json_response({"check": check, "exit_code": int(exit_code)})


def _token(request: web.Request) -> str:
    scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
    return credentials.strip() if scheme.lower() == "bearer" else request.query.get("token", "")
