"""A coordinator wrapper that reports the duration and outcome of each request.

Blocking waits are not measured, because they last until something changes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import StrEnum

from agent.coordination.coordinator import Committed, Coordinator, Refused, Snapshot
from agent.decision.transaction import Transaction
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import holder_elapsed_s


class Request(StrEnum):
    """The type of a coordinator request."""

    READ = "read"
    TRANSACT = "transact"
    SESSION = "session"


class RequestOutcome(StrEnum):
    """The outcome of a coordinator request."""

    ANSWERED = "answered"
    REFUSED = "refused"
    UNKNOWN = "unknown"


RequestObserver = Callable[[Request, RequestOutcome, float], None]


class MeasuredCoordinator:
    """Implements Coordinator by delegation. `observer` is called after each request and must not block."""

    def __init__(self, inner: Coordinator, clock: Clock, observer: RequestObserver) -> None:
        self.inner = inner
        self._clock = clock
        self._observer = observer

    @property
    def description(self) -> str:
        return self.inner.description

    async def identity(self) -> str:
        return await self._timed(Request.READ, self.inner.identity())

    async def open_session(self, name: str) -> str:
        return await self._timed(Request.SESSION, self.inner.open_session(name))

    async def session_is_alive(self, session: str) -> bool:
        return await self._timed(Request.SESSION, self.inner.session_is_alive(session))

    async def close_session(self, session: str) -> None:
        await self._timed(Request.SESSION, self.inner.close_session(session))

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        return await self._timed(Request.TRANSACT, self.inner.transact(transaction, timeout_s))

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        return await self._timed(Request.READ, self.inner.read(key_prefix, timeout_s))

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        return await self.inner.wait(key_prefix, index, timeout_s)

    async def close(self) -> None:
        await self.inner.close()

    async def _timed[T](self, request: Request, call: Awaitable[T]) -> T:
        started = self._clock.now()
        outcome = RequestOutcome.UNKNOWN
        try:
            result = await call
            outcome = RequestOutcome.REFUSED if isinstance(result, Refused) else RequestOutcome.ANSWERED
        except CoordinationRefused:
            outcome = RequestOutcome.REFUSED
            raise
        except CoordinationError:
            raise
        finally:
            self._observer(request, outcome, holder_elapsed_s(started, self._clock.now()))
        return result
