"""The role that each route requires. A new route fails this test until it is listed here."""

import re
from pathlib import Path

import aiohttp
from aiohttp.test_utils import TestServer

from agent.configuration.loader import parse
from agent.coordination.peers.signing import PeerVerifier
from agent.monitoring.catalogue import catalogue_of
from agent.reporting.metrics import Metrics
from agent.web import patroni_routes
from agent.web.peers import PeerHandlers
from agent.web.server import make_app
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.web.fake_agent import FakeAgent
from tests.unit.agent.web.test_access import OPERATOR, PROXIED, READER, SENDER, WITH_TOKENS, bearer
from tests.unit.agent.web.test_peers import KEYS

ROUTES = {
    "none": (
        "GET /livez",
        "GET /readyz",
        "GET /groups/{group}/{role}",
        "OPTIONS /groups/{group}/{role}",
        "GET /metrics",
        *(f"{method} {path}" for path in patroni_routes.ROUTES for method in ("GET", "OPTIONS")),
        "OPTIONS /",
    ),
    "read": (
        "GET /health",
        "GET /health/{part}",
        "GET /gates/{gate}",
        "GET /ha-status",
        "GET /api/v1/status",
        "GET /api/v1/groups",
        "GET /api/v1/groups/{group}",
        "GET /api/v1/checks",
        "GET /api/v1/checks/{check}",
        "GET /api/v1/overview",
        "GET /api/v1/uptime",
        "GET /api/v1/history/{group}",
        "GET /api/v1/explain/{group}",
        "GET /api/v1/events",
        "GET /api/v1/live",
        "GET /api/v1/stamp",
        "GET /api/v1/intents/{group}/{identity}",
        "GET /api/v1/groups/{group}/orders/{identity}",
        "GET /api/v1/jobs",
        "GET /api/v1/jobs/{identity}",
        "GET /api/v1/traffic",
        "GET /api/v1/traffic/{name}",
        "GET /api/v1/remediations",
        "GET /api/v1/silences",
        "POST /api/v1/sentinel-event",
        "GET /",
        "GET /static/{name}",
        "GET /api/v1/page/{view}",
    ),
    "operator": (
        "POST /api/v1/intents",
        "POST /api/v1/groups/{group}/restart",
        "POST /api/v1/groups/{group}/orders/plan",
        "POST /api/v1/groups/{group}/orders",
        "POST /api/v1/groups/{group}/orders/{identity}/withdraw",
        "POST /api/v1/jobs",
        "POST /api/v1/jobs/plan",
        "GET /api/v1/jobs/{identity}/file",
        "POST /api/v1/jobs/{identity}/abort",
        "POST /api/v1/jobs/{identity}/confirm",
        "POST /api/v1/traffic/{name}",
        "POST /api/v1/traffic/{name}/release",
        "POST /api/v1/remediations/{identity}/approve",
        "POST /api/v1/remediations/pause",
        "POST /api/v1/remediations/resume",
        "POST /api/v1/silences",
        "POST /api/v1/silences/end",
    ),
    "alerts": ("POST /api/v1/alerts",),
    "heartbeat": ("GET /heartbeats/{check}", "POST /heartbeats/{check}"),
    "peer": ("POST /api/v1/peers/{group}/promise", "POST /api/v1/peers/{group}/connections"),
}
CLIENTS = {
    "remote": PROXIED,
    "local": {},
    "read": PROXIED | bearer(READER),
    "alerts": PROXIED | bearer(SENDER),
    "operator": PROXIED | bearer(OPERATOR),
}
ADMITTED = {
    "none": set(CLIENTS),
    "read": {"local", "read", "operator"},
    "operator": {"operator"},
    "alerts": {"alerts", "operator"},
    "heartbeat": set(),
    "peer": set(),
}


async def admitted_clients(port: int, route: str) -> set[str]:
    method, path = re.sub(r"\{\w+\}", "a1", route).split()
    admitted = set()
    async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as session:
        for client, headers in CLIENTS.items():
            async with session.request(method, path, headers=headers) as response:
                if response.status not in (401, 403):
                    admitted.add(client)
    return admitted


async def test_every_route_admits_exactly_its_roles(tmp_path: Path) -> None:
    expected = {route: ADMITTED[role] for role, routes in ROUTES.items() for route in routes}
    sources = FakeAgent().sources
    checks = "checks: {a1: {type: heartbeat, period: 1h, token: its-own-secret-token}}"
    await sources.heartbeats.reconfigure(catalogue_of(parse(f"state_dir: {tmp_path}\n{checks}", "f", {}), "local"))
    app = make_app(sources, Metrics(), WITH_TOKENS, PeerHandlers(PeerVerifier("pg1", KEYS, ShiftedClock()), {}))
    routes = [f"{route.method} {route.resource.canonical}" for route in app.router.routes()]
    assert {route.replace("HEAD ", "GET ") for route in routes} == expected.keys()
    async with TestServer(app) as server:
        for route in routes:
            assert await admitted_clients(server.port, route) == expected[route.replace("HEAD ", "GET ")], route
