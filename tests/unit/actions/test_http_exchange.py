from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout
from actions.http_exchange import Request, exchange, send
from agent.toolkit.clients.http_response import HttpResponse
from tests.servers.misbehaving import GARBAGE, answering, hung, refused
from tests.unit.actions import web_servers
from tests.unit.actions.web_servers import served

REDIRECT = b"HTTP/1.1 302 Found\r\nLocation: /elsewhere\r\nContent-Length: 2\r\n\r\nno"


async def get(port: int, timeout_s: float = 20.0) -> HttpResponse:
    return await exchange("the other", Request("GET", f"http://127.0.0.1:{port}/"), {}, timeout_s)


async def test_response_is_returned_unchanged() -> None:
    async with answering(REDIRECT) as port:
        assert await get(port) == HttpResponse(302, b"no")


async def test_every_failure_names_the_peer() -> None:
    async with hung() as port:
        with pytest.raises(ActionTimeout, match=r"the other did not respond within 0\.1 s"):
            await get(port, 0.1)
    async with answering(GARBAGE) as port:
        with pytest.raises(ActionError, match="request to the other failed"):
            await get(port)
    with refused() as port, pytest.raises(ActionError, match="the other is unreachable"):
        await get(port)


async def test_a_request_carries_its_body_and_the_headers_of_its_file(tmp_path: Path) -> None:
    headers = tmp_path / "headers"
    headers.write_text("Authorization: Bearer s3cret\n\nX-Reason: fence: now\n")
    requests: list[tuple[str, str, str, str]] = []
    async with served(web_servers.answering(202, requests=requests)) as port:
        request = Request("PUT", f"http://127.0.0.1:{port}/off/pg1?e=7", '{"x": 1}', headers)
        assert await send("the remote fence", request, 20.0) == "the remote fence returned HTTP 202"
    assert requests == [("PUT", "/off/pg1?e=7", '{"x": 1}', "Bearer s3cret")]


@pytest.mark.parametrize("status", [302, 401, 500])
async def test_anything_but_2xx_is_a_failure_and_a_redirect_is_not_followed(status: int) -> None:
    async with served(web_servers.answering(status, "no")) as port:
        with pytest.raises(ActionError, match=f"returned HTTP {status}: no"):
            await send("the remote fence", Request("POST", f"http://127.0.0.1:{port}/"), 20.0)


@pytest.mark.parametrize("content", ["s3cret", ": s3cret", "Bad name: s3cret", "Name: s3\x00cret"])
async def test_invalid_headers_file_fails_without_revealing_its_content(tmp_path: Path, content: str) -> None:
    headers = tmp_path / "headers"
    headers.write_text(content)
    async with served(web_servers.answering(200)) as port:
        with pytest.raises(ActionError) as caught:
            await send("the remote fence", Request("POST", f"http://127.0.0.1:{port}/", "", headers), 20.0)
    assert "s3" not in str(caught.value)


async def test_response_that_echoes_a_secret_is_left_out_of_the_error(tmp_path: Path) -> None:
    headers = tmp_path / "headers"
    headers.write_text("Authorization: Bearer s3cret")
    async with served(web_servers.answering(403, "no right for Bearer s3cret")) as port:
        with pytest.raises(ActionError, match=r"returned HTTP 403$"):
            await send("the remote fence", Request("POST", f"http://127.0.0.1:{port}/", "", headers), 20.0)


async def test_missing_headers_file_is_reported() -> None:
    with pytest.raises(ActionError, match="/nowhere/headers: No such file"):
        await send("the remote fence", Request("POST", "http://127.0.0.1:1/", "", Path("/nowhere/headers")), 20.0)


def test_request_repr_omits_the_body() -> None:
    assert "s3cret" not in repr(Request("POST", "http://127.0.0.1/", "s3cret"))
