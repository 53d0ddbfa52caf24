from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.engine_contract import RejoinStep
from agent.engines.redis.rules import UNKNOWN_POSITION, RedisEngine
from tests.scenarios.building import context
from tests.scenarios.words import merge

ENGINE = RedisEngine()
LINE = [[3, "pg3", 2, 1, 1000], [7, "pg1", 3, 2, 3000]]


@pytest.mark.parametrize(
    ("change", "rejoin"),
    [
        ({}, RejoinStep.FOLLOW),
        ({"service": {"position": [2, 3000]}}, RejoinStep.FOLLOW),
        ({"service": {"position": [2, 3001]}}, RejoinStep.COPY),
        ({"service": {"is_reloaded": True}}, RejoinStep.COPY),
        ({"service": {"position": [2, 3000], "is_reloaded": True}}, RejoinStep.COPY),
        ({"service": {"is_reloaded": True}, "members": {"pg1": {"state": "standby"}}}, RejoinStep.WAIT),
        ({"service": {"position": [4, 3000]}}, RejoinStep.COPY),
        ({"service": {"position": [0, 0]}}, RejoinStep.COPY),
        ({"service": {"position": [0, 9], "upstream": "pg1", "receiving": True}}, RejoinStep.FOLLOW),
        ({"service": {"position": [0, 9]}, "members": {"pg1": {"history": [[0, 10]]}}}, RejoinStep.COPY),
        ({"service": {"position": "none"}}, RejoinStep.WAIT),
        ({"service": {"position": "none", "state": "down"}}, RejoinStep.COPY),
        ({"service": {"position": "none", "state": "down"}, "members": {"pg1": {"state": "standby"}}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"position": "none"}}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"state": "down"}}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"state": "standby"}}}, RejoinStep.FOLLOW),
        ({"members": {"pg1": {"state": "standby"}}, "service": {"position": [3, 5001]}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"state": "standby", "position": [0, 0]}}, "service": {"position": [0, 0]}}, RejoinStep.WAIT),
    ],
)
def test_how_a_member_becomes_the_leaders_standby(change: Mapping[str, Any], rejoin: RejoinStep) -> None:
    ctx = context(merge({"service": {"upstream": "none", "receiving": False}}, change))
    assert ctx.record is not None
    assert ctx.leader is not None
    assert ENGINE.rejoin(ctx.view.service, ctx.leader, ctx.record, "pg2") is rejoin


@pytest.mark.parametrize(
    ("position", "promotions", "sentence"),
    [
        ([3, 9], LINE, ""),
        ([2, 3000], LINE, ""),
        ([2, 3001], LINE, "it has diverged: it is past the point where the group left timeline 2"),
        ([0, 0], LINE, "it is empty: Redis started without its data, or has never replicated from a primary"),
        ([0, 9], LINE, UNKNOWN_POSITION),
        ([0, 9], [], ""),
        ("none", LINE, "its replication position is unknown"),
    ],
)
def test_whose_history_is_part_of_the_groups(position: object, promotions: list[Any], sentence: str) -> None:
    ctx = context({"lease": {"promotions": promotions}, "members": {"pg3": {"position": position, "history": []}}})
    assert ctx.record is not None
    assert ENGINE.divergence(ctx.view.members["pg3"], ctx.record) == sentence


ANEW = {"stopped_for_epoch": None, "history": [], "since": -9}
"""A service that restarted a while ago, so that it was not elected on the basis of its current position."""
EMPTY = {**ANEW, "position": [0, 0]}
RELOADED = {**ANEW, "is_reloaded": True}
MORE = "Redis restarted without data that pg3 still has"
EMPTY_DOUBT = "Redis restarted empty, and pg3 may have more data (to continue without it, use `quorate recover`)"
DOUBT = EMPTY_DOUBT.replace("empty", "from its saved data")


@pytest.mark.parametrize(
    ("service", "other", "promotions", "sentence"),
    [
        ({**ANEW, "position": [3, 5000]}, {}, LINE, ""),
        ({**ANEW, "position": [3, 4999]}, {}, LINE, MORE),
        ({**ANEW, "position": "none"}, {}, LINE, MORE),
        ({**ANEW, "position": [3, 4999], "stopped_for_epoch": 6}, {}, LINE, ""),
        ({**ANEW, "position": [3, 4999], "stopped_for_epoch": 7}, {}, LINE, MORE),
        ({**ANEW, "position": [3, 4999]}, {}, [], ""),
        # Seen with three real agents: the first leader was killed before its promotion was recorded in the lease. It restarted empty and
        # wiped its replicas.
        ({**ANEW, "position": [0, 0], "own_timelines": [[7, 1]]}, {"position": [1, 9]}, [], MORE),
        ({**ANEW, "position": [3, 4999]}, {"state": "down"}, LINE, ""),
        # An append-only file has no replication ID, so such a member cannot be shown to have less data than an old snapshot.
        ({**ANEW, "position": [3, 4999]}, {"position": [0, 9000]}, LINE, DOUBT),
        ({**ANEW, "position": [0, 1]}, {"position": [0, 9000]}, LINE, DOUBT),
        ({**RELOADED, "position": [0, 1]}, {"position": [0, 9000]}, LINE, ""),
        ({**RELOADED, "position": [3, 4999]}, {}, LINE, MORE),
        # Other members that also reloaded their files received that data from this one.
        ({**RELOADED, "position": [3, 4999]}, {"is_reloaded": True}, LINE, ""),
        ({**ANEW, "position": [3, 4999]}, {"is_reloaded": True}, LINE, MORE),
        ({**ANEW, "position": "none", "state": "down"}, {"is_reloaded": True}, LINE, EMPTY_DOUBT),
        ({**ANEW, "position": "none", "state": "down"}, {}, LINE, "Redis stopped, and pg3 has data that it may not have saved"),
        # A former leader that reacquires its own lease was not elected by its position.
        ({**ANEW, "position": [3, 4999], "stopped_for_epoch": 6, "own_timelines": [[7, 3]]}, {}, LINE, MORE),
        # An unreachable member counts with its last known position.
        ({**ANEW, "position": [3, 4999]}, {"state": "unknown"}, LINE, DOUBT),
        ({**ANEW, "position": [3, 5000]}, {"state": "unknown"}, LINE, ""),
        ({**ANEW, "position": [2, 3000]}, {"state": "unknown", "position": [2, 2000]}, LINE, DOUBT),
        ({**RELOADED, "position": [3, 4999]}, {"state": "unknown"}, LINE, ""),
        # A file without a record on the newest timeline may be from before a full synchronisation.
        ({**RELOADED, "position": [0, 1]}, {"state": "unknown"}, LINE, DOUBT),
        ({**RELOADED, "position": [2, 2000]}, {"is_reloaded": True}, LINE, MORE),
        ({**RELOADED, "position": [2, 2000]}, {"state": "starting", "position": "none"}, LINE, DOUBT),
        ({**ANEW, "position": [3, 4000]}, {"state": "starting", "position": "none"}, LINE, DOUBT),
        (EMPTY, {"position": [0, 0]}, LINE, ""),
        (EMPTY, {"position": [0, 0], "state": "unknown"}, LINE, EMPTY_DOUBT),
        (EMPTY, {"position": [0, 9]}, LINE, EMPTY_DOUBT),
        ({**ANEW, "since": -0.5}, {}, LINE, "Redis restarted; waiting for the other members to report, because they may have more data"),
    ],
)
def test_what_a_restart_has_lost(service: Mapping[str, Any], other: Mapping[str, Any], promotions: list[Any], sentence: str) -> None:
    base = {"members": {"pg3": {"state": "standby", "position": [3, 5000], "history": [[2, 3000]]}}}
    ctx = context(merge(merge(base, {"members": {"pg3": other}}), {"service": service, "lease": {"epoch": 7, "promotions": promotions}}))
    assert ctx.record is not None
    loss = ENGINE.loss(ctx.view.service, {"pg3": ctx.view.members["pg3"]}, ctx.record)
    assert ("" if loss is None else loss.sentence) == sentence
    assert loss is None or loss.is_inconclusive is ("may have more" in sentence)


@pytest.mark.parametrize("position", [[0, 0], [2, 3000]])
def test_one_without_its_time_as_leader_waits_for_those_that_nobody_hears(position: list[int]) -> None:
    ctx = context({"service": {**ANEW, "position": position}})
    assert ctx.record is not None
    assert ENGINE.loss(ctx.view.service, {}, ctx.record) is None
    loss = ENGINE.loss(ctx.view.service, {"pg3": None}, ctx.record)
    assert loss is not None
    assert "pg3 may have more" in loss.sentence
