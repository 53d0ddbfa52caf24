"""The I/O of a stepped host (host.py). Each operation has the fewest steps that still expose every relevant order.

These operations wait until the explorer chooses them: a request to the coordinator or another agent, a deadline for the watchdog, a
promotion, and saving a vote, a takeover or a failsafe acknowledgement. Everything else completes immediately. Nothing here makes decisions,
and all time comes from the host.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import cast

from actions.base import ActionError, Guard
from agent.coordination.coordinator import Committed, Coordinator, Refused, Snapshot
from agent.decision.command import RejoinMode
from agent.decision.lease import Position, Promotion
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.decision.transaction import Transaction
from agent.decision.view import ServiceState, ServiceView
from agent.group.context import CommandJournal
from agent.group.disk.journal import JournalOutcome
from agent.group.disk.state_directory import GroupState, Writer
from agent.group.fences.watchdog_client import Armed
from agent.toolkit.errors import WatchdogError
from agent.toolkit.instant import Instant
from agent.watchdog import deadline as rules
from agent.watchdog.deadline import Deadline, Moment, Refusal, TargetKind
from agent.watchdog.deadline import GroupState as WatchdogState
from tests.simulator.postgres import SYSTEM_IDENTIFIER
from tests.simulator.stepped.host_state import HostState

LSN = 100


class SteppedIO:
    """The clock, coordinator, disk, journal and peer transport of one agent process."""

    def __init__(self, host: HostState) -> None:
        self._host = host
        self.next_read: Callable[[], Snapshot] | None = None
        """Returns the response to the next read, if that response is already known."""

    def detach(self) -> None:
        """Detach from the host when the agent process dies, so that its leftover coroutines cannot change it."""
        del self._host

    def coordinator(self) -> Coordinator:
        """Return this object, typed as a `Coordinator`.

        It implements only part of that interface, because in these runs the agent never requests a session or the store's identity.
        """
        return cast("Coordinator", self)

    def journal(self) -> CommandJournal:
        return cast("CommandJournal", _NoJournal())

    # ------------------------------------------------------------------ clock

    def now(self) -> Instant:
        return self._host.now()

    def wall_s(self) -> float:
        return 0.0

    def nonce(self) -> str:
        self._host.nonce_count += 1
        return f"{self._host.name}{self._host.nonce_count}"

    def fraction(self) -> float:
        return 0.5

    # ------------------------------------------------------------------ the coordinator and the other agents

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:  # noqa: ARG002
        return cast("Committed | Refused", await self._host.send_and_wait("write", transaction))

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:  # noqa: ARG002
        next_read = self.next_read
        self.next_read = None
        return cast("Snapshot", await self._host.send_and_wait("read", None)) if next_read is None else next_read()

    async def request_promise(self, node: str, request: PromiseRequest, timeout_s: float) -> PromiseReply:  # noqa: ARG002
        return cast("PromiseReply", await self._host.send_and_wait("ask", (node, request)))

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:  # noqa: ARG002
        return None, f"whether {node} accepts writes is a separate step"

    # ------------------------------------------------------------------ the disk

    @property
    def writer(self) -> Writer:
        return Writer(f"{self._host.name}.0", self._host.name, f"{self._host.name}.0-{self._host.agent_starts}")

    def load(self, group: str) -> GroupState:  # noqa: ARG002
        return replace(self._host.disk, highest=max(self._host.disk.highest, self._host.high_water))

    async def save(self, group: str, state: GroupState, durable: bool) -> bool:  # noqa: ARG002
        if not durable:
            self._host.high_water = state.highest
            return True
        state = replace(state, writer=self.writer)
        disk = self._host.disk
        if (state.vote, state.takeover, state.promise) == (disk.vote, disk.takeover, disk.promise):
            self._host.disk = state
            return True
        done: asyncio.Future[object] = self._host.loop.create_future()
        self._host.pending_saves.append((state, done))
        return bool(await done)

    def before_step(self, command: str, step: str) -> None:
        """Do nothing, because the explorer crashes agents between its own steps."""


class _NoJournal:
    async def begin(self, command: str, epoch: int, group: str) -> str:  # noqa: ARG002
        return ""

    async def step(self, entry: str, name: str) -> None:
        """Do nothing, because the journal is not stored."""

    async def end(self, entry: str, outcome: JournalOutcome, sentence: str) -> None:
        """Do nothing, because the journal is not stored."""


class SteppedWatchdog:
    """An agent's connection to its host's watchdog, with which the service is already registered."""

    alive = True

    def __init__(self, host: HostState) -> None:
        self._host = host

    async def _request(self, label: str, work: Callable[[], object]) -> object:
        done: asyncio.Future[object] = self._host.loop.create_future()
        self._host.watchdog_requests.append((label, work, done))
        return await done

    async def register(
        self,
        group: str,
        data_dir: Path | None,
        uid: int,
        fence_budget_s: float,
        addresses: tuple[str, ...] = (),
        kind: TargetKind = TargetKind.POSTGRES,
        initial: Armed | None = None,
    ) -> None:
        """Do nothing, because the service is already registered."""

    async def adopt(self, group: str) -> Armed | None:  # noqa: ARG002
        state = self._host.watchdog_state
        if state.latched or state.deadline is None:
            return None
        return Armed(state.deadline.epoch, Instant(*state.deadline.at), state.deadline.nonce, state.paused)

    async def hand_over(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:  # noqa: ARG002
        new_deadline = Deadline(epoch, Moment(deadline.boot_ns, deadline.raw_ns), nonce)

        def work() -> object:
            result = rules.hand_over(
                self._host.watchdog_state, new_deadline, self._host.moment(), proven_not_writable=self._is_proven_not_writable
            )
            return self._apply_result(result, Armed(epoch, deadline, nonce))

        return cast("Armed", await self._request(f"hand over {nonce}", work))

    async def unregister(self, group: str) -> None:
        raise AssertionError(f"every simulated agent is admitted to {group}")

    async def release(self, group: str) -> None:  # noqa: ARG002
        self._raise_if_error(
            self._apply_result(
                rules.disarm(self._host.watchdog_state, self._host.moment(), proven_not_writable=self._is_proven_not_writable), None
            )
        )

    async def pause(self, group: str, epoch: int) -> None:  # noqa: ARG002
        self._raise_if_error(self._apply_result(rules.pause(self._host.watchdog_state, epoch, self._host.moment()), None))

    async def allow_suspension(self, group: str, epoch: int, limit_s: float, spared: tuple[str, ...], timeout_s: float) -> None:  # noqa: ARG002
        """Refuse, because this watchdog always kills."""
        raise WatchdogError(Refusal.NO_SUSPENSION.value)

    async def suspend(self, group: str, epoch: int, timeout_s: float) -> None:  # noqa: ARG002
        raise WatchdogError(Refusal.NO_SUSPENSION.value)

    async def end_suspension(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:  # noqa: ARG002
        raise WatchdogError(Refusal.NOT_SUSPENDED.value)

    @staticmethod
    def _raise_if_error(result: object) -> None:
        if isinstance(result, WatchdogError):
            raise result

    @property
    def _is_proven_not_writable(self) -> bool:
        return self._host.database.state is not ServiceState.PRIMARY

    def _apply_result(self, result: WatchdogState | Refusal, reply: object) -> object:
        if isinstance(result, Refusal):
            return WatchdogError(result.value)
        self._host.watchdog_state = result
        return reply


class SteppedService:
    """An agent's adapter for its host's server."""

    data_dir = Path("/data")
    owner_uid = 1000
    guarded_as = TargetKind.POSTGRES

    def __init__(self, host: HostState) -> None:
        self._host = host

    def main_pid(self) -> int | None:
        """Return None, because the agent learns of the server's exit in a separate step."""
        return None

    async def close(self) -> None:
        """Do nothing, because there is no connection to close."""

    def _set_state(self, state: ServiceState, upstream: str | None = None) -> None:
        self._host.database = self._host.database._replace(state=state, upstream=upstream, promoting=None)

    def _position(self) -> Position:
        return Position(self._host.database.timeline, LSN)

    async def read(self, timeout_s: float) -> ServiceView:  # noqa: ARG002
        database = self._host.database
        return ServiceView(
            database.state,
            position=self._position(),
            history=database.history,
            system_identifier=SYSTEM_IDENTIFIER,
            upstream=database.upstream,
            receiving=database.upstream is not None,
            sealed=True,
        )

    async def start(self, guard: Guard) -> None:  # noqa: ARG002
        if self._host.database.state is ServiceState.DOWN:
            self._set_state(ServiceState.STANDBY)

    async def stop(self, guard: Guard) -> Position | None:  # noqa: ARG002
        self._host.do_kill()
        return self._position()

    async def fence(self, guard: Guard) -> None:  # noqa: ARG002
        self._host.do_kill()

    async def stop_receiving(self, guard: Guard) -> Position:  # noqa: ARG002
        self._set_state(self._host.database.state)
        return self._position()

    async def follow(self, leader: str, guard: Guard) -> None:  # noqa: ARG002
        self._set_state(ServiceState.STANDBY, leader)

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:  # noqa: ARG002
        self._set_state(ServiceState.STANDBY, leader)

    async def seal(self, guard: Guard) -> None:
        """Do nothing, because the server is always sealed."""

    async def unseal(self, guard: Guard) -> None:
        """Do nothing. This is never called, because pauses are not explored."""

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        """Do nothing, because replication is asynchronous here."""

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        del sync_names, may_start_alone
        guard.permit()
        host = self._host
        if host.database.state is not ServiceState.STANDBY:
            raise ActionError("the server is not a standby")
        timeline = max([host.database.timeline, *(promotion.timeline for promotion in promotions)]) + 1
        host.database = host.database._replace(promoting=timeline)
        host.promotion = host.loop.create_future()
        await host.promotion
        try:
            guard.permit()
        except BaseException:
            host.do_kill()
            raise
        if host.database.state is not ServiceState.PRIMARY:
            raise ActionError("it went down while it was promoted")
