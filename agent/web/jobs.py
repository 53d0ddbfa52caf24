"""/api/v1/jobs: list, read, plan, start, abort and confirm jobs, and download their files."""

from __future__ import annotations

import asyncio
from typing import Any

from aiohttp import web
from pydantic import BaseModel, ConfigDict, Field

from agent.configuration.section import Name
from agent.reporting.job_status import JobRequest, JobStatus
from agent.web.api import COORDINATOR_TIMEOUT_S, MAX_WHO, MAX_WHY, OperatorRequest, json_body, json_response, one_line, requester_of
from agent.web.source import Sources

START_TIMEOUT_S = 7.5
"""The time limit for planning or starting a job. It is shorter than the CLI waits for a response."""
DEFAULT_LIMIT = 20
MAX_LIMIT = 500
PART_BYTES = 1 << 20
"""The size of one part of a download. It is small enough for a slow link to transfer within the time limit of a request."""


class PlanBody(BaseModel):
    """The body of a request to plan a job. The kind of job validates `parameters`."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    subject: Name
    kind: Name
    parameters: dict[str, Any] = Field(default={}, max_length=32)


class StartBody(PlanBody):
    """The body of a request to start a job. A repeated request with the same `identity` returns the same job."""

    identity: str = Field(pattern=r"^[0-9a-f]{8,32}$")
    confirmed: bool = False
    who: str = Field(default="", max_length=MAX_WHO)
    why: str = Field(default="", max_length=MAX_WHY)


class AbortBody(OperatorRequest):
    """The body of a request to abort a job. `force` also stops a job that is past its point of no return."""

    force: bool = False


async def list_jobs(sources: Sources, request: web.Request) -> web.Response:
    limit = request.query.get("limit", str(DEFAULT_LIMIT))
    if not (limit.isascii() and limit.isdecimal() and len(limit) < 5 and int(limit) <= MAX_LIMIT):
        raise web.HTTPBadRequest(text=f"limit: expected a number from 0 to {MAX_LIMIT}")
    subject = request.query.get("subject", "")
    if subject:
        _refuse_unknown(sources, subject)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        return json_response(await (await sources.status.jobs()).list_jobs(subject, request.query.get("kind", ""), int(limit)))


async def read(sources: Sources, request: web.Request) -> web.Response:
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        return _job_response(await (await sources.status.jobs()).find(request.match_info["identity"]))


async def plan(sources: Sources, request: web.Request) -> web.Response:
    """Plan a job without changing anything. A refusal is part of the plan, so the status is 200."""
    body = await json_body(PlanBody, request)
    _refuse_unknown(sources, body.subject)
    async with asyncio.timeout(START_TIMEOUT_S):
        return json_response(await (await sources.status.jobs()).plan(body.subject, body.kind, body.parameters))


async def start(sources: Sources, request: web.Request) -> web.Response:
    body = await json_body(StartBody, request)
    _refuse_unknown(sources, body.subject)
    job_request = JobRequest(
        body.identity, body.subject, body.kind, body.parameters, requester_of(request, body.who), one_line(body.why), body.confirmed
    )
    async with asyncio.timeout(START_TIMEOUT_S):
        return json_response(await (await sources.status.jobs()).start(job_request), 202)


async def abort(sources: Sources, request: web.Request) -> web.Response:
    body = await json_body(AbortBody, request)
    identity = request.match_info["identity"]
    who = requester_of(request, body.who)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        return _job_response(await (await sources.status.jobs()).abort(identity, who, one_line(body.why), is_forced=body.force))


async def confirm(sources: Sources, request: web.Request) -> web.Response:
    who = requester_of(request, (await json_body(OperatorRequest, request)).who)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        return _job_response(await (await sources.status.jobs()).confirm(request.match_info["identity"], who))


async def download(sources: Sources, request: web.Request) -> web.Response:
    """Respond with the part of the job's file that begins at `offset`. An empty response marks the end of the file."""
    offset = request.query.get("offset", "0")
    if not (offset.isascii() and offset.isdecimal() and len(offset) < 16):
        raise web.HTTPBadRequest(text="offset: expected a number of bytes")
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        part = await (await sources.status.jobs()).read_file(request.match_info["identity"], int(offset), PART_BYTES)
    if part is None:
        raise web.HTTPNotFound(text="the job offers no file on this node")
    return web.Response(body=part, content_type="application/octet-stream")


def _refuse_unknown(sources: Sources, subject: str) -> None:
    if not sources.groups.has_group(subject) and sources.status.split(subject) is None:
        raise web.HTTPNotFound(text="unknown group")


def _job_response(job: JobStatus | None) -> web.Response:
    if job is None:
        raise web.HTTPNotFound(text="unknown job, or its report has been deleted")
    return json_response(job)
