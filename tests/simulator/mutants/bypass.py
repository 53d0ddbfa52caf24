"""Mutants of the rules that empty the sync set when commits do not wait for it."""

from dataclasses import replace

from agent.decision import records
from agent.decision.context import Context
from agent.decision.replication import durability
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere
from tests.simulator.writes import NO_ACKNOWLEDGED_LOSS


@mutant("cleared-names-only-repaired", violates=NO_ACKNOWLEDGED_LOSS, schedule="sync-names-cleared")
def sync_set_is_trusted() -> Patch:
    """The sync set stays in the record although the primary was seen not to wait for it."""
    return patch_everywhere(durability.is_bypassed, lambda *_: False)


@mutant("impostor-is-trusted", violates=NO_ACKNOWLEDGED_LOSS, schedule="standby-impersonated")
def another_client_counts_as_the_member() -> Patch:
    """A member stays in the sync set while another client streams under its name."""
    is_bypassed = durability.is_bypassed
    with_nosync = durability.with_delayed_as_nosync
    return patch_all(
        patch_everywhere(is_bypassed, lambda sync_set, service: is_bypassed(sync_set, replace(service, impersonated=()))),
        patch_everywhere(with_nosync, lambda group, members, _excluded_names=(): with_nosync(group, members)),
    )


@mutant("bypass-forgotten", violates=NO_ACKNOWLEDGED_LOSS, schedule="bypassed-without-consul")
def bypass_is_forgotten_with_the_repair() -> Patch:
    """The sync set is trusted again as soon as the names are repaired, although no renewal has emptied it."""
    original = records.is_sync_set_bypassed

    def is_sync_set_bypassed(ctx: Context) -> bool:
        return original(ctx.with_memory(replace(ctx.memory, is_sync_set_bypassed=False)))

    return patch_everywhere(original, is_sync_set_bypassed)
