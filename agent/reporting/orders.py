"""Presents operators' orders, their plans and the recommended command for a group, for the API and the status document."""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.operator.order import DataLoss, Order, OrderRequest
from agent.decision.view import RebuildProgress
from agent.reporting.status import OrderStatus, Step
from agent.toolkit.text import size_text
lazy from agent.decision.operator.order_advice import Advice
lazy from agent.decision.operator.order_plan import OrderPlan


@dataclass(frozen=True, slots=True)
class PlanStatus:
    """What `failover`, `recover` or `reinit` would do. With a `refusal` it would do nothing."""

    command: str
    refusal: str
    steps: tuple[str, ...]
    warnings: tuple[str, ...]
    loss: DataLoss | None
    """The expected data loss, or None if nothing is lost."""
    needs_acceptance: bool
    """Whether the operator must accept a risk: data may be lost, or nodes are assumed down."""
    token: str
    """The token with which this plan is confirmed, on the node that made it."""
    node: str = ""
    """The member that the plan promotes or rebuilds."""
    retry_after_s: int | None = None
    """Set if the refusal ends by itself after this time."""
    suggested: OrderRequest | None = None
    """The recovery whose command line the refusal quotes."""


def plan_status(group: str, plan: OrderPlan) -> PlanStatus:
    loss = None if plan.order is None else plan.order.loss
    request = plan.request
    refusal = plan.refusal
    return PlanStatus(
        command=request.command_line(group),
        refusal="" if refusal is None else refusal.sentence,
        steps=plan.steps,
        warnings=plan.warnings,
        loss=loss,
        needs_acceptance=loss is not None or bool(request.assume_down),
        token=plan.token,
        node=request.node,
        retry_after_s=None if refusal is None else refusal.retry_after_s,
        suggested=None if refusal is None else refusal.suggested,
    )


def order_status(group: str, order: Order) -> OrderStatus:
    request = order.request
    return OrderStatus(
        identity=order.identity,
        kind=request.kind.value,
        node=request.node,
        command=request.command_line(group),
        who=order.who,
        why=order.why,
        epoch=order.epoch,
        loss=order.loss,
        outcome=None if order.outcome is None else order.outcome.value,
        sentence=order.sentence,
        keeps_primary=order.keeps_primary,
        cancelled_by=order.cancelled_by,
    )


def advised_step(group: str, advice: Advice) -> Step:
    """Return the action to recommend to the operator for this advice.

    If the advised command would be refused, the reason for the refusal is shown instead of the command, because the operator might do harm
    by preparing for a command that cannot run. The command is still shown if the refusal is only temporary.
    """
    plan = plan_status(group, advice.plan)
    if not advice.when_to_run:
        return Step(plan.refusal)
    if not plan.refusal:
        return Step(advice.when_to_run, advice.command or plan.command, loss_text(plan.loss), plan.loss)
    if plan.retry_after_s is not None:
        return Step(advice.when_to_run, advice.command or plan.command, f"Not possible yet: {plan.refusal}")
    return Step(f"`quorate {advice.plan.request.kind.value}` would be refused now: {plan.refusal}")


def loss_text(loss: DataLoss | None) -> str:
    return "No data is lost" if loss is None else f"Data loss: {loss.sentence}"


def progress_text(progress: RebuildProgress) -> str:
    """Format the progress like `copying, 1.0 GiB of 4.0 GiB (25%)`."""
    if not progress.total_bytes:
        return f"{progress.phase}, {size_text(progress.done_bytes)}" if progress.done_bytes else progress.phase
    return f"{progress.phase}, {size_text(progress.done_bytes)} of {size_text(progress.total_bytes)} ({percent_of(progress)}%)"


def percent_of(progress: RebuildProgress) -> int:
    """Return the progress as a percentage, capped at 100 because the total is an estimate that a copy may exceed."""
    return min(100, 100 * progress.done_bytes // progress.total_bytes) if progress.total_bytes else 0
