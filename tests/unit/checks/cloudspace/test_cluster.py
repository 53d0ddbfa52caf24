"""Responses that a real API server cannot be made to give on demand. tests/integration has the tests with a real one."""

import asyncio
import json

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from checks.base import Level, Result, RunLog, Status
from checks.cloudspace.check import CloudspaceCheck, CloudspaceOptions
from checks.cloudspace.facts import CloudspaceFacts

Reply = tuple[int, str] | None
"""The status, and the body or (with 429) the Retry-After header. None is no response at all."""
READY = {"metadata": {"name": "ready", "labels": {"pool": "a"}}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}
NODES = (200, json.dumps({"items": [READY]}))
NO_PODS = (200, '{"items": []}')
FIRST_PAGE = (200, '{"items": [], "metadata": {"continue": "next"}}')


async def probe(replies: list[Reply], timeout_s: float = 30.0) -> tuple[Result, CloudspaceFacts]:
    """Run the check against a server that sends these replies in order, assert that all were used, and return the result and facts."""
    remaining = list(replies)
    finished = asyncio.Event()

    async def respond(_: web.BaseRequest) -> web.Response:
        reply = remaining.pop(0)
        if reply is None:
            await finished.wait()
            return web.Response()
        return web.Response(status=reply[0], text=reply[1], headers={"retry-after": reply[1]} if reply[0] == 429 else {})

    async with RawTestServer(respond) as server:
        options = {"cloudspace": "east", "url": str(server.make_url("")), "provider": {"type": "kubernetes", "pool_label": "pool"}}
        result = await CloudspaceCheck(Level.READINESS, CloudspaceOptions.model_validate(options)).probe(timeout_s, RunLog())
        finished.set()
    assert remaining == []
    assert isinstance(result.facts, CloudspaceFacts)
    return result, result.facts


@pytest.mark.parametrize(
    ("replies", "status", "responds", "message"),
    [
        ([(429, "0"), (429, "0"), NODES, (429, "0"), NO_PODS], Status.HEALTHY, True, "1 of 1 nodes"),
        ([(429, "3600")], Status.UNKNOWN, True, "throttling this account (HTTP 429)"),
        ([(429, "0")] * 10, Status.UNKNOWN, True, "throttling this account (HTTP 429)"),
        ([FIRST_PAGE, (410, "")], Status.UNKNOWN, True, "HTTP 410"),
        ([FIRST_PAGE] * 3, Status.UNKNOWN, True, "more than 3 pages of nodes"),
        ([(410, "")], Status.UNHEALTHY, False, "returned HTTP 410"),
        ([(500, "")], Status.UNHEALTHY, False, "returned HTTP 500"),
        ([(302, "")], Status.UNKNOWN, False, "is not a Kubernetes API server: it returned HTTP 302"),
        ([(404, "")], Status.UNKNOWN, False, "is not a Kubernetes API server: it returned HTTP 404"),
        ([(200, '{"items": [{"metadata": {"name"')], Status.UNHEALTHY, True, "sent an invalid response"),
        ([(200, "{}")], Status.UNHEALTHY, True, "sent an invalid response"),
    ],
)
async def test_api_responses_determine_status_and_message(
    replies: list[Reply], status: Status, responds: bool, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("checks.cloudspace.api.MAX_PAGES", 3)
    result, facts = await probe(replies)
    assert (result.status, facts.api_answers) == (status, responds)
    assert message in result.sentence


async def test_a_cluster_that_is_too_large_for_the_timeout_is_not_down() -> None:
    result, facts = await probe([FIRST_PAGE, None], timeout_s=1.0)
    assert (result.status, facts.api_answers) == (Status.UNKNOWN, True)
    assert result.sentence.endswith("within 1 s; raise `timeout`")


async def test_a_node_without_conditions_is_not_ready() -> None:
    _, facts = await probe([(200, json.dumps({"items": [{"metadata": {"name": "new"}}, READY]})), NO_PODS])
    assert facts.cluster is not None
    assert [(node.name, node.pool, node.is_ready) for node in facts.cluster.nodes] == [("new", "", False), ("ready", "a", True)]
