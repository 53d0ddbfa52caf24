"""When a certificate, password or token is due for renewal."""

from __future__ import annotations

import math
from datetime import UTC, datetime

from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, failed, passed

DAY_S = 86400.0
WARNING_S = 14 * DAY_S
SHORT_LIFETIME_S = 60 * DAY_S
SHORT_RENEWAL_SHARE = 0.1
"""Something with a shorter lifetime is renewed by a tool, usually before this share of its lifetime is left."""
CRITICAL_SHARE = 1 / 7
"""The last part of the time for renewal, normally two days."""


def renewal_period_s(lifetime_s: float) -> float:
    return WARNING_S if lifetime_s >= SHORT_LIFETIME_S else SHORT_RENEWAL_SHARE * lifetime_s


def expiry_at(
    context: Context, subject: str, what: str, expires_wall_s: float, lifetime_s: float = math.inf, *, is_needed: bool = True
) -> Observation:
    """Warn from 14 days before `what` expires. Shortly before, the failure becomes critical if it `is_needed`."""
    remaining_s = expires_wall_s - context.clock.wall_s()
    if remaining_s > WARNING_S:
        return passed(subject)
    date = f"{datetime.fromtimestamp(expires_wall_s, UTC):%Y-%m-%d %H:%M} UTC"
    severity = Severity.CRITICAL if is_needed and remaining_s <= CRITICAL_SHARE * renewal_period_s(lifetime_s) else Severity.WARNING
    return failed(subject, f"{what} {'expires' if remaining_s > 0 else 'expired'} on {date}", severity=severity)
