"""Mutants of the rules for strict mode, delayed standbys and `nosync`."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.decision import candidate, durability, succession
from agent.decision.context import Context
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere

LOSS = "no-acknowledged-loss"
PROGRESS = "progress-after-heal"


def promotes_without_a_standby() -> AbstractContextManager[None]:
    real = succession.first_sync_names

    def first_sync_names(ctx: Context) -> tuple[str, ...] | None:
        names = real(ctx)
        return () if names == (durability.NO_STANDBY,) else names

    return everywhere(real, first_sync_names)


def continues_alone() -> AbstractContextManager[None]:
    real = durability._plan_alone
    return everywhere(real, lambda group, *rest: real(replace(group, is_strict=False), *rest))


def gives_up_the_last_standby() -> AbstractContextManager[None]:
    real = durability._gives_up
    return everywhere(real, lambda group, *rest: real(replace(group, is_strict=False), *rest))


def replaces_no_standby() -> AbstractContextManager[None]:
    real = durability._gives_up
    return everywhere(real, lambda group, *rest: not group.is_strict and real(group, *rest))


def elects_a_delayed_standby() -> AbstractContextManager[None]:
    real = candidate.why_never
    return everywhere(real, lambda name, group, record, _member: real(name, group, record, None))


def waits_for_a_delayed_standby() -> AbstractContextManager[None]:
    return everywhere(durability._is_delayed, lambda _members, _name: False)


def keeps_a_nosync_standby() -> AbstractContextManager[None]:
    return everywhere(durability._has_nosync, lambda _group, _names: False)


def waits_for_a_starting_standby() -> AbstractContextManager[None]:
    real = durability.without_delayed
    return everywhere(real, lambda group, members, _starting=(): real(group, members))


MUTANTS: tuple[Mutant, ...] = tuple(
    Mutant(name, sentence, "strict", invariant, bend, schedule)
    for name, sentence, invariant, bend, schedule in (
        (
            "strict-promotes-alone",
            "A primary without a live standby starts by waiting for none.",
            LOSS,
            promotes_without_a_standby,
            "strict-last-member",
        ),
        (
            "strict-continues-alone",
            "A new primary stops waiting for a standby that never connects.",
            LOSS,
            continues_alone,
            "strict-standby-never-comes",
        ),
        (
            "strict-empties-the-set",
            "The last standby is removed from the sync set.",
            PROGRESS,
            gives_up_the_last_standby,
            "strict-standby-returns",
        ),
        (
            "strict-replaces-nobody",
            "A dead standby is awaited although another streams.",
            PROGRESS,
            replaces_no_standby,
            "strict-standbys-lost",
        ),
        ("delayed-is-elected", "A delayed standby is a failover candidate.", PROGRESS, elects_a_delayed_standby, "delayed-standby-is-left"),
        (
            "delayed-is-synchronous",
            "A delayed standby may be the synchronous standby.",
            PROGRESS,
            waits_for_a_delayed_standby,
            "sync-standby-delayed",
        ),
        (
            "starting-is-synchronous",
            "A standby is chosen before it has reported its delay.",
            PROGRESS,
            waits_for_a_starting_standby,
            "sync-standby-delayed",
        ),
        (
            "nosync-stays-synchronous",
            "A standby that gets nosync stays in the sync set.",
            PROGRESS,
            keeps_a_nosync_standby,
            "sync-standby-nosync",
        ),
    )
)
