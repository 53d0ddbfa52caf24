"""The dependencies of the command executors, which are passed in so that no executor constructs any itself."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, cast

from actions.base import ActionTooLate, CancellableWait, Guard
from agent.coordination.coordinator import Coordinator
from agent.decision.command import Command, SetSyncNames, StopReceiving
from agent.decision.failsafe import PromiseReply, Question, is_in_force, speaks_of
from agent.decision.group import FenceLayer
from agent.decision.order import OrderRequest
from agent.decision.sites import is_move
from agent.engines.contract import Service
from agent.group.disk.journal import JournalOutcome
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.fences.kernel_lease import KernelLease
from agent.group.fences.watchdog_client import Armed
from agent.group.runtime_state import GroupRuntimeState
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.hooks import HookSpec
from agent.routing.vips import Vips
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationRefused, WatchdogError
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant, has_passed
from agent.watchdog.deadline import Kind

if TYPE_CHECKING:
    from agent.coordination.two_sites import ActiveSiteCoordinator


async def _not_wired() -> None:
    """Nobody asked for fresh facts yet."""


async def _no_step(_: str) -> None:
    """Nobody notes it."""


class CommandJournal(Protocol):
    """The journal in which a command's steps are recorded before they run (disk/journal.py)."""

    async def begin(self, command: str, epoch: int, group: str) -> str: ...
    async def step(self, entry: str, name: str) -> None: ...
    async def end(self, entry: str, outcome: JournalOutcome, sentence: str) -> None: ...


class FailpointHook(Protocol):
    """Observer that is called before each step of a command (crash_points.py)."""

    def passing(self, command: str, step: str) -> None: ...


class Watchdog(Protocol):
    """The process that fences independently of the agent (fences/watchdog_client.py).

    All methods raise `WatchdogError` if the request is rejected or its outcome is unknown.
    """

    @property
    def alive(self) -> bool: ...
    async def register(
        self,
        group: str,
        data_dir: Path | None,
        uid: int,
        fence_budget_s: float,
        addresses: tuple[str, ...] = (),
        kind: Kind = Kind.POSTGRES,
        first: Armed | None = None,
    ) -> None: ...
    async def adopt(self, group: str) -> Armed | None: ...
    async def hand_over(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed: ...
    async def suspend(self, group: str, epoch: int) -> None: ...
    async def release(self, group: str) -> None: ...


class PeerTransport(Protocol):
    """Direct connection to the other agents."""

    async def ask_promise(self, node: str, question: Question, timeout_s: float) -> PromiseReply: ...


class RemoteFence(Protocol):
    """The configured method of fencing a service on another host."""

    async def fence(self, node: str, epoch: int) -> str:
        """Fence the node within the method's own timeout and return a description, or raise `ActionError`."""


def disk_errors(command: Command) -> tuple[type[StorageError], ...]:
    """What of the journal may fail for this command. On a full disk no commit may wait for a dead standby, nor a choice for a position."""
    return (StorageError,) if isinstance(command, SetSyncNames | StopReceiving) else ()


@dataclass(slots=True)
class ExecutorContext:
    """The dependencies of one group's executors. `service` is None on a witness, and `refresh` polls the service again."""

    clock: Clock
    coordinator: Coordinator
    knowledge: GroupRuntimeState
    remembered: PersistentGroupState
    journal: CommandJournal
    service: Service | None
    watchdog: Watchdog | None
    crash_point: FailpointHook
    kernel: KernelLease | None = None
    """The lease of the service's port in the packet filter; None: the layer is not there."""
    kernel_absence: str = ""
    """Why it is not there, although nobody forbade it."""
    vips: Vips | None = None
    """What follows the leader; None: nothing, or not on this node."""
    signposts: LeaderEndpoints | None = None
    """What sends clients to the leader from elsewhere; None: nothing, or not on this node."""
    hooks: tuple[HookSpec, ...] = ()
    """The operator's commands, in their order."""
    peers: PeerTransport | None = None
    """How the other agents are asked; None: they cannot prove to each other who they are."""
    remote_fence: RemoteFence | None = None
    """How an old primary is ended that goes on taking writes; None: no way is configured."""
    patience: CancellableWait = field(default_factory=CancellableWait)
    """Of the FollowLeader that runs."""
    refresh: Callable[[], Awaitable[None]] = _not_wired
    """Reads the local service's facts anew; set by the control loop."""
    refresh_reading: Callable[[], Awaitable[None]] = _not_wired
    """Reads the group's folder anew; set by the control loop."""
    reconnect: Callable[[], None] = lambda: None
    """Restarts the tasks that use the coordinators, after a move; set by the control loop."""

    @property
    def two_sites(self) -> ActiveSiteCoordinator:
        """The coordinator of a group that has a standby site."""
        return cast("ActiveSiteCoordinator", self.coordinator)

    def coordinator_for(self, request: OrderRequest) -> Coordinator:
        """The coordinator in which this order belongs."""
        site = self.knowledge.standby_site
        return self.two_sites.by_site[site.name] if site is not None and is_move(self.knowledge.group, request) else self.coordinator

    @property
    def coordinators(self) -> tuple[Coordinator, ...]:
        """The group's coordinator, and that of the standby site if there is one."""
        site = self.knowledge.standby_site
        return (self.coordinator,) if site is None else (self.coordinator, self.two_sites.by_site[site.name])

    def the_service(self) -> Service:
        """The local service. Only members get commands for it."""
        assert self.service is not None
        return self.service

    @property
    def owned_deadline(self) -> Instant | None:
        """Until when this node may act as holder: the agent believes the earlier of its own deadline and the acknowledged one."""
        tenure = self.knowledge.tenure
        if tenure is None or tenure.deadline is None:
            return None
        if FenceLayer.WATCHDOG not in self.knowledge.group.required_fences:
            return tenure.deadline
        fences = self.knowledge.fences
        if fences.armed_epoch != tenure.epoch or fences.armed_deadline is None:
            return None
        return tenure.deadline.earlier(fences.armed_deadline)

    def refuse_when_bound(self, epoch: int) -> None:
        """Raise `CoordinationRefused` while an own promise forbids to vote against `epoch` or to take it over."""
        promise = self.knowledge.promise
        reading = self.knowledge.reading
        record = None if reading is None else reading.lease.record
        terms = self.knowledge.group.terms
        if promise is not None and speaks_of(promise, epoch) and is_in_force(promise, terms, record, self.clock.now()):
            raise CoordinationRefused(
                f"this node has acknowledged the leader of epoch {epoch} in failsafe mode and must not replace it yet"
            )

    async def guarded(self) -> Armed | None:
        """Have the watchdog guard the service here; what it holds already. Raises `WatchdogError`.

        It would kill at once what took writes before the group had a leader: that is left to its operator until it is stopped in order.
        """
        watchdog = self.watchdog
        service = self.service
        group = self.knowledge.group
        if watchdog is None or service is None:
            return None
        if self.knowledge.ran_before:
            with contextlib.suppress(WatchdogError):
                return await watchdog.adopt(group.name)
            return None
        await self._register(watchdog, service, None)
        return await watchdog.adopt(group.name)

    async def guard_as_it_runs(self, first: Armed) -> None:
        """Have the watchdog guard a service that takes writes already, up to its first deadline. Raises `WatchdogError`."""
        if FenceLayer.WATCHDOG not in self.knowledge.group.required_fences:
            return
        if self.watchdog is None or self.service is None:
            raise WatchdogError("no watchdog is available")
        await self._register(self.watchdog, self.service, first)
        self.knowledge.fences = replace(self.knowledge.fences, armed_epoch=first.epoch, armed_deadline=first.deadline)

    async def _register(self, watchdog: Watchdog, service: Service, first: Armed | None) -> None:
        group = self.knowledge.group
        addresses = () if self.vips is None else self.vips.addresses
        budget_s = group.terms.fence_budget_s
        await watchdog.register(group.name, service.data_dir, service.owner_uid, budget_s, addresses, service.guarded_as, first)

    async def release_watchdog(self) -> None:
        """For a service that is proven not writable: a deadline left armed would only kill what is started next.

        A watchdog that refuses has its reasons, and keeps its deadline.
        """
        if self.watchdog is None:
            return
        with contextlib.suppress(WatchdogError):
            await self.watchdog.release(self.knowledge.group.name)
            self.knowledge.fences = replace(self.knowledge.fences, armed_epoch=None, armed_deadline=None, suspended=False)

    def lease_guard(self, command: Command, entry: str) -> Guard:
        """Permission under the lease of the command's epoch, asked anew at each irreversible step; steps go to the journal."""
        return Guard(self._permission(command), self._stepper(command, entry))

    def vips_guard(self, command: Command) -> Guard:
        """The same permission; nothing is journaled, because nothing has to be resumed."""
        return Guard(self._permission(command), _no_step)

    def _permission(self, command: Command) -> Callable[[], None]:
        def permit() -> None:
            tenure = self.knowledge.tenure
            if tenure is None or tenure.epoch != command.epoch:
                raise ActionTooLate(f"this node no longer holds the lease of epoch {command.epoch}")
            if self.knowledge.high.epoch > command.epoch:
                raise ActionTooLate(f"a newer epoch ({self.knowledge.high.epoch}) has begun")
            deadline = self.owned_deadline
            if deadline is None or has_passed(deadline, self.clock.now()):
                raise ActionTooLate(f"the lease of epoch {command.epoch} has expired")

        return permit

    def open_guard(self, command: Command, entry: str) -> Guard:
        """For commands that only make the service safer: always permitted; steps go to the journal."""
        return Guard(lambda: None, self._stepper(command, entry))

    def fence_guard(self) -> Guard:
        """For a fence: always permitted, and no disk stands in its way."""
        return Guard(lambda: None, _no_step)

    def _stepper(self, command: Command, entry: str) -> Callable[[str], Awaitable[None]]:
        async def step(name: str) -> None:
            with contextlib.suppress(*disk_errors(command)):
                await self.journal.step(entry, name)
            self.crash_point.passing(command.stored_as, name)

        return step
