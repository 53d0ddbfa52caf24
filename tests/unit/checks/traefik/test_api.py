import pytest
from pydantic import TypeAdapter

from agent.toolkit.clients.http_response import HttpResponse
from checks.network import ProbeFailed, Reason, join_some
from checks.traefik.api import entry_findings, parse, server_findings
from checks.traefik.facts import Router, Service, State

NUMBERS = TypeAdapter(tuple[int, ...])


@pytest.mark.parametrize(
    ("code", "reason", "message"),
    [
        (401, Reason.LOGIN, "wrong or missing password"),
        (403, Reason.LOGIN, "forbidden"),
        (404, Reason.LOCAL, "does not serve its API"),
        (500, Reason.FAILED, "returned HTTP 500"),
    ],
)
def test_error_status_is_reported_with_its_reason(code: int, reason: Reason, message: str) -> None:
    with pytest.raises(ProbeFailed, match=message) as caught:
        parse(NUMBERS, HttpResponse(code, b"[1]", {}, 0.0), "it")
    assert caught.value.failure.reason is reason
    assert parse(NUMBERS, HttpResponse(200, b"[1]", {}, 0.0), "it") == (1,)


def test_enabled_router_and_service_have_no_findings() -> None:
    assert list(entry_findings("router", "a", (Router("a@file", State.ENABLED),))) == []
    assert list(server_findings(Service("a@file", State.ENABLED), must_serve=True)) == []


def test_long_list_is_abbreviated() -> None:
    assert join_some("abc") == "a, b, c"
    assert join_some("abcdefg", "; ") == "a; b; c; d; e; and 2 more"
