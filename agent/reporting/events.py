"""The event log. Every decision and step is an event, which is kept in memory, logged, and passed to all listeners.

The ring buffer, the number of listeners and each listener's queue are bounded; a slow listener loses the oldest events and learns how many.
Recording an event never blocks and never fails, so that observers cannot affect the agent's actions.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from types import TracebackType
from typing import Protocol, Self

from agent.decision.event_kind import EventKind
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.security.masking import mask

MAX_EVENTS = 1000
"""The number of events that are kept in memory."""
MAX_LISTENERS = 16
MAX_QUEUED = 200
"""The maximum number of events queued for one slow listener."""
MAX_FIELDS = 16
MAX_TEXT_LENGTH = 500
FAILURES = frozenset({EventKind.SERVICE_DIED, EventKind.COMMAND_FAILED, EventKind.SIGNPOST_FAILED, EventKind.WATCHDOG_LOST})
"""Events that are always logged as warnings."""

Scalar = str | int | float | bool | None


@dataclass(frozen=True, slots=True)
class Event:
    """One event. `number` increases by one per event until the agent restarts; `wall_s` is for display only."""

    number: int
    kind: EventKind
    group: str | None
    epoch: int | None
    sentence: str
    wall_s: float
    fields: Mapping[str, Scalar] = field(default_factory=dict)


class Logger(Protocol):
    """The part of a structlog logger that the event log uses."""

    def info(self, event: str, **fields: object) -> object:
        """Write one line at level info."""

    def warning(self, event: str, **fields: object) -> object:
        """Write one line at level warning."""


class TooManyListeners(QuorateError):
    """The limit of event listeners has been reached."""


class Listener:
    """The event queue of one listener. Use it as a context manager, so that it is removed when the listener ends."""

    def __init__(self, audit: EventLog) -> None:
        self._audit = audit
        self._queue: deque[Event] = deque(maxlen=MAX_QUEUED)
        self._arrived = asyncio.Event()
        self.dropped = 0
        """The number of events that were dropped because this listener was slow."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None) -> None:
        self._audit.listeners.discard(self)

    def put(self, event: Event) -> None:
        """Queue an event, dropping the oldest one if the queue is full."""
        self.dropped += len(self._queue) == MAX_QUEUED
        self._queue.append(event)
        self._arrived.set()

    async def next(self, timeout_s: float) -> Event | None:
        """Return the next event, or None if none arrives within the timeout."""
        if not self._queue:
            self._arrived.clear()
            try:
                async with asyncio.timeout(timeout_s):
                    await self._arrived.wait()
            except TimeoutError:
                return None
        return self._queue.popleft()


class EventLog:
    """The agent's events. It must be used from a single event loop."""

    def __init__(self, clock: Clock, log: Logger) -> None:
        self._clock = clock
        self._log = log
        self._events: deque[Event] = deque(maxlen=MAX_EVENTS)
        self._number = 0
        self.run_id = clock.nonce()
        """Identifies this run of the agent. Event numbers from another run are meaningless here."""
        self.listeners: set[Listener] = set()

    def note(self, kind: EventKind, group: str | None, epoch: int | None, sentence: str, **fields: Scalar) -> Event:
        """Record an event, log it and pass it to the listeners. Excess fields are dropped, and long texts are truncated."""
        return self._record(self._log.warning if kind in FAILURES else self._log.info, kind, group, epoch, sentence, fields)

    def warn(self, kind: EventKind, group: str | None, epoch: int | None, sentence: str, **fields: Scalar) -> Event:
        """Like `note`, but the log line has the level warning."""
        return self._record(self._log.warning, kind, group, epoch, sentence, fields)

    def _record(
        self, log: Callable[..., object], kind: EventKind, group: str | None, epoch: int | None, sentence: str, fields: Mapping[str, Scalar]
    ) -> Event:
        self._number += 1
        bounded_fields = {name: _truncate(value) for name, value in list(fields.items())[:MAX_FIELDS]}
        event = Event(self._number, kind, group, epoch, mask(sentence)[:MAX_TEXT_LENGTH], self._clock.wall_s(), bounded_fields)
        self._events.append(event)
        for listener in self.listeners:
            listener.put(event)
        log_fields: dict[str, object] = {"group": group, "epoch": epoch, "sentence": event.sentence, "fields": bounded_fields or None}
        log(kind.value, **{name: value for name, value in log_fields.items() if value is not None})
        return event

    def recent(self, after: int = 0) -> tuple[Event, ...]:
        """Return the events in memory whose number is above `after`, oldest first."""
        return tuple(event for event in self._events if event.number > after)

    def listen(self, after: int | None = None) -> Listener:
        """Return a listener for new events, or raise TooManyListeners.

        With `after`, it first receives the stored events above that number.
        """
        if len(self.listeners) >= MAX_LISTENERS:
            raise TooManyListeners(f"too many event listeners (the limit is {MAX_LISTENERS})")
        listener = Listener(self)
        for event in () if after is None else self.recent(after)[-MAX_QUEUED:]:
            listener.put(event)
        self.listeners.add(listener)
        return listener


def _truncate(value: Scalar) -> Scalar:
    return value[:MAX_TEXT_LENGTH] if isinstance(value, str) else value
