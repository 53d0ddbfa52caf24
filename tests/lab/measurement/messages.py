"""Compares the notifications about a group with what its client had. Times are CLOCK_BOOTTIME in seconds."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from tests.lab.measurement.downtime import TOLERATED_SHARE, Gap

AFTER_S = 10.0
"""The default delay of a channel."""
DETECTION_S = 5.0
"""The agents may see an outage begin this much later than the client."""
DELIVERY_S = 20.0
"""An agent that boots needs this long to start, to give up on the coordinator, and to send."""
_LENGTH = re.compile(r"after (?:up to )?([\d.]+) (s|min) of downtime")
_CLAIM = re.compile(r"OUTAGE for \d+ (?:s|min)(?!, as far as)")
"""A node that cannot reach the coordinator says that it may be wrong."""
_ASSUMPTION = re.compile(r"assuming [\w, -]+ down")
"""The downtime before a recovery follows from what the operator has stated."""
_LOSS = re.compile(r"loss of|may be lost|restore point is lost|[Aa]ny writes .{1,40} are lost")


@dataclass(frozen=True)
class Heard:
    """One notice about the group."""

    at_s: float
    event: str
    stage: str
    sentence: str

    @property
    def length_s(self) -> float | None:
        found = _LENGTH.search(self.sentence)
        return None if found is None else float(found[1]) * (60 if found[2] == "min" else 1)

    @property
    def is_about_an_outage(self) -> bool:
        return self.event in ("group.no_writes", "group.site_lost") or self.length_s is not None


def unreported_outages(gaps: Sequence[Gap], heard: Sequence[Heard], steps_s: Sequence[float], end_s: float) -> Iterator[str]:
    """Yield what is missing about each long outage. Any step during it may be the one that lets a node send again."""
    for gap in (gap for gap in gaps if gap.min_s >= AFTER_S + DETECTION_S):
        outage = f"the outage of {gap.end_s - gap.start_s:.0f} s"
        reports = [notice for notice in heard if notice.is_about_an_outage and notice.at_s > gap.start_s]
        due_s = max([gap.start_s + DETECTION_S, *(at_s for at_s in steps_s if at_s < gap.end_s)]) + AFTER_S + DELIVERY_S
        if not reports and (gap.end_s < end_s or due_s < end_s):
            yield f"{outage} was not notified"
        elif reports and reports[0].at_s > due_s:
            yield f"{outage} was notified {reports[0].at_s - gap.start_s:.0f} s after it began"
        if reports and gap.end_s < end_s and not any(_has_length(notice, gap, gaps) for notice in reports):
            yield f"no message has the length of {outage}; they say {[notice.length_s for notice in reports]}"
        if any(notice.stage == "over" and gap.start_s + DETECTION_S < notice.at_s < gap.start_s + gap.min_s for notice in reports):
            yield f"{outage} was reported as resolved while it lasted"


def _has_length(notice: Heard, gap: Gap, gaps: Sequence[Gap]) -> bool:
    """Return whether the notice gives the length of this outage, with any that it was not told apart from."""
    if notice.length_s is None or notice.at_s < gap.start_s + gap.min_s:
        return False
    tolerance_s = max(30.0 if " min of" in notice.sentence else 2.0, TOLERATED_SHARE * gap.min_s)
    nearby = (other for other in gaps if other.start_s < notice.at_s and other.end_s > gap.start_s - AFTER_S - DETECTION_S)
    return gap.min_s - tolerance_s <= notice.length_s <= sum(other.max_s for other in nearby) + tolerance_s


def false_outages(gaps: Sequence[Gap], heard: Sequence[Heard], after_s: float = AFTER_S) -> Iterator[str]:
    """Yield each claim of an outage that the client has not had. A message can be delayed, so any earlier outage justifies it."""
    for notice in (notice for notice in heard if not _ASSUMPTION.search(notice.sentence)):
        is_page = _CLAIM.search(notice.sentence) is not None
        claimed_s = after_s if is_page else notice.length_s or 0.0
        had_s = sum(gap.max_s for gap in gaps if gap.start_s < notice.at_s and gap.max_s > 1)
        if (is_page or claimed_s >= AFTER_S) and had_s < (1 - TOLERATED_SHARE) * claimed_s - (30 if " min of" in notice.sentence else 0):
            yield f"the client had {had_s:.1f} s without writes, but was told: {notice.sentence}"


def end_of_slow_bootstrap(heard: Sequence[Heard], first_write_s: float) -> list[Heard]:
    """Return the resolutions of a page that preceded the client's first write.

    They can arrive after the scenario has begun. If it has partitioned the nodes by then, each side sends one with about the same length.
    """
    notices = [notice for notice in heard if notice.event == "group.no_writes"]
    if not any(notice.stage == "began" and notice.at_s < first_write_s for notice in notices):
        return []
    ends = [notice for notice in notices if notice.stage == "over"]
    return [end for end in ends if end.at_s - ends[0].at_s < AFTER_S and abs((end.length_s or 0) - (ends[0].length_s or 0)) <= 2]


def unreported_loss(lost_rows: int | None, heard: Sequence[Heard]) -> Iterator[str]:
    if lost_rows and not any(_LOSS.search(notice.sentence) for notice in heard):
        yield f"no message names the loss of {lost_rows} acknowledged rows"
