"""Keeps DNS records and proxies (endpoints) pointed at this node while it is the leader, and repairs any drift.

Each has its own task, so a provider that hangs delays neither the others nor the failover. The decision core says when to update,
and the lease guard is consulted right before each write. A task reads the target, updates it if necessary, and reads it again;
every call has a timeout. Changes are reported as events, and the current state is kept for the status.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from typing import Any

import structlog

from actions.base import ActionError, ActionTooLate, Guard
from actions.endpoint import (
    POLL_INTERVAL_S,
    AnyEndpoint,
    EndpointEvent,
    EndpointEventKind,
    EndpointState,
    Leader,
    PausableEndpoint,
    RateLimited,
    Superseded,
)
from agent.decision.findings import Finding
from agent.decision.view import CircuitState, EndpointView
from agent.routing.circuit_breaker import Circuit, backoff_s, with_jitter
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, holder_elapsed_s

log = structlog.get_logger()

FAST_POLL_INTERVAL_S = 2.0
FAST_POLL_DURATION_S = 60.0
"""How long a route is read at the shorter interval, if it is pending or may receive a former leader's late update."""
PENDING_UPDATE_INTERVAL_S = 60.0
"""How often a pending route is written again, in case the provider has accepted the update and lost it."""
DEGRADED_AFTER_S = 30.0
"""How long a route may be wrong or unknown before it degrades the group."""
GUARD_RETRY_S = 1.0
"""The delay after the lease guard refused an update. By then the decision core has stopped the updates, or the lease is valid again."""
READ_TIMEOUT_S = 5.0
UPDATE_TIMEOUT_S = 10.0
CLOSE_TIMEOUT_S = 1.0
PAUSE_TIMEOUT_S = 7.0
"""The most that pausing the proxies delays a planned stop. A proxy's own options normally end the wait sooner."""
MAX_PAUSE_S = 30.0
"""If no leader has ended a pause by then, the node that began it does, so that clients get an error instead of waiting."""
BOOTSTRAP_HINT = " (if the group was bootstrapped again, delete the old epoch marker; see QuorateSignpostElsewhere in alerts/README.md)"
MAX_RETRY_AFTER_S = 300.0
"""The limit on the delay that a provider can request before it is contacted again."""


EventCallback = Callable[[EndpointEvent], None]


class LeaderEndpoints:
    """The DNS records and proxies of one group. `leader` is this node's client address; `on_change` is called on each state change."""

    def __init__(
        self,
        endpoints: tuple[AnyEndpoint, ...],
        leader: Leader,
        clock: Clock,
        on_change: Callable[[tuple[EndpointView, ...]], None],
        on_event: EventCallback,
    ) -> None:
        self._leader = leader
        self._on_change = on_change
        self._reconcilers = tuple(_Reconciler(endpoint, clock, self._publish_views, on_event) for endpoint in endpoints)
        self._on_event = on_event
        self._tasks: list[asyncio.Task[None]] = []
        self._target: tuple[Leader, Guard] | None = None
        """The leader and its guard, while this node manages the endpoints."""
        self._pausable = tuple(endpoint for endpoint in endpoints if isinstance(endpoint, PausableEndpoint))
        self._resuming: asyncio.Task[None] | None = None
        self._resume_after(0.0)  # the previous agent process may have left a pause
        self._publish_views()

    def _publish_views(self) -> None:
        self._on_change(tuple(reconciler.view for reconciler in self._reconcilers))

    def faults(self) -> tuple[Finding, ...]:
        """Return a finding for each route that has not been right for DEGRADED_AFTER_S."""
        return tuple(item.view.as_fault(self._leader.node) for item in self._reconcilers if item.is_overdue)

    def point_here(self, epoch: int, guard: Guard) -> None:
        """Start pointing the endpoints to this node, each in its own task. Returns immediately."""
        self.release()
        self._target = (replace(self._leader, epoch=epoch), guard)
        for reconciler in self._reconcilers:
            reconciler.begin(epoch)
        self._start_reconcilers()
        self._publish_views()

    def _start_reconcilers(self) -> None:
        self._cancel_reconcilers()
        if self._target is not None:
            self._tasks = [asyncio.create_task(item.run(*self._target), name=f"update {item.view.name}") for item in self._reconcilers]

    def _cancel_reconcilers(self) -> None:
        for task in self._tasks:
            task.cancel()

    @contextlib.asynccontextmanager
    async def clients_paused(self) -> AsyncIterator[None]:
        """Make the proxies hold their clients while the block stops the primary. A proxy that fails is reported, and prevents nothing.

        The next leader ends the pause. If the block fails, this node does so at once.
        """
        if self._target is None or not self._pausable:
            yield
            return
        epoch = self._target[0].epoch
        self._cancel_reconcilers()
        self._resume_after(MAX_PAUSE_S)
        try:
            await asyncio.gather(*(self._pause(endpoint, epoch) for endpoint in self._pausable))
            yield
        except BaseException:
            self._resume_after(0.0)
            self._start_reconcilers()
            raise

    @contextlib.asynccontextmanager
    async def clients_held(self, epoch: int) -> AsyncIterator[None]:
        """Make the proxies hold their clients while the block restarts the primary of a paused group, and then release them."""
        self._resume_after(MAX_PAUSE_S)
        try:
            await asyncio.gather(*(self._pause(endpoint, epoch) for endpoint in self._pausable))
            yield
        finally:
            self._resume_after(0.0)

    async def _pause(self, endpoint: PausableEndpoint[Any], epoch: int) -> None:
        try:
            async with asyncio.timeout(PAUSE_TIMEOUT_S):
                await endpoint.pause()
        except (ActionError, TimeoutError) as error:
            sentence = f"{endpoint.name}: {str(error) or 'pausing it timed out'}"
            self._on_event(EndpointEvent(EndpointEventKind.FAILED, endpoint.name, epoch, sentence))

    def _resume_after(self, delay_s: float) -> None:
        if self._resuming is not None:
            self._resuming.cancel()
        if self._pausable:
            self._resuming = asyncio.create_task(self._resume(delay_s), name="resume the proxies")

    async def _resume(self, delay_s: float) -> None:
        """End this node's pauses, and try again for as long as a proxy or the coordinator is unreachable."""
        await asyncio.sleep(delay_s)
        while True:
            outcomes = await asyncio.gather(*(endpoint.resume() for endpoint in self._pausable), return_exceptions=True)
            if not any(outcomes):
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    def withdraw(self) -> None:
        """Start taking this node out of the routes that still point to it, so that no writer reaches its standby. Returns immediately."""
        if self._target is None:
            self._cancel_reconcilers()
            self._tasks = [asyncio.create_task(self._withdraw(item.endpoint), name=f"leave {item.view.name}") for item in self._reconcilers]

    async def _withdraw(self, endpoint: AnyEndpoint) -> None:
        try:
            async with asyncio.timeout(UPDATE_TIMEOUT_S):
                await endpoint.withdraw(self._leader)
        except (ActionError, TimeoutError) as error:
            sentence = f"{endpoint.name} may point to this standby until the next leader updates it: {str(error) or 'timed out'}"
            self._on_event(EndpointEvent(EndpointEventKind.FAILED, endpoint.name, 0, sentence))

    def release(self) -> None:
        """Stop managing the endpoints, and leave them as they are."""
        self._target = None
        self._cancel_reconcilers()
        for reconciler in self._reconcilers:
            reconciler.end()
        self._publish_views()

    async def close(self) -> None:
        """Stop managing the endpoints and close their connections. It takes at most CLOSE_TIMEOUT_S, so that the agent can restart soon."""
        self.release()
        if self._resuming is not None:
            self._resuming.cancel()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await asyncio.gather(*self._tasks, return_exceptions=True)
                await asyncio.gather(*(reconciler.endpoint.close() for reconciler in self._reconcilers), return_exceptions=True)


class _Reconciler:
    """Keeps one endpoint pointed at this node, and tracks its state."""

    def __init__(self, endpoint: AnyEndpoint, clock: Clock, on_change: Callable[[], None], on_event: EventCallback) -> None:
        self.endpoint = endpoint
        self.view = EndpointView(endpoint.name)
        self._clock = clock
        self._on_change = on_change
        self._on_event = on_event
        self._circuit = Circuit()
        self._epoch_began_at = clock.now()
        self._started_at = clock.now()
        """When the epoch began, or the route was last found to be no longer right."""
        self._updated_at = clock.now()
        self._unconfirmed_updates = 0
        """The number of consecutive reads that still showed another target after an update, as when DNS servers lag behind."""

    @property
    def is_overdue(self) -> bool:
        return self.view.epoch is not None and not self.view.here and self._elapsed_s(self._started_at) >= DEGRADED_AFTER_S

    def begin(self, epoch: int) -> None:
        """Start a new epoch, and forget the failures of earlier ones."""
        self._circuit = Circuit()
        self._epoch_began_at = self._started_at = self._updated_at = self._clock.now()
        self._unconfirmed_updates = 0
        self.view = EndpointView(self.view.name, epoch)

    def end(self) -> None:
        """Clear the state, because this node no longer manages the endpoint."""
        self.view = EndpointView(self.view.name)

    async def run(self, leader: Leader, guard: Guard) -> None:
        """Reconcile the endpoint repeatedly, until the task is cancelled."""
        while True:
            self._circuit.before_request()
            self._update_view(here=self.view.here, sentence=self.view.sentence)
            delay_s = await self._reconcile(leader, guard)
            await asyncio.sleep(with_jitter(delay_s, self._clock.fraction()))

    async def _reconcile(self, leader: Leader, guard: Guard) -> float:
        """Read the endpoint and, if necessary, update it and read it again. Return the delay before the next round."""
        try:
            state = await self._read_or_none(leader)
            if state is not None and state.epoch is not None and state.epoch > leader.epoch:
                raise Superseded(
                    f"already updated in epoch {state.epoch}, which is newer than this node's epoch {leader.epoch}{BOOTSTRAP_HINT}"
                )
            if state is None or self._needs_update(state):
                if state is not None:
                    self._report_other_target(state)
                async with asyncio.timeout(max(UPDATE_TIMEOUT_S, self.endpoint.timeout_s)):
                    await self.endpoint.update(leader, guard)
                self._updated_at = self._clock.now()
                state = await self._read(leader)
        except (ActionTooLate, Superseded) as error:
            return self._record_refusal(error)
        except RateLimited as error:
            return min(MAX_RETRY_AFTER_S, max(error.wait_s, self._record_failure(str(error))))
        except (ActionError, TimeoutError) as error:
            return self._record_failure(str(error) or "the request to the provider timed out")
        except Exception as error:
            log.exception("signpost.broke", signpost=self.view.name)
            return self._record_failure(f"internal error in the agent ({type(error).__name__}); see the agent's log")
        return self._record_result(leader, state)

    def _needs_update(self, state: EndpointState) -> bool:
        if state.is_pending:
            return self._elapsed_s(self._updated_at) >= PENDING_UPDATE_INTERVAL_S
        return not state.is_current

    def _elapsed_s(self, since: Instant) -> float:
        return holder_elapsed_s(since, self._clock.now())

    async def _read_or_none(self, leader: Leader) -> EndpointState | None:
        """Read the endpoint, or return None on a timeout. One slow name server or proxy must not prevent the update of the others."""
        try:
            return await self._read(leader)
        except TimeoutError:
            return None

    async def _read(self, leader: Leader) -> EndpointState:
        async with asyncio.timeout(max(READ_TIMEOUT_S, self.endpoint.timeout_s)):
            return await self.endpoint.read_state(leader)

    def _record_result(self, leader: Leader, state: EndpointState) -> float:
        """Record the state after a successful round, and return the delay before the next one."""
        self._circuit.record_success()
        is_right = state.is_current and not state.problem
        if is_right and not self.view.here:
            self._emit(EndpointEventKind.UPDATED, f"now points to {leader.node} (updated in {self._elapsed_s(self._started_at):.2f} s)")
        self._update_view(here=is_right, sentence=(state.problem or state.warning) if state.is_current else state.sentence)
        self._unconfirmed_updates = 0 if is_right else self._unconfirmed_updates + 1
        return self._next_read_s(state)

    def _next_read_s(self, state: EndpointState) -> float:
        delay_s = backoff_s(self._unconfirmed_updates) if self._unconfirmed_updates else self.endpoint.poll_interval_s
        is_awaited = (state.is_pending or bool(state.problem)) and self._elapsed_s(self._started_at) < FAST_POLL_DURATION_S
        is_watched = (
            state.is_current and self.endpoint.watches_for_late_updates and self._elapsed_s(self._epoch_began_at) < FAST_POLL_DURATION_S
        )
        return min(delay_s, FAST_POLL_INTERVAL_S) if is_awaited or is_watched else delay_s

    def _report_other_target(self, state: EndpointState) -> None:
        """Show the wrong target while it is updated, unless the last failure says more."""
        if self.view.here and not state.is_pending:
            self._emit(EndpointEventKind.DRIFTED, f"changed externally ({state.sentence}); restoring it")
        if self.view.here or not self.view.sentence:
            self._update_view(here=False, sentence=state.sentence)

    def _record_refusal(self, error: Exception) -> float:
        """Record that the lease has ended or a newer leader owns the endpoint. This does not count as a failure of the provider."""
        self._circuit.record_success()
        if isinstance(error, Superseded) and str(error) != self.view.sentence:
            self._emit(EndpointEventKind.SUPERSEDED, str(error))
        self._update_view(here=False, sentence=str(error))
        return POLL_INTERVAL_S if isinstance(error, Superseded) else GUARD_RETRY_S

    def _record_failure(self, sentence: str) -> float:
        """Record a failure, after which the endpoint's target is unknown. A repeated error is reported only once."""
        delay_s = self._circuit.record_failure()
        if sentence != self.view.sentence:
            self._emit(EndpointEventKind.FAILED, sentence)
        self._update_view(here=None, sentence=sentence)
        return delay_s

    def _update_view(self, *, here: bool | None, sentence: str) -> None:
        previous = self.view
        if previous.here and not here:
            self._started_at = self._clock.now()
        self.view = replace(self.view, here=here, sentence=sentence, circuit=self._circuit.state)
        # Do not report each switch between open and half open.
        if (self.view.circuit is CircuitState.CLOSED) != (previous.circuit is CircuitState.CLOSED):
            self._emit(
                EndpointEventKind.CIRCUIT,
                f"the provider's circuit breaker changed from {previous.circuit.value} to {self.view.circuit.value}",
            )
        if self.view != previous:
            self._on_change()

    def _emit(self, kind: EndpointEventKind, sentence: str) -> None:
        self._on_event(EndpointEvent(kind, self.view.name, self.view.epoch or 0, f"{self.view.name}: {sentence}"))
