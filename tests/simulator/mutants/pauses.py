"""Mutants of the rules that keep a paused group's primary running."""

from dataclasses import replace

from agent.decision import command_builders, conditions, safeguards
from agent.decision.command import Command
from agent.decision.context import Context
from agent.group.commands import lease as lease_writer
from agent.group.context import ExecutorContext
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere
from tests.simulator.mutants.service import replace_rule_commands


@mutant("rearmed-in-a-pause", violates="pause-disarms", schedule="paused-and-stalled-twice")
def watchdog_is_rearmed_during_pause() -> Patch:
    """A renewal arms the watchdog of a paused group whenever no voter's heartbeat is fresh."""
    original = lease_writer.can_disarm

    def can_disarm(tools: ExecutorContext) -> bool:
        fences = tools.runtime_state.fences
        tools.runtime_state.fences = replace(fences, paused=False)
        try:
            return original(tools)
        finally:
            tools.runtime_state.fences = fences

    return patch_everywhere(original, can_disarm)


@mutant("no-failsafe-in-a-pause", violates="pause-disarms", schedule="stalled-before-disarming")
def no_failsafe_in_a_pause() -> Patch:
    """The leader stops extending its lease by failsafe before its watchdog is disarmed."""

    def request_promises(ctx: Context) -> tuple[Command, ...]:
        return () if conditions.is_paused(ctx) else command_builders.request_promises(ctx)

    return replace_rule_commands("extend-in-failsafe", request_promises)


@mutant("only-a-poll-shows-the-seal", violates="progress-after-heal", schedule="resumed-with-a-hung-primary")
def only_a_poll_shows_the_seal() -> Patch:
    """A resume waits for a server that does not respond to report that it is sealed."""
    return patch_everywhere(safeguards.is_sealed, lambda ctx: ctx.view.service.sealed)


@mutant("lost-lease-blocks-the-resume", violates="progress-after-heal", schedule="resumed-without-the-lease")
def lost_lease_blocks_the_resume() -> Patch:
    """A paused leader without its lease leaves its primary running, and so can neither reacquire the lease nor end the pause."""
    return replace_rule_commands("stop-for-resume", command_builders.no_commands)
