"""Plans an order, shows the plan, has it confirmed and submits it. The overrides and the move to a site share these steps."""

from __future__ import annotations

import sys
from dataclasses import asdict, dataclass
from http import HTTPStatus

from agent.cli.api_client import ApiClient
from agent.cli.errors import Refused
from agent.cli.operator_requests import confirm, operator_name, prompt
from agent.cli.options import Output, echo, echo_stderr
from agent.reporting.orders import PlanStatus, loss_text
from agent.reporting.status import OrderStatus
from agent.toolkit.errors import UsageError

MAX_REASON_LENGTH = 300


@dataclass(frozen=True, slots=True)
class Arguments:
    """The arguments of an order, in the form that the API accepts."""

    kind: str
    node: str | None
    assume_down: tuple[str, ...] = ()
    restored: bool = False
    rewind: bool = False


@dataclass(frozen=True, slots=True)
class Confirmation:
    """The options that `failover`, `recover` and `reinit` share."""

    reason: str
    dry_run: bool
    yes: bool
    accepts_loss: bool

    def __post_init__(self) -> None:
        if len(self.reason) > MAX_REASON_LENGTH:
            raise UsageError(f"--reason: expected at most {MAX_REASON_LENGTH} characters")


def plan_order(client: ApiClient, group: str, arguments: Arguments, site: str | None = None) -> tuple[str, PlanStatus]:
    """Request a plan, and return the node that made it and the plan. With `site`, the agent chooses the member."""
    body = asdict(arguments) | ({} if site is None else {"site": site})
    response = client.post(f"/api/v1/groups/{group}/orders/plan", body, also_accept=(HTTPStatus.NOT_FOUND,), is_repeatable=True)
    if response.status == HTTPStatus.NOT_FOUND:
        raise Refused(f"the agent on {response.node} does not know the group {group}. Check its configuration, and restart it")
    return response.node, response.parsed(PlanStatus)


def submit_order(client: ApiClient, group: str, arguments: Arguments, plan: PlanStatus, reason: str) -> OrderStatus:
    """Submit the planned order. `client` must contact the node that made the plan."""
    body = asdict(arguments) | {"token": plan.token, "accept_data_loss": plan.needs_acceptance, "who": operator_name(), "why": reason}
    response = client.post(f"/api/v1/groups/{group}/orders", body)
    order = response.parsed(OrderStatus)
    echo_stderr(f"submitted the {arguments.kind} order for {group} to {response.node} (ID {order.identity})")
    return order


def print_plan(plan: PlanStatus, output: Output) -> None:
    show = echo_stderr if output is Output.JSON else echo
    show(f"Plan for {plan.command}:")
    for number, step in enumerate(plan.steps, start=1):
        show(f"  {number}. {step}")
    show(f"{loss_text(plan.loss)}.")
    for warning in plan.warnings:
        show(f"Warning: {warning}")


def confirm_plan(name: str, confirmation: Confirmation, *, needs_acceptance: bool) -> str:
    """Ask the operator to confirm the planned operation, unless the command-line options already confirm it.

    Return "" if it is confirmed, and otherwise a message that says why nothing was changed.
    """
    if confirmation.yes and (confirmation.accepts_loss or not needs_acceptance):
        return ""
    if sys.stdin is None or not sys.stdin.isatty():
        options = "--yes --accept-data-loss" if needs_acceptance else "--yes"
        return f"nothing was changed, because there is no terminal to confirm the plan. To confirm it, pass {options}"
    is_confirmed = prompt(f'Type "{name}" to accept this and continue') == name if needs_acceptance else confirm("Continue?")
    return "" if is_confirmed else "cancelled; nothing was changed"
