"""Turns observations into spans. Pure.

Durations are measured on a clock that is never set, and a span is placed at the time that the wall clock showed. So a step forward leaves
a gap, a step back makes spans overlap, and neither changes how long an outage lasted.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from agent.monitoring.availability.spans import Span, State, extended, span_of

GRACE_MS = 10_000
"""An observation may be this much later than twice its interval before the time since the last one counts as not observed."""
MIN_CLOCK_STEP_MS = 1000
SILENCE_DELAY_MS = 5000
"""An agent that has just started may run a check this long before it has read the silences."""
MAX_UNSAVED_SPANS = 10_000
MERGE_MS = 300_000
"""Failed runs that make no outage share one span for this long, so that a flapping check adds few."""


class Subject(NamedTuple):
    """What is available or not: a check, or a group's writes."""

    kind: Literal["check", "group"]
    name: str


@dataclass(frozen=True, slots=True)
class Observation:
    """The state of a subject at `at_ms`. The next observation is expected within `interval_ms`."""

    state: State
    at_ms: int
    interval_ms: int
    cause: str = ""
    note: str = ""
    is_outage: bool = False
    """Whether the subject counts as down, after `rise` and `fall`. That also applies to the preceding observations of the same state."""


@dataclass(slots=True)
class _OpenSpan:
    state: State
    start_ms: int
    first: Observation
    last: Observation
    follows_gap: bool

    @property
    def is_outage(self) -> bool:
        return self.last.is_outage and self.state is not State.MAINTENANCE

    def end_ms(self, now_ms: int) -> int:
        is_overdue = now_ms > self.last.at_ms + 2 * self.last.interval_ms + GRACE_MS
        return self.last.at_ms + self.last.interval_ms if is_overdue else now_ms


class Recorder:
    """The current span of each subject, and in `unsaved` those that have ended. All times that it is given are on the steady clock."""

    def __init__(self, wall_offset_ms: int) -> None:
        self._wall_offset_ms = wall_offset_ms
        self._open: dict[Subject, _OpenSpan] = {}
        self._held: dict[Subject, Span] = {}
        """The failures just before the open span, which further failures may continue."""
        self._recorded_until_ms: dict[Subject, int] = {}
        """The end of each subject's last span."""
        self.has_changed = False
        """Whether an outage has begun or ended since this was last reset."""
        self._in_maintenance: set[Subject] = set()
        self.unsaved: deque[tuple[Subject, Span]] = deque(maxlen=MAX_UNSAVED_SPANS)

    def observe(self, subject: Subject, observation: Observation, since_ms: int | None = None) -> None:
        """Record an observation. `since_ms` is when its state began, if that is known to be earlier."""
        current = self._current(subject, observation.at_ms)
        state = self._effective_state(subject, observation, current)
        self.has_changed |= current is not None and current.last.is_outage != observation.is_outage
        if current is not None and current.state is state and (state is not State.HEALTHY or current.first.note == observation.note):
            current.last = observation
            if (held := self._held.get(subject)) is not None and not self._continues(held, current, observation.at_ms):
                self._release(subject)
            return
        start_ms = observation.at_ms
        if current is not None and since_ms is not None and current.last.state is not observation.state:
            start_ms = min(start_ms, max(since_ms, current.start_ms))
        self._close(subject, start_ms)
        self._open[subject] = _OpenSpan(state, start_ms, observation, observation, follows_gap=current is None)

    def extend_outage(self, subject: Subject, since_ms: int) -> None:
        """Count the time before the current outage as part of it, from `since_ms` on, as far as it was not observed.

        It gets a span of its own, because the open one may have been saved under its start.
        """
        current = self._open.get(subject)
        if current is not None and current.is_outage:
            earlier = replace(current, start_ms=max(since_ms, self._recorded_until_ms.get(subject, since_ms)))
            if (span := self._span(earlier, current.start_ms)) is not None:
                self.unsaved.append((subject, span))

    def end(self, subject: Subject, now_ms: int) -> None:
        """Record that the subject is no longer observed."""
        self._close(subject, now_ms)
        self._release(subject)

    def _close(self, subject: Subject, now_ms: int) -> None:
        """End the open span. A check's failures are held back, and joined with what continues them."""
        current = self._open.pop(subject, None)
        if current is None or (span := self._span(current, now_ms)) is None:
            return
        self._recorded_until_ms[subject] = current.end_ms(now_ms)
        if (held := self._held.get(subject)) is not None and self._continues(held, current, now_ms):
            self._held[subject] = extended(held, span)
            return
        self._release(subject)
        if subject.kind == "check" and current.state is State.UNHEALTHY:
            self._held[subject] = span
        else:
            self.unsaved.append((subject, span))

    def _continues(self, held: Span, current: _OpenSpan, now_ms: int) -> bool:
        if held.outages or current.is_outage:
            return bool(held.outages) and current.is_outage
        return current.state is not State.MAINTENANCE and self.wall_ms(now_ms) - held.start_ms <= MERGE_MS

    def _release(self, subject: Subject) -> None:
        if (held := self._held.pop(subject, None)) is not None:
            self.unsaved.append((subject, held))

    def keep_only(self, subjects: Collection[Subject], now_ms: int) -> None:
        for subject in self._open.keys() - subjects:
            self.end(subject, now_ms)
        self._in_maintenance.intersection_update(subjects)
        self._recorded_until_ms = {subject: end_ms for subject, end_ms in self._recorded_until_ms.items() if subject in subjects}

    def set_maintenance(self, subject: Subject, now_ms: int, *, is_on: bool) -> None:
        if is_on:
            self._in_maintenance.add(subject)
        else:
            self._in_maintenance.discard(subject)
        current = self._current(subject, now_ms)
        if current is not None and (state := self._effective_state(subject, current.last, current)) is not current.state:
            is_late = is_on and current.follows_gap and now_ms - current.start_ms <= SILENCE_DELAY_MS
            start_ms = current.start_ms if is_late else now_ms
            self.end(subject, start_ms)
            self._open[subject] = _OpenSpan(state, start_ms, current.last, current.last, follows_gap=False)

    def follow_wall_clock(self, wall_offset_ms: int, now_ms: int) -> None:
        """Begin new spans if the wall clock has been set. The offset is the wall clock less the steady clock."""
        if abs(wall_offset_ms - self._wall_offset_ms) < MIN_CLOCK_STEP_MS:
            return
        for subject in tuple(self._open):
            if (current := self._current(subject, now_ms)) is not None:
                self.end(subject, now_ms)
                self._open[subject] = replace(current, start_ms=now_ms)
        self._wall_offset_ms = wall_offset_ms

    def wall_ms(self, now_ms: int) -> int:
        return now_ms + self._wall_offset_ms

    def open_spans(self, now_ms: int) -> list[tuple[Subject, Span]]:
        """Return the current spans as if they ended now."""
        spans = []
        for subject, current in self._open.items():
            held = self._held.get(subject)
            span = self._span(current, now_ms)
            if held is not None and span is not None and held.outages and current.is_outage:
                spans.append((subject, extended(held, span)))
            else:
                spans += ((subject, part) for part in (held, span) if part is not None)
        return spans

    def _current(self, subject: Subject, now_ms: int) -> _OpenSpan | None:
        """Return the subject's open span, after ending it if its observations have stopped."""
        current = self._open.get(subject)
        if current is not None and current.end_ms(now_ms) < now_ms:
            self.end(subject, now_ms)
        return self._open.get(subject)

    def _effective_state(self, subject: Subject, observed: Observation, current: _OpenSpan | None) -> State:
        """Apply maintenance, except to an outage that was seen to begin before it. To silence a page does not end the outage."""
        is_earlier_outage = current is not None and current.is_outage and observed.is_outage and not current.follows_gap
        return State.MAINTENANCE if subject in self._in_maintenance and not is_earlier_outage else observed.state

    def _span(self, current: _OpenSpan, now_ms: int) -> Span | None:
        end_ms = current.end_ms(now_ms)
        if end_ms <= current.start_ms:
            return None
        if current.state is State.UNHEALTHY and not current.is_outage:
            return span_of(current.state, self.wall_ms(current.start_ms), self.wall_ms(end_ms))._replace(outages=0)
        texts = () if current.state is State.MAINTENANCE else (current.first.cause, current.first.note)
        return span_of(current.state, self.wall_ms(current.start_ms), self.wall_ms(end_ms), *texts)
