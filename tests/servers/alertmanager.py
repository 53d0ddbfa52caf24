"""A real Alertmanager on loopback, for tests. It forwards every alert to one webhook within a second.

with Alertmanager(binary) as alertmanager:
    alertmanager.start("http://127.0.0.1:8480/api/v1/alerts")
"""

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from pathlib import Path

from agent.demo.throwaway_postgres import free_port
from tests.polling import WAIT_LIMIT_S
from tests.servers.one_process import OneProcess

OK = 200
ROUTE = {"receiver": "quorate", "group_by": ["..."], "group_wait": "100ms", "group_interval": "1s", "repeat_interval": "4h"}


class Alertmanager(OneProcess):
    """A single Alertmanager without clustering."""

    def __init__(self, binary: Path) -> None:
        super().__init__("alertmanager")
        self._binary = binary
        self.port = free_port()

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def start(self, webhook: str = "http://127.0.0.1:9/", token: str = "") -> None:
        """Start Alertmanager with a webhook receiver, and wait until it is ready."""
        webhook_config: dict[str, object] = {"url": webhook, "send_resolved": True}
        if token:
            webhook_config["http_config"] = {"authorization": {"credentials": token}}
        config = self.directory / "alertmanager.yml"  # JSON is YAML, too
        config.write_text(json.dumps({"route": ROUTE, "receivers": [{"name": "quorate", "webhook_configs": [webhook_config]}]}))
        self.start_with(config)

    def start_with(self, config: Path) -> None:
        """Start Alertmanager with this configuration file, and wait until it is ready."""
        listen = f"--web.listen-address=127.0.0.1:{self.port}"
        self.run(self._binary, f"--config.file={config}", f"--storage.path={self.directory}/data", listen, "--cluster.listen-address=")
        self.wait_for_startup(self._is_ready)

    def _is_ready(self) -> bool:
        try:
            self.request("/-/ready")
        except OSError, AssertionError:
            return False
        return True

    def post_alert(self, labels: dict[str, str], *, is_resolved: bool = False) -> None:
        """Post one alert, as Prometheus does."""
        ends = datetime.now(UTC) + (timedelta(seconds=-1) if is_resolved else timedelta(hours=1))
        self.request("/api/v2/alerts", [{"labels": labels, "endsAt": ends.isoformat()}])

    def silence(self, alertname: str, duration_s: float = 3600) -> None:
        """Silence the alert, as an operator would."""
        now = datetime.now(UTC)
        matcher = {"name": "alertname", "value": alertname, "isRegex": False, "isEqual": True}
        times = {"startsAt": now.isoformat(), "endsAt": (now + timedelta(seconds=duration_s)).isoformat()}
        self.request("/api/v2/silences", {"matchers": [matcher], **times, "createdBy": "a test", "comment": "maintenance"})

    def request(self, path: str, value: object = None) -> bytes:
        body = None if value is None else json.dumps(value).encode()
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=WAIT_LIMIT_S)) as connection:
            connection.request("GET" if body is None else "POST", path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            content = response.read()
            assert response.status == OK, content
            return content
