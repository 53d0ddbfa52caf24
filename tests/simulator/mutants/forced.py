"""Mutants of forced takeovers: pending fencing waits, fencing confirmations and the veto."""

from agent.decision import records
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord, LeaseState
from agent.group.commands import receipts as receipt_writer
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member


@mutant("elected-is-allowed", violates="single-writer", schedule="forced-out-behind-a-cut")
def promotes_at_once_after_forced_takeover() -> Patch:
    """The new leader promotes immediately after a forced takeover."""
    return patch_everywhere(records._inherited_debts, lambda ctx: ctx.debts)


@mutant("debt-not-inherited", violates="single-writer", schedule="forced-out-then-replaced")
def fencing_wait_is_not_inherited() -> Patch:
    """A new leader does not inherit its predecessor's pending fencing wait."""
    original = records._inherited_debts
    return patch_all(
        patch_everywhere(
            original, lambda ctx: tuple(debt for debt in original(ctx) if ctx.record is not None and debt.epoch == ctx.record.epoch)
        ),
        patch_member(LeaseRecord, "is_cleanly_released", property(lambda record: record.state is LeaseState.VACATED)),
    )


@mutant("veto-ignored", violates="single-writer", schedule="forced-out-unfenced")
def veto_ignored() -> Patch:
    """The new leader promotes although an old primary is seen to accept writes."""
    return patch_member(Context, "vetoes", property(lambda _: ()))


@mutant("receipt-without-proof", violates="single-writer", schedule="forced-out-and-killed")
def confirms_fencing_without_proof() -> Patch:
    """An agent confirms that its server is fenced without checking."""
    return patch_all(
        patch_everywhere(receipt_writer._refuse_unless_fenced, lambda _tools, _epoch: None),
        patch_member(Context, "is_proven_fenced", property(lambda _: True)),
    )
