import io
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from agent.web import heartbeats
from checks.heartbeat import HeartbeatOptions
from checks.network import ProbeFailed

LOG = "status=ok\ncopied 3 files & 2 links\n"


class Recorder:
    """One heartbeat check that accepts every token."""

    def __init__(self) -> None:
        self.exit_codes: list[int] = []

    def has_check(self, _check: str) -> bool:
        return True

    def accepts(self, _check: str, _token: str) -> bool:
        return True

    async def record(self, _check: str, exit_code: int) -> None:
        self.exit_codes.append(exit_code)


@pytest.mark.parametrize(
    ("query", "body", "exit_codes"),
    [
        ("", "exit_code=1", [1]),
        ("?exit_code=0", f"exit_code=2&{LOG}", [2]),
        ("", '\ufeff{"log": "exit_code=0", "exitCode": 3}', [3]),
        ("", '{"status": "FAILED"}', [1]),
        ("", '{"success": false}', [1]),
        ("", '{"ok": 0}', [1]),
        ("", "status=0", [0]),
        ("", {"exit_code": "4"}, [4]),
        ("", '{"status": "done", "details": {"status": "error"}}', [0]),
        ("?exit_code=5", LOG * 40_000, [5]),
        ("", LOG, [0]),
        ("", "exit_code=", []),
        ("", f'{{"log": "{"a" * (1 << 20)}", "exit_code": 1}}', []),
    ],
    ids=lambda value: str(value)[:30],
)
async def test_failure_in_the_body_is_recorded_or_refused(query: str, body: str | dict, exit_codes: list[int]) -> None:
    recorder = Recorder()

    async def receive(request: web.Request) -> web.Response:
        return await heartbeats.receive(recorder, request)

    application = web.Application(client_max_size=1024)
    application.router.add_post("/{check}", receive)
    data = aiohttp.FormData(body, default_to_multipart=True) if isinstance(body, dict) else io.BytesIO(body.encode())
    async with TestClient(TestServer(application)) as client, client.post(f"/job{query}", data=data) as response:
        assert (response.status, recorder.exit_codes) == (200 if exit_codes else 400, exit_codes)


def test_token_of_a_deleted_file_is_revoked(tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("0123456789abcdef")
    options = HeartbeatOptions(period="60s", token_file=file)
    assert options.current_token() == "0123456789abcdef"
    file.unlink()
    with pytest.raises(ProbeFailed):
        options.current_token()
