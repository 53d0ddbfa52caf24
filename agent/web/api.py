"""/api/v1 and /metrics: the status document and its parts, history, explanation, the event stream, and operators' requests."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from functools import partial
from typing import TypeVar

from aiohttp import web
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from pydantic_core import from_json, to_json

from agent.configuration.document import dotted
from agent.configuration.validation import Section, validate
from agent.decision.view import IntentKind
from agent.reporting.events import Event, EventLog, Listener, TooManyListeners
from agent.reporting.exposition import content_type_for
from agent.reporting.metrics import Metrics
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.words import without_controls
from agent.web.single_flight import CachedResponse, SingleFlight
from agent.web.source import GroupSource, StatusSource
from agent.web.streams import WRITE_S, Streams

BodyT = TypeVar("BodyT", bound=BaseModel)

WHO = web.RequestKey("who", str)
"""The client's identity, as the access rules determined it."""

ASK_S = 5.0
"""The time limit for a request to the coordinator."""
HEARTBEAT_S = 5.0
"""The interval between keepalive lines on an idle event stream, which reveal a dead listener."""
METRICS_KEPT_S = 1.0
"""The metrics and the overview of many checks take long to build, so that is done in a thread, and at most this often."""
MAX_WHO = 120
MAX_WHY = 300
INTENT_ID = re.compile(r"[0-9a-f]{1,32}")
"""The format of a request ID. It is restricted, because the ID becomes part of a key in the coordinator."""


class IntentBody(BaseModel):
    """The body of POST /api/v1/intents."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    kind: IntentKind
    group: str = Field(max_length=63)
    node: str | None = Field(default=None, max_length=63)
    who: str = Field(default="", max_length=MAX_WHO)
    """The name that the client claims. It is recorded next to the authenticated identity."""
    why: str = Field(default="", max_length=MAX_WHY)


class OperatorRequest(BaseModel):
    """The body of POST /api/v1/groups/GROUP/restart, and of /api/v1/remediations/pause and /resume."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    who: str = Field(default="", max_length=MAX_WHO)
    why: str = Field(default="", max_length=MAX_WHY)


class SentinelEvent(BaseModel):
    """The body of POST /api/v1/sentinel-event."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    master: str = Field(max_length=MAX_WHO)
    """The master's name in sentinel.conf, or empty if the event is about the Sentinel itself."""
    sentence: str = Field(max_length=MAX_WHY)


def answer(value: object, status: int = 200) -> web.Response:
    """Return a response with the value as JSON."""
    return written(value, status).response()


def written(value: object, status: int = 200) -> CachedResponse:
    """Serialise the value as a JSON response that can be sent to several clients."""
    return CachedResponse(to_json(value, inf_nan_mode="null") + b"\n", status=status)


class ApiHandlers:
    """The request handlers of the API, and the open event streams."""

    def __init__(self, source: StatusSource, groups: GroupSource, metrics: Metrics) -> None:
        self._source = source
        self._groups = groups
        self._metrics = metrics
        self.streams = Streams()
        self.together = SingleFlight()
        self._scraped = SingleFlight(METRICS_KEPT_S)

    async def metrics(self, request: web.Request) -> web.StreamResponse:
        """Respond to a Prometheus scrape."""
        accept = ",".join(request.headers.getall("Accept", []))

        async def write() -> CachedResponse:
            return CachedResponse(*await asyncio.to_thread(self._metrics.exposition, self._source.status(), accept))

        return await self._scraped.answer(request, content_type_for(accept), write)

    # -------------------------------------------------------------- reads

    async def check(self, request: web.Request) -> web.Response:
        found = self._source.check(request.match_info["check"])
        if found is None:
            raise web.HTTPNotFound(text="unknown check on this node")
        return answer(found)

    async def status(self, request: web.Request, name: str = "status") -> web.StreamResponse:
        """Respond with the status document, or with its field of this name."""

        async def write() -> CachedResponse:
            document = self._source.status()
            return written(document if name == "status" else getattr(document, name))

        return await self.together.answer(request, name, write)

    async def overview(self, request: web.Request) -> web.StreamResponse:
        async def write() -> CachedResponse:
            return written(await self._source.overview())

        return await self._scraped.answer(request, "overview", write)

    async def group(self, request: web.Request) -> web.Response:
        return answer(self._group(request))

    async def explain(self, request: web.Request) -> web.Response:
        found = self._source.explain(self._group(request).name)
        if found is None:
            raise web.HTTPServiceUnavailable(text="the group has not been evaluated yet")
        return answer(found)

    async def history(self, request: web.Request) -> web.StreamResponse:
        group = self._group(request).name

        async def write() -> CachedResponse:
            async with asyncio.timeout(ASK_S):
                return written(await self._groups.history(group))

        return await self.together.answer(request, f"history {group}", write)

    async def intent(self, request: web.Request) -> web.Response:
        group = self._group(request).name
        identity = request.match_info["identity"]
        if not INTENT_ID.fullmatch(identity):
            raise web.HTTPNotFound(text="unknown request; expected a hexadecimal ID")
        async with asyncio.timeout(ASK_S):
            found = await self._groups.intent(group, identity)
        if found is None:
            raise web.HTTPNotFound(text="unknown or expired request")
        return answer(found)

    def _group(self, request: web.Request) -> GroupStatus:
        found = self._source.group(request.match_info["group"])
        if found is None:
            raise _no_group()
        return found

    # -------------------------------------------------------------- writes

    async def submit(self, request: web.Request) -> web.Response:
        """Store an operator request with its author and reason. The status is 202, because the group's leader decides on it later."""
        wish = await json_body(IntentBody, request)
        group = self._source.group(wish.group)
        if group is None:
            raise _no_group()
        if wish.node is not None and (wish.kind is not IntentKind.SWITCHOVER or wish.node not in {m.name for m in group.members}):
            raise web.HTTPBadRequest(text=f"node: expected a member of {wish.group}, and only for a switchover")
        who = who_asks(request, wish.who)
        try:
            async with asyncio.timeout(ASK_S):
                identity = await self._groups.submit(wish.kind, wish.group, wish.node, who, one_line(wish.why))
        except CoordinationRefused:
            raise
        except (CoordinationError, TimeoutError) as error:
            doubt = f"The request may still have been recorded; check `quorate status {wish.group}` before you retry"
            raise web.HTTPServiceUnavailable(text=f"{str(error) or 'the coordinator timed out'}. {doubt}") from None
        return answer({"identity": identity, "group": wish.group}, 202)

    async def restart(self, request: web.Request) -> web.Response:
        """Request a restart of this node's service. The status is 202, because the control loop stops and starts it later."""
        wish = await json_body(OperatorRequest, request)
        group = self._group(request).name
        self._groups.restart(group, who_asks(request, wish.who), one_line(wish.why))
        return answer({"group": group}, 202)

    async def sentinel_event(self, request: web.Request) -> web.Response:
        """Make the groups of this Sentinel master poll again.

        The event is only a hint, and the groups act solely on what they observe. Read access is therefore enough to send it.
        """
        try:
            event = SentinelEvent.model_validate_json(await request.read())
        except ValidationError:
            raise web.HTTPBadRequest(text="expected master and sentence") from None
        groups = self._groups.sentinel_event(event.master, one_line(event.sentence))
        if not groups:
            raise web.HTTPNotFound(text=f"no group on this node has the Sentinel master {one_line(event.master)}")
        return answer({"groups": groups})

    # -------------------------------------------------------------- events

    async def events(self, request: web.Request) -> web.StreamResponse:
        """Stream server-sent events: first the stored ones after Last-Event-ID, then each new one as it occurs."""
        audit = self._source.audit()
        try:
            listener = audit.listen(after=_last_seen(request, audit))
        except TooManyListeners as error:
            raise web.HTTPServiceUnavailable(text=str(error)) from None
        with listener:
            return await self.streams.answer(request, partial(_send, listener=listener, life=audit.life))


async def _send(response: web.StreamResponse, listener: Listener, life: str) -> None:
    """Write events until the listener disconnects or is too slow."""
    lost = 0
    while True:
        event = await listener.next(HEARTBEAT_S)
        async with asyncio.timeout(WRITE_S):
            if listener.lost > lost:
                await response.write(b"event: events.lost\ndata: %s\n\n" % to_json({"lost": listener.lost - lost}))
                lost = listener.lost
            await response.write(b": nothing new\n\n" if event is None else b"".join(_frame(event, life)))


def _frame(event: Event, life: str) -> Iterator[bytes]:
    yield f"id: {life}:{event.number}\nevent: {event.kind.value}\ndata: ".encode()
    yield to_json(event, inf_nan_mode="null")
    yield b"\n\n"


def _last_seen(request: web.Request, audit: EventLog) -> int:
    life, _, number = request.headers.get("Last-Event-ID", "").partition(":")
    return int(number) if life == audit.life and number.isascii() and number.isdecimal() and len(number) < 18 else 0


def who_asks(request: web.Request, claimed: str) -> str:
    """Return the requester's name for the audit log: the name that the client claims, with its authenticated identity."""
    known = request[WHO]
    said = one_line(claimed)
    return f"{said} ({known})" if said else known


async def json_body(kind: type[BodyT], request: web.Request) -> BodyT:
    if request.content_type != "application/json":
        raise web.HTTPUnsupportedMediaType(text="expected the content type application/json")
    return body_as(kind, await request.read())


def body_as(kind: type[BodyT], body: bytes) -> BodyT:
    try:
        given = from_json(body)
    except ValueError:
        given = None
    if not isinstance(given, dict):
        raise web.HTTPBadRequest(text="the body: expected a JSON object")
    judged = validate(kind, given, Section({}))
    if judged.model is None or judged.problems:
        first = judged.problems[0]
        raise web.HTTPBadRequest(text=f"{dotted(first.path) or 'the body'}: {first.sentence}")
    return judged.model


def one_line(text: str) -> str:
    """Return an operator's text without line breaks and control characters, so that it is safe for logs and terminals."""
    return " ".join(without_controls(text).split())


def _no_group() -> web.HTTPNotFound:
    return web.HTTPNotFound(text="unknown group")
