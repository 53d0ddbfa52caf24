import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.unit.agent.cli.conftest import Run


class WebhookHandler(BaseHTTPRequestHandler):
    """Accepts requests to /good and rejects all others."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200 if self.path == "/good" else 403)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def port() -> Iterator[int]:
    """Yield the port of a webhook server, which runs in a thread because the command has its own event loop."""
    with ThreadingHTTPServer(("127.0.0.1", 0), WebhookHandler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_address[1]
        server.shutdown()


def test_each_channel_is_tested_and_its_result_printed(quorate: Run, config: Path, port: int) -> None:
    section = """
notifications:
  ops: {{webhook: {{url: "http://127.0.0.1:{port}/good"}}}}
  pulse: {{webhook: {{url: "http://127.0.0.1:{port}/hunter2"}}, every: 1m}}
"""
    config.write_text(config.read_text() + section.format(port=port))
    common_args = ("--config", config, "--node", "pg1")
    result = quorate("notify", "test", "ops", *common_args)
    assert (result.code, result.out, result.err) == (0, f"ops: delivered to webhook at 127.0.0.1:{port} (HTTP 200)\n", "")
    result = quorate("notify", "test", *common_args)
    assert (result.code, result.out.splitlines()[1]) == (1, f"pulse: NOT delivered to webhook at 127.0.0.1:{port} (HTTP 403)")
    assert result.err.endswith(" for pulse\n")
    assert "op (did you mean ops?)" in quorate("notify", "test", "op", *common_args).err


def test_no_configured_channel_points_to_the_documentation(quorate: Run, config: Path) -> None:
    result = quorate("notify", "test", "--config", config, "--node", "pg1")
    assert (result.code, "docs/notifications.md" in result.err) == (64, True)
