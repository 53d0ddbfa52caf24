"""Keeps DNS records and proxies (endpoints) pointed at this node while it is the leader, and repairs any drift.

Each has its own task, so a provider that hangs delays neither the others nor the failover. The decision core says when to update
(decision/signposts), and the lease guard is consulted right before each write. A task reads the target, updates it if necessary, and reads
it again; every call has a timeout. Changes are reported as events, and the current state is kept for the status.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace

import structlog

from actions.base import ActionError, ActionTooLate, Guard
from actions.endpoint import AnyEndpoint, AskedToWait, EndpointEvent, EndpointEventKind, EndpointState, Leader, Overtaken
from agent.decision.view import CircuitState, EndpointView
from agent.routing.circuit_breaker import Circuit, pause_s, with_jitter
from agent.toolkit.clock import Clock
from agent.toolkit.instant import holder_elapsed_s

log = structlog.get_logger()

LOOK_EVERY_S = 10.0
PERMISSION_AGAIN_S = 1.0
"""The delay after the lease guard refused an update. By then the decision core has stopped the updates, or the lease is valid again."""
LOOK_WITHIN_S = 5.0
TURN_WITHIN_S = 10.0
CLOSE_WITHIN_S = 1.0
FORMED_ANEW = " (if the group was bootstrapped again, delete the old epoch marker; see QuorateSignpostElsewhere in alerts/README.md)"
LONGEST_WAIT_S = 300.0
"""The limit on the delay that a provider can request before it is contacted again."""


Tell = Callable[[EndpointEvent], None]


class LeaderEndpoints:
    """The DNS records and proxies of one group. `leader` is this node's client address; `on_change` is called on each state change."""

    def __init__(
        self,
        signposts: tuple[AnyEndpoint, ...],
        leader: Leader,
        clock: Clock,
        changed: Callable[[tuple[EndpointView, ...]], None],
        tell: Tell,
    ) -> None:
        self._leader = leader
        self._changed = changed
        self._keepers = tuple(_Keeper(signpost, clock, self._note, tell) for signpost in signposts)
        self._tasks: list[asyncio.Task[None]] = []
        self._note()

    def _note(self) -> None:
        self._changed(tuple(keeper.view for keeper in self._keepers))

    def point(self, epoch: int, guard: Guard) -> None:
        """Start pointing the endpoints to this node, each in its own task. Returns immediately."""
        self.rest()
        leader = replace(self._leader, epoch=epoch)
        for keeper in self._keepers:
            keeper.begin(epoch)
        self._tasks = [asyncio.create_task(keeper.keep(leader, guard), name=f"turn {keeper.view.name}") for keeper in self._keepers]
        self._note()

    def rest(self) -> None:
        """Stop managing the endpoints, and leave them as they are."""
        for task in self._tasks:
            task.cancel()
        for keeper in self._keepers:
            keeper.end()
        self._note()

    async def close(self) -> None:
        """Stop managing the endpoints and close their connections. It takes at most CLOSE_TIMEOUT_S, so that the agent can restart soon."""
        self.rest()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_WITHIN_S):
                await asyncio.gather(*self._tasks, return_exceptions=True)
                await asyncio.gather(*(keeper.signpost.close() for keeper in self._keepers), return_exceptions=True)


class _Keeper:
    """Keeps one endpoint pointed at this node, and tracks its state."""

    def __init__(self, signpost: AnyEndpoint, clock: Clock, changed: Callable[[], None], tell: Tell) -> None:
        self.signpost = signpost
        self.view = EndpointView(signpost.name)
        self._clock = clock
        self._changed = changed
        self._tell = tell
        self._circuit = Circuit()
        self._began = clock.now()
        self._tries = 0
        """The number of consecutive reads that still showed another target after an update, as when DNS servers lag behind."""

    def begin(self, epoch: int) -> None:
        """Start a new epoch, and forget the failures of earlier ones."""
        self._circuit = Circuit()
        self._began = self._clock.now()
        self._tries = 0
        self.view = EndpointView(self.view.name, epoch)

    def end(self) -> None:
        """Clear the state, because this node no longer manages the endpoint."""
        self.view = EndpointView(self.view.name)

    async def keep(self, leader: Leader, guard: Guard) -> None:
        """Reconcile the endpoint repeatedly, until the task is cancelled."""
        while True:
            self._circuit.begin()
            self._note(here=self.view.here, sentence=self.view.sentence)
            rest_s = await self._look_and_turn(leader, guard)
            await asyncio.sleep(with_jitter(rest_s, self._clock.fraction()))

    async def _look_and_turn(self, leader: Leader, guard: Guard) -> float:
        """Read the endpoint and, if necessary, update it and read it again. Return the delay before the next round."""
        try:
            direction = await self._look_in_time(leader)
            if direction is not None and direction.epoch is not None and direction.epoch > leader.epoch:
                raise Overtaken(
                    f"already updated in epoch {direction.epoch}, which is newer than this node's epoch {leader.epoch}{FORMED_ANEW}"
                )
            if direction is None or not direction.here:
                if direction is not None:
                    self._tell_drift(direction)
                async with asyncio.timeout(TURN_WITHIN_S):
                    await self.signpost.update(leader, guard)
                direction = await self._look(leader)
        except (ActionTooLate, Overtaken) as error:
            return self._stand_back(error)
        except AskedToWait as error:
            return min(LONGEST_WAIT_S, max(error.wait_s, self._fail(str(error))))
        except (ActionError, TimeoutError) as error:
            return self._fail(str(error) or "the request to the provider timed out")
        except Exception as error:
            log.exception("signpost.broke", signpost=self.view.name)
            return self._fail(f"internal error in the agent ({type(error).__name__}); see the agent's log")
        return self._take(leader, direction)

    async def _look_in_time(self, leader: Leader) -> EndpointState | None:
        """Read the endpoint, or return None on a timeout. One slow name server or proxy must not prevent the update of the others."""
        try:
            return await self._look(leader)
        except TimeoutError:
            return None

    async def _look(self, leader: Leader) -> EndpointState:
        async with asyncio.timeout(LOOK_WITHIN_S):
            return await self.signpost.read_state(leader)

    def _take(self, leader: Leader, direction: EndpointState) -> float:
        """Record the state after a successful round, and return the delay before the next one."""
        self._circuit.succeed()
        if direction.here and not self.view.here:
            took_s = holder_elapsed_s(self._began, self._clock.now())
            self._say(EndpointEventKind.TURNED, f"now points to {leader.node} (updated in {took_s:.2f} s)")
        self._note(here=direction.here, sentence="" if direction.here else direction.sentence)
        self._tries = 0 if direction.here else self._tries + 1
        return LOOK_EVERY_S if direction.here else pause_s(self._tries)

    def _tell_drift(self, direction: EndpointState) -> None:
        if self.view.here:
            self._began = self._clock.now()
            self._say(EndpointEventKind.DRIFTED, f"changed externally ({direction.sentence}); restoring it")
            self._note(here=False, sentence=direction.sentence)

    def _stand_back(self, error: Exception) -> float:
        """Record that the lease has ended or a newer leader owns the endpoint. This does not count as a failure of the provider."""
        self._circuit.succeed()
        if isinstance(error, Overtaken) and str(error) != self.view.sentence:
            self._say(EndpointEventKind.OVERTAKEN, str(error))
        self._note(here=False, sentence=str(error))
        return LOOK_EVERY_S if isinstance(error, Overtaken) else PERMISSION_AGAIN_S

    def _fail(self, sentence: str) -> float:
        """Record a failure, after which the endpoint's target is unknown. A repeated error is reported only once."""
        rest_s = self._circuit.fail()
        if sentence != self.view.sentence:
            self._say(EndpointEventKind.FAILED, sentence)
        self._note(here=None, sentence=sentence)
        return rest_s

    def _note(self, *, here: bool | None, sentence: str) -> None:
        before = self.view
        self.view = replace(self.view, here=here, sentence=sentence, circuit=self._circuit.state)
        # Do not report each switch between open and half open.
        if (self.view.circuit is CircuitState.CLOSED) != (before.circuit is CircuitState.CLOSED):
            self._say(
                EndpointEventKind.CIRCUIT,
                f"the provider's circuit breaker changed from {before.circuit.value} to {self.view.circuit.value}",
            )
        if self.view != before:
            self._changed()

    def _say(self, happening: EndpointEventKind, sentence: str) -> None:
        self._tell(EndpointEvent(happening, self.view.name, self.view.epoch or 0, f"{self.view.name}: {sentence}"))
