"""Records what the agents report about an outage, to compare it with what the client saw.

An operator who is paged relies on the status page and the history, so they must be accurate.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.lab.watching import Observer
from tests.lab.wire import now_ns

PERIOD_S = 0.1
PATIENCE_S = 0.5


@dataclass(frozen=True)
class Told:
    """What an agent reported at `at_ns`: whether the group accepts writes, and since when that has been the case."""

    at_ns: int
    since_ns: int
    is_taken: bool


class Telling:
    """Polls every agent for the group's status. `urls` has the API address of each host."""

    def __init__(self, observer: Observer, urls: Mapping[str, str], token_file: Path, group: str) -> None:
        self._observer = observer
        self._urls = urls
        self._token_file = token_file
        self._group = group
        self._over = threading.Event()
        self._threads = [threading.Thread(target=self._listen, args=(url,), daemon=True) for url in urls.values()]
        self.told: list[Told] = []

    def start(self) -> None:
        self._token = self._token_file.read_text(encoding="ascii").strip()
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join(10 * PATIENCE_S)

    def _listen(self, url: str) -> None:
        while not self._over.wait(PERIOD_S):
            group = self._ask(f"{url}/api/v1/groups/{self._group}")
            writes = (group.get("writes") or {}) if isinstance(group, dict) else {}
            if writes.get("taken") is not None:
                at_ns = now_ns()
                self.told.append(Told(at_ns, at_ns - int(writes["for_s"] * 1e9), writes["taken"]))

    def _ask(self, url: str) -> object:
        status, text = self._observer.ask(url, timeout_s=PATIENCE_S, bearer=self._token)
        return json.loads(text) if status == 200 else None

    def history_s(self) -> float | None:
        """Return the outage of the last leader change according to the history, or None if no agent returns a history."""
        entries = next((found for url in self._urls.values() if (found := self._ask(f"{url}/api/v1/history/{self._group}"))), None)
        return float(entries[-1]["duration_s"]) if isinstance(entries, list) else None


def told_outage_s(told: Iterable[Told], from_ns: int, end_ns: int) -> float:
    """Return the longest outage after `from_ns`, according to what the agents reported while it lasted."""
    said = sorted((each for each in told if from_ns < each.at_ns <= end_ns), key=lambda each: each.at_ns)
    back_ns = end_ns
    longest_ns = 0
    for each in reversed(said):
        if each.is_taken:
            back_ns = each.at_ns
        else:
            longest_ns = max(longest_ns, back_ns - each.since_ns)
    return longest_ns / 1e9
