import pytest

from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.security.tls import Tls
from checks.base import RunLog, Status
from checks.http_client import HttpClient
from checks.network import Progress
from checks.traefik.clients import TRAEFIK_ERROR_RESPONSES, RequestOptions, evaluate, probe_request
from tests.servers.misbehaving import answering, refused

URL = "http://web.test/health"


def problem(code: int, body: bytes, **options: object) -> str:
    finding = evaluate(RequestOptions.model_validate({"url": URL, **options}), HttpResponse(code, body, {}, 0.0))
    assert finding is None or finding[0] is Status.UNHEALTHY
    return "" if finding is None else finding[1].removeprefix(f"{URL} ")


def test_response_is_compared_with_the_expected_status_and_text() -> None:
    assert problem(200, b"") == ""
    assert problem(404, b"no such page", expect_status=404) == ""
    assert problem(500, b"") == "returned HTTP 500, expected 2xx"
    assert problem(200, b"all is well", expect_text="well") == ""
    assert problem(200, b"hm", expect_text="well") == "returned HTTP 200, but the body does not contain expect_text"


@pytest.mark.parametrize(("code", "body"), TRAEFIK_ERROR_RESPONSES)
def test_traefiks_own_error_response_never_passes(code: int, body: str) -> None:
    assert problem(code, f"{body}\n".encode(), expect_status=code).startswith(f"returned HTTP {code} from Traefik itself (")


async def test_request_connects_to_the_entry_point_with_the_urls_host_name() -> None:
    client = HttpClient("the entry point", "http:", Tls(), connect_to="127.0.0.1")
    async with answering(b"HTTP/1.1 204 No Content\r\n\r\n", after_bytes=20) as port:
        assert await probe_request(RequestOptions(url=f"http://web.test:{port}/"), client, Progress(RunLog())) is None
    with refused() as port:
        url = f"http://web.test:{port}/"
        expected = (Status.UNHEALTHY, f"{url}: the entry point refuses connections", "connection_refused")
        assert await probe_request(RequestOptions(url=url), client, Progress(RunLog())) == (*expected, False)
