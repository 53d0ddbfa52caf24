"""Lets a request change something only while its sender still wants that. Every changing route passes through `guarded`.

A request may have a `stamp`, which this agent has issued and which expires by this agent's clock, and `seen`, the state on which its sender
has decided. One without them is tested by its socket: the kernel knows how long it has waited there, and whether its sender has left.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Awaitable, Callable, Mapping

import structlog
from aiohttp import web
from aiohttp.typedefs import Handler
from pydantic import BaseModel, ConfigDict, Field

from agent.coordination.peers.signing import ReplayGuard
from agent.coordination.peers.token_signing import STAMP_TTL_S
from agent.reporting.seen import State, group_state, job_state, refusal_of, run_state, split_state
from agent.toolkit.text import abridged, single_line
from agent.web.api import CONDITION_KEYS, COORDINATOR_TIMEOUT_S, SEEN, json_object, json_response, validated_body
from agent.web.source import Sources

log = structlog.get_logger()

_TCP_INFO = struct.Struct("=B51xI")
"""`tcpi_state` and `tcpi_last_data_recv` of Linux's `struct tcp_info`."""
_TCP_ESTABLISHED = 1

Subject = Mapping[str, object]
"""What names a request's subject: its body, which is not yet validated, and the variables of its path."""
StateReader = Callable[[Sources, Subject], Awaitable[State | None]]
"""Returns the subject's state, or None if the subject is unknown. The route's handler then reports that."""


class Conditions(BaseModel):
    """The keys that the body of every changing request may have."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    stamp: str | None = Field(default=None, max_length=64)
    seen: dict[str, object] = Field(default={}, max_length=1000)


async def of_group(sources: Sources, subject: Subject) -> State | None:
    group = sources.status.group(str(subject.get("group")))
    return None if group is None else group_state(group)


async def of_split(sources: Sources, subject: Subject) -> State | None:
    split = sources.status.split(str(subject.get("name")))
    return None if split is None else split_state(split.status())


async def of_job_subject(sources: Sources, subject: Subject) -> State | None:
    """Return no state if the job has already started, because a request is repeated if its response is lost."""
    name = subject.get("subject")
    seen = subject.get("seen")
    state = await of_group(sources, {"group": name}) or await of_split(sources, {"name": name})
    has_changed = state is not None and isinstance(seen, dict) and refusal_of(seen, state)
    return None if has_changed and "identity" in subject and await of_job(sources, subject) else state


async def of_job(sources: Sources, subject: Subject) -> State | None:
    job = await (await sources.status.jobs()).find(str(subject["identity"]))
    return None if job is None else job_state(job)


async def of_run(sources: Sources, subject: Subject) -> State | None:
    return next((run_state(run) for run in await sources.remediations.runs() if run.identity == subject["identity"]), None)


async def of_remediations(sources: Sources, _subject: Subject) -> State:
    remediations = sources.remediations.status
    return {"paused": "" if remediations is None else remediations.paused}


async def of_silences(sources: Sources, subject: Subject) -> State | None:
    ends = {silence.check: silence.until_wall_s for silence in sources.silences.active()}
    checks = subject.get("checks")
    return {check: ends.get(check) for check in map(str, checks)} if isinstance(checks, list) else None


async def issue_stamp(stamps: ReplayGuard, _request: web.Request) -> web.Response:
    return json_response({"stamp": stamps.stamp()})


def guarded(handler: Handler, read_state: StateReader, sources: Sources, stamps: ReplayGuard) -> Handler:
    """Return a handler that refuses a request which is no longer wanted. `handler` must put its own waits under a deadline."""

    async def handle(request: web.Request) -> web.StreamResponse:
        body = json_object(await request.read()) or {}
        conditions = validated_body(Conditions, {key: body[key] for key in CONDITION_KEYS if key in body})
        request[SEEN] = conditions.seen
        state = None
        if conditions.seen:
            async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
                state = await read_state(sources, {**body, **request.match_info})
        if state is not None and (unknown := sorted(conditions.seen.keys() - state.keys())):
            raise web.HTTPBadRequest(text=f"seen: unknown key {single_line(unknown[0])}; expected {abridged(list(state), 10)}")
        refusal = _expiry(request, conditions.stamp, stamps) or ("" if state is None else refusal_of(conditions.seen, state))
        if refusal:
            log.warning("write.refused", path=request.path, peer=request.remote, sentence=refusal)
            raise web.HTTPConflict(text=refusal)
        return await handler(request)

    return handle


def _expiry(request: web.Request, stamp: str | None, stamps: ReplayGuard) -> str:
    """Return why the request has expired, or an empty string."""
    waited_s = _waited_s(request)
    if waited_s is None:
        cause = "its sender has closed the connection"
    elif waited_s > STAMP_TTL_S:
        cause = f"it has waited {waited_s:.0f} s for this agent"
    elif stamp is not None and not stamps.is_valid(stamp):
        cause = f"its stamp is older than {STAMP_TTL_S:.0f} s, or is not from this agent"
    else:
        return ""
    return f"nothing was done, because the request has expired ({cause}). Check the status, and send it again"


def _waited_s(request: web.Request) -> float | None:
    """Return the time since the kernel received the end of the request, or None if the sender no longer waits for a response."""
    transport = request.transport
    if transport is None or transport.is_closing():
        return None
    info = transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    state, waited_ms = _TCP_INFO.unpack(info)
    return waited_ms / 1000 if state == _TCP_ESTABLISHED else None
