"""Mutants of the rules by which a recovery neither loses data unannounced nor repeats a timeline."""

from agent.decision import conditions
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord
from agent.decision.operator import order_checks, order_loss, order_plan
from agent.decision.view import MemberView
from agent.group.disk.persistent_state import PersistentGroupState
from tests.simulator.losses import NO_SILENT_LOSS
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere, patch_member


@mutant("lossless-without-the-primary", violates=NO_SILENT_LOSS, schedule="recovered-without-the-primary")
def any_member_is_evidence() -> Patch:
    """A plan shows no loss although no member is known to have had the last writes."""
    return patch_everywhere(order_loss._has_the_last_writes, lambda *_: True)


@mutant("no-epoch-is-evidence", violates=NO_SILENT_LOSS, schedule="recovered-without-any-state")
def no_epoch_is_evidence() -> Patch:
    """A plan shows no loss because no node remembers that the group ever had a leader."""
    original = order_loss._has_the_last_writes
    return patch_everywhere(original, lambda ctx, member: not order_checks.highest_epoch(ctx) or original(ctx, member))


@mutant("last-primary-is-believed", violates=NO_SILENT_LOSS, schedule="recovered-from-a-snapshot")
def last_primary_is_evidence() -> Patch:
    """The last primary counts as complete although no lease record shows how far it had written."""
    original = order_loss._has_the_last_writes

    def has_the_last_writes(ctx: Context, member: MemberView) -> bool:
        return order_loss.was_last_primary(ctx, member) or original(ctx, member)

    return patch_everywhere(original, has_the_last_writes)


@mutant("stopped-not-compared", violates=NO_SILENT_LOSS, schedule="recovered-while-stopped")
def stopped_members_are_not_compared() -> Patch:
    """A recovery with an unknown loss does not start the stopped members to compare them."""
    original = order_plan._members_to_compare
    return patch_everywhere(original, lambda ctx, target, loss: original(ctx, target, loss) if loss is None else ())


@mutant("timeline-not-saved", violates="epoch-monotonic", schedule="timeline-only-on-the-witness")
def timelines_are_forgotten_in_a_reboot() -> Patch:
    """The nodes do not save the timelines that they have seen in a lease."""
    return patch_member(LeaseRecord, "last_timeline", 0)


@mutant("repair-not-noticed", violates="progress-after-heal", schedule="repaired-without-consul")
def failed_start_is_not_retried() -> Patch:
    """While the coordinator is not trusted, a member that was repaired keeps reporting its old error."""
    return patch_everywhere(conditions._has_failed_to_start, lambda _: False)


@mutant("lower-bound-is-compared", violates=NO_SILENT_LOSS, schedule="redis-crashes-in-a-recovery")
def crashed_redis_counts_as_compared() -> Patch:
    """A recovery is verified as lossless against the lower bound that a crashed Redis primary reports."""
    return patch_everywhere(order_loss.was_last_primary, lambda *_: False)


@mutant("restore-forgotten-in-a-power-cut", violates="no-acknowledged-loss", schedule="restore-seen-before-a-power-cut")
def evidence_of_a_restore_is_not_synced() -> Patch:
    """A node that has noticed a restored coordinator trusts it again after a power cut."""

    async def do_nothing(_: PersistentGroupState) -> None:
        return

    return patch_member(PersistentGroupState, "sync_high_water_mark", do_nothing)
