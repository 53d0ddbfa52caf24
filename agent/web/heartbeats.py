"""/heartbeats/CHECK, which a scheduled job calls when it has run. Each check has its own token, and no other token is accepted."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from urllib.parse import unquote_plus

from aiohttp import web
from pydantic_core import from_json

from agent.monitoring.heartbeats import Heartbeats
from agent.toolkit.decoding import decode
from agent.toolkit.threads import in_thread
from agent.web.api import json_response

MAX_BODY_BYTES = 1 << 20
FAILURE_WORDS = frozenset({"down", "error", "fail", "failed", "failure", "false"})
_FIELD = r"(?i:exit[_-]?code|status|success|ok)"
_FORM_FIELD = re.compile(rf"(?:\A|&)({_FIELD})=([^&\r\n]*)")
_MULTIPART_FIELD = re.compile(rf'form-data; name="?({_FIELD})"?\r\n(?:[^\r]+\r\n){{0,3}}\r\n([^\r\n]*)')


async def receive(heartbeats: Heartbeats, request: web.Request) -> web.Response:
    """Record a heartbeat. Status 200 means that it is on disk."""
    check = request.match_info["check"]
    if not heartbeats.has_check(check):
        raise web.HTTPNotFound(text="this node has no heartbeat check of this name")
    if not heartbeats.accepts(check, _token(request)):
        sentence = "expected this check's token, as a Bearer token or in the parameter `token`"
        raise web.HTTPUnauthorized(text=sentence, headers={"WWW-Authenticate": "Bearer"})
    if request.query.keys() - {"token", "exit_code"}:
        raise web.HTTPBadRequest(text="expected only the parameters `token` and `exit_code`; send any other field in the body")
    body = bytearray()
    while len(body) <= MAX_BODY_BYTES and (part := await request.content.readany()):
        body += part
    if len(body) > MAX_BODY_BYTES and "exit_code" not in request.query and request.content_type != "text/plain":
        raise web.HTTPBadRequest(text="a body of over 1 MiB may hide a failure; send it as text/plain, or add the parameter `exit_code`")
    fields = (*request.query.items(), *await in_thread(lambda: tuple(_fields_of(decode(bytes(body), "replace", newline="")))))
    exit_code = max(_exit_codes(fields), default=0)
    await heartbeats.record(check, exit_code)
    return json_response({"check": check, "exit_code": exit_code})


def _fields_of(body: str) -> Iterator[tuple[str, str]]:
    """Yield the fields that may report a result. The content type is ignored, because curl calls everything a form."""
    with contextlib.suppress(ValueError):
        if isinstance(document := from_json(body), dict):
            yield from ((name, str(value)) for name, value in document.items() if re.fullmatch(_FIELD, name))
            return
    for pattern in (_FORM_FIELD, _MULTIPART_FIELD):
        yield from ((name, unquote_plus(value)) for name, value in pattern.findall(body))


def _exit_codes(fields: Iterable[tuple[str, str]]) -> Iterator[int]:
    for name, value in fields:
        if name.lower().startswith("exit"):
            if not re.fullmatch("[0-9]{1,3}", value.strip()):
                raise web.HTTPBadRequest(text="exit_code: expected a number from 0 to 999")
            yield int(value)
        elif name != "token" and (value.strip().lower() in FAILURE_WORDS or (value.strip() == "0" and name.lower() != "status")):
            yield 1


def _token(request: web.Request) -> str:
    scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
    return credentials.strip() if scheme.lower() == "bearer" else request.query.get("token", "")
