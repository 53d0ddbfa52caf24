"""Mutants of the rules for a host that shuts down."""

from __future__ import annotations

from agent.decision import shutdown
from agent.decision.replication import durability
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, patch_everywhere


@mutant("shutdown-is-a-crash", violates="progress-after-heal", schedule="leader-reboots")
def exits_at_once() -> Patch:
    """The agent exits without stopping the primary or releasing the lease."""
    return patch_everywhere(shutdown.is_complete, lambda ctx: ctx.is_shutting_down)


@mutant("shutdown-waits-for-no-candidate", violates="no-acknowledged-loss", schedule="hosts-reboot-in-turn")
def waits_for_no_candidate() -> Patch:
    """The leader stops although its standby is not streaming yet."""
    return patch_everywhere(shutdown._waits_for_a_candidate, lambda _ctx: False)


@mutant("shutdown-stays-in-the-sync-set", violates="progress-after-heal", schedule="sync-standby-reboots")
def stays_in_the_sync_set() -> Patch:
    """Commits wait for a standby that has announced its shutdown."""
    return patch_everywhere(durability.plan_without, lambda _names, *rest: durability.plan(*rest))
