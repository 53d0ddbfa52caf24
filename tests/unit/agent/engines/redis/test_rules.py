from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.engine_contract import RejoinStep
from agent.engines.redis.rules import UNKNOWN_POSITION, RedisEngine
from tests.scenarios.building import context
from tests.scenarios.values import merge

ENGINE = RedisEngine()
PROMOTIONS = [[3, "pg3", 2, 1, 1000], [7, "pg1", 3, 2, 3000]]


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
        ({"members": {"pg1": {"state": "standby"}}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"state": "standby"}}, "service": {"position": [3, 5001]}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"state": "standby", "position": [0, 0]}}, "service": {"position": [0, 0]}}, RejoinStep.WAIT),
    ],
)
def test_rejoin_step_depends_on_the_members_and_the_leaders_history(change: Mapping[str, Any], rejoin: RejoinStep) -> None:
    ctx = context(merge({"service": {"upstream": "none", "receiving": False}}, change))
    assert ctx.record is not None
    assert ctx.leader is not None
    assert ENGINE.rejoin(ctx.view.service, ctx.leader, ctx.record, "pg2") is rejoin


@pytest.mark.parametrize(
    ("position", "promotions", "sentence"),
    [
        ([3, 9], PROMOTIONS, ""),
        ([2, 3000], PROMOTIONS, ""),
        ([2, 3001], PROMOTIONS, "it has diverged: it is past the point where the group left timeline 2"),
        ([0, 0], PROMOTIONS, "it is empty: Redis started without its data, or has never replicated from a primary"),
        ([0, 9], PROMOTIONS, UNKNOWN_POSITION),
        ([0, 9], [], ""),
        ("none", PROMOTIONS, "its replication position is unknown"),
    ],
)
def test_divergence_explains_why_a_members_history_is_not_the_groups(position: object, promotions: list[Any], sentence: str) -> None:
    ctx = context({"lease": {"promotions": promotions}, "members": {"pg3": {"position": position, "history": []}}})
    assert ctx.record is not None
    assert ENGINE.divergence(ctx.view.members["pg3"], ctx.record) == sentence


RESTARTED = {"stopped_for_epoch": None, "history": [], "since": -9}
"""A service that restarted a while ago, so that it was not elected on the basis of its current position."""
EMPTY = {**RESTARTED, "position": [0, 0]}
RELOADED = {**RESTARTED, "is_reloaded": True}
DATA_LOST = "Redis restarted without data that pg3 still has"
EMPTY_MAYBE_LOST = "Redis restarted empty, and pg3 may have more data (to continue without it, use `quorate recover`)"
MAYBE_LOST = EMPTY_MAYBE_LOST.replace("empty", "from its saved data")


@pytest.mark.parametrize(
    ("service", "other", "promotions", "sentence"),
    [
        ({**RESTARTED, "position": [3, 5000]}, {}, PROMOTIONS, ""),
        ({**RESTARTED, "position": [3, 4999]}, {}, PROMOTIONS, DATA_LOST),
        ({**RESTARTED, "position": "none"}, {}, PROMOTIONS, DATA_LOST),
        ({**RESTARTED, "position": [3, 4999], "stopped_for_epoch": 6}, {}, PROMOTIONS, ""),
        ({**RESTARTED, "position": [3, 4999], "stopped_for_epoch": 7}, {}, PROMOTIONS, DATA_LOST),
        ({**RESTARTED, "position": [3, 4999]}, {}, [], ""),
        # Seen with three real agents: the first leader was killed before its promotion was recorded in the lease. It restarted empty and
        # wiped its replicas.
        ({**RESTARTED, "position": [0, 0], "own_timelines": [[7, 1]]}, {"position": [1, 9]}, [], DATA_LOST),
        ({**RESTARTED, "position": [3, 4999]}, {"state": "down"}, PROMOTIONS, ""),
        # An append-only file has no replication ID, so such a member cannot be shown to have less data than an old snapshot.
        ({**RESTARTED, "position": [3, 4999]}, {"position": [0, 9000]}, PROMOTIONS, MAYBE_LOST),
        ({**RESTARTED, "position": [0, 1]}, {"position": [0, 9000]}, PROMOTIONS, MAYBE_LOST),
        ({**RELOADED, "position": [0, 1]}, {"position": [0, 9000]}, PROMOTIONS, ""),
        ({**RELOADED, "position": [3, 4999]}, {}, PROMOTIONS, DATA_LOST),
        # Other members that also reloaded their files received that data from this one.
        ({**RELOADED, "position": [3, 4999]}, {"is_reloaded": True}, PROMOTIONS, ""),
        ({**RESTARTED, "position": [3, 4999]}, {"is_reloaded": True}, PROMOTIONS, DATA_LOST),
        ({**RESTARTED, "position": "none", "state": "down"}, {"is_reloaded": True}, PROMOTIONS, EMPTY_MAYBE_LOST),
        ({**RESTARTED, "position": "none", "state": "down"}, {}, PROMOTIONS, "Redis stopped, and pg3 has data that it may not have saved"),
        # A former leader that reacquires its own lease was not elected by its position.
        ({**RESTARTED, "position": [3, 4999], "stopped_for_epoch": 6, "own_timelines": [[7, 3]]}, {}, PROMOTIONS, DATA_LOST),
        # It has lost its state directory, and reacquired the lease for epoch 6 while its server was down.
        ({**EMPTY, "stopped_for_epoch": 6}, {}, [[3, "pg3", 2, 1, 1000], [5, "pg1", 3, 2, 3000]], DATA_LOST),
        # An unreachable member counts with its last known position.
        ({**RESTARTED, "position": [3, 4999]}, {"state": "unknown"}, PROMOTIONS, MAYBE_LOST),
        ({**RESTARTED, "position": [3, 5000]}, {"state": "unknown"}, PROMOTIONS, ""),
        ({**RESTARTED, "position": [2, 3000]}, {"state": "unknown", "position": [2, 2000]}, PROMOTIONS, MAYBE_LOST),
        ({**RELOADED, "position": [3, 4999]}, {"state": "unknown"}, PROMOTIONS, ""),
        # A file without a record on the newest timeline may be from before a full synchronisation.
        ({**RELOADED, "position": [0, 1]}, {"state": "unknown"}, PROMOTIONS, MAYBE_LOST),
        ({**RELOADED, "position": [2, 2000]}, {"is_reloaded": True}, PROMOTIONS, DATA_LOST),
        ({**RELOADED, "position": [2, 2000]}, {"state": "starting", "position": "none"}, PROMOTIONS, MAYBE_LOST),
        ({**RESTARTED, "position": [3, 4000]}, {"state": "starting", "position": "none"}, PROMOTIONS, MAYBE_LOST),
        (EMPTY, {"position": [0, 0]}, PROMOTIONS, ""),
        (EMPTY, {"position": [0, 0], "state": "unknown"}, PROMOTIONS, EMPTY_MAYBE_LOST),
        (EMPTY, {"position": [0, 9]}, PROMOTIONS, EMPTY_MAYBE_LOST),
        (
            {**RESTARTED, "since": -0.5},
            {},
            PROMOTIONS,
            "Redis restarted; waiting for the other members to report, because they may have more data",
        ),
    ],
)
def test_data_loss_is_reported_if_a_restarted_leader_is_behind_another_member(
    service: Mapping[str, Any], other: Mapping[str, Any], promotions: list[Any], sentence: str
) -> None:
    base = {"members": {"pg3": {"state": "standby", "position": [3, 5000], "history": [[2, 3000]]}}}
    ctx = context(merge(merge(base, {"members": {"pg3": other}}), {"service": service, "lease": {"epoch": 7, "promotions": promotions}}))
    assert ctx.record is not None
    loss = ENGINE.loss(ctx.view.service, {"pg3": ctx.view.members["pg3"]}, ctx.record, 60.0)
    assert ("" if loss is None else loss.sentence) == sentence
    assert loss is None or loss.is_inconclusive is ("may have more" in sentence)


@pytest.mark.parametrize(("held_s", "waits"), [(0.0, True), (4.9, True), (5.0, False)])
def test_new_leader_with_an_old_file_waits_for_a_stopped_server_for_one_ttl(held_s: float, waits: bool) -> None:
    members = {"pg3": {"state": "down", "position": "none"}}
    ctx = context({"members": members, "service": {**RESTARTED, "position": [3, 4000]}, "lease": {"epoch": 7, "promotions": PROMOTIONS}})
    loss = ENGINE.loss(ctx.view.service, {"pg3": ctx.view.members["pg3"]}, ctx.record, held_s)
    assert (loss is not None and loss.is_inconclusive) is waits


@pytest.mark.parametrize("position", [[0, 0], [2, 3000]])
def test_leader_that_lost_its_own_timeline_waits_for_unreachable_members(position: list[int]) -> None:
    ctx = context({"service": {**RESTARTED, "position": position}})
    assert ctx.record is not None
    assert ENGINE.loss(ctx.view.service, {}, ctx.record, 60.0) is None
    loss = ENGINE.loss(ctx.view.service, {"pg3": None}, ctx.record, 60.0)
    assert loss is not None
    assert "pg3 may have more" in loss.sentence
