"""Runs a real Prometheus with the shipped rules on the observer's host, and records when each critical alert fires."""

from __future__ import annotations

import json
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.install import needs
from tests.lab.network import ROOT, Host, LabFailed
from tests.lab.watching import Observer
from tests.lab.wire import now_ns

PART = "Prometheus"
PERIOD = "5s"
"""The scrape interval and the rule evaluation interval."""
LOOK_S = 0.5
URL = "http://127.0.0.1:9090/api/v1/alerts"
RULES = ROOT / "alerts" / "quorate.rules.yml"


class Alerting:
    """Records the alerts that Prometheus fires. `targets` are the agents' addresses, with ports."""

    def __init__(self, host: Host, folder: Path, observer: Observer, targets: Sequence[str]) -> None:
        self._host = host
        self._folder = folder
        self._observer = observer
        self._targets = targets
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._listen, daemon=True, name="Prometheus poller")
        self.fired: dict[str, int] = {}
        """The time at which each critical alert was first seen firing, by alert name."""

    def start(self) -> None:
        """Start Prometheus and begin polling its alerts."""
        part = needs.PARTS[PART]
        if (binary := part.find()) is None:
            raise LabFailed(f"{part.left_out}; {part.how}")
        self._folder.mkdir()
        config = {
            "global": {"scrape_interval": PERIOD, "evaluation_interval": PERIOD},
            "rule_files": [str(RULES)],
            "scrape_configs": [{"job_name": "quorate", "static_configs": [{"targets": list(self._targets)}]}],
        }
        (self._folder / "prometheus.yml").write_text(json.dumps(config), encoding="utf-8")  # JSON is YAML, too
        places = {"config.file": self._folder / "prometheus.yml", "storage.tsdb.path": self._folder / "data"}
        command = [str(binary), "--web.listen-address=127.0.0.1:9090", *(f"--{option}={place}" for option, place in places.items())]
        self._host.keep("prometheus", command, self._folder / "log")
        self._thread.start()

    def stop(self) -> None:
        """Stop polling."""
        self._over.set()
        if self._thread.is_alive():
            self._thread.join(10.0)

    def _listen(self) -> None:
        while not self._over.wait(LOOK_S):
            status, text = self._observer.ask(URL)
            if status == 200:
                for name in critical_alerts(json.loads(text)):
                    self.fired.setdefault(name, now_ns())


def critical_alerts(said: Mapping[str, Mapping[str, Sequence[Mapping[str, object]]]]) -> list[str]:
    """Return the names of the firing critical alerts in a response from Prometheus."""
    labels = [alert["labels"] for alert in said["data"]["alerts"] if alert["state"] == "firing"]
    return [str(each["alertname"]) for each in labels if isinstance(each, dict) and each.get("severity") == "critical"]
