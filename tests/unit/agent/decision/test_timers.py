from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.timers import SLACK_NS, next_decision_at
from agent.toolkit.instant import NANOSECONDS, Instant
from tests.scenarios.building import context

NO_LIMIT_NEAR = {"lease": "none", "members": {"pg1": "none", "pg3": "none"}}
"""No time limit is near, so the next iteration is after one second. The last read becomes too old only later."""


def wakes_after_s(given: Mapping[str, Any], **persistent_state: float) -> float:
    ctx = context(given, **persistent_state)
    return (next_decision_at(ctx).boot_ns - ctx.now.boot_ns) / NANOSECONDS


@pytest.mark.parametrize(
    ("given", "persistent_state", "seconds"),
    [
        ({}, {}, 1.0),
        ({"last_read_at": "2.6s ago"}, {}, 0.4),
        ({"members": {"pg1": {"heard": "2.6s ago"}}}, {}, 0.4),
        ({"lease": {"moved": "2.1s ago"}}, {}, 0.4),
        ({"lease": {"moved": "5.2s ago"}}, {}, 0.411),
        ({"lease": {"moved": "5.2s ago", "wait": 5.7}}, {}, 0.5),
        ({"node": "pg1", "held_lease": {"sent": "0.6s ago"}}, {}, 0.4),
        ({"node": "pg1", "held_lease": {"sent": "4.1s ago"}}, {}, 0.4),
        ({"node": "pg1", "held_lease": {"sent": "4.7s ago"}}, {}, 0.3),
        ({"node": "pg1", "fences": {"armed": {"epoch": 7, "deadline": "in 0.2s"}}}, {}, 0.2),
        ({"node": "pg1", "lease": {"debts": [[6, "pg3", 2.0]]}, "held_lease": {"began": "1.6s ago"}}, {}, 0.4),
        ({"node": "pg1", "service": {"state": "down"}}, {"unwritable_since": -9.7}, 0.3),
        ({"lease": {"moved": "9s ago"}}, {"lease_free_since": -0.1}, 0.2),
        ({"outcomes": {"CastVote": {"ok": False, "ended": "0.1s ago"}}}, {}, 0.1),
        ({"outcomes": {"FollowLeader": {"ended": "1.6s ago"}}}, {}, 0.4),
        ({"intents": [{"kind": "pause", "seen": "59.6s ago"}]}, {}, 0.4),
        ({"observation": {"asked": "2.6s ago"}}, {}, 0.4),
        ({"observation": {"since": "9.6s ago"}}, {}, 0.4),
        ({"observation": "none"}, {}, 1.0),
        ({"service": {"state": "hung", "since": "9.6s ago"}}, {}, 0.4),
        ({"node": "pg1", "service": {"state": "hung", "since": "4.7s ago"}}, {}, 0.3),
        (NO_LIMIT_NEAR, {}, 1.0),
    ],
)
def test_agent_wakes_at_the_nearest_time_limit(given: Mapping[str, Any], persistent_state: Mapping[str, float], seconds: float) -> None:
    assert wakes_after_s(given, **persistent_state) == pytest.approx(seconds, abs=0.001)


def test_agent_never_wakes_a_nanosecond_before_the_limit() -> None:
    """(5 + 0.5) * 1.01 / 0.99 s is not a whole number of nanoseconds. At the rounded time, the lease would not have expired yet."""
    ctx = context({"lease": {"moved": "5.2s ago"}})
    assert not ctx.is_expired
    late = type(ctx)(ctx.view, ctx.memory, ctx.engine, next_decision_at(ctx))
    assert late.is_expired
    early = Instant(late.now.boot_ns - SLACK_NS - 1, late.now.raw_ns - SLACK_NS - 1)
    assert not type(ctx)(ctx.view, ctx.memory, ctx.engine, early).is_expired


def remaining_with_drift_ns(given: Mapping[str, Any], boot_ns: int, raw_ns: int) -> tuple[int, int]:
    """Return the time until the wake-up on each clock, after the clocks have advanced by different amounts."""
    ctx = context(given)
    now = Instant(ctx.now.boot_ns + boot_ns, ctx.now.raw_ns + raw_ns)
    wake_at = next_decision_at(type(ctx)(ctx.view, ctx.memory, ctx.engine, now))
    return wake_at.boot_ns - now.boot_ns, wake_at.raw_ns - now.raw_ns


def test_leader_wakes_by_the_faster_clock_and_observers_by_the_slower() -> None:
    ahead_ns = NANOSECONDS // 5
    holder = {"node": "pg1", "held_lease": {"sent": "0.6s ago"}, "lease": {"moved": "0s ago"}}
    assert remaining_with_drift_ns(holder, ahead_ns, 0) == pytest.approx((0.2e9, 0.2e9), abs=10)
    observer = {
        "lease": {"moved": "2.1s ago"},
        "members": {"pg1": {"heard": "0s ago"}, "pg3": {"heard": "0s ago"}},
        "last_read_at": "0s ago",
    }
    assert remaining_with_drift_ns(observer, ahead_ns, 0) == pytest.approx((0.4e9, 0.4e9), abs=10)


def test_limit_that_one_clock_has_passed_causes_no_busy_loop() -> None:
    remaining_ns = remaining_with_drift_ns(
        {"node": "pg1", "held_lease": {"sent": "4.9s ago"}, "lease": {"moved": "0s ago"}}, NANOSECONDS, 0
    )
    assert min(remaining_ns) > NANOSECONDS // 2
