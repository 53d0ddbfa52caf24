"""Mutants of the rules that keep a paused group's primary running."""

from __future__ import annotations

from dataclasses import replace

from agent.decision import command_builders, conditions
from agent.decision.command import Command
from agent.decision.context import Context
from agent.group.commands import lease as lease_writer
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere
from agent.simulation.mutants.service import row


@mutant("rearmed-in-a-pause", family="pause", violates="pause-disarms", schedule="paused-and-stalled-twice")
def disarming_is_not_final() -> Patch:
    """A renewal arms the watchdog of a paused group whenever no voter's heartbeat is fresh."""
    real = lease_writer.may_disarm

    def may_disarm(tools: ExecutorContext) -> bool:
        fences = tools.knowledge.fences
        tools.knowledge.fences = replace(fences, suspended=False)
        try:
            return real(tools)
        finally:
            tools.knowledge.fences = fences

    return everywhere(real, may_disarm)


@mutant("no-failsafe-in-a-pause", family="pause", violates="pause-disarms", schedule="stalled-before-disarming")
def no_failsafe_in_a_pause() -> Patch:
    """The leader stops extending its lease by failsafe before its watchdog is disarmed."""

    def ask(ctx: Context) -> tuple[Command, ...]:
        return () if conditions.paused(ctx) else command_builders.ask_promises(ctx)

    return row("ask-promises", ask)
