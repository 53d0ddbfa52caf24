"""The health routes of Patroni, so that a load balancer keeps its checks after a migration. They need one Postgres group on the node."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from aiohttp import web

from agent.reporting.usable_roles import UsableRoles
from agent.web.api import json_response
from agent.web.source import Sources

_LAG = re.compile(r"([0-9]{1,15}) *(|B|kB|MB|GB|TB)", re.ASCII)
_BYTES_PER_UNIT = {"": 1, "B": 1, "kB": 1 << 10, "MB": 1 << 20, "GB": 1 << 30, "TB": 1 << 40}
"""As in Postgres, and unlike in quorate.yaml, the units are powers of 1024."""

Condition = Callable[[UsableRoles], bool]
ROUTES: Mapping[str, Condition] = {
    **dict.fromkeys(("/primary", "/master", "/leader", "/read-write"), lambda roles: roles.leader),
    "/replica": lambda roles: roles.replica,
    "/read-only": lambda roles: roles.leader or roles.replica,
    **dict.fromkeys(("/sync", "/synchronous"), lambda roles: roles.sync),
    "/read-only-sync": lambda roles: roles.leader or roles.sync,
    **dict.fromkeys(("/async", "/asynchronous"), lambda roles: roles.replica and not roles.sync),
}


async def respond(sources: Sources, condition: Condition, request: web.Request) -> web.Response:
    """Respond with 200 if this node's server meets the condition, and with 503 otherwise."""
    if sources.postgres_group is None:
        raise web.HTTPNotFound(text="this route needs exactly one Postgres group on the node; use /groups/GROUP/leader, replica or sync")
    roles = sources.status.usable_roles(sources.postgres_group)
    max_lag_bytes = _max_lag_bytes(request)
    if any(name.startswith("tag_") for name in request.query):
        raise web.HTTPBadRequest(text="quorate has no tags; list the wanted members in the load balancer instead")
    is_met = False
    if roles is not None:
        is_within_lag = max_lag_bytes is None or (roles.lag_bytes is not None and roles.lag_bytes <= max_lag_bytes)
        is_met = condition(roles) and (roles.leader or is_within_lag)
    status = 200 if is_met else 503
    if request.method != "GET" or roles is None:
        return web.Response(status=status)
    return json_response(
        {"group": sources.postgres_group, "answer": is_met, "sentence": roles.sentence, "lag_bytes": roles.lag_bytes}, status
    )


def _max_lag_bytes(request: web.Request) -> int | None:
    if "lag" not in request.query:
        return None
    match = _LAG.fullmatch(request.query["lag"])
    if match is None:
        raise web.HTTPBadRequest(text="lag: expected a number of bytes, or a size such as 16kB, 10MB or 1GB")
    return int(match[1]) * _BYTES_PER_UNIT[match[2]]
