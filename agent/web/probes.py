"""Health endpoints that systemd, Kubernetes, HAProxy, Traefik and keepalived poll frequently. Answered from memory."""

from __future__ import annotations

from aiohttp import web

from agent.reporting.serving import ServesAs
from agent.toolkit.units import parse_size_bytes
from agent.toolkit.words import size_text
from agent.web.api import answer, written
from agent.web.health import ALL, health_of
from agent.web.single_flight import CachedResponse, SingleFlight
from agent.web.source import StatusSource
from checks.base import Status

ROLES = ("leader", "replica", "sync")
"""The roles for which a load balancer can probe a node. They are field names of `UsableRoles`."""


async def livez(_request: web.Request) -> web.Response:
    """Respond with 200. Any response shows that the event loop is running."""
    return answer({"alive": True})


async def readyz(source: StatusSource, _request: web.Request) -> web.Response:
    """Respond with 200 if the agent is ready, and with 503 otherwise."""
    ready, sentence = source.readiness()
    return answer({"ready": ready, "sentence": sentence}, 200 if ready else 503)


async def group_role(source: StatusSource, request: web.Request) -> web.Response:
    """Respond with 200 if this node's service currently has the role in the path, and with 503 otherwise.

    GET also returns an explanation. HEAD and OPTIONS return only the status.
    """
    name = request.match_info["group"]
    asked = request.match_info["role"]
    if asked not in ROLES:
        raise web.HTTPNotFound(text="expected leader, replica or sync")
    serves = source.serves(name)
    if serves is None:
        raise web.HTTPNotFound(text="unknown group")
    max_lag_bytes = _max_lag_bytes(request)
    yes = _is(serves, asked, max_lag_bytes)
    if request.method != "GET":
        return web.Response(status=200 if yes else 503)
    return answer({"group": name, "asked": asked, "answer": yes, **_facts(serves, yes, max_lag_bytes)}, 200 if yes else 503)


def _max_lag_bytes(request: web.Request) -> int | None:
    written = request.query.get("lag")
    if written is None:
        return None
    try:
        return int(written) if written.isascii() and written.isdecimal() and len(written) < 20 else parse_size_bytes(written)
    except ValueError as error:
        raise web.HTTPBadRequest(text=f"lag: {error}") from None


def _is(serves: ServesAs, asked: str, max_lag_bytes: int | None) -> bool:
    near = max_lag_bytes is None or (serves.lag_bytes is not None and serves.lag_bytes <= max_lag_bytes)
    return (near or asked == "leader") and bool(getattr(serves, asked))


def _facts(serves: ServesAs, yes: bool, max_lag_bytes: int | None) -> dict[str, object]:
    sentence = serves.sentence
    if not yes and serves.replica and max_lag_bytes is not None:
        lag = "unknown" if serves.lag_bytes is None else size_text(serves.lag_bytes)
        sentence = f"{sentence}; replication lag is {lag} (requested limit: {size_text(max_lag_bytes)})"
    return {"sentence": sentence, "lag_bytes": serves.lag_bytes}


async def health(source: StatusSource, together: SingleFlight, request: web.Request) -> web.StreamResponse:
    """Respond with the overall health and that of each check. The status is 503 if it is unhealthy."""
    part = request.match_info.get("part", ALL)

    async def write() -> CachedResponse:
        found = health_of(source.status(), part)
        if found is None:
            raise web.HTTPNotFound(text=f"no check or group on this node belongs to {part}")
        return written(found, 503 if found.status is Status.UNHEALTHY else 200)

    return await together.answer(request, f"health {part}", write)
