"""Scores the alerts of a rule against what happened in each series."""

from dataclasses import dataclass, field

import numpy as np

from tests.forecasts.series import BEGIN, DAY, END, HOUR, Mask, Values

MERGE_GAP = 6 * HOUR
"""Stretches of firing that are at most this far apart count as one warning."""
TRUE_WITHIN = 72 * HOUR
USEFUL_LEAD = HOUR


@dataclass
class Score:
    """Totals over any number of series. `leads_h` has the lead time of each detected event."""

    true_warnings: int = 0
    false_warnings: int = 0
    events: int = 0
    healthy: int = 0
    false_on_healthy: int = 0
    leads_h: list[float] = field(default_factory=list)

    @property
    def precision(self) -> float:
        return self.true_warnings / max(1, self.true_warnings + self.false_warnings)

    @property
    def recall(self) -> float:
        return len(self.leads_h) / max(1, self.events)

    @property
    def false_per_healthy_month(self) -> float:
        return self.false_on_healthy / max(1, self.healthy) * 30 * DAY / (END - BEGIN)

    def add_exhaustions(self, free: Values, firing: Mask) -> None:
        """Score exhaustion warnings.

        A warning is true if the resource runs out within 72 h. An exhaustion is detected if a true warning came at least 1 h before.
        """
        for row, fires in zip(free, firing, strict=True):
            exhausted_at = next(iter(np.flatnonzero(row <= 0).tolist()), None)
            if exhausted_at is not None and exhausted_at <= BEGIN:
                continue
            warnings = _warnings(fires[:exhausted_at])
            leads = [exhausted_at - start for start in warnings if exhausted_at is not None and exhausted_at - start <= TRUE_WITHIN]
            self._count(len(warnings), len(leads), is_healthy=exhausted_at is None)
            if exhausted_at is not None and exhausted_at <= END:
                self.events += 1
                self.leads_h += [lead / HOUR for lead in leads[:1] if lead >= USEFUL_LEAD]

    def add_slowdowns(self, slowed: Mask, firing: Mask) -> None:
        """Add the slowdown warnings to the score. A warning is correct if it begins during a slowdown, so lead times are never positive."""
        for row, fires in zip(slowed, firing, strict=True):
            warnings = _warnings(fires)
            leads = [int(row.argmax()) - start for start in warnings if row[start]]
            self._count(len(warnings), len(leads), is_healthy=not row.any())
            self.events += bool(row.any())
            self.leads_h += [lead / HOUR for lead in leads[:1]]

    def _count(self, warnings: int, true_count: int, *, is_healthy: bool) -> None:
        self.true_warnings += true_count
        self.false_warnings += warnings - true_count
        self.healthy += is_healthy
        self.false_on_healthy += warnings if is_healthy else 0


def _warnings(fires: Mask) -> list[int]:
    """Return the index of the first sample of each warning in the scored period."""
    at = BEGIN + np.flatnonzero(fires[BEGIN:END])
    return at[np.diff(at, prepend=0) > MERGE_GAP].tolist()
