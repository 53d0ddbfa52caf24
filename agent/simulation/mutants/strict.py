"""Mutants of the rules for strict mode, delayed standbys and `nosync`."""

from __future__ import annotations

from dataclasses import replace

from agent.decision import candidate, durability, succession
from agent.decision.context import Context
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere

LOSS = "no-acknowledged-loss"
PROGRESS = "progress-after-heal"


@mutant("strict-promotes-alone", family="strict", violates=LOSS, schedule="strict-last-member")
def promotes_without_a_standby() -> Patch:
    """A primary without a live standby starts without waiting for any."""
    real = succession.first_sync_names

    def first_sync_names(ctx: Context) -> tuple[str, ...] | None:
        names = real(ctx)
        return () if names == (durability.NO_STANDBY,) else names

    return everywhere(real, first_sync_names)


@mutant("strict-continues-alone", family="strict", violates=LOSS, schedule="strict-standby-never-comes")
def continues_alone() -> Patch:
    """A new primary stops waiting for a standby that never connects."""
    real = durability._plan_alone
    return everywhere(real, lambda group, *rest: real(replace(group, is_strict=False), *rest))


@mutant("strict-empties-the-set", family="strict", violates=PROGRESS, schedule="strict-standby-returns")
def gives_up_the_last_standby() -> Patch:
    """The last standby is removed from the sync set."""
    real = durability._gives_up
    return everywhere(real, lambda group, *rest: real(replace(group, is_strict=False), *rest))


@mutant("strict-replaces-nobody", family="strict", violates=PROGRESS, schedule="strict-standbys-lost")
def replaces_no_standby() -> Patch:
    """Commits keep waiting for a dead standby although another one is streaming."""
    real = durability._gives_up
    return everywhere(real, lambda group, *rest: not group.is_strict and real(group, *rest))


@mutant("delayed-is-elected", family="strict", violates=PROGRESS, schedule="delayed-standby-is-left")
def elects_a_delayed_standby() -> Patch:
    """A delayed standby is a failover candidate."""
    real = candidate.why_never
    return everywhere(real, lambda name, group, record, _member: real(name, group, record, None))


@mutant("delayed-is-synchronous", family="strict", violates=PROGRESS, schedule="sync-standby-delayed")
def waits_for_a_delayed_standby() -> Patch:
    """A delayed standby may be the synchronous standby."""
    return everywhere(durability._is_delayed, lambda _members, _name: False)


@mutant("starting-is-synchronous", family="strict", violates=PROGRESS, schedule="sync-standby-delayed")
def waits_for_a_starting_standby() -> Patch:
    """A standby is chosen before it has reported its delay."""
    real = durability.without_delayed
    return everywhere(real, lambda group, members, _starting=(): real(group, members))


@mutant("nosync-stays-synchronous", family="strict", violates=PROGRESS, schedule="sync-standby-nosync")
def keeps_a_nosync_standby() -> Patch:
    """A standby that gets nosync stays in the sync set."""
    return everywhere(durability._has_nosync, lambda _group, _names: False)
