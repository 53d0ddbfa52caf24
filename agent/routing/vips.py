"""Manages a group's VIPs and their routes on this node. decision/routing/vips.py decides when they change.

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
from agent.decision.routing.vips import PROBE_FRESH_S, PROBE_INTERVAL_S
from agent.decision.view import VipView
from agent.toolkit.clock import Clock
from agent.toolkit.instant import observer_elapsed_s
lazy from agent.routing.vip_connections import VipConnections

log = structlog.get_logger()

ANNOUNCE_BURST_S = (0.1, 0.4, 1.0)
"""The delays between the announcements that follow the first, for hosts that missed one."""
ANNOUNCE_INTERVAL_S = 10.0
"""The interval of later announcements, which repair a neighbour's cache after a conflict that no probe has seen."""

CONFLICT_TTL_S = 2 * PROBE_INTERVAL_S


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

    async def is_present(self) -> bool:
        """Return whether the VIP or route is fully or partly assigned to this host, without changing anything."""
        ...

    async def probe_conflict(self) -> str | None:
        """Probe for an address conflict, and return the other host that has the address.

        Returns None if there is no conflict, or if none is possible.
        """
        ...

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        """Assign the VIP or route to this host.

        The caller has just probed for conflicts.
        """
        ...

    async def renew(self, lifetime: Lifetime) -> bool:
        """Extend the lifetime of the VIP or route.

        Returns False and changes nothing if it is not assigned to this host.
        """
        ...

    async def remove(self) -> None:
        """Remove the VIP or route from this host."""
        ...

    async def announce(self) -> None:
        """Announce the VIP to the network again."""
        ...


class Vips:
    """The VIPs and routes of one group on this node. `on_change` is called whenever their known state changes."""

    def __init__(self, drivers: tuple[VipDriver, ...], clock: Clock, on_change: Callable[[tuple[VipView, ...]], None]) -> None:
        self._drivers = drivers
        self._clock = clock
        self._on_change = on_change
        self._views = {driver.name: VipView(driver.name) for driver in drivers}
        self._lock = asyncio.Lock()
        self._announcing: dict[str, asyncio.Task[None]] = {}
        self._connections: VipConnections | None = None

    def watch_connections(self, connections: VipConnections) -> None:
        """Tell `connections` from now on which addresses are assigned, and let it reset their connections before a removal."""
        self._connections = connections
        for driver in self._drivers:
            if driver.address is not None and self._views[driver.name].present:
                connections.set_presence(driver.address, present=True)

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses that the watchdog removes when the deadline passes."""
        return tuple(driver.address for driver in self._drivers if driver.address is not None)

    # ------------------------------------------------------------------ polling and probing

    async def poll(self) -> None:
        """Check which VIPs and routes are assigned to this host. If a check fails, the state is unknown and the error is recorded."""
        async with self._lock:
            for driver in self._drivers:
                self._expire_conflict(driver.name)
                try:
                    self._set_presence(driver, present=await driver.is_present())
                except ActionError as error:
                    self._set_presence(driver, present=None, sentence=str(error))

    def _expire_conflict(self, name: str) -> None:
        """Forget an address conflict that was found more than CONFLICT_TTL_S ago.

        A leader probes repeatedly, so a result becomes this old only on a node that is no longer the leader.
        """
        view = self._views[name]
        if view.conflicting_mac and view.probed_at is not None and observer_elapsed_s(view.probed_at, self._clock.now()) > CONFLICT_TTL_S:
            self._set_view(replace(view, conflicting_mac="", sentence=""))

    async def probe_all(self) -> None:
        """Probe all addresses for conflicts. Raises ActionError if the network cannot be probed."""
        for driver in self._drivers:
            await self._probe(driver)

    async def _probe(self, driver: VipDriver) -> str:
        other_host = await driver.probe_conflict() or ""
        previous = self._views[driver.name]
        sentence = f"{driver.name} is in use by another host ({other_host})" if other_host else ""
        self._set_view(replace(previous, conflicting_mac=other_host, probed_at=self._clock.now(), sentence=sentence))
        if previous.conflicting_mac and not other_host and previous.present:  # neighbours may have cached the other host
            self._stop_announcing(driver.name)
            self._start_announcing(driver)
        return other_host

    # ------------------------------------------------------------------ assigning and removing

    async def assign_all(self, guard: Guard, lifetime: Lifetime) -> tuple[str, ...]:
        """Assign each missing VIP or route that no other host is using. Return the names of those that were skipped for a conflict.

        Raises ActionTooLate if the lease has ended. Other errors do not stop the loop; the first ActionError is raised at the end.
        """
        conflicts: list[str] = []
        errors: list[ActionError] = []
        for driver in self._drivers:
            if self._views[driver.name].present is True:
                continue
            try:
                guard.permit()
                if not self._has_fresh_probe(driver) and await self._probe(driver):
                    conflicts.append(driver.name)
                    continue
                async with self._lock:
                    await driver.assign(guard, lifetime)
                    self._set_presence(driver, present=True)
            except ActionTooLate:
                raise
            except ActionError as error:
                self._set_view(replace(self._views[driver.name], sentence=str(error)))
                errors.append(error)
        if errors:
            raise errors[0]
        return tuple(conflicts)

    def _has_fresh_probe(self, driver: VipDriver) -> bool:
        view = self._views[driver.name]
        return (
            not view.conflicting_mac
            and view.probed_at is not None
            and observer_elapsed_s(view.probed_at, self._clock.now()) < PROBE_FRESH_S
        )

    async def renew(self, lifetime: Lifetime) -> None:
        """Extend the lifetime of the assigned VIPs. Never raises: one that cannot be renewed expires, and the next poll detects that."""
        if not any(view.present for view in self._views.values()):
            return
        async with self._lock:
            for driver in self._drivers:
                if self._views[driver.name].present is not True:
                    continue
                try:
                    self._set_presence(driver, present=await driver.renew(lifetime))
                except ActionTooLate:
                    self._set_presence(driver, present=False)
                except ActionError as error:
                    log.warning("route.not_renewed", route=driver.name, reason=str(error))
                    self._set_view(replace(self._views[driver.name], sentence=str(error)))

    async def remove_all(self) -> None:
        """Remove all VIPs and routes, regardless of what assigned them. If any removal fails, raise the first ActionError at the end."""
        errors: list[ActionError] = []
        async with self._lock:
            for driver in self._drivers:
                self._stop_announcing(driver.name)
                try:
                    await self._remove(driver)
                    self._set_presence(driver, present=False)
                except ActionError as error:
                    self._set_view(replace(self._views[driver.name], sentence=str(error)))
                    errors.append(error)
        if errors:
            raise errors[0]

    async def _remove(self, driver: VipDriver) -> None:
        if self._connections is None or driver.address is None:
            await driver.remove()
        else:
            await self._connections.remove(driver.address, driver.remove)

    async def close(self) -> None:
        """Stop the announcements. Assigned VIPs remain until their lifetime expires."""
        for name in tuple(self._announcing):
            self._stop_announcing(name)

    # ------------------------------------------------------------------ state

    def _set_presence(self, driver: VipDriver, *, present: bool | None, sentence: str = "") -> None:
        """Record whether a VIP is assigned. If it is, announce it, even if an earlier run of the agent or an operator assigned it."""
        previous = self._views[driver.name]
        self._set_view(replace(previous, present=present, sentence=sentence or (previous.sentence if previous.conflicting_mac else "")))
        if self._connections is not None and driver.address is not None and present is not None:
            self._connections.set_presence(driver.address, present=present)
        if present is not True:
            self._stop_announcing(driver.name)
        elif driver.name not in self._announcing:
            self._start_announcing(driver)

    def _set_view(self, view: VipView) -> None:
        if self._views[view.name] != view:
            self._views[view.name] = view
            self._on_change(tuple(self._views.values()))

    def _start_announcing(self, driver: VipDriver) -> None:
        self._announcing[driver.name] = asyncio.create_task(self._announce_loop(driver), name=f"announce {driver.name}")

    def _stop_announcing(self, name: str) -> None:
        task = self._announcing.pop(name, None)
        if task is not None:
            task.cancel()

    async def _announce_loop(self, driver: VipDriver) -> None:
        """Repeat the announcement that was made on assignment.

        The VIP is checked before each one, because this host may have been frozen and fenced in the meantime.
        """
        delays = iter(ANNOUNCE_BURST_S)
        while True:
            await asyncio.sleep(next(delays, ANNOUNCE_INTERVAL_S))
            with contextlib.suppress(ActionError):
                if await driver.is_present():
                    await driver.announce()
