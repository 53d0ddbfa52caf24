"""Records what the agents report about an outage, to compare it with what the client saw.

An operator who is paged relies on the status page, so it must be accurate.
"""

import json
import threading
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.processes import Observer
from tests.lab.measurement.promises import Statement

REQUEST_TIMEOUT_S = 0.5


@dataclass(frozen=True)
class StatusSample:
    """What an agent reported at `at_ns`: whether the group accepts writes, and since when that has been the case."""

    at_ns: int
    since_ns: int
    accepts_writes: bool


class StatusRecorder:
    """Polls every agent for the group's status. `urls` has the API address of each host."""

    def __init__(self, observer: Observer, urls: Mapping[str, str], token_file: Path, group: str, interval_s: float) -> None:
        self._interval_s = interval_s
        self._observer = observer
        self._token_file = token_file
        self._group = group
        self._stopped = threading.Event()
        self._threads = [threading.Thread(target=self._poll, args=item, daemon=True) for item in urls.items()]
        self.samples: list[StatusSample] = []
        self.statements: list[Statement] = []
        """Each verdict during an outage."""

    def start(self) -> None:
        self._token = self._token_file.read_text(encoding="ascii").strip()
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join(10 * REQUEST_TIMEOUT_S)

    def _poll(self, node: str, url: str) -> None:
        while not self._stopped.wait(self._interval_s):
            group = self._get_json(f"{url}/api/v1/groups/{self._group}")
            writes = (group.get("writes") or {}) if isinstance(group, dict) else {}
            if writes.get("taken") is not None:
                at_ns = now_ns()
                self.samples.append(StatusSample(at_ns, at_ns - int(writes["for_s"] * 1e9), writes["taken"]))
            if writes.get("taken") is False and (verdict := group.get("verdict")):
                text = f"{verdict['sentence']}; {verdict['why']}. {verdict['step']['words']}: {verdict['step']['command']}"
                self.statements.append(Statement(now_ns() / 1e9, node, text))

    def _get_json(self, url: str) -> object:
        status, text = self._observer.request(url, timeout_s=REQUEST_TIMEOUT_S, bearer=self._token)
        return json.loads(text) if status == 200 else None


def reported_outage_s(samples: Iterable[StatusSample], from_ns: int, end_ns: int) -> float:
    """Return the longest outage after `from_ns`, according to what the agents reported while it lasted."""
    relevant = sorted((sample for sample in samples if from_ns < sample.at_ns <= end_ns), key=lambda sample: sample.at_ns)
    recovered_ns = end_ns
    longest_ns = 0
    for sample in reversed(relevant):
        if sample.accepts_writes:
            recovered_ns = sample.at_ns
        else:
            longest_ns = max(longest_ns, recovered_ns - sample.since_ns)
    return longest_ns / 1e9
