"""Mutants of the rules that keep a paused group's primary running."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.decision import command_builders, conditions
from agent.decision.command import Command
from agent.decision.context import Context
from agent.group.commands import lease as lease_writer
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere
from agent.simulation.mutants.service import row


def disarming_is_not_final() -> AbstractContextManager[None]:
    real = lease_writer.may_disarm

    def may_disarm(tools: ExecutorContext) -> bool:
        fences = tools.knowledge.fences
        tools.knowledge.fences = replace(fences, suspended=False)
        try:
            return real(tools)
        finally:
            tools.knowledge.fences = fences

    return everywhere(real, may_disarm)


def no_failsafe_in_a_pause() -> AbstractContextManager[None]:
    def ask(ctx: Context) -> tuple[Command, ...]:
        return () if conditions.paused(ctx) else command_builders.ask_promises(ctx)

    return row("ask-promises", ask)


MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "rearmed-in-a-pause",
        "A renewal arms the watchdog of a paused group whenever no voter's heartbeat is fresh.",
        "pause",
        "pause-disarms",
        disarming_is_not_final,
        "paused-and-stalled-twice",
    ),
    Mutant(
        "no-failsafe-in-a-pause",
        "The leader stops extending its lease by failsafe before its watchdog is disarmed.",
        "pause",
        "pause-disarms",
        no_failsafe_in_a_pause,
        "stalled-before-disarming",
    ),
)
