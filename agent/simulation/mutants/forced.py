"""Mutants of forced takeovers: pending fencing waits, fencing confirmations and the veto."""

from __future__ import annotations

from agent.decision import records
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord, LeaseState
from agent.group.commands import receipts as receipt_writer
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member, together


@mutant("elected-is-allowed", family="A2", violates="single-writer", schedule="forced-out-behind-a-cut")
def elected_is_allowed() -> Patch:
    """The new leader promotes immediately after a forced takeover."""
    return everywhere(records._inherited_debts, lambda ctx: ctx.debts)


@mutant("debt-not-inherited", family="A3", violates="single-writer", schedule="forced-out-then-replaced")
def debts_end_with_their_epoch() -> Patch:
    """A new leader does not inherit its predecessor's pending fencing wait."""
    real = records._inherited_debts
    return together(
        everywhere(real, lambda ctx: tuple(debt for debt in real(ctx) if ctx.record is not None and debt.epoch == ctx.record.epoch)),
        member(LeaseRecord, "is_vacant", property(lambda record: record.state is LeaseState.VACATED)),
    )


@mutant("veto-ignored", family="veto", violates="single-writer", schedule="forced-out-unfenced")
def veto_ignored() -> Patch:
    """The new leader promotes although an old primary is seen to accept writes."""
    return member(Context, "vetoes", property(lambda _: ()))


@mutant("receipt-without-proof", family="A2", violates="single-writer", schedule="forced-out-and-killed")
def receipt_without_proof() -> Patch:
    """An agent confirms that its server is fenced without checking."""
    return together(
        everywhere(receipt_writer._refuse_unless_over, lambda _tools, _epoch: None),
        member(Context, "is_proven_over", property(lambda _: True)),
    )
