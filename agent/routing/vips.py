"""Manages a group's VIPs and their routes on this node. decision/vips.py decides when they change.

Each is a VipDriver (for a VIP, actions/vip/address.py). `Vips` checks, probes, assigns, renews and removes them, tracks their state, and
repeats the announcements. The lease guard permits each change, and an address's lifetime is the remaining lease time. One lock keeps a
renewal from restoring an address that was just removed. Conflict probes run outside the lock, because they take longer than a renewal may
wait.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

import structlog

from actions.base import ActionError, ActionTooLate, Guard, Lifetime
from agent.decision.view import VipView
from agent.decision.vips import PROBE_FRESH_S, PROBE_HELD_S
from agent.toolkit.clock import Clock
from agent.toolkit.instant import observer_elapsed_s

log = structlog.get_logger()

BURST_S = (0.1, 0.4, 1.0)
"""The delays between the announcements that follow the first, for hosts that missed one."""
ANNOUNCE_EVERY_S = 60.0
"""The interval of later announcements, which repair a neighbour's lost or wrong cache entry."""

RIVAL_KEPT_S = 2 * PROBE_HELD_S


class VipDriver(Protocol):
    """A VIP or route that can point to this host. All methods raise ActionError and have their own timeout."""

    @property
    def name(self) -> str:
        """Name in messages and metrics: the type and an identifier, such as `vip 192.0.2.100`."""
        ...

    @property
    def address(self) -> str | None:
        """The address, such as `192.0.2.100/24`, if the watchdog can remove it on its own."""
        ...

    async def points_here(self) -> bool:
        """Return whether it is fully or partly assigned to this host. Read-only."""
        ...

    async def rival(self) -> str | None:
        """Probe for an address conflict. Returns the other host, or None if there is none or none is possible."""
        ...

    async def raise_here(self, guard: Guard, lifetime: Lifetime) -> None:
        """Assign it to this host. The caller has just probed for conflicts."""
        ...

    async def renew(self, lifetime: Lifetime) -> bool:
        """Extend its lifetime. Returns False and changes nothing if it is not assigned to this host."""
        ...

    async def drop(self) -> None:
        """Remove it from this host."""
        ...

    async def announce(self) -> None:
        """Announce it to the network again."""
        ...


class Vips:
    """The VIPs and routes of one group on this node. `on_change` is called whenever their known state changes."""

    def __init__(self, followers: tuple[VipDriver, ...], clock: Clock, changed: Callable[[tuple[VipView, ...]], None]) -> None:
        self._followers = followers
        self._clock = clock
        self._changed = changed
        self._known = {follower.name: VipView(follower.name) for follower in followers}
        self._lock = asyncio.Lock()
        self._announcing: dict[str, asyncio.Task[None]] = {}

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses that the watchdog removes when the deadline passes."""
        return tuple(follower.address for follower in self._followers if follower.address is not None)

    # ------------------------------------------------------------------ polling and probing

    async def look(self) -> None:
        """Check which VIPs and routes are assigned to this host. If a check fails, the state is unknown and the error is recorded."""
        async with self._lock:
            for follower in self._followers:
                self._forget_rival(follower.name)
                try:
                    self._note(follower, present=await follower.points_here())
                except ActionError as error:
                    self._note(follower, present=None, sentence=str(error))

    def _forget_rival(self, name: str) -> None:
        """Forget an old address conflict. A leader probes repeatedly, so only the result of a former leader becomes this stale."""
        known = self._known[name]
        if known.rival and known.asked is not None and observer_elapsed_s(known.asked, self._clock.now()) > RIVAL_KEPT_S:
            self._set(replace(known, rival="", sentence=""))

    async def ask(self) -> None:
        """Probe all addresses for conflicts. Raises ActionError if the network cannot be probed."""
        for follower in self._followers:
            await self._ask(follower)

    async def _ask(self, follower: VipDriver) -> str:
        rival = await follower.rival() or ""
        before = self._known[follower.name]
        sentence = f"{follower.name} is in use by another host ({rival})" if rival else ""
        self._set(replace(before, rival=rival, asked=self._clock.now(), sentence=sentence))
        return rival

    # ------------------------------------------------------------------ assigning and removing

    async def raise_all(self, guard: Guard, lifetime: Lifetime) -> tuple[str, ...]:
        """Assign each missing VIP or route that no other host is using. Return the names of those that were skipped for a conflict.

        Raises ActionTooLate if the lease has ended. Other errors do not stop the loop; the first ActionError is raised at the end.
        """
        blocked: list[str] = []
        failed: list[ActionError] = []
        for follower in self._followers:
            if self._known[follower.name].present is True:
                continue
            try:
                guard.permit()
                if not self._was_just_asked(follower) and await self._ask(follower):
                    blocked.append(follower.name)
                    continue
                async with self._lock:
                    await follower.raise_here(guard, lifetime)
                    self._note(follower, present=True)
            except ActionTooLate:
                raise
            except ActionError as error:
                self._set(replace(self._known[follower.name], sentence=str(error)))
                failed.append(error)
        if failed:
            raise failed[0]
        return tuple(blocked)

    def _was_just_asked(self, follower: VipDriver) -> bool:
        known = self._known[follower.name]
        return not known.rival and known.asked is not None and observer_elapsed_s(known.asked, self._clock.now()) < PROBE_FRESH_S

    async def renew(self, lifetime: Lifetime) -> None:
        """Extend the lifetime of the assigned VIPs. Never raises: one that cannot be renewed expires, and the next poll detects that."""
        if not any(known.present for known in self._known.values()):
            return
        async with self._lock:
            for follower in self._followers:
                if self._known[follower.name].present is not True:
                    continue
                try:
                    self._note(follower, present=await follower.renew(lifetime))
                except ActionTooLate:
                    self._note(follower, present=False)
                except ActionError as error:
                    log.warning("route.not_renewed", route=follower.name, reason=str(error))
                    self._set(replace(self._known[follower.name], sentence=str(error)))

    async def drop_all(self) -> None:
        """Remove all VIPs and routes, regardless of what assigned them. If any removal fails, raise the first ActionError at the end."""
        failed: list[ActionError] = []
        async with self._lock:
            for follower in self._followers:
                self._hush(follower.name)
                try:
                    await follower.drop()
                    self._note(follower, present=False)
                except ActionError as error:
                    self._set(replace(self._known[follower.name], sentence=str(error)))
                    failed.append(error)
        if failed:
            raise failed[0]

    async def close(self) -> None:
        """Stop the announcements. Assigned VIPs remain until their lifetime expires."""
        for name in tuple(self._announcing):
            self._hush(name)

    # ------------------------------------------------------------------ state

    def _note(self, follower: VipDriver, *, present: bool | None, sentence: str = "") -> None:
        """Record whether a VIP is assigned. If it is, announce it, even if an earlier run of the agent or an operator assigned it."""
        before = self._known[follower.name]
        self._set(replace(before, present=present, sentence=sentence or (before.sentence if before.rival else "")))
        if present is not True:
            self._hush(follower.name)
        elif follower.name not in self._announcing:
            self._announcing[follower.name] = asyncio.create_task(self._announce(follower), name=f"announce {follower.name}")

    def _set(self, known: VipView) -> None:
        if self._known[known.name] != known:
            self._known[known.name] = known
            self._changed(tuple(self._known.values()))

    def _hush(self, name: str) -> None:
        task = self._announcing.pop(name, None)
        if task is not None:
            task.cancel()

    async def _announce(self, follower: VipDriver) -> None:
        """Repeat the announcement that was made on assignment.

        The VIP is checked before each one, because this host may have been frozen and fenced in the meantime.
        """
        pauses = iter(BURST_S)
        while True:
            await asyncio.sleep(next(pauses, ANNOUNCE_EVERY_S))
            with contextlib.suppress(ActionError):
                if await follower.points_here():
                    await follower.announce()
