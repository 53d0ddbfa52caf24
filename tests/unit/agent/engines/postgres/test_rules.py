from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.engine_contract import RejoinStep
from agent.engines.postgres.rules import PostgresEngine
from tests.scenarios.building import context
from tests.scenarios.values import merge

ENGINE = PostgresEngine()


@pytest.mark.parametrize(
    ("change", "rejoin"),
    [
        ({}, RejoinStep.FOLLOW),
        ({"service": {"position": [2, 3000]}}, RejoinStep.FOLLOW),
        ({"service": {"position": [2, 3001]}}, RejoinStep.REWIND),
        ({"service": {"position": [4, 3000]}}, RejoinStep.REWIND),
        ({"service": {"history": [[1, 1000], [2, 2999]]}}, RejoinStep.COPY),
        ({"service": {"history": []}}, RejoinStep.FOLLOW),
        ({"members": {"pg1": {"history": []}}}, RejoinStep.FOLLOW),
        ({"service": {"own_timelines": [[6, 3]]}}, RejoinStep.COPY),
        ({"service": {"own_timelines": [[6, 3]]}, "members": {"pg1": {"state": "standby"}}}, RejoinStep.WAIT),
        ({"service": {"own_timelines": [[6, 2]]}}, RejoinStep.FOLLOW),
        ({"service": {"own_timelines": [[6, 9]], "position": [9, 1]}}, RejoinStep.REWIND),
        ({"service": {"initialised": False}}, RejoinStep.COPY),
        ({"service": {"initialised": False}, "members": {"pg1": {"state": "standby"}}}, RejoinStep.WAIT),
        ({"service": {"position": "none"}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"position": "none"}}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"system_identifier": "other"}}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"system_identifier": None}}}, RejoinStep.FOLLOW),
        ({"service": {"system_identifier": None}}, RejoinStep.FOLLOW),
        ({"members": {"pg1": {"state": "down"}}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"state": "standby"}}}, RejoinStep.FOLLOW),
        ({"members": {"pg1": {"state": "standby"}}, "service": {"position": [3, 5001]}}, RejoinStep.WAIT),
        ({"members": {"pg1": {"state": "standby"}}, "service": {"position": [2, 100]}}, RejoinStep.WAIT),
        ({"lease": {"promotions": [[7, "pg2", 3, 2, 3000]]}, "service": {"own_timelines": [[7, 3]]}}, RejoinStep.FOLLOW),
    ],
)
def test_rejoin_step_depends_on_the_members_and_the_leaders_history(change: Mapping[str, Any], rejoin: RejoinStep) -> None:
    ctx = context(merge({"service": {"upstream": "none"}}, change))
    assert ctx.record is not None
    assert ctx.leader is not None
    assert ENGINE.rejoin(ctx.view.service, ctx.leader, ctx.record, "pg2") is rejoin


RESERVED_PROMOTION = [8, "pg2", 4, 3, 0]
"""A timeline that was reserved after the last promotion that is known to have completed."""
PROMOTIONS = [[3, "pg3", 2, 1, 1000], [7, "pg1", 3, 2, 3000]]


@pytest.mark.parametrize(
    ("member", "promotions", "sentence"),
    [
        ({}, PROMOTIONS, ""),
        ({"position": [9, 9]}, [], ""),
        ({"position": "none"}, PROMOTIONS, "its replication position is unknown"),
        ({"system_identifier": "other"}, PROMOTIONS, "its system identifier other differs from the group's (7300000000000000001)"),
        ({"position": [2, 3000]}, PROMOTIONS, ""),
        ({"position": [2, 3001]}, PROMOTIONS, "it has diverged: it is past the point where the group left timeline 2"),
        ({"position": [1, 1000]}, PROMOTIONS, ""),
        ({"position": [1, 1001]}, PROMOTIONS, "it has diverged: it is past the point where the group left timeline 1"),
        (
            {"position": [1, 900]},
            [[3, "pg3", 2, 1, 1000], [7, "pg1", 3, 2, 800]],
            "it has diverged: it is past the point where the group left timeline 1",
        ),
        ({"position": [4, 9]}, PROMOTIONS, "its timeline 4 is not an ancestor of the group's timeline 3"),
        ({"position": [1, 9]}, [[7, "pg1", 3, 2, 3000]], "its timeline 1 is not an ancestor of the group's timeline 3"),
        (
            {"position": [1, 9]},
            [[7, "pg1", 3, 2, 3000], [6, "pg1", 2, 3, 9]],
            "its timeline 1 is not an ancestor of the group's timeline 3",
        ),
        ({"history": [[1, 1000], [2, 2999]]}, PROMOTIONS, "its timeline 3 forked at a different point than the group's"),
        ({"history": []}, PROMOTIONS, ""),
        ({"position": [4, 9], "history": [[2, 3000], [3, 4000]]}, [*PROMOTIONS, RESERVED_PROMOTION], ""),
        ({"position": [4, 9], "history": [[2, 2900]]}, [*PROMOTIONS, RESERVED_PROMOTION], ""),
        (
            {"position": [4, 9], "history": [[2, 3001]]},
            [*PROMOTIONS, RESERVED_PROMOTION],
            "its timeline 4 is not an ancestor of the group's timeline 3",
        ),
        # Found by the simulator: a leader crashed after two consecutive unrecorded promotions, and no member was eligible afterwards.
        ({"position": [5, 9], "history": [[2, 3000], [3, 4000], [4, 4100]]}, [*PROMOTIONS, RESERVED_PROMOTION, [8, "pg2", 5, 4, 0]], ""),
        (
            {"position": [5, 9], "history": [[9, 3000], [4, 4100]]},
            [*PROMOTIONS, RESERVED_PROMOTION, [8, "pg2", 5, 4, 0]],
            "its timeline 5 is not an ancestor of the group's timeline 3",
        ),
        (
            {"position": [4, 9], "history": [[8, 9]]},
            [*PROMOTIONS, RESERVED_PROMOTION],
            "its timeline 4 is not an ancestor of the group's timeline 3",
        ),
        (
            {"position": [4, 9], "history": []},
            [*PROMOTIONS, RESERVED_PROMOTION],
            "its timeline 4 is not an ancestor of the group's timeline 3",
        ),
        ({"position": [5, 9]}, [*PROMOTIONS, RESERVED_PROMOTION], "its timeline 5 is not an ancestor of the group's timeline 3"),
        ({"position": [4, 9]}, [[6, "pg2", 4, 3, 0], *PROMOTIONS], "its timeline 4 is not an ancestor of the group's timeline 3"),
        ({"position": [9, 9]}, [RESERVED_PROMOTION], ""),
    ],
)
def test_divergence_explains_why_a_members_history_is_not_the_groups(
    member: Mapping[str, Any], promotions: list[Any], sentence: str
) -> None:
    ctx = context({"lease": {"promotions": promotions}, "members": {"pg3": member}})
    assert ctx.record is not None
    assert ENGINE.divergence(ctx.view.members["pg3"], ctx.record) == sentence


def test_lease_record_without_a_system_identifier_accepts_a_member_of_any_cluster() -> None:
    ctx = context({"lease": {"system_identifier": None}, "members": {"pg3": {"system_identifier": "other"}}})
    assert ctx.record is not None
    assert ENGINE.divergence(ctx.view.members["pg3"], ctx.record) == ""
