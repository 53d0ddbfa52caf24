"""Tells an overloaded server from a hung one. A failover does not help the former, because the load follows the clients.

A request that times out usually loses its connection, and a new connection costs the server more than the request did. So an overloaded
server may never respond to a poll or a probe again. One further request is therefore given much more time. The local poll of Redis also
keeps its connection, and reports the late reply itself (checks/redis/commands.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.waiting import cancel_and_wait

PROGRESS_VALID_S = 5.0
"""For how long a late response or a write shows that the server is working."""
RESPONSE_LIMIT_S = 30.0
"""A server that has not responded at all for this long is hung even if it writes, because it serves no new client."""


class SignsOfWork:
    """The evidence that one server is working, although requests to it time out."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._responded_at: Instant | None = None
        self._progressed_at: Instant | None = None
        self._request: asyncio.Task[None] | None = None

    @property
    def is_working(self) -> bool:
        return self._is_within(self._progressed_at, PROGRESS_VALID_S) and self._is_within(self._responded_at, RESPONSE_LIMIT_S)

    def _is_within(self, at: Instant | None, limit_s: float) -> bool:
        return at is not None and observer_elapsed_s(at, self._clock.now()) < limit_s

    def note_response(self) -> None:
        """Record a timely response. It does not excuse a later timeout, which may be the beginning of a hang."""
        self._responded_at = self._clock.now()

    def note_progress(self) -> None:
        self._progressed_at = self._clock.now()

    def note_late_response(self) -> None:
        self.note_response()
        self.note_progress()

    def ask_patiently(self, responds: Callable[[float], Awaitable[bool]]) -> None:
        """Call `responds` with a long timeout in the background, unless an earlier call is still waiting."""

        async def ask() -> None:
            if await responds(RESPONSE_LIMIT_S):
                self.note_late_response()

        if self._request is None or self._request.done():
            self._request = asyncio.create_task(ask(), name="wait for an overloaded server")

    def view_after_timeout(self, sentence: str, *, is_busy: bool, was_primary: bool) -> ServiceView:
        """Return the status of the local server. UNKNOWN never triggers an action."""
        if is_busy and self.is_working:
            return ServiceView(ServiceState.UNKNOWN, sentence=f"{sentence}; it is overloaded, but still working", is_overloaded=was_primary)
        return ServiceView(ServiceState.HUNG, sentence=sentence, is_busy=is_busy)

    async def close(self) -> None:
        await cancel_and_wait(self._request)
