"""Keep the VIPs and other client routing of a Sentinel group on the master's host, and nowhere else.

There is no lease. A node may hold them while a majority of Sentinels reports it as the master, for `hold_s` after enough Sentinels were
last queried. A VIP is assigned with the remainder of that time as its lifetime, so it expires if the agent dies or is partitioned. A node
that is not the master removes it at once; a node that cannot tell changes nothing. Hooks run concurrently, so a slow one delays no renewal.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import structlog

from actions.base import ActionError, ActionTooLate, Guard
from actions.hook import HookEvent, Role, run_hook
from agent.decision.command import HookRole
from agent.engines.sentinel.rules import Choice, Verdict
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.hooks import HookRunStore, HookSpec
from agent.routing.vips import Vips
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.instant import holder_elapsed_s
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

log = structlog.get_logger()

BLOCKED_RETRY_S = 0.05
"""The retry delay while another host still has the VIP. It is short, because the old master's host is probably removing it."""
BLOCKED_SLOW_RETRY_S = 1.0
MAX_FAST_RETRIES = 20
"""After this many fast retries, the other host is assumed to keep the VIP, and retries slow down."""
ERROR_RETRY_S = 0.5
MAX_FAILED_HOOKS = 3


@dataclass(frozen=True, slots=True)
class FollowerSettings:
    """The group and node being managed. `hold_s` is how long Sentinel's choice stays valid, and `every_s` the polling interval."""

    group: str
    node: str
    hold_s: float
    every_s: float


class SentinelFollower:
    """Manages the client routing and hooks of one group on this node.

    `on_routed` is called once per epoch when all routing points to this node. `on_hooks_finished` receives the epoch, a success message and
    an error message.
    """

    def __init__(
        self,
        settings: FollowerSettings,
        clock: Clock,
        persistent_state: HookRunStore,
        hooks: tuple[HookSpec, ...],
        on_routed: Callable[[int], None],
        on_hooks_finished: Callable[[int, str, str], None],
    ) -> None:
        self.vips: Vips | None = None
        self.endpoints: LeaderEndpoints | None = None
        self._settings = settings
        self._clock = clock
        self._persistent_state = persistent_state
        self._hooks = hooks
        self._on_routed = on_routed
        self._on_hooks_finished = on_hooks_finished
        self._choice: Choice | None = None
        self._leader: str | None = None
        self._endpoints_epoch: int | None = None
        self._routed_epoch: int | None = None
        self._changed = asyncio.Event()
        self._blocked_attempts = 0
        self._hook_task: asyncio.Task[None] | None = None
        self._failures: dict[tuple[HookRole, int], int] = {}

    # ------------------------------------------------------------------ permission

    def set_verdict(self, verdict: Verdict) -> None:
        """Act on this verdict from now on. This does not block."""
        previous = (self._choice and self._choice.address, self._leader)
        self._choice = verdict.choice
        self._leader = verdict.leader
        if previous != (self._choice and self._choice.address, self._leader):
            self._blocked_attempts = 0
            self._changed.set()

    def remaining_s(self) -> float:
        """Return how much longer this node may act as the master's host without a new confirmation from the Sentinels.

        Raises ActionTooLate if that time is over, or this node is not the master's host.
        """
        if self._choice is None or self._leader != self._settings.node:
            raise ActionTooLate("the Sentinels do not report this node as the master")
        remaining_s = self._settings.hold_s - holder_elapsed_s(self._choice.confirmed_at, self._clock.now())
        if remaining_s <= 0:
            raise ActionTooLate(f"too few Sentinels have confirmed the master in the last {self._settings.hold_s:g} s")
        return remaining_s

    def _permit(self) -> None:
        self.remaining_s()

    @property
    def guard(self) -> Guard:
        """A guard that permits actions while this node is the master's host. No step is journaled, because nothing has to be resumed."""
        return Guard(self._permit)

    @property
    def is_leader(self) -> bool:
        """Whether this node is the master's host now."""
        try:
            self._permit()
        except ActionTooLate:
            return False
        return True

    # ------------------------------------------------------------------ reconciliation

    async def run(self) -> None:
        """Reconcile the VIPs, endpoints and hooks with the verdict, until cancelled."""
        while True:
            self._changed.clear()
            delay_s = await self._reconcile()
            await wait_for_event(self._changed, delay_s)

    async def close(self) -> None:
        """Stop making changes. An assigned VIP expires with its lifetime, unless a restarted agent renews it."""
        await cancel_and_wait(self._hook_task)
        if self.vips is not None:
            await self.vips.close()
        if self.endpoints is not None:
            await self.endpoints.close()

    async def _reconcile(self) -> float:
        """Reconcile once, and return how long to wait before the next iteration."""
        choice = self._choice
        is_leader = self.is_leader
        if not is_leader and (choice is None or self._leader == self._settings.node):
            return await self._poll_vips()
        self._update_endpoints(choice.epoch if is_leader and choice is not None else None)
        try:
            is_blocked = await self._assign_vips() if is_leader else await self._remove_vips()
        except ActionTooLate:
            return self._settings.every_s
        except ActionError as error:
            log.warning("route.failed", group=self._settings.group, reason=str(error))
            return ERROR_RETRY_S
        if is_blocked:
            self._blocked_attempts += 1
            return BLOCKED_RETRY_S if self._blocked_attempts < MAX_FAST_RETRIES else BLOCKED_SLOW_RETRY_S
        self._blocked_attempts = 0
        if is_leader and choice is not None and self._routed_epoch != choice.epoch:
            self._routed_epoch = choice.epoch
            self._on_routed(choice.epoch)
        self._start_due_hooks(choice, is_leader=is_leader)
        return await self._poll_vips()

    async def _poll_vips(self) -> float:
        if self.vips is not None:
            await self.vips.poll()
        return self._settings.every_s

    async def _assign_vips(self) -> bool:
        """Renew and assign the VIPs. Return whether another host still responds on any of them."""
        if self.vips is None:
            return False
        await self.vips.renew(self.remaining_s)
        return bool(await self.vips.assign_all(self.guard, self.remaining_s))

    async def _remove_vips(self) -> bool:
        if self.vips is not None:
            await self.vips.remove_all()
        return False

    def _update_endpoints(self, epoch: int | None) -> None:
        """Point the endpoints to this node in `epoch`, or stop managing them if it is None."""
        if self.endpoints is None or epoch == self._endpoints_epoch:
            return
        self._endpoints_epoch = epoch
        if epoch is None:
            self.endpoints.release()
        else:
            self.endpoints.point_here(epoch, self.guard)

    # ------------------------------------------------------------------ hooks

    def _start_due_hooks(self, choice: Choice | None, *, is_leader: bool) -> None:
        """Start the hooks that are due. They run at least once per change of role, and `defeated` runs only after `elected`."""
        last_run = self._persistent_state.last_hook_run
        if is_leader and choice is not None:
            occasion = (HookRole.ELECTED, choice.epoch)
        elif last_run is not None and last_run.role is HookRole.ELECTED:
            occasion = (HookRole.DEFEATED, last_run.epoch)
        else:
            return
        has_run = last_run is not None and (last_run.role, last_run.epoch) == occasion
        is_busy = self._hook_task is not None and not self._hook_task.done()
        if self._hooks and not has_run and not is_busy and self._failures.get(occasion, 0) < MAX_FAILED_HOOKS:
            self._hook_task = asyncio.create_task(self._run_hooks(*occasion), name=f"hooks of {self._settings.group}")

    async def _run_hooks(self, role: HookRole, epoch: int) -> None:
        """Run the hooks of one role in order. A failure ends the run, and the next iteration tries again."""
        occasion = HookEvent(self._settings.group, epoch, Role(role.value), self._settings.node)
        guard = self.guard if role is HookRole.ELECTED else Guard()
        try:
            for hook in self._hooks:
                if hook.role is role:
                    await run_hook(hook.command, hook.timeout_s, occasion, guard)
            await self._persistent_state.note_hook_run(epoch, role)
        except (ActionError, QuorateError) as error:
            self._failures[role, epoch] = self._failures.get((role, epoch), 0) + 1
            self._on_hooks_finished(epoch, "", str(error))
        else:
            self._on_hooks_finished(epoch, f"ran the hooks for {role.value}", "")
            self._changed.set()  # the role may have changed meanwhile
