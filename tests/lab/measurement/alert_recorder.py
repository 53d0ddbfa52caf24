"""Runs a real Prometheus with the shipped rules on the observer's host, and records when each critical alert fires."""

import json
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.install import needs
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.processes import Observer
from tests.lab.network import ROOT, Host, LabFailed

PART = "Prometheus"
SCRAPE_INTERVAL = "5s"
"""The scrape interval and the rule evaluation interval."""
POLL_INTERVAL_S = 0.5
URL = "http://127.0.0.1:9090/api/v1/alerts"
RULES = ROOT / "alerts" / "quorate.rules.yml"


class AlertRecorder:
    """Records the alerts that Prometheus fires. `targets` are the agents' addresses, with ports."""

    def __init__(self, host: Host, directory: Path, observer: Observer, targets: Sequence[str]) -> None:
        self._host = host
        self._directory = directory
        self._observer = observer
        self._targets = targets
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._poll, daemon=True, name="Prometheus poller")
        self.fired: dict[str, int] = {}
        """The time at which each critical alert was first seen firing, by alert name."""

    def start(self) -> None:
        """Start Prometheus and begin polling its alerts."""
        part = needs.PARTS[PART]
        if (binary := part.find()) is None:
            raise LabFailed(f"{part.left_out}; {part.hint}")
        self._directory.mkdir()
        config = {
            "global": {"scrape_interval": SCRAPE_INTERVAL, "evaluation_interval": SCRAPE_INTERVAL},
            "rule_files": [str(RULES)],
            "scrape_configs": [{"job_name": "quorate", "static_configs": [{"targets": list(self._targets)}]}],
        }
        (self._directory / "prometheus.yml").write_text(json.dumps(config))  # JSON is YAML, too
        paths = {"config.file": self._directory / "prometheus.yml", "storage.tsdb.path": self._directory / "data"}
        command = [str(binary), "--web.listen-address=127.0.0.1:9090", *(f"--{option}={path}" for option, path in paths.items())]
        self._host.start_unit("prometheus", command, self._directory / "log")
        self._thread.start()

    def stop(self) -> None:
        """Stop polling."""
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join(10.0)

    def _poll(self) -> None:
        while not self._stopped.wait(POLL_INTERVAL_S):
            status, text = self._observer.request(URL)
            if status == 200:
                for name in critical_alerts(json.loads(text)):
                    self.fired.setdefault(name, now_ns())


def critical_alerts(reply: Mapping[str, Mapping[str, Sequence[Mapping[str, object]]]]) -> list[str]:
    """Return the names of the firing critical alerts in a response from Prometheus."""
    labels = [alert["labels"] for alert in reply["data"]["alerts"] if alert["state"] == "firing"]
    return [str(label_set["alertname"]) for label_set in labels if isinstance(label_set, dict) and label_set.get("severity") == "critical"]
