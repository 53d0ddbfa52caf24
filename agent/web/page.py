"""Serves the web UI: static files that need no build step and no internet access. Its data comes from page_data.py."""

from __future__ import annotations

from functools import cache
from importlib.resources import files

from aiohttp import web

from agent.toolkit.threads import in_thread

TYPES = {"html": "text/html", "js": "text/javascript", "css": "text/css", "svg": "image/svg+xml"}
SCRIPTS = (
    *("status.js", "source.js", "view.js", "parts.js", "charts.js", "banner.js", "dialog.js", "requests.js"),
    *("group.js", "topology.js", "changes.js", "gates.js", "remediations.js", "protection.js", "traffic.js"),
    *("checks.js", "check_row.js", "check_report.js", "check_groups.js", "uptime.js", "periods.js"),
)
ICONS = ("good.svg", "fair.svg", "bad.svg", "unknown.svg")
ICON_CACHE_S = 365 * 86400
ASSETS = {name: TYPES[name.partition(".")[2]] for name in ("status.html", "status.css", *SCRIPTS, *ICONS)}
"""The only files that are served, so that a request path is never used as a file path."""
PRELOAD = ", ".join(f"</static/{name}>; rel=modulepreload" for name in SCRIPTS)
"""Lets the browser fetch all modules at once, instead of one level of imports after another."""


@cache
def _content(name: str) -> bytes:
    return files("agent.web").joinpath("static", name).read_bytes()


async def asset(request: web.Request) -> web.Response:
    """Respond with the static file that the path names, or with the HTML page if it names none."""
    name = request.match_info.get("name", "status.html")
    if name not in ASSETS:
        raise web.HTTPNotFound(text="not found")
    headers = {"Link": PRELOAD} if name == "status.html" else {}
    if name in ICONS:  # the tab must be able to change its icon while the agent is down
        headers["Cache-Control"] = f"private, max-age={ICON_CACHE_S}"
    return web.Response(body=await in_thread(_content, name), content_type=ASSETS[name], charset="utf-8", headers=headers)
