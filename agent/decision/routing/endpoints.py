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
    """Return whether this node is the primary in an epoch for which it does not maintain the endpoints yet."""
    if not ctx.view.endpoints or not vips.is_serving_primary(ctx) or ctx.held_lease is None or not ctx.may_try(PointEndpoints):
        return False
    return any(endpoint.epoch != ctx.held_lease.epoch for endpoint in ctx.view.endpoints)


def must_stop_pointing(ctx: Context) -> bool:
    """Return whether this node maintains the endpoints but must stop.

    Under a valid lease it stops only when its service is known not to accept writes. In a pause it stops too, and leaves them to the
    operator.
    """
    is_still_primary = vips.is_elected(ctx) and ctx.is_before_deadline and ctx.state not in (ServiceState.DOWN, ServiceState.STANDBY)
    return (
        not is_still_primary and any(endpoint.epoch is not None for endpoint in ctx.view.endpoints) and ctx.may_try(StopPointingEndpoints)
    )
