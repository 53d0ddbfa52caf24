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
from actions.hook import Occasion, Role, run_hook
from agent.decision.command import HookRole
from agent.engines.sentinel.rules import Choice, Verdict
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.hooks import HookMemory, HookSpec
from agent.routing.vips import Vips
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.instant import holder_elapsed_s
from agent.toolkit.waiting import wait_for_event

log = structlog.get_logger()

BLOCKED_S = 0.05
"""The retry delay while another host still has the VIP. It is short, because the old master's host is probably removing it."""
BLOCKED_LONG_S = 1.0
SOON = 20
"""After this many fast retries, the other host is assumed to keep the VIP, and retries slow down."""
FAILED_S = 0.5
MAX_FAILED_HOOKS = 3


@dataclass(frozen=True, slots=True)
class Place:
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
        place: Place,
        clock: Clock,
        remembered: HookMemory,
        hooks: tuple[HookSpec, ...],
        everything_points_here: Callable[[int], None],
        hooks_ended: Callable[[int, str, str], None],
    ) -> None:
        self.vips: Vips | None = None
        self.signposts: LeaderEndpoints | None = None
        self._place = place
        self._clock = clock
        self._remembered = remembered
        self._hooks = hooks
        self._everything_points_here = everything_points_here
        self._hooks_ended = hooks_ended
        self._choice: Choice | None = None
        self._leader: str | None = None
        self._led_epoch: int | None = None
        self._arrived_epoch: int | None = None
        self._changed = asyncio.Event()
        self._blocked = 0
        self._hooking: asyncio.Task[None] | None = None
        self._failures: dict[tuple[HookRole, int], int] = {}

    # ------------------------------------------------------------------ permission

    def take(self, verdict: Verdict) -> None:
        """Act on this verdict from now on. This does not block."""
        was = (self._choice and self._choice.address, self._leader)
        self._choice = verdict.choice
        self._leader = verdict.leader
        if was != (self._choice and self._choice.address, self._leader):
            self._blocked = 0
            self._changed.set()

    def left_s(self) -> float:
        """Return how long this node may still count as the master's host. Raises ActionTooLate if it no longer may."""
        if self._choice is None or self._leader != self._place.node:
            raise ActionTooLate("the Sentinels do not report this node as the master")
        left_s = self._place.hold_s - holder_elapsed_s(self._choice.dated, self._clock.now())
        if left_s <= 0:
            raise ActionTooLate(f"too few Sentinels have confirmed the master in the last {self._place.hold_s:g} s")
        return left_s

    def _permit(self) -> None:
        self.left_s()

    @property
    def guard(self) -> Guard:
        """A guard that permits actions while this node is the master's host. No step is journaled, because nothing has to be resumed."""
        return Guard(self._permit)

    @property
    def leads(self) -> bool:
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
            pause_s = await self._settle()
            await wait_for_event(self._changed, pause_s)

    async def close(self) -> None:
        """Stop making changes. An assigned VIP expires with its lifetime, unless a restarted agent renews it."""
        if self._hooking is not None:
            self._hooking.cancel()
            await asyncio.gather(self._hooking, return_exceptions=True)
        if self.vips is not None:
            await self.vips.close()
        if self.signposts is not None:
            await self.signposts.close()

    async def _settle(self) -> float:
        """Reconcile once, and return how long to wait before the next iteration."""
        choice = self._choice
        leads = self.leads
        if not leads and (choice is None or self._leader == self._place.node):
            return await self._look()
        self._turn_signposts(choice.epoch if leads and choice is not None else None)
        try:
            blocked = await self._raise() if leads else await self._drop()
        except ActionTooLate:
            return self._place.every_s
        except ActionError as error:
            log.warning("route.failed", group=self._place.group, reason=str(error))
            return FAILED_S
        if blocked:
            self._blocked += 1
            return BLOCKED_S if self._blocked < SOON else BLOCKED_LONG_S
        self._blocked = 0
        if leads and choice is not None and self._arrived_epoch != choice.epoch:
            self._arrived_epoch = choice.epoch
            self._everything_points_here(choice.epoch)
        self._tell_hooks(choice, leads=leads)
        return await self._look()

    async def _look(self) -> float:
        if self.vips is not None:
            await self.vips.look()
        return self._place.every_s

    async def _raise(self) -> bool:
        """Renew and assign the VIPs. Return whether another host still responds on any of them."""
        if self.vips is None:
            return False
        await self.vips.renew(self.left_s)
        return bool(await self.vips.raise_all(self.guard, self.left_s))

    async def _drop(self) -> bool:
        if self.vips is not None:
            await self.vips.drop_all()
        return False

    def _turn_signposts(self, epoch: int | None) -> None:
        """Point the endpoints to this node in `epoch`, or stop managing them if it is None."""
        if self.signposts is None or epoch == self._led_epoch:
            return
        self._led_epoch = epoch
        if epoch is None:
            self.signposts.rest()
        else:
            self.signposts.point(epoch, self.guard)

    # ------------------------------------------------------------------ hooks

    def _tell_hooks(self, choice: Choice | None, *, leads: bool) -> None:
        """Start the hooks that are due. They run at least once per change of role, and `defeated` runs only after `elected`."""
        told = self._remembered.told
        if leads and choice is not None:
            occasion = (HookRole.ELECTED, choice.epoch)
        elif told is not None and told.role is HookRole.ELECTED:
            occasion = (HookRole.DEFEATED, told.epoch)
        else:
            return
        is_told = told is not None and (told.role, told.epoch) == occasion
        is_busy = self._hooking is not None and not self._hooking.done()
        if self._hooks and not is_told and not is_busy and self._failures.get(occasion, 0) < MAX_FAILED_HOOKS:
            self._hooking = asyncio.create_task(self._run_hooks(*occasion), name=f"hooks of {self._place.group}")

    async def _run_hooks(self, role: HookRole, epoch: int) -> None:
        """Run the hooks of one role in order. A failure ends the run, and the next iteration tries again."""
        occasion = Occasion(self._place.group, epoch, Role(role.value), self._place.node)
        guard = self.guard if role is HookRole.ELECTED else Guard()
        try:
            for hook in self._hooks:
                if hook.role is role:
                    await run_hook(hook.command, hook.timeout_s, occasion, guard)
            await self._remembered.note_told(epoch, role)
        except (ActionError, QuorateError) as error:
            self._failures[role, epoch] = self._failures.get((role, epoch), 0) + 1
            self._hooks_ended(epoch, "", str(error))
        else:
            self._hooks_ended(epoch, f"ran the hooks for {role.value}", "")
            self._changed.set()  # the role may have changed meanwhile
