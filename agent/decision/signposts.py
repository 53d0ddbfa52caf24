"""Decides when this node starts and stops pointing DNS records and proxies (its endpoints) at itself. Pure.

Promotion, lease release and hooks never wait for it. The next leader updates whatever a former one leaves behind; until then clients reach
a host that does not accept writes.
"""

from __future__ import annotations

from agent.decision import vips
from agent.decision.command import PointSignposts, RestSignposts
from agent.decision.context import Context
from agent.decision.view import ServiceState


def must_point(ctx: Context) -> bool:
    """Return whether this node is the primary in an epoch for which it does not maintain the endpoints yet."""
    if not ctx.view.signposts or not vips.leads(ctx) or ctx.tenure is None or not ctx.may_try(PointSignposts):
        return False
    return any(signpost.epoch != ctx.tenure.epoch for signpost in ctx.view.signposts)


def must_rest(ctx: Context) -> bool:
    """Return whether this node maintains the endpoints but must stop.

    Under a valid lease it stops only when its service is known not to accept writes. In a pause it stops too, and leaves them to the
    operator.
    """
    goes_on = vips.is_elected(ctx) and ctx.has_time and ctx.state not in (ServiceState.DOWN, ServiceState.STANDBY)
    return not goes_on and any(signpost.epoch is not None for signpost in ctx.view.signposts) and ctx.may_try(RestSignposts)
