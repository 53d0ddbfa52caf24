"""A real Prometheus on loopback, for tests. It scrapes and evaluates its rules every second, or answers queries about imported samples.

with Prometheus(binary) as prometheus:
    prometheus.start(["127.0.0.1:8480"], {"JobDown": "up == 0"}, ["127.0.0.1:9093"])
"""

import json
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from agent.demo.throwaway_postgres import free_port
from tests.servers.one_process import OneProcess

PERIOD = "1s"
TIMEOUT_S = 600


class Prometheus(OneProcess):
    """One server with its own storage."""

    def __init__(self, binary: Path) -> None:
        super().__init__("prometheus")
        self._binary = binary
        self.port = free_port()

    def start(self, targets: Sequence[str], rules: Mapping[str, str], alertmanagers: Sequence[str]) -> None:
        """Start the server. `rules` maps the name of each alert to its expression."""
        alerts = [{"alert": name, "expr": expression} for name, expression in rules.items()]
        self.start_with_groups(targets, [{"name": "a test's", "rules": alerts}], alertmanagers)

    def start_with_groups(self, targets: Sequence[str], groups: Sequence[object], alertmanagers: Sequence[str]) -> None:
        """Start Prometheus with these rule groups."""
        self._write("rules.yml", {"groups": groups})
        config = {
            "global": {"scrape_interval": PERIOD, "evaluation_interval": PERIOD},
            "rule_files": ["rules.yml"],
            "scrape_configs": [{"job_name": "quorate", "static_configs": [{"targets": list(targets)}]}],
            "alerting": {"alertmanagers": [{"static_configs": [{"targets": list(alertmanagers)}]}]},
        }
        self._serve(config)

    def start_with_samples(self, promtool: Path, samples: Iterable[str]) -> None:
        """Import timestamped OpenMetrics lines, start Prometheus, and wait until it is ready."""
        with (self.directory / "samples").open("w") as file:
            file.writelines(samples)
            file.write("# EOF\n")
        # promtool reads the whole file again for each block, so the blocks are as long as possible.
        command = [promtool, "tsdb", "create-blocks-from", "--max-block-duration=1500h", "openmetrics", file.name, self.directory / "data"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_S)
        self._serve({}, "--storage.tsdb.retention.time=1y", f"--query.timeout={TIMEOUT_S}s")
        self.wait_for_startup(self._is_ready)

    def get(self, path: str, **parameters: object) -> Any:
        """Return the `data` of a successful request to /api/v1/PATH."""
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
            response = connection.getresponse()
            body = response.read()
        assert response.status == 200, f"{parameters}: {body.decode()}"
        return json.loads(body)["data"]

    def _is_ready(self) -> bool:
        try:
            self.get("query", query="1")
        except OSError, AssertionError:
            return False
        return True

    def _serve(self, config: object, *options: str) -> None:
        file = self._write("prometheus.yml", config)
        listen = f"--web.listen-address=127.0.0.1:{self.port}"
        self.run(self._binary, f"--config.file={file}", f"--storage.tsdb.path={self.directory}/data", listen, *options)

    def _write(self, name: str, tree: object) -> Path:
        file = self.directory / name
        file.write_text(json.dumps(tree))  # JSON is YAML, too
        return file
