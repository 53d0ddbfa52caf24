"""Health endpoints that systemd, Kubernetes, HAProxy, Traefik and keepalived poll frequently. Answered from memory."""

from __future__ import annotations

from aiohttp import web

from agent.reporting.usable_roles import UsableRoles
from agent.toolkit.text import size_text
from agent.toolkit.units import parse_size_bytes
from agent.web.api import cached_json, json_response
from agent.web.health import ALL, health_of
from agent.web.single_flight import CachedResponse, SingleFlight
from agent.web.source import StatusSource
from checks.base import Status

ROLES = ("leader", "replica", "sync")
"""The roles for which a load balancer can probe a node. They are field names of `UsableRoles`."""


async def livez(_request: web.Request) -> web.Response:
    """Respond with 200. Any response shows that the event loop is running."""
    return json_response({"alive": True})


async def readyz(source: StatusSource, _request: web.Request) -> web.Response:
    """Respond with 200 if the agent is ready, and with 503 otherwise."""
    ready, sentence = source.readiness()
    return json_response({"ready": ready, "sentence": sentence}, 200 if ready else 503)


async def group_role(source: StatusSource, request: web.Request) -> web.Response:
    """Respond with 200 if this node's service currently has the role in the path, and with 503 otherwise.

    GET also returns an explanation. HEAD and OPTIONS return only the status.
    """
    name = request.match_info["group"]
    role = request.match_info["role"]
    if role not in ROLES:
        raise web.HTTPNotFound(text="expected leader, replica or sync")
    roles = source.usable_roles(name)
    if roles is None:
        raise web.HTTPNotFound(text="unknown group")
    max_lag_bytes = _max_lag_bytes(request)
    has_role = _has_role(roles, role, max_lag_bytes)
    if request.method != "GET":
        return web.Response(status=200 if has_role else 503)
    return json_response(
        {"group": name, "asked": role, "answer": has_role, **_explanation_fields(roles, has_role, max_lag_bytes)}, 200 if has_role else 503
    )


def _max_lag_bytes(request: web.Request) -> int | None:
    text = request.query.get("lag")
    if text is None:
        return None
    try:
        return int(text) if text.isascii() and text.isdecimal() and len(text) < 20 else parse_size_bytes(text)
    except ValueError as error:
        raise web.HTTPBadRequest(text=f"lag: {error}") from None


def _has_role(roles: UsableRoles, role: str, max_lag_bytes: int | None) -> bool:
    is_within_lag = max_lag_bytes is None or (roles.lag_bytes is not None and roles.lag_bytes <= max_lag_bytes)
    return (is_within_lag or role == "leader") and bool(getattr(roles, role))


def _explanation_fields(roles: UsableRoles, has_role: bool, max_lag_bytes: int | None) -> dict[str, object]:
    sentence = roles.sentence
    if not has_role and roles.replica and max_lag_bytes is not None:
        lag = "unknown" if roles.lag_bytes is None else size_text(roles.lag_bytes)
        sentence = f"{sentence}; replication lag is {lag} (requested limit: {size_text(max_lag_bytes)})"
    return {"sentence": sentence, "lag_bytes": roles.lag_bytes}


async def health(source: StatusSource, single_flight: SingleFlight, request: web.Request) -> web.StreamResponse:
    """Respond with the overall health and that of each check. The status is 503 if it is unhealthy."""
    part = request.match_info.get("part", ALL)

    async def build() -> CachedResponse:
        result = health_of(source.status(), part)
        if result is None:
            raise web.HTTPNotFound(text=f"no check or group on this node belongs to {part}")
        return cached_json(result, 503 if result.status is Status.UNHEALTHY else 200)

    return await single_flight.respond(request, f"health {part}", build)
