"""/api/v1/groups/GROUP/orders: plan, submit, read and withdraw an operator's `failover`, `recover` or `reinit`."""

from __future__ import annotations

import asyncio
from typing import Annotated

from aiohttp import web
from pydantic import BaseModel, ConfigDict, Field

from agent.configuration.model import Text
from agent.configuration.section import Name
from agent.decision.operator.order import Order, OrderKind, OrderRequest
from agent.operations.groups import GroupOperations
from agent.reporting.orders import order_status, plan_status
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.web.api import COORDINATOR_TIMEOUT_S, MAX_WHO, MAX_WHY, OperatorRequest, json_body, json_response, one_line, requester_of

MAX_ASSUMED_DOWN = 64
NodeOrSite = Annotated[Text, Field(pattern=r"^[^,]+$")]


class Arguments(BaseModel):
    """The arguments of the command. `node` is the member to promote or to rebuild. `assume_down` names nodes and sites."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    kind: OrderKind
    assume_down: tuple[NodeOrSite, ...] = Field(default=(), max_length=MAX_ASSUMED_DOWN)
    restored: bool = False
    rewind: bool = False


class PlanBody(Arguments):
    """The body of a request for a plan. With `site` instead of `node`, the plan is for the best member in that site."""

    node: Name | None = None
    site: Text | None = None


class OrderBody(Arguments):
    """The body of an order: the command's arguments, with the token of the plan that the operator has confirmed."""

    node: Name
    token: str = Field(max_length=64)
    accept_data_loss: bool = False
    who: str = Field(default="", max_length=MAX_WHO)
    why: str = Field(default="", max_length=MAX_WHY)


async def plan(groups: GroupOperations, request: web.Request) -> web.Response:
    """Plan an order without changing anything. A refusal is part of the plan, so the status is 200."""
    body = await json_body(PlanBody, request)
    if (body.node is None) == (body.site is None) or (body.site is not None and body.kind is OrderKind.REINIT):
        raise web.HTTPBadRequest(text="node: expected a member, or for failover and recover a site in its place")
    group = _group(groups, request)
    return json_response(plan_status(group, groups.plan(group, _order_request(body), body.site or "")))


async def submit(groups: GroupOperations, request: web.Request) -> web.Response:
    """Store an order. The status is 202, because the member that it names carries it out later."""
    body = await json_body(OrderBody, request)
    group = _group(groups, request)
    who = requester_of(request, body.who)
    why = one_line(body.why)
    try:
        async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
            order = await groups.submit_order(group, _order_request(body), body.token, who, why, accepts_loss=body.accept_data_loss)
    except CoordinationRefused:
        raise
    except (CoordinationError, TimeoutError) as error:
        caveat = f"The order may still have been recorded; check `quorate status {group}` before you retry"
        raise web.HTTPServiceUnavailable(text=f"{str(error) or 'the coordinator timed out'}. {caveat}") from None
    return json_response(order_status(group, order), 202)


async def read(groups: GroupOperations, request: web.Request) -> web.Response:
    group = _group(groups, request)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        return _order_response(group, await groups.order(group, request.match_info["identity"]))


async def withdraw(groups: GroupOperations, request: web.Request) -> web.Response:
    """Withdraw an order, and respond with its resulting state. Its outcome is `done` if it had already taken effect."""
    who = requester_of(request, (await json_body(OperatorRequest, request)).who)
    group = _group(groups, request)
    async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
        return _order_response(group, await groups.withdraw_order(group, request.match_info["identity"], who))


def _group(groups: GroupOperations, request: web.Request) -> str:
    name = request.match_info["group"]
    if not groups.has_group(name):
        raise web.HTTPNotFound(text="unknown group")
    return name


def _order_request(body: PlanBody | OrderBody) -> OrderRequest:
    for option, kind in (("assume_down", OrderKind.RECOVER), ("restored", OrderKind.RECOVER), ("rewind", OrderKind.REINIT)):
        if getattr(body, option) and body.kind is not kind:
            raise web.HTTPBadRequest(text=f"{option}: allowed only with the kind {kind.value}")
    return OrderRequest(body.kind, body.node or "", body.assume_down, body.restored, body.rewind)


def _order_response(group: str, order: Order | None) -> web.Response:
    if order is None:
        raise web.HTTPNotFound(text="unknown order, or a later one has replaced it")
    return json_response(order_status(group, order))
