"""The event loop of one agent process, on virtual time. It has no threads, files or clock of its own; the world drives it.

It implements only the parts of asyncio that the agent uses: futures, tasks and timers. Callbacks run in the order in which they were
scheduled, so a seed always produces the same run. If the loop keeps running without time passing, that is a bug in the agent, and
`Livelock` is raised.
"""

import asyncio
import heapq
from collections import deque
from collections.abc import Callable
from contextvars import Context
from typing import Any, TypeVarTuple

Ts = TypeVarTuple("Ts")

EPSILON_S = 1e-6
MAX_CALLBACKS_PER_INSTANT = 20_000
"""The most callbacks that may run at one instant. More indicate an endless loop."""


class Livelock(AssertionError):
    """An agent keeps running callbacks without time passing."""


class ScheduledCallback(asyncio.TimerHandle):
    """A scheduled callback. It omits asyncio's context variables and debugging data, which the simulator does not use."""

    __slots__ = ("args", "callback", "is_cancelled")

    def __init__(self, callback: Callable[..., object], args: tuple[Any, ...]) -> None:
        self.callback = callback
        self.args = args
        self.is_cancelled = False

    def __repr__(self) -> str:
        return f"<{self.callback!r} with {self.args!r}>"

    def cancel(self) -> None:
        """Mark the callback as cancelled. It is discarded when it becomes due."""
        self.is_cancelled = True


class VirtualLoop(asyncio.AbstractEventLoop):
    """The event loop. `clock` returns the host's monotonic time. `errors` collects unexpected exceptions of tasks and callbacks."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._ready: deque[ScheduledCallback] = deque()
        self._timers: list[tuple[float, int, ScheduledCallback]] = []
        self._count = 0
        self.errors: list[str] = []
        self.is_dispatching = False
        self.last_run_s = 0.0
        """The host's monotonic time when the loop last ran."""

    # ------------------------------------------------------------------ called by the world

    def run_due(self) -> None:
        """Run every callback that is due at this instant."""
        ready = self._ready
        timers = self._timers
        self.last_run_s = self._clock()
        limit = self.last_run_s + EPSILON_S
        callbacks_run = 0
        asyncio._set_running_loop(self)
        self.is_dispatching = True
        try:
            while True:
                while timers and timers[0][0] <= limit:
                    ready.append(heapq.heappop(timers)[2])
                if not ready:
                    return
                handle = ready.popleft()
                if handle.is_cancelled:
                    continue
                try:
                    handle.callback(*handle.args)
                except Exception as error:  # noqa: BLE001 - as asyncio's own loops do
                    self.call_exception_handler({"message": f"Exception in callback {handle!r}", "exception": error})
                callbacks_run += 1
                if callbacks_run > MAX_CALLBACKS_PER_INSTANT:
                    raise Livelock(f"an agent never becomes idle: {handle!r}")
        finally:
            self.is_dispatching = False
            asyncio._set_running_loop(None)

    def next_timer_s(self) -> float | None:
        """Return when the next timer is due, in the host's monotonic time, or None if there is no timer."""
        timers = self._timers
        while timers and timers[0][2].is_cancelled:
            heapq.heappop(timers)
        return timers[0][0] if timers else None

    # ------------------------------------------------------------------ called by asyncio

    def time(self) -> float:
        return self.last_run_s if self.is_dispatching else self._clock()

    def call_soon(self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None) -> ScheduledCallback:  # noqa: ARG002
        handle = ScheduledCallback(callback, args)
        self._ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon

    def call_later(self, delay: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None) -> ScheduledCallback:  # noqa: ARG002
        return self.call_at(self.time() + delay, callback, *args)

    def call_at(self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None) -> ScheduledCallback:  # noqa: ARG002
        handle = ScheduledCallback(callback, args)
        self._count += 1
        heapq.heappush(self._timers, (when, self._count, handle))
        return handle

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(self, coro: Any, *, name: str | None = None, context: Context | None = None) -> asyncio.Task[Any]:
        return asyncio.Task(coro, loop=self, name=name, context=context)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        self.errors.append(f"{context.get('message')}: {context.get('exception')!r}")

    get_debug = staticmethod(bool)
    """Always returns False. Every future and task calls it, and using `bool` avoids a Python call frame."""

    def is_running(self) -> bool:
        return True

    def is_closed(self) -> bool:
        return False
