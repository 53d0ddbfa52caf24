"""The schedules in a group's configuration, and their times. No I/O is done."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from agent.configuration.model import Group
from agent.toolkit.cron import surrounding_times

DRILL_START_WINDOW_S = 3600.0


@dataclass(frozen=True, slots=True)
class Schedule:
    """One cron expression for one kind of job. A job that cannot start is retried for `start_window_s`, or until the next time."""

    subject: str
    kind: str
    cron: str
    timezone: str
    parameters: Mapping[str, str] = field(default_factory=dict, hash=False)
    start_window_s: float = math.inf
    runs_while_paused: bool = True
    stops_after_failure: bool = False

    @property
    def name(self) -> str:
        """Return a name built from the schedule's parameters, cron expression and time zone.

        An edited schedule therefore counts as a new one, and does not start a job for a time that has already passed.
        """
        return " ".join((*self.parameters.values(), self.cron, self.timezone))

    def surrounding_times(self, wall_s: float) -> tuple[int, float]:
        """Return the latest scheduled time up to `wall_s` (0 if there is none), and the first one after it."""
        return surrounding_times(self.cron, self.timezone, wall_s)


def schedules_of(name: str, group: Group) -> Iterator[Schedule]:
    """Yield the group's schedules, in the order in which they start when several are due."""
    for backup in () if group.backups is None else group.backups.effective_schedules:
        yield Schedule(name, "backup", backup.schedule, backup.timezone, {"type": backup.type})
    if group.drills is None:
        return
    drills = group.drills
    for kind, drill in {
        "switchover": drills.switchover,
        "kill": drills.kill,
        "restore": drills.restore,
        "rehearsal": drills.rehearsal,
    }.items():
        if drill.schedule is not None:
            fields = (name, f"{kind}-drill", drill.schedule, drill.timezone)
            interrupts = kind in ("switchover", "kill")
            yield Schedule(*fields, start_window_s=DRILL_START_WINDOW_S, runs_while_paused=False, stops_after_failure=interrupts)
