"""Mutants of fencing: the watchdog, port filter, VIP, seal and pause, and the permission check before each step."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

from agent.decision.command import Command
from agent.decision.view import IntentKind
from agent.group.commands import followers as route_runner
from agent.group.commands import lease as lease_writer
from agent.group.fences.kernel_lease import KernelLease
from agent.group.loop import GroupLoop
from agent.group.tools import ExecutorContext
from agent.routing.vips import Vips
from agent.simulation.clocks import HostClocks
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member, together
from agent.simulation.postgres import Database
from agent.simulation.watchdog import HostWatchdog
from agent.toolkit import instant
from agent.toolkit.instant import NANOSECONDS, Instant, observer_elapsed_s
from agent.watchdog import deadline


def never_fires() -> Patch:
    return member(HostWatchdog, "turn", lambda _: None)


def _always(tools: ExecutorContext, command: Command) -> Callable[[], None]:
    return lambda: None


@mutant("watchdog-never-fires", family="A18", violates="single-writer", schedule="agent-gone")
def watchdog_never_fires() -> Patch:
    """Nothing fences a service whose agent is gone."""
    return never_fires()


@mutant("port-left-open", family="A18", violates="single-writer", schedule="frozen-with-its-watchdog")
def port_left_open() -> Patch:
    """The kernel fence opens the port permanently instead of for the rest of the lease."""

    async def arm(kernel: KernelLease, epoch: int, until: Instant) -> None:
        await kernel._do(kernel._open_standing, epoch)

    return member(KernelLease, "arm", arm)


@mutant("address-without-a-lease", family="fault 52", violates="single-vip")
def address_for_good() -> Patch:
    """The VIP is assigned without a lifetime."""
    return everywhere(route_runner.lifetime_s, lambda _tools: None)


@mutant("raised-unasked", family="fault 51", violates="single-vip", schedule="address-by-hand")
def raised_unasked() -> Patch:
    """The VIP is assigned without checking whether another host answers for it."""
    return member(Vips, "_was_just_asked", lambda _routes, _follower: True)


@mutant("no-permission", family="D", violates="single-writer", schedule="frozen-as-it-promotes")
def no_permission() -> Patch:
    """The lease is not checked just before and after a promotion, and the watchdog never fences."""
    return together(member(ExecutorContext, "_permission", _always), never_fires())


@mutant("no-latch", family="E", violates="single-writer", schedule="frozen-as-it-promotes")
def no_latch() -> Patch:
    """The watchdog ignores an expired deadline, and the lease is not checked before a promotion.

    The check before each step would hide the missing latch, so it is removed too.
    """
    return together(everywhere(deadline.is_due, lambda _state, _now: False), member(ExecutorContext, "_permission", _always))


@mutant("adopted-by-its-read", family="A13", violates="single-writer", schedule="started-again-on-hearsay")
def adopted_by_its_read() -> Patch:
    """A restarted agent counts its lease from the time at which it read it."""
    real = GroupLoop.__dict__["_adopt_tenure"]

    def adopt(loop: GroupLoop) -> None:
        before = loop._knowledge.tenure
        real(loop)
        tenure = loop._knowledge.tenure
        if before is None and tenure is not None and tenure.dated is None:
            loop._knowledge.tenure = replace(tenure, dated=loop._clock.now())
            asyncio.ensure_future(lease_writer.hand_over(loop.tools))  # noqa: RUF006 - the simulated event loop keeps a reference

    return member(GroupLoop, "_adopt_tenure", adopt)


@mutant("paused-by-a-wish", family="A17", violates="single-writer", schedule="pause-asked-for-then-cut")
def disarmed_by_a_wish() -> Patch:
    """The fences are disarmed as soon as a pause is requested, before it is committed and observed."""

    def may_disarm(tools: ExecutorContext) -> bool:
        reading = tools.knowledge.reading
        return reading is not None and any(i.kind is IntentKind.PAUSE for i in reading.intents)

    return everywhere(lease_writer.may_disarm, may_disarm)


@mutant("no-seal", family="A8", violates="single-writer", schedule="foreign-hand")
def unsealed() -> Patch:
    """A former primary is writable after a manual start."""
    return member(Database, "sealed", property(lambda _: False, lambda _self, _value: None))


@mutant("one-clock-ends", family="A21", violates="single-writer", schedule="slewed-clock")
def one_clock_ends() -> Patch:
    """The leader's deadline uses only one of the two clocks, which can be slewed.

    This applies to the agent, its watchdog and the kernel fence.
    """

    def remaining(until: Instant, now: Instant) -> float:
        return max(0.0, (until.boot_ns - now.boot_ns) / NANOSECONDS)

    def until_s(clocks: HostClocks, moment: Instant, now_s: float) -> float:
        return (moment.boot_ns - clocks.instant(now_s).boot_ns) / NANOSECONDS / clocks.boot_rate

    return together(
        everywhere(instant.has_passed, lambda until, now: now.boot_ns >= until.boot_ns),
        everywhere(deadline.has_passed, lambda at, now: now.boot_ns >= at.boot_ns),
        everywhere(instant.remaining_s, remaining),
        member(HostClocks, "until_s", until_s),
    )


@mutant("one-clock-waits", family="A21", violates="single-writer", schedule="slewed-clock")
def one_clock_waits() -> Patch:
    """Observers use only one of the two clocks, which can be slewed."""
    return everywhere(observer_elapsed_s, lambda since, now: (now.boot_ns - since.boot_ns) / NANOSECONDS)
