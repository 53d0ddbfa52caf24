"""/api/v1 and /metrics: the status document and its parts, history, explanation, the event stream, and operators' requests."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from functools import partial
from typing import Any

from aiohttp import web
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from pydantic_core import from_json, to_json

from agent.configuration.parsing.document import dotted_path
from agent.configuration.parsing.validation import Section, validate
from agent.decision.view import IntentKind
from agent.operations.groups import GroupOperations
from agent.reporting.events import Event, EventLog, Listener, TooManyListeners
from agent.reporting.exposition import content_type_for, render
from agent.reporting.metrics import Metrics
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.text import without_controls
from agent.toolkit.threads import in_thread
from agent.web.single_flight import CachedResponse, SingleFlight
from agent.web.source import StatusSource
from agent.web.streams import WRITE_TIMEOUT_S, Streams

WHO = web.RequestKey("who", str)
"""The client's identity, as the access rules determined it."""
SEEN = web.RequestKey("seen", dict)
"""The state that a changing request names."""
CONDITION_KEYS = ("stamp", "seen")
"""The keys of a body that conditions.py reads."""

COORDINATOR_TIMEOUT_S = 5.0
"""The time limit for a request to the coordinator."""
HEARTBEAT_S = 5.0
"""The interval between keepalive lines on an idle event stream, which reveal a dead listener."""
METRICS_CACHE_S = 1.0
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


def json_response(value: object, status: int = 200) -> web.Response:
    """Return a response with the value as JSON."""
    return cached_json(value, status).response()


def cached_json(value: object, status: int = 200) -> CachedResponse:
    """Serialise the value as a JSON response that can be sent to several clients."""
    return CachedResponse(to_json(value, inf_nan_mode="null") + b"\n", status=status)


class ApiHandlers:
    """The request handlers of the API, and the open event streams."""

    def __init__(self, source: StatusSource, groups: GroupOperations, metrics: Metrics) -> None:
        self._source = source
        self._groups = groups
        self._metrics = metrics
        self.streams = Streams()
        self.single_flight = SingleFlight()
        self._cached_flight = SingleFlight(METRICS_CACHE_S)

    async def metrics(self, request: web.Request) -> web.StreamResponse:
        """Respond to a Prometheus scrape."""
        content_type = content_type_for(",".join(request.headers.getall("Accept", [])))

        async def build() -> CachedResponse:
            return CachedResponse(await in_thread(render, self._metrics, self._source.status(), content_type), content_type)

        return await self._cached_flight.respond(request, content_type, build)

    # -------------------------------------------------------------- reads

    async def check(self, request: web.Request) -> web.Response:
        result = await self._source.check(request.match_info["check"])
        if result is None:
            raise web.HTTPNotFound(text="unknown check on this node")
        return json_response(result)

    async def status(self, request: web.Request, name: str = "status") -> web.StreamResponse:
        """Respond with the whole status document if `name` is "status", and otherwise with the document's field of that name."""

        async def build() -> CachedResponse:
            document = self._source.status()
            return cached_json(document if name == "status" else getattr(document, name))

        return await self.single_flight.respond(request, name, build)

    async def overview(self, request: web.Request) -> web.StreamResponse:
        async def build() -> CachedResponse:
            return cached_json(await self._source.overview())

        return await self._cached_flight.respond(request, "overview", build)

    async def group(self, request: web.Request) -> web.Response:
        return json_response(self._group(request))

    async def explain(self, request: web.Request) -> web.Response:
        result = self._source.explain(self._group(request).name)
        if result is None:
            raise web.HTTPServiceUnavailable(text="the group has not been evaluated yet")
        return json_response(result)

    async def history(self, request: web.Request) -> web.StreamResponse:
        group = self._group(request).name

        async def build() -> CachedResponse:
            async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
                return cached_json(await self._groups.history(group))

        return await self.single_flight.respond(request, f"history {group}", build)

    async def intent(self, request: web.Request) -> web.Response:
        group = self._group(request).name
        identity = request.match_info["identity"]
        if not INTENT_ID.fullmatch(identity):
            raise web.HTTPNotFound(text="unknown request; expected a hexadecimal ID")
        async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
            result = await self._groups.intent(group, identity)
        if result is None:
            raise web.HTTPNotFound(text="unknown or expired request")
        return json_response(result)

    def _group(self, request: web.Request) -> GroupStatus:
        result = self._source.group(request.match_info["group"])
        if result is None:
            raise _unknown_group_error()
        return result

    # -------------------------------------------------------------- writes

    async def submit(self, request: web.Request) -> web.Response:
        """Store an operator request with its author and reason. The status is 202, because the group's leader decides on it later."""
        body = await json_body(IntentBody, request)
        group = self._source.group(body.group)
        if group is None:
            raise _unknown_group_error()
        if body.node is not None and (body.kind is not IntentKind.SWITCHOVER or body.node not in {member.name for member in group.members}):
            raise web.HTTPBadRequest(text=f"node: expected a member of {body.group}, and only for a switchover")
        who = requester_of(request, body.who)
        seen_epoch = group.epoch if "epoch" in request[SEEN] else None  # this agent's view may be behind the coordinator
        try:
            async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
                identity = await self._groups.submit(body.kind, body.group, body.node, who, one_line(body.why), seen_epoch)
        except CoordinationRefused:
            raise
        except (CoordinationError, TimeoutError) as error:
            caveat = f"The request may still have been recorded; check `quorate status {body.group}` before you retry"
            raise web.HTTPServiceUnavailable(text=f"{str(error) or 'the coordinator timed out'}. {caveat}") from None
        return json_response({"identity": identity, "group": body.group}, 202)

    async def restart(self, request: web.Request) -> web.Response:
        """Request a restart of this node's service. The status is 202, because the control loop stops and starts it later."""
        body = await json_body(OperatorRequest, request)
        group = self._group(request).name
        self._groups.restart(group, requester_of(request, body.who), one_line(body.why))
        return json_response({"group": group}, 202)

    async def sentinel_event(self, request: web.Request) -> web.Response:
        """Make the groups of this Sentinel master poll again.

        The event is only a hint, and the groups act solely on what they observe. Read access is therefore enough to send it.
        """
        try:
            event = SentinelEvent.model_validate_json(await request.read())
        except ValidationError:
            raise web.HTTPBadRequest(text="expected master and sentence") from None
        groups = self._groups.forward_sentinel_event(event.master, one_line(event.sentence))
        if not groups:
            raise web.HTTPNotFound(text=f"no group on this node has the Sentinel master {one_line(event.master)}")
        return json_response({"groups": groups})

    # -------------------------------------------------------------- events

    async def events(self, request: web.Request) -> web.StreamResponse:
        """Stream server-sent events: first the stored ones after Last-Event-ID, then each new one as it occurs."""
        audit = self._source.audit()
        try:
            listener = audit.listen(after=_last_event_number(request, audit))
        except TooManyListeners as error:
            raise web.HTTPServiceUnavailable(text=str(error)) from None
        with listener:
            return await self.streams.stream(request, partial(_send, listener=listener, run_id=audit.run_id))


async def _send(response: web.StreamResponse, listener: Listener, run_id: str) -> None:
    """Write events until the listener disconnects or is too slow."""
    reported_lost = 0
    while True:
        event = await listener.next(HEARTBEAT_S)
        async with asyncio.timeout(WRITE_TIMEOUT_S):
            if listener.dropped > reported_lost:
                await response.write(b"event: events.lost\ndata: %s\n\n" % to_json({"lost": listener.dropped - reported_lost}))
                reported_lost = listener.dropped
            await response.write(b": nothing new\n\n" if event is None else b"".join(_frame(event, run_id)))


def _frame(event: Event, run_id: str) -> Iterator[bytes]:
    yield f"id: {run_id}:{event.number}\nevent: {event.kind.value}\ndata: ".encode()
    yield to_json(event, inf_nan_mode="null")
    yield b"\n\n"


def _last_event_number(request: web.Request, audit: EventLog) -> int:
    run_id, _, number = request.headers.get("Last-Event-ID", "").partition(":")
    return int(number) if run_id == audit.run_id and number.isascii() and number.isdecimal() and len(number) < 18 else 0


def requester_of(request: web.Request, claimed: str) -> str:
    """Return the requester's name for the audit log: the name that the client claims, with its authenticated identity."""
    authenticated = request[WHO]
    claimed_name = one_line(claimed)
    return f"{claimed_name} ({authenticated})" if claimed_name else authenticated


async def json_body[BodyT: BaseModel](kind: type[BodyT], request: web.Request) -> BodyT:
    if request.content_type != "application/json":
        raise web.HTTPUnsupportedMediaType(text="expected the content type application/json")
    return parse_body(kind, await request.read())


def json_object(body: bytes) -> dict[str, Any] | None:
    """Return the body's values, or None if it is not a JSON object."""
    try:
        values = from_json(body)
    except ValueError:
        return None
    return values if isinstance(values, dict) else None


def parse_body[BodyT: BaseModel](kind: type[BodyT], body: bytes) -> BodyT:
    values = json_object(body)
    if values is None:
        raise web.HTTPBadRequest(text="the body: expected a JSON object")
    return validated_body(kind, {key: value for key, value in values.items() if key not in CONDITION_KEYS})


def validated_body[BodyT: BaseModel](kind: type[BodyT], values: dict[str, Any]) -> BodyT:
    validated = validate(kind, values, Section({}))
    if validated.model is None or validated.problems:
        first = validated.problems[0]
        raise web.HTTPBadRequest(text=f"{dotted_path(first.path) or 'the body'}: {first.sentence}")
    return validated.model


def one_line(text: str) -> str:
    """Return an operator's text without line breaks and control characters, so that it is safe for logs and terminals."""
    return " ".join(without_controls(text).split())


def _unknown_group_error() -> web.HTTPNotFound:
    return web.HTTPNotFound(text="unknown group")
