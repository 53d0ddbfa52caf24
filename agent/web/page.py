"""Serves the web UI: static files that need no build step and no internet access. Its data comes from /api/v1/status."""

from __future__ import annotations

from functools import cache
from importlib.resources import files

from aiohttp import web

TYPES = {"html": "text/html", "js": "text/javascript", "css": "text/css", "svg": "image/svg+xml"}
SCRIPTS = tuple(f"{name}.js" for name in ("status", "source", "parts", "group", "changes", "checks", "gates", "remediations", "order"))
ICONS = ("good.svg", "fair.svg", "bad.svg", "unknown.svg")
ASSETS = {name: TYPES[name.partition(".")[2]] for name in ("status.html", "status.css", *SCRIPTS, *ICONS)}
"""The files that may be asked for, and nothing else: no path of a request ever reaches the disk."""


@cache
def _content(name: str) -> bytes:
    return files("agent.web").joinpath("static", name).read_bytes()


async def asset(request: web.Request) -> web.Response:
    """The file of the page that the path names; the page itself for a path that names none."""
    name = request.match_info.get("name", "status.html")
    if name not in ASSETS:
        raise web.HTTPNotFound(text="not found")
    return web.Response(body=_content(name), content_type=ASSETS[name], charset="utf-8")
