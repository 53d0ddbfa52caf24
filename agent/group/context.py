"""The dependencies of the command executors, which are passed in so that no executor constructs any itself."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Protocol, cast

from actions.base import ActionTooLate, CancellableWait, Guard
from agent.coordination.coordinator import Coordinator
from agent.decision.command import Command, SetSyncNames, StopReceiving
from agent.decision.failsafe import covers_epoch, is_in_force
from agent.decision.group import FenceLayer
from agent.decision.operator.order import OrderRequest
from agent.decision.promise import PromiseReply, PromiseRequest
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
from agent.watchdog.deadline import TargetKind
lazy from agent.coordination.two_sites import ActiveSiteCoordinator


async def _no_refresh() -> None:
    """Do nothing. The control loop replaces this default."""


async def _no_step(_: str) -> None:
    """Ignore a step, for commands that are not journaled."""


class CommandJournal(Protocol):
    """The journal in which a command's steps are recorded before they run (disk/journal.py)."""

    async def begin(self, command: str, epoch: int, group: str) -> str: ...
    async def step(self, entry: str, name: str) -> None: ...
    async def end(self, entry: str, outcome: JournalOutcome, sentence: str) -> None: ...


class FailpointHook(Protocol):
    """Observer that is called before each step of a command (crash_points.py)."""

    def before_step(self, command: str, step: str) -> None: ...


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
        kind: TargetKind = TargetKind.POSTGRES,
        initial: Armed | None = None,
    ) -> None: ...
    async def adopt(self, group: str) -> Armed | None: ...
    async def hand_over(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed: ...
    async def pause(self, group: str, epoch: int) -> None: ...
    async def allow_suspension(self, group: str, epoch: int, limit_s: float, spared: tuple[str, ...], timeout_s: float) -> None: ...
    async def suspend(self, group: str, epoch: int, timeout_s: float) -> None: ...
    async def end_suspension(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed: ...
    async def release(self, group: str) -> None: ...
    async def unregister(self, group: str) -> None: ...


class PeerTransport(Protocol):
    """Direct connection to the other agents."""

    async def request_promise(self, node: str, request: PromiseRequest, timeout_s: float) -> PromiseReply: ...


class RemoteFence(Protocol):
    """The configured method of fencing a service on another host."""

    async def fence(self, node: str, epoch: int) -> str:
        """Fence the node within the method's own timeout and return a description, or raise `ActionError`."""


def ignorable_disk_errors(command: Command) -> tuple[type[StorageError], ...]:
    """Return the journal errors that must not stop this command.

    A full disk must not keep commits waiting for a dead standby, or an election waiting for a position.
    """
    return (StorageError,) if isinstance(command, SetSyncNames | StopReceiving) else ()


@dataclass(slots=True)
class ExecutorContext:
    """The dependencies of one group's executors. `service` is None on a witness, and `refresh` polls the service again."""

    clock: Clock
    coordinator: Coordinator
    runtime_state: GroupRuntimeState
    persistent_state: PersistentGroupState
    journal: CommandJournal
    service: Service | None
    watchdog: Watchdog | None
    crash_point: FailpointHook
    kernel: KernelLease | None = None
    """The kernel fence on the service's port, or None if there is none."""
    kernel_unavailable_reason: str = ""
    """Why there is no kernel fence although it is not disabled."""
    vips: Vips | None = None
    """The group's VIPs, or None if this node has none."""
    endpoints: LeaderEndpoints | None = None
    """The group's DNS records and proxies, or None if this node has none."""
    wake_clients: Callable[[], Awaitable[None]] = _no_refresh
    """Starts to wake the clients that a suspension has disconnected."""
    hooks: tuple[HookSpec, ...] = ()
    """The configured hooks, in order."""
    peers: PeerTransport | None = None
    """The client for the other agents, or None if no peer key is configured."""
    remote_fence: RemoteFence | None = None
    """The method of stopping a former primary that still accepts writes, or None if none is configured."""
    leader_wait: CancellableWait = field(default_factory=CancellableWait)
    """The wait of the running FollowLeader or RejoinService command for its leader."""
    refresh: Callable[[], Awaitable[None]] = _no_refresh
    """Polls the local service again. Set by the control loop."""
    refresh_reading: Callable[[], Awaitable[None]] = _no_refresh
    """Reads the group's keys again. Set by the control loop."""
    publish: Callable[[], Awaitable[None]] = _no_refresh
    """Writes this node's heartbeat, or raises `CoordinationError`. Set by the control loop."""
    reconnect: Callable[[], None] = lambda: None
    """Restarts the tasks that use the coordinators, after a move; set by the control loop."""

    @property
    def two_sites(self) -> ActiveSiteCoordinator:
        """The coordinator of a group that has a standby site."""
        return cast("ActiveSiteCoordinator", self.coordinator)

    def coordinator_for(self, request: OrderRequest) -> Coordinator:
        """Return the coordinator in which this order is stored."""
        site = self.runtime_state.standby_site
        return self.two_sites.by_site[site.name] if site is not None and is_move(self.runtime_state.group, request) else self.coordinator

    @property
    def coordinators(self) -> tuple[Coordinator, ...]:
        """The group's coordinator, and that of the standby site if there is one."""
        site = self.runtime_state.standby_site
        return (self.coordinator,) if site is None else (self.coordinator, self.two_sites.by_site[site.name])

    def require_service(self) -> Service:
        """Return the local service. Only members receive commands for it, so it exists."""
        assert self.service is not None
        return self.service

    @property
    def effective_deadline(self) -> Instant | None:
        """The time until which this node may act as the leader: the earlier of its own deadline and the watchdog's."""
        held_lease = self.runtime_state.held_lease
        if held_lease is None or held_lease.deadline is None:
            return None
        if FenceLayer.WATCHDOG not in self.runtime_state.group.required_fences:
            return held_lease.deadline
        fences = self.runtime_state.fences
        if fences.armed_epoch != held_lease.epoch or fences.armed_deadline is None:
            return None
        return held_lease.deadline.earlier(fences.armed_deadline)

    def refuse_if_promised(self, epoch: int) -> None:
        """Raise `CoordinationRefused` while this node's failsafe acknowledgement forbids a vote against `epoch` or a takeover of it."""
        promise = self.runtime_state.promise
        reading = self.runtime_state.reading
        record = None if reading is None else reading.lease.record
        terms = self.runtime_state.group.terms
        if promise is not None and covers_epoch(promise, epoch) and is_in_force(promise, terms, record, self.clock.now()):
            raise CoordinationRefused(
                f"this node has acknowledged the leader of epoch {epoch} in failsafe mode and must not replace it yet"
            )

    async def register_and_adopt(self) -> Armed | None:
        """Register the service with the watchdog, and return the deadline that it already holds. Raises `WatchdogError`.

        A primary that was running before the bootstrap is not registered, because the watchdog would kill it at once. It is left to the
        operator until it is stopped cleanly.
        """
        watchdog = self.watchdog
        service = self.service
        group = self.runtime_state.group
        if watchdog is None or service is None:
            return None
        if self.runtime_state.is_unmanaged_primary or self.runtime_state.leaves_service_alone:
            with contextlib.suppress(WatchdogError):
                return await watchdog.adopt(group.name)
            return None
        await self._register(watchdog, service, None)
        return await watchdog.adopt(group.name)

    async def guard_running_primary(self, initial: Armed) -> None:
        """Register a service that already accepts writes, with its first deadline. Raises `WatchdogError`."""
        if FenceLayer.WATCHDOG not in self.runtime_state.group.required_fences:
            return
        if self.watchdog is None or self.service is None:
            raise WatchdogError("no watchdog is available")
        await self._register(self.watchdog, self.service, initial)
        self.runtime_state.fences = replace(self.runtime_state.fences, armed_epoch=initial.epoch, armed_deadline=initial.deadline)

    async def _register(self, watchdog: Watchdog, service: Service, initial: Armed | None) -> None:
        group = self.runtime_state.group
        addresses = () if self.vips is None else self.vips.addresses
        budget_s = group.terms.fence_budget_s
        await watchdog.register(group.name, service.data_dir, service.owner_uid, budget_s, addresses, service.guarded_as, initial)

    async def release_watchdog(self) -> None:
        """Disarm the watchdog for a service that is verified not to be writable. An armed deadline would kill whatever starts next.

        If the watchdog refuses, its deadline stays armed.
        """
        if self.watchdog is None:
            return
        with contextlib.suppress(WatchdogError):
            await self.watchdog.release(self.runtime_state.group.name)
            fences = self.runtime_state.fences
            self.runtime_state.fences = replace(fences, armed_epoch=None, armed_deadline=None, paused=False, suspendable_epoch=None)

    def lease_guard(self, command: Command, entry: str) -> Guard:
        """Return a guard that checks the lease of the command's epoch before each irreversible step, and journals the steps."""
        return Guard(self._lease_check(command), self._step_recorder(command, entry))

    def vips_guard(self, command: Command) -> Guard:
        """Return a guard that checks the lease but journals nothing, because routing changes never need to be resumed."""
        return Guard(self._lease_check(command), _no_step)

    def _lease_check(self, command: Command) -> Callable[[], None]:
        def permit() -> None:
            held_lease = self.runtime_state.held_lease
            if held_lease is None or held_lease.epoch != command.epoch:
                raise ActionTooLate(f"this node no longer holds the lease of epoch {command.epoch}")
            if self.runtime_state.highest_seen.epoch > command.epoch:
                raise ActionTooLate(f"a newer epoch ({self.runtime_state.highest_seen.epoch}) has begun")
            deadline = self.effective_deadline
            if deadline is None or has_passed(deadline, self.clock.now()):
                raise ActionTooLate(f"the lease of epoch {command.epoch} has expired")

        return permit

    def unrestricted_guard(self, command: Command, entry: str) -> Guard:
        """Return a guard that permits and journals every step, for commands that cannot make the service writable."""
        return Guard(lambda: None, self._step_recorder(command, entry))

    def fence_guard(self) -> Guard:
        """Return a guard for fencing, which permits every step and never waits for the disk."""
        return Guard(lambda: None, _no_step)

    def _step_recorder(self, command: Command, entry: str) -> Callable[[str], Awaitable[None]]:
        async def step(name: str) -> None:
            with contextlib.suppress(*ignorable_disk_errors(command)):
                await self.journal.step(entry, name)
            self.crash_point.before_step(command.stored_as, name)

        return step
