"""Ninety days of generated history, recorded by the agent's own code, and an independent calculation of its figures.

Time advances in minutes. Each check has outages, slow periods and unknown ones, a weekly maintenance window and, for one in ten, a nightly
one. The agent is down twice, and the clock is set back by an hour and forward by two.
"""

import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from agent.configuration.loader import parse
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.rise_fall import RiseFall
from agent.monitoring.scheduler import CheckState, ScheduledCheck
from agent.toolkit.instant import NANOSECONDS, Instant
from checks.base import Result, Status
from tests.polling import WAIT_LIMIT_S

DAY = 1440
MINUTES = 90 * DAY
STATUSES = {"h": Status.HEALTHY, "d": Status.DEGRADED, "u": Status.UNHEALTHY, "k": Status.UNKNOWN}
CLOCK_STEPS = {40 * DAY + 600: -60, 70 * DAY + 600: 120}
RESTARTED = range(20 * DAY + 700, 20 * DAY + 707)
REBOOTED = range(75 * DAY + 700, 75 * DAY + 790)
OBJECTIVE = 0.995
MESSAGE = "HTTP 503 from http://192.0.2.51/health (expected 200 to 299)"


@dataclass
class SettableClock:
    """A clock that a test sets. `wall_at_zero_s` is what the wall clock shows when `elapsed_s` is 0."""

    wall_at_zero_s: float
    elapsed_s: float = 0.0

    def now(self) -> Instant:
        return Instant(round(self.elapsed_s * NANOSECONDS), round(self.elapsed_s * NANOSECONDS))

    def wall_s(self) -> float:
        return self.wall_at_zero_s + self.elapsed_s


def started_history(directory: Path, clock, names, silenced=tuple, **keys) -> AvailabilityHistory:
    checks = {name: {"type": "tcp", "address": "192.0.2.1:80", **keys} for name in names}
    history = AvailabilityHistory("n1", directory, clock, silenced)
    history.reconfigure(parse(json.dumps({"checks": checks}), "test", {}), names, ())
    return history


def run_of(name: str, status: Status, every_s: float = 5.0, message: str = MESSAGE, latency_s: float = 0.25) -> CheckState:
    scheduled = ScheduledCheck(name, None, every_s, 0, 1, 1)
    return CheckState(scheduled, RiseFall(1, 1, status), Result(status, message, latency_s, causes=("unexpected_status",)))


def windows_of(number: int) -> list[range]:
    return [range(day * DAY + 180, day * DAY + 240) for day in range(0, 90, 1 if number % 10 == 0 else 7)]


def timeline(number: int) -> str:
    """Return a letter for each minute. The first check has an outage during every kind of event."""
    random = Random(number)  # noqa: S311 - test data
    letters = bytearray(b"h" * MINUTES)
    periods = [(random.randrange(10, MINUTES - 40), random.randrange(1, 30), random.choice(b"uuudk")) for _ in range(50)]
    events = (*CLOCK_STEPS, RESTARTED.start, REBOOTED.start, 7 * DAY + 180, 14 * DAY + 240, 21 * DAY + 200)
    periods += [(minute - 5, 15, ord("u")) for minute in events if number == 0]
    for start, length, letter in periods:
        letters[start : start + length] = bytes([letter]) * length
    return letters.decode()


@dataclass
class GeneratedHistory:
    """The history of `count` checks, which ends at `end_wall_s`."""

    count: int
    end_wall_s: int
    timelines: dict[str, str] = field(init=False)

    def __post_init__(self) -> None:
        self.timelines = {f"check-{number}": timeline(number) for number in range(self.count)}

    def wall_s(self, minute: int) -> int:
        return self.end_wall_s + 60 * (minute - MINUTES - sum(step for at, step in CLOCK_STEPS.items() if at > minute))

    async def record(self, directory: Path) -> None:
        """Write the history into a node's state directory. A check is run whenever its status changes, and at least once a day."""
        runs = {minute: set(self.timelines) for minute in (*range(0, MINUTES, DAY), RESTARTED.stop, REBOOTED.stop)}
        silences: dict[int, set[str]] = {}
        for number, (name, letters) in enumerate(self.timelines.items()):
            for match in re.finditer(r"h+|d+|u+|k+", letters):
                runs.setdefault(match.start(), set()).add(name)
            for window in windows_of(number):
                silences.setdefault(window.start, set()).add(name)
                silences.setdefault(window.stop, set())
        clock = SettableClock(0)
        silenced: set[str] = set()
        history = None
        for minute in sorted({*runs, *silences, *CLOCK_STEPS, RESTARTED.start, REBOOTED.start, MINUTES}):
            clock.elapsed_s = 60 * minute
            clock.wall_at_zero_s = self.wall_s(minute) - clock.elapsed_s
            if minute in (RESTARTED.start, REBOOTED.start, MINUTES):
                await history.save(WAIT_LIMIT_S)
                await history.close()
                history = None
            if minute in RESTARTED or minute in REBOOTED or minute == MINUTES:
                continue
            history = history or started_history(directory, clock, tuple(self.timelines), lambda: silenced)  # noqa: B023 - it is changed
            silenced = silences.get(minute, silenced)
            history.follow_silences()
            for name in runs.get(minute, ()):
                history.record_check(run_of(name, STATUSES[self.timelines[name][minute]], every_s=86400))
            if minute % DAY == 0:
                await history.save(WAIT_LIMIT_S)

    def expected(self, number: int, start_wall_s: int) -> dict[str, float]:
        """Count the minutes of one check from `start_wall_s` on. This shares no code with the agent."""
        truth = self.timelines[f"check-{number}"]
        letters = bytearray(truth.encode())
        for window in windows_of(number):
            first = window.start
            while first < window.stop and truth[window.start - 1] == truth[first] == "u":
                first += 1
            letters[first : window.stop] = b"m" * (window.stop - first)
        for gap in (RESTARTED, REBOOTED):
            letters[gap.start : gap.stop] = b"-" * len(gap)
        edges = (0, *CLOCK_STEPS, MINUTES)
        parts = [letters[a + max(0, (start_wall_s - self.wall_s(a)) // 60) : b].decode() for a, b in zip(edges, edges[1:], strict=False)]  # noqa: RUF007
        counted = "|".join(parts)
        available_s, down_s, unknown_s = (60 * sum(map(counted.count, kinds)) for kinds in ("hd", "u", "k"))
        skipped_s = sum(60 * step for at, step in CLOCK_STEPS.items() if step > 0 and self.wall_s(at) > start_wall_s)
        return {
            "availability_ratio": available_s / (available_s + down_s + unknown_s),
            "available_s": available_s,
            "down_s": down_s,
            "unknown_s": unknown_s,
            "maintenance_s": 60 * counted.count("m"),
            "unobserved_s": 60 * counted.count("-") + skipped_s + max(0, self.wall_s(0) - start_wall_s),
            "outages": len(re.findall("u+(?:-{1,10}u+)*", counted)),
            "budget_left_s": round((1 - OBJECTIVE) * (available_s + down_s + unknown_s) - down_s - unknown_s, 3),
        }

    def differences(self, subjects: list[dict], start_wall_s: int) -> list[str]:
        """Return where the `subjects` of a report in JSON differ from the independent calculation."""
        reported = {subject["name"]: subject | subject["objective"] for subject in subjects}
        return [
            f"check-{number}: {key} is {reported[f'check-{number}'][key]}, but should be {value}"
            for number in range(self.count)
            for key, value in self.expected(number, start_wall_s).items()
            if reported[f"check-{number}"][key] != value
        ]
