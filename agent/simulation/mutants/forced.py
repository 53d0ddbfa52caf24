"""Mutants of forced takeovers: pending fencing waits, fencing confirmations and the veto."""

from __future__ import annotations

from contextlib import AbstractContextManager

from agent.decision import records
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord, LeaseState
from agent.group.commands import receipts as receipt_writer
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere, member, together


def elected_is_allowed() -> AbstractContextManager[None]:
    return everywhere(records._inherited_debts, lambda ctx: ctx.debts)


def debts_end_with_their_epoch() -> AbstractContextManager[None]:
    real = records._inherited_debts
    return together(
        everywhere(real, lambda ctx: tuple(debt for debt in real(ctx) if ctx.record is not None and debt.epoch == ctx.record.epoch)),
        member(LeaseRecord, "is_vacant", property(lambda record: record.state is LeaseState.VACATED)),
    )


def veto_ignored() -> AbstractContextManager[None]:
    return member(Context, "vetoes", property(lambda _: ()))


def receipt_without_proof() -> AbstractContextManager[None]:
    return together(
        everywhere(receipt_writer._refuse_unless_over, lambda _tools, _epoch: None),
        member(Context, "is_proven_over", property(lambda _: True)),
    )


MUTANTS = (
    Mutant(
        "elected-is-allowed",
        "Who took a lease over its holder's head promotes at once.",
        "A2",
        "single-writer",
        elected_is_allowed,
        "forced-out-behind-a-cut",
    ),
    Mutant(
        "debt-not-inherited",
        "Who takes over from one that still had to wait does not wait.",
        "A3",
        "single-writer",
        debts_end_with_their_epoch,
        "forced-out-then-replaced",
    ),
    Mutant(
        "veto-ignored",
        "The new leader promotes although an old primary is seen to accept writes.",
        "veto",
        "single-writer",
        veto_ignored,
        "forced-out-unfenced",
    ),
    Mutant(
        "receipt-without-proof",
        "An agent says that its service is over before it has looked.",
        "A2",
        "single-writer",
        receipt_without_proof,
        "forced-out-and-killed",
    ),
)
