"""Decides when this node starts and stops pointing DNS records and proxies (its endpoints) at itself. Pure.

Promotion, lease release and hooks never wait for it. The next leader updates whatever a former one leaves behind; until then clients reach
a host that does not accept writes.
"""

from __future__ import annotations

from agent.decision.command import PointEndpoints, StopPointingEndpoints
from agent.decision.context import Context
from agent.decision.routing import vips
from agent.decision.view import ServiceState


def must_point(ctx: Context) -> bool:
    """Return whether this node must start pointing the DNS records and proxies to itself.

    It must if it is the primary, and has not yet started to do so in its current epoch.
    """
    if not ctx.view.endpoints or not vips.is_serving_primary(ctx) or ctx.held_lease is None or not ctx.may_try(PointEndpoints):
        return False
    return any(endpoint.epoch != ctx.held_lease.epoch for endpoint in ctx.view.endpoints)


def must_stop_pointing(ctx: Context) -> bool:
    """Return whether this node must stop keeping the DNS records and proxies pointed to itself.

    While its lease is valid, it stops only when its service is known not to accept writes. It also stops in a pause, which leaves the
    routing to the operator.
    """
    is_still_primary = vips.is_elected(ctx) and ctx.is_before_deadline and ctx.state not in (ServiceState.DOWN, ServiceState.STANDBY)
    return (
        not is_still_primary and any(endpoint.epoch is not None for endpoint in ctx.view.endpoints) and ctx.may_try(StopPointingEndpoints)
    )
