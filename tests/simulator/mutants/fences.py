"""Mutants of fencing: the watchdog, port filter, VIP, seal and pause, and the permission check before each step."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from agent.decision.command import Command
from agent.decision.view import IntentKind
from agent.group.commands import lease as lease_writer
from agent.group.commands import routing as route_runner
from agent.group.context import ExecutorContext
from agent.group.fences.kernel_lease import KernelLease
from agent.group.loop import GroupLoop
from agent.routing.vips import Vips
from agent.toolkit import instant
from agent.toolkit.instant import NANOSECONDS, Instant, observer_elapsed_s
from agent.watchdog import deadline
from tests.simulator.clocks import HostClocks
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member
from tests.simulator.postgres import Database
from tests.simulator.watchdog import HostWatchdog


def disable_watchdog() -> Patch:
    return patch_member(HostWatchdog, "enforce", lambda _: None)


def _always_permitted(tools: ExecutorContext, command: Command) -> Callable[[], None]:
    return lambda: None


@mutant("watchdog-never-fires", violates="single-writer", schedule="agent-gone")
def watchdog_never_fires() -> Patch:
    """Nothing fences a service whose agent is gone."""
    return disable_watchdog()


@mutant("port-left-open", violates="single-writer", schedule="frozen-with-its-watchdog")
def port_left_open() -> Patch:
    """The kernel fence opens the port permanently instead of for the rest of the lease."""

    async def arm(kernel: KernelLease, epoch: int, until: Instant) -> None:
        await kernel._run(kernel._open_permanently, epoch)

    return patch_member(KernelLease, "arm", arm)


@mutant("address-without-a-lease", violates="single-vip", schedule="frozen-with-the-address")
def vip_never_expires() -> Patch:
    """The VIP is assigned without a lifetime."""
    return patch_everywhere(route_runner.vip_lifetime_s, lambda _tools: None)


@mutant("raised-unasked", violates="single-vip", schedule="address-by-hand")
def vip_is_assigned_without_probe() -> Patch:
    """The VIP is assigned without checking whether another host answers for it."""
    return patch_member(Vips, "_has_fresh_probe", lambda _vips, _driver: True)


@mutant("no-permission", violates="single-writer", schedule="frozen-as-it-promotes")
def promotion_does_not_check_lease() -> Patch:
    """The lease is not checked just before and after a promotion, and the watchdog never fences."""
    return patch_all(patch_member(ExecutorContext, "_lease_check", _always_permitted), disable_watchdog())


@mutant("no-latch", violates="single-writer", schedule="frozen-as-it-promotes")
def expired_deadline_is_not_latched() -> Patch:
    """The watchdog ignores an expired deadline, and the lease is not checked before a promotion.

    The check before each step would hide the missing latch, so it is removed too.
    """
    return patch_all(
        patch_everywhere(deadline.is_due, lambda _state, _now: False), patch_member(ExecutorContext, "_lease_check", _always_permitted)
    )


@mutant("adopted-by-its-read", violates="single-writer", schedule="started-again-on-hearsay")
def adopted_lease_is_dated_by_read() -> Patch:
    """A restarted agent counts its lease from the time at which it read it."""
    original = GroupLoop.__dict__["_adopt_lease"]

    def adopt_lease(loop: GroupLoop) -> None:
        before = loop._runtime_state.held_lease
        original(loop)
        held_lease = loop._runtime_state.held_lease
        if before is None and held_lease is not None and held_lease.confirmed_sent_at is None:
            loop._runtime_state.held_lease = replace(held_lease, confirmed_sent_at=loop._clock.now())
            asyncio.ensure_future(lease_writer.arm_fences(loop.context))  # noqa: RUF006 - the simulated event loop keeps a reference

    return patch_member(GroupLoop, "_adopt_lease", adopt_lease)


@mutant("paused-by-a-wish", violates="single-writer", schedule="pause-asked-for-then-cut")
def disarms_on_pause_request() -> Patch:
    """The fences are disarmed as soon as a pause is requested, before it is committed and observed."""

    def can_disarm(tools: ExecutorContext) -> bool:
        reading = tools.runtime_state.reading
        return reading is not None and any(intent.kind is IntentKind.PAUSE for intent in reading.intents)

    return patch_everywhere(lease_writer.can_disarm, can_disarm)


@mutant("no-seal", violates="single-writer", schedule="foreign-hand")
def former_primary_is_not_sealed() -> Patch:
    """A former primary is writable after a manual start."""
    return patch_member(Database, "sealed", property(lambda _: False, lambda _self, _value: None))


@mutant("one-clock-ends", violates="single-writer", schedule="slewed-clock")
def deadline_uses_one_clock() -> Patch:
    """The leader's deadline uses only one of the two clocks, which can be slewed.

    This applies to the agent, its watchdog and the kernel fence.
    """

    def remaining(until: Instant, now: Instant) -> float:
        return max(0.0, (until.boot_ns - now.boot_ns) / NANOSECONDS)

    def until_s(clocks: HostClocks, moment: Instant, now_s: float) -> float:
        return (moment.boot_ns - clocks.instant(now_s).boot_ns) / NANOSECONDS / clocks.boot_rate

    return patch_all(
        patch_everywhere(instant.has_passed, lambda until, now: now.boot_ns >= until.boot_ns),
        patch_everywhere(deadline.has_passed, lambda at, now: now.boot_ns >= at.boot_ns),
        patch_everywhere(instant.remaining_s, remaining),
        patch_member(HostClocks, "until_s", until_s),
    )


@mutant("one-clock-waits", violates="single-writer", schedule="slewed-clock")
def observers_use_one_clock() -> Patch:
    """Observers use only one of the two clocks, which can be slewed."""
    return patch_everywhere(observer_elapsed_s, lambda since, now: (now.boot_ns - since.boot_ns) / NANOSECONDS)
