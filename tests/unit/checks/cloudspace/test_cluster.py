from __future__ import annotations

import json

import pytest

from checks.base import RunLog
from checks.cloudspace.cluster import ClusterClient, Question, Seen
from checks.cloudspace.credentials import ClusterAuth
from checks.cloudspace.kubeconfig import Access, InlineTrust
from checks.network import ProbeFailed, Progress
from tests.servers.http_answers import answering_http


async def look(status: int, text: str = "") -> Seen:
    async with answering_http(status, text) as url:
        access = Access(url, InlineTrust())
        client = ClusterClient("alpha-east", ClusterAuth("its API", lambda: access))
        return await client.look(Progress(RunLog()), Question(("pool",)))


@pytest.mark.parametrize(
    ("status", "text", "sentence"),
    [
        (429, "", "its API returned HTTP 429"),
        (500, "", "its API returned HTTP 500"),
        (302, "", "its API is not a Kubernetes API server: it returned HTTP 302"),
        (404, "", "its API is not a Kubernetes API server: it returned HTTP 404"),
        (200, '{"items": [{"metadata": {"name"', "its API sent an invalid response"),
        (200, "{}", "its API sent an invalid response"),
    ],
)
async def test_answers_that_are_none(status: int, text: str, sentence: str) -> None:
    with pytest.raises(ProbeFailed, match=sentence):
        await look(status, text)


async def test_fields_that_are_not_there_are_no_fault_and_nothing_is_ready_that_does_not_say_so() -> None:
    items = [
        {"metadata": {"name": "new"}},
        {"metadata": {"name": "well", "labels": {"pool": "a"}}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}},
    ]
    seen = await look(200, json.dumps({"items": items}))
    assert [(node.name, node.pool, node.is_ready) for node in seen.cluster.nodes] == [("new", "", False), ("well", "a", True)]
