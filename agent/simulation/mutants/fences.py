"""Mutants of fencing: the watchdog, port filter, VIP, seal and pause, and the permission check before each step."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import AbstractContextManager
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
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere, member, together
from agent.simulation.postgres import Database
from agent.simulation.watchdog import HostWatchdog
from agent.toolkit import instant
from agent.toolkit.instant import NANOSECONDS, Instant, observer_elapsed_s
from agent.watchdog import deadline


def never_fires() -> AbstractContextManager[None]:
    return member(HostWatchdog, "turn", lambda _: None)


def no_latch() -> AbstractContextManager[None]:
    """A deadline that passed is not acted upon. Of itself each step's permission covers that, and is taken away, too."""
    return together(everywhere(deadline.is_due, lambda _state, _now: False), member(ExecutorContext, "_permission", _always))


def port_left_open() -> AbstractContextManager[None]:
    async def arm(kernel: KernelLease, epoch: int, until: Instant) -> None:
        await kernel._do(kernel._open_standing, epoch)

    return member(KernelLease, "arm", arm)


def _always(tools: ExecutorContext, command: Command) -> Callable[[], None]:
    return lambda: None


def no_permission() -> AbstractContextManager[None]:
    return together(member(ExecutorContext, "_permission", _always), never_fires())


def adopted_by_its_read() -> AbstractContextManager[None]:
    real = GroupLoop.__dict__["_adopt_tenure"]

    def adopt(loop: GroupLoop) -> None:
        before = loop._knowledge.tenure
        real(loop)
        tenure = loop._knowledge.tenure
        if before is None and tenure is not None and tenure.dated is None:
            loop._knowledge.tenure = replace(tenure, dated=loop._clock.now())
            asyncio.ensure_future(lease_writer.hand_over(loop.tools))  # noqa: RUF006 - the loop of a life keeps what it runs

    return member(GroupLoop, "_adopt_tenure", adopt)


def disarmed_by_a_wish() -> AbstractContextManager[None]:
    def may_disarm(tools: ExecutorContext) -> bool:
        reading = tools.knowledge.reading
        return reading is not None and any(i.kind is IntentKind.PAUSE for i in reading.intents)

    return everywhere(lease_writer.may_disarm, may_disarm)


def raised_unasked() -> AbstractContextManager[None]:
    return member(Vips, "_was_just_asked", lambda _routes, _follower: True)


def address_for_good() -> AbstractContextManager[None]:
    return everywhere(route_runner.lifetime_s, lambda _tools: None)


def unsealed() -> AbstractContextManager[None]:
    return member(Database, "sealed", property(lambda _: False, lambda _self, _value: None))


def one_clock_waits() -> AbstractContextManager[None]:
    return everywhere(observer_elapsed_s, lambda since, now: (now.boot_ns - since.boot_ns) / NANOSECONDS)


def one_clock_ends() -> AbstractContextManager[None]:
    """The holder, its watchdog and its port count by one of two clocks."""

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


MUTANTS = (
    Mutant(
        "watchdog-never-fires",
        "Nothing fences a service whose agent is gone.",
        "A18",
        "single-writer",
        never_fires,
        "agent-gone",
    ),
    Mutant(
        "port-left-open",
        "The port is opened without an end instead of for what is left of the lease.",
        "A18",
        "single-writer",
        port_left_open,
        "frozen-with-its-watchdog",
    ),
    Mutant("address-without-a-lease", "The address is raised for good.", "fault 52", "single-vip", address_for_good),
    Mutant(
        "raised-unasked",
        "The address is raised without asking who else answers for it.",
        "fault 51",
        "single-vip",
        raised_unasked,
        "address-by-hand",
    ),
    Mutant(
        "no-permission",
        "Nothing is asked again right before and after a promotion, and no watchdog has killed what was armed for it.",
        "D",
        "single-writer",
        no_permission,
        "frozen-as-it-promotes",
    ),
    Mutant(
        "no-latch",
        "A watchdog's deadline that has passed latches nothing, and nothing is asked again before a promotion.",
        "E",
        "single-writer",
        no_latch,
        "frozen-as-it-promotes",
    ),
    Mutant(
        "adopted-by-its-read",
        "A restarted agent dates its lease by when it read it.",
        "A13",
        "single-writer",
        adopted_by_its_read,
        "started-again-on-hearsay",
    ),
    Mutant(
        "paused-by-a-wish",
        "Fences are disarmed as soon as a pause is asked for, before it is committed and seen.",
        "A17",
        "single-writer",
        disarmed_by_a_wish,
        "pause-asked-for-then-cut",
    ),
    Mutant("no-seal", "A former primary is writable after a manual start.", "A8", "single-writer", unsealed, "foreign-hand"),
    Mutant(
        "one-clock-ends",
        "The leader's deadline uses only one of the two clocks, which can be slewed.",
        "A21",
        "single-writer",
        one_clock_ends,
        "slewed-clock",
    ),
    Mutant(
        "one-clock-waits",
        "Observers use only one of the two clocks, which can be slewed.",
        "A21",
        "single-writer",
        one_clock_waits,
        "slewed-clock",
    ),
)
