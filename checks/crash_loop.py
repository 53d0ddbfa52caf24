"""Recognises a crash loop: a container, task or unit that is restarted again and again, and so is running whenever it is probed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pydantic import TypeAdapter

from agent.toolkit.clients.swarm import Task
from agent.toolkit.text import clean
from checks.base import Level
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, alert_only
from checks.network import Progress
from checks.state_file import StatefulOptions
from checks.stored_entries import StoredEntries

RESTARTS = 3
WINDOW_S = 600
_RATE = f"at least {RESTARTS} restarts in {WINDOW_S // 60} min"


class RestartWatchOptions(DefaultLevelOptions, StatefulOptions):
    """The options of a check type that recognises crash loops."""


@dataclass(frozen=True, slots=True)
class Restarts:
    """A counter of automatic restarts, and when the last few were seen."""

    count: int
    seen_wall_s: tuple[float, ...] = ()

    def recent_wall_s(self, now_wall_s: float) -> tuple[float, ...]:
        return tuple(wall_s for wall_s in self.seen_wall_s if abs(now_wall_s - wall_s) <= WINDOW_S)

    def updated(self, count: int, now_wall_s: float) -> Restarts:
        """Apply a reading. A counter that falls belongs to something that was recreated or started by hand, and begins again."""
        if count < self.count:
            return Restarts(count)
        new_wall_s = (now_wall_s,) * min(count - self.count, RESTARTS)
        return Restarts(count, (*self.recent_wall_s(now_wall_s), *new_wall_s)[-RESTARTS:])


_STORED = TypeAdapter(dict[str, dict[str, Restarts]])


class RestartWatch:
    """Follows the counters on one `host`. Restarts before the first reading do not count, because their times are unknown."""

    def __init__(self, level: Level, options: RestartWatchOptions, host: str = "") -> None:
        self.is_enabled = level is not Level.LIVENESS or options.has_default_level
        self._stored = StoredEntries(options.state_file, host, _STORED, "recent restarts")
        self._restarts: dict[str, Restarts] = {}

    async def findings(self, counts: Mapping[str, int], now_wall_s: float, progress: Progress) -> list[Finding]:
        """Take a reading, by name, and return a finding for each crash loop. It is alert-only, because it outlasts the last crash."""
        if not self.is_enabled:
            return []
        stored = await self._stored.load_once(progress)
        known = self._restarts | {name: restarts for name, restarts in stored.items() if restarts.recent_wall_s(now_wall_s)}
        self._restarts = {name: known.get(name, Restarts(count)).updated(count, now_wall_s) for name, count in counts.items()}
        await self._stored.save({name: restarts for name, restarts in self._restarts.items() if restarts.seen_wall_s}, progress)
        return [
            alert_only(Cause.CRASH_LOOP, f"{name} is in a crash loop: {_RATE}, and {restarts.count} in all")
            for name, restarts in self._restarts.items()
            if len(restarts.seen_wall_s) == RESTARTS
        ]


class TaskWatch:
    """Follows the tasks of a Swarm service. It remembers the last few of each replica, because Swarm may keep no history."""

    def __init__(self) -> None:
        self._recent: dict[str, list[Task]] = {}

    def findings(self, service: str, tasks: Sequence[Task], now_wall_s: float) -> list[Finding]:
        """Take a reading, and return a finding for each replica in a crash loop."""
        slots = {task.slot: {known.identity: known for known in self._recent.get(task.slot, ())} for task in tasks}
        for task in tasks:
            slots[task.slot][task.identity] = task
        self._recent = {
            slot: sorted(known.values(), key=lambda task: task.created_wall_s)[-RESTARTS - 1 :] for slot, known in slots.items()
        }
        findings = []
        for slot, recent in sorted(self._recent.items()):
            if _is_crash_loop(recent, now_wall_s):
                error = next((f" ({clean(task.error)})" for task in reversed(recent) if task.error), "")
                findings.append(alert_only(Cause.CRASH_LOOP, f"{service}.{slot} is in a crash loop: {_RATE}{error}"))
        return findings


def _is_crash_loop(tasks: Sequence[Task], now_wall_s: float) -> bool:
    """Return whether the tasks ended by themselves in quick succession. An update or a drained node is not a crash."""
    is_unplanned = all(task.revision == tasks[-1].revision and task.state != "shutdown" for task in tasks)
    return len(tasks) > RESTARTS and is_unplanned and abs(now_wall_s - tasks[1].created_wall_s) <= WINDOW_S
