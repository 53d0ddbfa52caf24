"""Mutants of the rules for a host that shuts down."""

from __future__ import annotations

from contextlib import AbstractContextManager

from agent.decision import durability, shutdown
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere


def exits_at_once() -> AbstractContextManager[None]:
    return everywhere(shutdown.is_complete, lambda ctx: ctx.is_shutting_down)


def waits_for_no_candidate() -> AbstractContextManager[None]:
    return everywhere(shutdown._waits_for_a_candidate, lambda _ctx: False)


def stays_in_the_sync_set() -> AbstractContextManager[None]:
    return everywhere(durability.plan_without, lambda _names, *rest: durability.plan(*rest))


MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "shutdown-is-a-crash",
        "The agent exits without stopping the primary or releasing the lease.",
        "shutdown",
        "progress-after-heal",
        exits_at_once,
        "leader-reboots",
    ),
    Mutant(
        "shutdown-waits-for-no-candidate",
        "The leader stops although its standby is not streaming yet.",
        "shutdown",
        "no-acknowledged-loss",
        waits_for_no_candidate,
        "hosts-reboot-in-turn",
    ),
    Mutant(
        "shutdown-stays-in-the-sync-set",
        "Commits wait for a standby that has announced its shutdown.",
        "shutdown",
        "progress-after-heal",
        stays_in_the_sync_set,
        "sync-standby-reboots",
    ),
)
